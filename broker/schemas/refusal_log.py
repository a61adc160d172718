"""Logs why schema validation rejected a produced batch.

The Produce response contains the reason too, but librdkafka does not pass it to the application.
The node's log is then the only place where a user can find it.
"""

from __future__ import annotations

import logging
import re
from typing import Final

logger = logging.getLogger(__name__)

WARNINGS_PER_PERIOD_MAX: Final = 20
"""The most warnings in each period."""
WARNING_PERIOD_MS: Final = 60_000
_CLIENT_LABEL_CHARACTERS_MAX: Final = 200
_REASON_CHARACTERS_MAX: Final = 500
_REASON_WITH_RECORD_DATA: Final = re.compile(r"(does not fit schema [\w-]+):.*", re.DOTALL)
"""Matches a reason that may quote a record's content.

The quote is removed before logging, because people who read the node's log may have no permission
to read the topic.
"""


class RefusalLog:
    """Logs at most one warning per period for each pair of topic and client."""

    def __init__(self) -> None:
        self._logged: set[tuple[str, str]] = set()
        self._period_start_ms = 0

    def note(self, topic: str, client: str, reason: str, now_ms: int) -> None:
        """Log a refusal, unless a limit is reached. `client` must be printable and end with its
        port.
        """
        if not self._logged or now_ms - self._period_start_ms >= WARNING_PERIOD_MS:
            self._logged.clear()
            self._period_start_ms = now_ms
        if len(client) > _CLIENT_LABEL_CHARACTERS_MAX:
            half = _CLIENT_LABEL_CHARACTERS_MAX // 2
            client = f"{client[:half]}…{client[-half:]}"
        # The port is left out, because it differs for each connection of a client.
        key = topic, client.rpartition(":")[0]
        if len(self._logged) >= WARNINGS_PER_PERIOD_MAX or key in self._logged:
            return
        self._logged.add(key)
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
