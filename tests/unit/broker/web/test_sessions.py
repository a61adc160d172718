"""Sessions on several brokers, whose messages can get lost."""

import asyncio
from types import SimpleNamespace

from broker.generated.gateway_pb2 import ConsoleSession
from broker.http.site import sessions
from broker.http.site.sessions import (
    SESSION_RESYNC_INTERVAL_MS,
    SESSIONS_PER_USER_MAX,
    SessionSynchronizer,
    SessionTable,
)
from controller.metadata.rules import METADATA_VERSION_FEATURE
from ottla.core.errors import ErrorCode, ProtocolError


class Brokers:
    def __init__(self, level=27):
        self.now_ms, self.unreachable, self.of = 0, set(), {}
        brokers = {one: SimpleNamespace(broker_id=one, fenced=False) for one in (1, 2, 3)}
        self._state = SimpleNamespace(brokers=brokers, features={METADATA_VERSION_FEATURE: level})
        for one in brokers:
            self.start(one)

    def start(self, node_id):
        services = SimpleNamespace(
            node_id=node_id,
            closed_by_user_block=SimpleNamespace(),
            metadata=SimpleNamespace(state=self._state),
            clock=SimpleNamespace(now_ms=lambda: self.now_ms),
        )
        broker = SimpleNamespace(services=services)
        self.of[node_id] = SessionSynchronizer(
            SimpleNamespace(broker=broker, share_session=self._share)
        )

    async def _share(self, broker_id, session):
        if broker_id in self.unreachable:
            raise ProtocolError(ErrorCode.NETWORK_EXCEPTION)
        return self.of[broker_id].table.merge(session)

    def log_in(self):
        return asyncio.run(self.of[1].begin(ConsoleSession(principal="User:alice")))

    def knows(self, node_id, cookie):
        return asyncio.run(self.of[node_id].find(cookie)) is not None


def test_a_session_in_use_survives_the_restart_of_one_broker_after_another():
    brokers = Brokers()
    cookie = brokers.log_in()
    for node_id in (1, 2, 3):
        brokers.start(node_id)
        brokers.now_ms += SESSION_RESYNC_INTERVAL_MS
        assert brokers.knows(1, cookie)
    brokers.unreachable = {1, 2}
    assert brokers.knows(3, cookie)
    assert not brokers.knows(3, cookie + "x")


def test_a_broker_that_missed_a_logout_does_not_revive_the_session():
    brokers = Brokers()
    cookie = brokers.log_in()
    assert brokers.knows(3, cookie)
    brokers.unreachable = {3}
    asyncio.run(brokers.of[2].end(cookie))
    assert not brokers.knows(1, cookie)
    brokers.unreachable = set()
    brokers.start(1)
    brokers.now_ms += SESSION_RESYNC_INTERVAL_MS
    assert not any(brokers.knows(node_id, cookie) for node_id in (3, 1, 2))


def test_one_user_cannot_end_the_sessions_of_others(monkeypatch):
    for sessions_max, kept in ((sessions.SESSIONS_MAX, SESSIONS_PER_USER_MAX), (10, 9)):
        monkeypatch.setattr(sessions, "SESSIONS_MAX", sessions_max)
        table, ids = SessionTable(), [b"%d" % number for number in range(2_000)]
        table.merge(ConsoleSession(id=b"a", principal="User:alice"))
        for one in ids:
            table.merge(ConsoleSession(id=one, principal="User:bob"))
        assert [one for one in ids if table.find(one)] == ids[-kept:]
        assert table.find(b"a")
