"""Logs why schema validation rejected a produced batch.

The Produce response contains the reason too, but librdkafka does not pass it to the application.
The node's log is then the only place where a user can find it.
"""

from __future__ import annotations

import logging
import re
from typing import Final

from ottla.core.rate_limited_log import RateLimitedLogger

logger = logging.getLogger(__name__)

WARNINGS_PER_MINUTE_MAX: Final = 20
_CLIENT_LABEL_CHARACTERS_MAX: Final = 200
_REASON_CHARACTERS_MAX: Final = 500
_REASON_WITH_RECORD_DATA: Final = re.compile(r"(does not fit schema [\w-]+):.*", re.DOTALL)
"""Matches a reason that may quote a record's content.

The quote is removed before logging, because people who read the node's log may have no permission
to read the topic.
"""


class RefusalLog:
    """Logs at most one warning per minute for each pair of topic and client."""

    def __init__(self) -> None:
        self._log = RateLimitedLogger(logger, keys_max=WARNINGS_PER_MINUTE_MAX)

    def note(self, topic: str, client: str, reason: str) -> None:
        """Log a refusal, unless a limit is reached. `client` must be printable and end with its
        port.
        """
        if len(client) > _CLIENT_LABEL_CHARACTERS_MAX:
            half = _CLIENT_LABEL_CHARACTERS_MAX // 2
            client = f"{client[:half]}…{client[-half:]}"
        # The port is left out, because it differs for each connection of a client.
        if not self._log.allows((topic, client.rpartition(":")[0])):
            return
        redacted_reason = _REASON_WITH_RECORD_DATA.sub(r"\1", reason[:_REASON_CHARACTERS_MAX])
        logger.warning(
            "topic %s demands a schema, and refuses a batch of %s: %s",
            topic,
            client,
            "".join(
                character if character.isprintable() else ascii(character)[1:-1]
                for character in redacted_reason
            ),
        )
