"""Log lines about clients that fail, at most one per minute for each address and cause."""

from __future__ import annotations

import logging
from typing import Final, NamedTuple

from ottla.core.clock import Clock

logger = logging.getLogger(__name__)

LOG_INTERVAL_MS: Final = 60_000
REMEMBERED_FAILURES_MAX: Final = 1_000
"""How many pairs of address and cause are remembered. Above this limit, the pair whose line was
logged longest ago is forgotten."""


class _Failure(NamedTuple):
    host: str
    cause: str


class _LastLine(NamedTuple):
    """When a failure was last logged, and how many of its lines were suppressed since then."""

    logged_ms: int
    suppressed: int


class ClientFailureLog:
    """Logs failures, and suppresses their repetitions.

    A client that cannot connect retries, librdkafka twenty times per second. Without this limit,
    its lines would push all others out of the log.

    All connections of a node share one instance.
    """

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._logged: dict[_Failure, _LastLine] = {}

    def warning(self, host: str, client: object, what: str) -> None:
        """Log a line about `client`, which has the address `host`.

        `what` is the event and its cause, such as "closed: the reason".
        """
        now_ms = self._clock.now_ms()
        key = _Failure(host, what)
        logged_ms, suppressed = self._logged.get(key, (None, 0))
        if logged_ms is not None and now_ms - logged_ms < LOG_INTERVAL_MS:
            self._logged[key] = _LastLine(logged_ms, suppressed + 1)
            return
        more = f" (and {suppressed} times more since the last such line)" if suppressed else ""
        logger.warning("%s %s%s", client, what, more)
        self._logged.pop(key, None)
        if len(self._logged) >= REMEMBERED_FAILURES_MAX:
            del self._logged[next(iter(self._logged))]
        self._logged[key] = _LastLine(now_ms, suppressed=0)
