"""The sessions of the console, which every broker accepts.

A cookie is a random number. What it stands for stays in the brokers' memory, so a user with
hundreds of groups has a small cookie too, and there is no key to distribute or to steal.

A broker sends each login and logout to all others. While a session is in use, the broker compares
it with the others every RECHECK_MS, and "ended" always wins. This repairs a lost message, and
brings the session to a broker that has restarted.

Every broker loads this module, so it imports nothing heavy.
"""

from __future__ import annotations

import asyncio
import contextlib
import hashlib
import secrets
from collections import OrderedDict
from typing import TYPE_CHECKING, Final

from broker.generated.gateway_pb2 import ConsoleSession
from controller.metadata.rules import finalized_level
from ottla.core.clock import client_timestamp_ms
from ottla.core.errors import ProtocolError
from ottla.core.levels import Level

if TYPE_CHECKING:
    from broker.http.gateway.gateway import Gateway

SESSIONS_MAX: Final = 5_000
SESSIONS_PER_USER_MAX: Final = 20
ENDED_SESSIONS_MAX: Final = 20_000
RECHECK_MS: Final = 5_000
SHARE_SECONDS_MAX: Final = 2.0
"""How long a request waits for a broker that hangs and is not fenced yet."""


class SessionTable:
    """The sessions that one broker knows. Pure.

    If a limit is reached, the oldest session of the user with the most sessions ends.
    """

    def __init__(self) -> None:
        self._sessions: dict[bytes, ConsoleSession] = {}
        self._ids_by_user: dict[str, list[bytes]] = {}
        self._ended: OrderedDict[bytes, None] = OrderedDict()
        self._checked_ms: dict[bytes, int] = {}

    def find(self, session_id: bytes) -> ConsoleSession | None:
        return self._sessions.get(session_id)

    def all(self) -> list[ConsoleSession]:
        return [*self._sessions.values()]

    def merge(self, update: ConsoleSession) -> ConsoleSession:
        """Merge `update` into the table, and return what is then known about that session."""
        if update.has_ended:
            self._end(update.id)
        elif update.principal and update.id not in self._sessions and update.id not in self._ended:
            user_session_ids = self._ids_by_user.get(update.principal, [])
            if len(user_session_ids) >= SESSIONS_PER_USER_MAX:
                self._end(user_session_ids[0])
            elif len(self._sessions) >= SESSIONS_MAX:
                self._end(max(self._ids_by_user.values(), key=len)[0])
            self._sessions[update.id] = update
            self._ids_by_user.setdefault(update.principal, []).append(update.id)
        return self.find(update.id) or ConsoleSession(
            id=update.id, has_ended=update.id in self._ended
        )

    def is_due(self, session_id: bytes, now_ms: int) -> bool:
        """Whether the other brokers have to be asked before the session is used."""
        checked_ms = self._checked_ms.get(session_id)
        is_recent = checked_ms is not None and now_ms - checked_ms < RECHECK_MS
        return not is_recent and session_id not in self._ended

    def on_checked(self, session_id: bytes, now_ms: int) -> None:
        if session_id in self._sessions:
            self._checked_ms[session_id] = now_ms

    def _end(self, session_id: bytes) -> None:
        self._checked_ms.pop(session_id, None)
        if (session := self._sessions.pop(session_id, None)) is not None:
            self._ids_by_user[session.principal].remove(session_id)
            if not self._ids_by_user[session.principal]:
                del self._ids_by_user[session.principal]
        self._ended[session_id] = None
        if len(self._ended) > ENDED_SESSIONS_MAX:
            self._ended.popitem(last=False)


class Sessions:
    """Synchronizes this broker's session table with the other brokers, from level 27 on.

    `Logins.resume` decides whether a session is still valid.
    """

    def __init__(self, gateway: Gateway) -> None:
        self._gateway = gateway
        self._services = gateway.broker.services
        self.table = SessionTable()
        gateway.on_session = self.table.merge
        self._services.cut_off_effects.end_sessions = self._on_cut_off

    def _on_cut_off(self) -> list[str]:
        """Forget the sessions that a cut-off ends, so that the next cut-off does not count them."""
        state, sessions = self._services.metadata.state, self.table.all()
        for session in sessions:
            if not state.admits(session.principal, session.cut_off_timestamp_ms + 1):
                self.table.merge(ConsoleSession(id=session.id, has_ended=True))
        timestamp_ms = client_timestamp_ms(self._services.clock)
        return [
            session.principal for session in sessions if timestamp_ms < session.ends_timestamp_ms
        ]

    async def begin(self, session: ConsoleSession) -> str:
        """Give the session its id, and return the value of its cookie."""
        cookie = secrets.token_urlsafe()
        session.id = _session_id_of(cookie)
        await self._sync_with_brokers(session)
        return cookie

    async def find(self, cookie: str) -> ConsoleSession | None:
        session_id = _session_id_of(cookie)
        if cookie and self.table.is_due(session_id, self._services.clock.now_ms()):
            await self._sync_with_brokers(ConsoleSession(id=session_id))
        return self.table.find(session_id)

    async def end(self, cookie: str) -> None:
        if self.table.find(session_id := _session_id_of(cookie)) is not None:
            await self._sync_with_brokers(ConsoleSession(id=session_id, has_ended=True))

    async def _sync_with_brokers(self, update: ConsoleSession) -> None:
        services, known = self._services, self.table.merge(update)

        async def compare(broker_id: int) -> None:
            with contextlib.suppress(ProtocolError, TimeoutError):
                async with asyncio.timeout(SHARE_SECONDS_MAX):
                    self.table.merge(await self._gateway.share_session(broker_id, known))

        state = services.metadata.state
        if finalized_level(state) >= Level.SHARED_SESSIONS:
            others = [
                broker.broker_id
                for broker in state.brokers.values()
                if not broker.fenced and broker.broker_id != services.node_id
            ]
            await asyncio.gather(*map(compare, others))
        self.table.on_checked(update.id, services.clock.now_ms())


def _session_id_of(cookie: str) -> bytes:
    """Return the hash of a cookie. Brokers keep and send only this, which cannot yield
    the cookie."""
    return hashlib.sha256(cookie.encode(errors="replace")).digest()
