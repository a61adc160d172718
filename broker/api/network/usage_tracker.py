"""Counts what each client uses of this broker, to identify the busiest clients."""

from __future__ import annotations

import time
from collections import Counter
from collections.abc import Callable, Iterable, Mapping
from typing import Final

from ottla.core.health.client_usage import ClientKey, RecentUsage, Usage, add_usage, keep_busiest
from storage.process.slicing import paced
lazy from broker.api.security.session import Session

ROWS_MAX: Final = 512
"""The most rows of one table. `keep_busiest` must shrink so many within one turn of the loop."""
_KEPT_CLIENTS: Final = 200
"""How many clients keep their own row when a full table shrinks."""
NAME_CHARACTERS_MAX: Final = 100
_USER_CHARACTERS_MAX: Final = 256
"""A user's name may be longer than other names, since it can be the subject of a certificate."""


class UsageTracker:
    """Sums the usage by client, for the current period and the one before.

    For speed, a request only raises the counters of its `Session`. `collect` moves them into the
    table: for a report, at the end of a period, and before the session closes or changes its client
    id. The methods that visit all sessions pause regularly, so call them inside a `Work`.
    """

    __slots__ = ("_current", "_current_start_s", "_now_s", "_previous", "_sessions", "_start_s")

    def __init__(self, now_s: Callable[[], float] = time.monotonic) -> None:
        self._now_s = now_s
        self.start(tuple)

    def start(self, open_sessions: Callable[[], Iterable[Session]]) -> None:
        """Begin the first period. `open_sessions` returns the sessions of the open connections."""
        self._sessions = open_sessions
        self._previous: dict[ClientKey, Usage] = {}
        self._current: dict[ClientKey, Usage] = {}
        self._start_s = self._current_start_s = self._now_s()

    def collect(self, session: Session) -> None:
        """Move the session's counters into the row of its client."""
        throttled_ms = session.take_throttled_ms()
        if not (
            session.used_ns
            or session.requests
            or session.bytes_out
            or session.errors
            or session.new_connections
            or throttled_ms
        ):
            return
        usage = Usage(
            new_connections=session.new_connections,
            bytes_in=session.bytes_in,
            bytes_out=session.bytes_out,
            requests=session.requests,
            errors=session.errors,
            throttled_ms=throttled_ms,
            loop_ns=session.used_ns,
        )
        session.new_connections = session.bytes_in = session.bytes_out = 0
        session.requests = session.errors = session.used_ns = 0
        self.add(session, usage)

    def add(self, session: Session, usage: Usage) -> None:
        """Add `usage` to the row of the session's client."""
        self._current = _add_within_bound(self._current, _key_of(session), usage)

    def end_period(self) -> Mapping[ClientKey, Usage]:
        """Begin a new period, and return the usage of the one that ends."""
        for session in paced(self._sessions()):
            self.collect(session)
        self._previous, self._current = self._current, {}
        self._start_s, self._current_start_s = self._current_start_s, self._now_s()
        return self._previous

    def recent(self) -> RecentUsage:
        """Return the usage of both periods, with the number of open connections."""
        connections = Counter[ClientKey]()
        for session in paced(self._sessions()):
            self.collect(session)
            connections[_key_of(session)] += 1
        seconds = self._now_s() - self._start_s
        rows = dict(self._previous)
        for key, usage in paced([*self._current.items()]):
            rows = _add_within_bound(rows, key, usage)
        for key, count in paced(connections.items()):
            rows = _add_within_bound(rows, key, Usage(connections=count))
        return RecentUsage(rows, seconds)


def _add_within_bound(
    rows: dict[ClientKey, Usage], key: ClientKey, usage: Usage
) -> dict[ClientKey, Usage]:
    """Add `usage` to `rows`, and return them, or a smaller table if they are full."""
    add_usage(rows, key, usage)
    return rows if len(rows) < ROWS_MAX else keep_busiest(rows, _KEPT_CLIENTS)


def _key_of(session: Session) -> ClientKey:
    return ClientKey(
        _cut(session.principal.removeprefix("User:"), _USER_CHARACTERS_MAX),
        session.host,
        _cut(session.client_id or "", NAME_CHARACTERS_MAX),
        _cut(session.client_software, NAME_CHARACTERS_MAX),
    )


def _cut(text: str, characters_max: int) -> str:
    return text if len(text) <= characters_max else text[: characters_max - 1] + "…"


usage_tracker: Final = UsageTracker()
"""The tracker of this process, which has one event loop."""
