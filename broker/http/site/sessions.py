"""The login sessions of the web console, which brokers share so that each accepts them all.

A session cookie is a random number. The user and groups that it stands for are kept in the brokers'
memory. The cookie is therefore small even for a user with hundreds of groups, and there is no
signing key to distribute or to steal.

A broker sends each login and logout to all other brokers. While a session is in use, the broker
also compares it with their copies every SESSION_RESYNC_INTERVAL_MS. If any broker reports that the
session has ended, it ends here too. The comparison repairs a lost message, and restores the session
on a broker that has restarted.

A *cut-off* is an administrator's revocation of a user's access, which ends the user's sessions.
Every broker loads this module at startup, so it imports nothing heavy.
"""

from __future__ import annotations

import asyncio
import contextlib
import hashlib
import secrets
from collections import OrderedDict
from typing import Final

from broker.generated.gateway_pb2 import ConsoleSession
from ottla.core.clock import client_timestamp_ms
from ottla.core.errors import ProtocolError
lazy from broker.http.gateway.gateway import Gateway

SESSIONS_MAX: Final = 5_000
SESSIONS_PER_USER_MAX: Final = 20
ENDED_SESSIONS_MAX: Final = 20_000
SESSION_RESYNC_INTERVAL_MS: Final = 5_000
SYNC_TIMEOUT_SECONDS: Final = 2.0
"""How long a request waits for another broker, which may hang without being fenced yet."""


class SessionTable:
    """One broker's copy of the sessions. This class does no I/O.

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
        """Merge `update` into the table, and return what is then known about that session.

        An `update` with only an id is a query, and changes nothing. A session that has ended is not
        added again.
        """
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

    def needs_broker_sync(self, session_id: bytes, now_ms: int) -> bool:
        """Whether the session must be compared with the other brokers before it is used."""
        checked_ms = self._checked_ms.get(session_id)
        is_recent = checked_ms is not None and now_ms - checked_ms < SESSION_RESYNC_INTERVAL_MS
        return not is_recent and session_id not in self._ended

    def on_synced_with_brokers(self, session_id: bytes, now_ms: int) -> None:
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


class SessionSynchronizer:
    """Synchronizes this broker's session table with the other brokers.

    `Authenticator.resume` checks whether a session is still valid.
    """

    def __init__(self, gateway: Gateway) -> None:
        self._gateway = gateway
        self._services = gateway.broker.services
        self.table = SessionTable()
        gateway.on_session = self.table.merge
        self._services.closed_by_user_block.end_sessions = self._end_revoked_users_sessions

    def _end_revoked_users_sessions(self) -> list[str]:
        """End the sessions of users who are cut off, so that a later cut-off does not count them
        again.

        Returns the principal of each unexpired session that existed before this call.
        """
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
        if cookie and self.table.needs_broker_sync(session_id, self._services.clock.now_ms()):
            await self._sync_with_brokers(ConsoleSession(id=session_id))
        return self.table.find(session_id)

    async def end(self, cookie: str) -> None:
        if self.table.find(session_id := _session_id_of(cookie)) is not None:
            await self._sync_with_brokers(ConsoleSession(id=session_id, has_ended=True))

    async def _sync_with_brokers(self, update: ConsoleSession) -> None:
        """Apply `update`, send the session to the other brokers, and merge their responses."""
        services, local_session = self._services, self.table.merge(update)

        async def compare(broker_id: int) -> None:
            with contextlib.suppress(ProtocolError, TimeoutError):
                async with asyncio.timeout(SYNC_TIMEOUT_SECONDS):
                    self.table.merge(await self._gateway.share_session(broker_id, local_session))

        state = services.metadata.state
        other_broker_ids = [
            broker.broker_id
            for broker in state.brokers.values()
            if not broker.fenced and broker.broker_id != services.node_id
        ]
        await asyncio.gather(*map(compare, other_broker_ids))
        self.table.on_synced_with_brokers(update.id, services.clock.now_ms())


def _session_id_of(cookie: str) -> bytes:
    """Return the session id, which is the hash of the cookie.

    Brokers store and exchange only this hash, from which the cookie cannot be recovered.
    """
    return hashlib.sha256(cookie.encode(errors="replace")).digest()
