"""Measures how much of the event loop's time each client uses, to identify the busiest clients."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable
from typing import TYPE_CHECKING, Final, TypeAlias

if TYPE_CHECKING:
    from broker.api.security.session import Session

CLIENTS_MAX: Final = 1_024
NAME_CHARACTERS_MAX: Final = 100

ClientKey: TypeAlias = tuple[str, str]
"""The principal and the client id of a client."""


class LoopTimeByClient:
    """Sums the event loop's nanoseconds by principal and client id.

    When the table is full, the half with the least time is dropped. For speed, a request adds its
    time only to `Session.used_ns`. `collect` moves that time into the table: for a report, and
    before the session closes or changes its client id.
    """

    __slots__ = ("_used_ns", "open_sessions")

    def __init__(self) -> None:
        self._used_ns: dict[ClientKey, int] = {}
        # Returns the sessions of the open connections. The default returns none.
        self.open_sessions: Callable[[], Iterable[Session]] = tuple

    def collect(self, session: Session) -> None:
        used_ns, session.used_ns = session.used_ns, 0
        if used_ns:
            self.add(session, used_ns / 1e9)

    def add(self, session: Session, seconds: float) -> None:
        client = session.principal, (session.client_id or "")[:NAME_CHARACTERS_MAX]
        if client not in self._used_ns and len(self._used_ns) >= CLIENTS_MAX:
            self._used_ns = dict(Counter(self._used_ns).most_common(CLIENTS_MAX // 2))
        self._used_ns[client] = self._used_ns.get(client, 0) + round(seconds * 1e9)

    def busiest(self, count: int) -> dict[ClientKey, int]:
        """Return the nanoseconds of the `count` clients that have used the most time."""
        for session in self.open_sessions():
            if session.used_ns:
                self.collect(session)
        return dict(Counter(self._used_ns).most_common(count))

    def clear(self) -> None:
        self._used_ns.clear()


client_times: Final = LoopTimeByClient()
"""The client times of this process, which has one event loop."""
