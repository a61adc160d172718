"""The bounds of all connections together."""

import struct

from broker.api.handlers.spec import EncodedResponse
from broker.api.network.accounts import NodeInFlightBudget
from broker.api.network.buffer_pool import SMALL_BUFFER_BYTES, BufferPool
from broker.api.network.connection import Connection
from broker.api.network.framing import FrameBuffer
from broker.api.network.unsent import EXEMPT_UNSENT_BYTES, RESPONSE_LIMIT_BYTES_MIN
from storage.process.memory import MIB, budget
from tests.support.broker.connection_fakes import Fixture
from tests.support.broker.transport import FakeTransport
from tests.support.in_loop import in_loop

HEARTBEAT = bytes.fromhex("00000012 000c 0000 00000001 ffff 0000 00000000 0000")


def test_a_read_that_finds_nothing_keeps_no_buffer():
    pool = BufferPool(4)
    FrameBuffer(pool, MIB).writable()
    assert pool.used == 0


def test_without_a_pooled_buffer_all_but_small_frames_need_the_account():
    pool = BufferPool(4)
    pool.limit(1)
    first, second = FrameBuffer(pool, MIB), FrameBuffer(pool, MIB)
    for frames in (first, second):
        frames.writable()[:4] = struct.pack(">i", 10_000)
        frames.received(4)
    assert (first.required_buffer_bytes(), second.required_buffer_bytes()) == (0, 10_004)
    first.release(is_borrowed=True)
    second.release()
    assert len(first.writable()) > SMALL_BUFFER_BYTES


def test_the_assured_parts_of_many_users_have_a_bound():
    node = NodeInFlightBudget(1000, 128 * MIB)
    for number in range(1000):
        node.of(f"user-{number}").try_reserve_bytes(900_000)
    assert 128 * MIB < node.bytes < 193 * MIB


@in_loop
async def test_a_response_counts_until_it_is_sent_and_the_slowest_client_yields():
    f = Fixture(lambda _: EncodedResponse(bytes(EXEMPT_UNSENT_BYTES + 100_000)))
    unsent, clients = f.host.unsent, []
    unsent.bytes_max = 250_000
    for _ in range(3):
        f.transport, f.connection = FakeTransport(), Connection(f.host, "CLIENTS", "c")
        f.connect().connection.pause_writing()
        f.feed(HEARTBEAT)
        clients.append((f.connection, f.transport))
    assert [transport.is_aborted for _, transport in clients] == [True, False, False]
    assert unsent._budget.response_bytes_max == RESPONSE_LIMIT_BYTES_MIN
    clients[1][0].resume_writing()
    clients[2][0].connection_lost(None)
    assert unsent.bytes == 0
    assert unsent._budget.response_bytes_max > RESPONSE_LIMIT_BYTES_MIN


@in_loop
async def test_a_request_counts_with_its_objects_and_is_refused_if_it_cannot_fit(monkeypatch):
    monkeypatch.setattr(budget, "limit_bytes", 256 * MIB)
    monkeypatch.setattr(budget, "free_bytes", 40 * MIB)
    for key, size, counted in ((0, MIB, MIB), (3, MIB, 33 * MIB), (0, 30 * MIB, 0)):
        f = Fixture(lambda _: None).connect()
        f.feed(struct.pack(">ih", size - 4, key))
        assert (f.host.account.bytes, f.transport.is_closed) == (counted, not counted)
        f.connection.connection_lost(None)
        assert f.host.account.bytes == 0
