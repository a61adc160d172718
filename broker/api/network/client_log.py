"""Log lines about clients that fail, at most one per minute for each address and cause."""

from __future__ import annotations

import logging
from typing import Final

from ottla.core.clock import Clock
from ottla.core.rate_limited_log import RateLimitedLogger

logger = logging.getLogger(__name__)

FAILURES_PER_MINUTE_MAX: Final = 1_000
"""The most pairs of address and cause that are logged in a minute."""


class ClientFailureLog:
    """Logs the failures of clients. All connections of a node share one instance."""

    def __init__(self, clock: Clock) -> None:
        self._log = RateLimitedLogger(logger, clock.now_ms, keys_max=FAILURES_PER_MINUTE_MAX)

    def warning(self, host: str, client: object, what: str) -> None:
        """Log a line about `client`, which has the address `host`.

        `what` is the event and its cause, such as "closed: the reason".
        """
        self._log.warning("%s %s", client, what, key=(host, what))
