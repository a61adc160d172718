"""The connection's own decisions, with a transport that only remembers; see also
tests/integration/network/test_network.py."""

from __future__ import annotations

import asyncio
import struct
from collections.abc import Callable, Coroutine
from typing import Any

import pytest

from broker.api.handlers.spec import CloseConnection
from broker.api.network import order
from broker.api.network.framing import READ_BYTES_PER_LOOP_ITERATION
from broker.api.quotas.table import QuotaClient, QuotaKind
from ottla.protocol.api import ApiKey
from ottla.protocol.messages.heartbeat_request import HeartbeatRequest
from ottla.protocol.messages.heartbeat_response import HeartbeatResponse
from storage.process.direct_future import DirectFuture
from storage.process.slicing import TURN_MS
from tests.support.broker.connection_fakes import FakeQuotas, Fixture, free_buffer_count
from tests.support.waiting import async_wait_until


@pytest.fixture(autouse=True)
def _heartbeats_overlap(monkeypatch):
    """In these tests, Heartbeat represents the APIs whose requests may wait together."""
    monkeypatch.setattr(order, "OVERLAPS", order.OVERLAPS | {(ApiKey.HEARTBEAT, ApiKey.HEARTBEAT)})


def heartbeat(number: int, client_id: bytes | None = None) -> bytes:
    header = struct.pack(
        ">hhih", ApiKey.HEARTBEAT, 4, number, -1 if client_id is None else len(client_id)
    )
    content = header + (client_id or b"") + b"\0"
    content += HeartbeatRequest(generation_id=number).encode(4)
    return struct.pack(">i", len(content)) + content


def run(test: Callable[[], Coroutine[Any, Any, None]]) -> None:
    asyncio.run(test())


def test_the_responses_of_one_read_leave_in_one_write() -> None:
    async def test() -> None:
        f = Fixture(lambda number: HeartbeatResponse()).connect()
        f.feed(b"".join(heartbeat(number) for number in range(5)))
        assert len(f.transport.written) == 1
        assert f.responded == [0, 1, 2, 3, 4]
        assert free_buffer_count(f.host.pool) == 1

    run(test)


def test_costly_requests_of_one_read_are_spread_over_turns_of_the_loop() -> None:
    async def test() -> None:
        def handler(number: int) -> HeartbeatResponse:
            f.host.clock.advance(TURN_MS)
            return HeartbeatResponse()

        f = Fixture(handler).connect()
        f.feed(b"".join(heartbeat(number) for number in range(5)))
        for count in (2, 4, 5):
            assert f.responded == [*range(count)]
            await asyncio.sleep(0)

    run(test)


def test_many_responses_that_become_ready_together_leave_in_one_write() -> None:
    async def test() -> None:
        futures: list[asyncio.Future[HeartbeatResponse]] = []

        def handler(number: int) -> asyncio.Future[HeartbeatResponse]:
            futures.append(asyncio.get_running_loop().create_future())
            return futures[-1]

        f = Fixture(handler).connect()
        f.feed(b"".join(heartbeat(number) for number in range(5)))
        for future in reversed(futures):
            future.set_result(HeartbeatResponse())
        for _ in range(3):
            await asyncio.sleep(0)
        assert len(f.transport.written) == 1
        assert f.responded == [0, 1, 2, 3, 4]

    run(test)


def test_reading_stops_at_the_limit_and_goes_on_below_it() -> None:
    async def test() -> None:
        futures: dict[int, asyncio.Future[HeartbeatResponse]] = {}

        def handler(number: int) -> asyncio.Future[HeartbeatResponse]:
            futures[number] = asyncio.get_running_loop().create_future()
            return futures[number]

        f = Fixture(handler, connection_requests_max=2).connect()
        f.feed(heartbeat(0) + heartbeat(1))
        f.feed(heartbeat(2) + heartbeat(3)[:5])
        assert sorted(futures) == [0, 1]
        assert not f.transport.is_reading_
        futures[0].set_result(HeartbeatResponse())
        for _ in range(3):
            await asyncio.sleep(0)
        assert sorted(futures) == [0, 1, 2]
        assert f.transport.is_reading_ is False  # two wait again
        futures[1].set_result(HeartbeatResponse())
        for _ in range(3):
            await asyncio.sleep(0)
        assert f.transport.is_reading_
        f.feed(heartbeat(3)[5:])
        assert sorted(futures) == [0, 1, 2, 3]
        for number in (2, 3):
            futures[number].set_result(HeartbeatResponse())
        for _ in range(3):
            await asyncio.sleep(0)
        assert f.responded == [0, 1, 2, 3]
        assert (f.host.account.requests, f.host.account.bytes) == (0, 0)

    run(test)


def test_a_refused_connection_is_aborted_and_never_counted(
    caplog: pytest.LogCaptureFixture,
) -> None:
    async def test() -> None:
        f = Fixture(lambda number: HeartbeatResponse())
        f.host.refusal = "full"
        f.connect()
        assert caplog.messages == ["connection c-1 (CLIENTS, client at 10.0.0.9:5) refused: full"]
        assert f.transport.is_aborted
        f.connection.connection_lost(None)
        assert f.host.forgotten == []

    run(test)


def test_a_line_about_a_client_names_its_address_and_its_id(
    caplog: pytest.LogCaptureFixture,
) -> None:
    async def test() -> None:
        f = Fixture(lambda number: HeartbeatResponse()).connect()
        f.feed(heartbeat(1, b"tests") + b"GET / HTTP/1.1")
        assert caplog.messages == [
            "connection c-1 (CLIENTS, client 'tests' at 10.0.0.9:5) closed: "
            "the client speaks HTTP, but this port is for Kafka's protocol"
        ]

    run(test)


def test_nothing_is_served_after_the_end_and_earlier_responses_are_awaited() -> None:
    async def test() -> None:
        futures: list[asyncio.Future[HeartbeatResponse]] = []

        def handler(number: int) -> asyncio.Future[HeartbeatResponse]:
            futures.append(asyncio.get_running_loop().create_future())
            return futures[-1]

        f = Fixture(handler).connect()
        f.feed(heartbeat(0))
        f.connection.end("enough")
        assert not f.transport.is_closed
        f.feed(heartbeat(1))
        assert len(futures) == 1
        futures[0].set_result(HeartbeatResponse())
        for _ in range(3):
            await asyncio.sleep(0)
        assert f.responded == [0]
        assert f.transport.is_closed
        told: list[bool] = []
        f.connection.end(None, lambda: told.append(True))
        assert told == []
        f.connection.connection_lost(None)
        assert told == [True]
        assert f.host.forgotten == ["10.0.0.9"]

    run(test)


def test_a_response_never_overtakes_one_that_failed() -> None:
    async def test() -> None:
        futures: list[asyncio.Future[HeartbeatResponse]] = []

        def handler(number: int) -> asyncio.Future[HeartbeatResponse]:
            futures.append(asyncio.get_running_loop().create_future())
            return futures[-1]

        f = Fixture(handler).connect()
        f.feed(heartbeat(0) + heartbeat(1) + heartbeat(2))
        futures[1].set_result(HeartbeatResponse())
        futures[0].set_exception(CloseConnection("lost"))
        for _ in range(4):
            await asyncio.sleep(0)
        assert f.responded == []
        assert f.transport.is_closed
        assert futures[2].cancelled()
        await asyncio.sleep(0)
        assert (f.host.account.requests, f.host.account.bytes) == (0, 0)

    run(test)


def test_a_coroutine_while_the_server_closes_ends_the_connection() -> None:
    async def test() -> None:
        async def reply() -> HeartbeatResponse:
            return HeartbeatResponse()

        f = Fixture(lambda number: reply()).connect()
        f.feed(heartbeat(0))
        assert f.transport.is_closed

    run(test)


def test_a_client_over_its_quota_is_told_at_once_and_not_served_for_a_while() -> None:
    async def test() -> None:
        served: list[int] = []

        def handler(number: int) -> HeartbeatResponse:
            served.append(number)
            return HeartbeatResponse()

        quotas = FakeQuotas(QuotaKind.REQUEST, 20)
        f = Fixture(handler, quotas=quotas).connect()
        loop = asyncio.get_running_loop()
        begun_s = loop.time()
        f.feed(heartbeat(0) + heartbeat(1))
        assert served == [0]
        assert f.responded == [0]
        reply = f.transport.written[0]
        assert HeartbeatResponse.decode(reply, 4, 9).throttle_time_ms == 20
        assert not f.transport.is_reading_
        quotas.throttle_ms = 0
        await async_wait_until(lambda: len(f.responded) == 2)
        assert loop.time() - begun_s >= 0.02
        assert f.transport.is_reading_
        assert quotas.charged == [QuotaClient("ANONYMOUS", "")] * 2

    run(test)


def test_a_muted_connection_sends_what_waits_and_ends_when_it_is_lost() -> None:
    async def test() -> None:
        futures: list[asyncio.Future[HeartbeatResponse]] = []

        def handler(number: int) -> asyncio.Future[HeartbeatResponse]:
            futures.append(asyncio.get_running_loop().create_future())
            return futures[-1]

        f = Fixture(handler, quotas=FakeQuotas(QuotaKind.REQUEST, 60_000)).connect()
        f.feed(heartbeat(0) + heartbeat(1))
        assert len(futures) == 1
        futures[0].set_result(HeartbeatResponse())
        for _ in range(3):
            await asyncio.sleep(0)
        assert f.responded == [0]
        f.connection.connection_lost(None)
        assert len(futures) == 1

    run(test)


def busy_fixture(served: list[int]) -> tuple[Fixture, asyncio.Future[None]]:
    """The work for heartbeat 0 ends with the future."""
    work: asyncio.Future[None] = asyncio.get_running_loop().create_future()

    def handler(number: int) -> HeartbeatResponse:
        served.append(number)
        if number == 0:
            f.connection.session.busy = work
        return HeartbeatResponse()

    f = Fixture(handler).connect()
    f.feed(heartbeat(0) + heartbeat(1))
    return f, work


def test_no_request_overtakes_one_whose_work_continues() -> None:
    async def test() -> None:
        served: list[int] = []
        f, work = busy_fixture(served)
        f.connection.resume_writing()
        await asyncio.sleep(0)
        assert (served, f.transport.is_reading_) == ([0], False)
        work.set_result(None)
        await asyncio.sleep(0)
        assert (served, f.transport.is_reading_) == ([0, 1], True)

    run(test)


def test_no_other_connection_gets_a_buffer_that_work_still_reads() -> None:
    async def test() -> None:
        f, _ = busy_fixture([])
        f.connection.connection_lost(None)
        assert free_buffer_count(f.host.pool) == 0

    run(test)


@pytest.mark.parametrize(
    ("tls", "size"),
    [(None, 4 * READ_BYTES_PER_LOOP_ITERATION), ("context", READ_BYTES_PER_LOOP_ITERATION)],
)
def test_a_large_request_is_received_in_several_turns(tls, size) -> None:
    async def test() -> None:
        f = Fixture(lambda number: HeartbeatResponse())
        f.transport.get_extra_info = {"sslcontext": tls}.get
        f.connect().feed(struct.pack(">i", 20 * READ_BYTES_PER_LOOP_ITERATION))
        for _ in range(3):
            assert f.transport.is_reading_
            assert len(f.connection.get_buffer(-1)) == size
            f.connection.buffer_updated(size)
            assert not f.transport.is_reading_
            await asyncio.sleep(0)

    run(test)


@pytest.mark.parametrize("uses_tls", [False, True])
def test_requests_without_a_response_yield_too(uses_tls: bool) -> None:
    async def test() -> None:
        served = []

        def handler(number: int) -> None:
            served.append(number)
            f.host.clock.advance(TURN_MS)

        f = Fixture(handler).connect()
        f.connection.session.uses_tls = uses_tls
        f.feed(b"".join(heartbeat(number) for number in range(5)))
        assert len(served) == 2

    run(test)


class DirectFutures(list):
    """A handler whose responses wait for `finish`."""

    def __call__(self, number: int) -> DirectFuture:
        self.append(future := DirectFuture())
        future.on_done = None
        return future


def test_a_lone_response_leaves_in_the_turn_of_its_commit() -> None:
    async def test() -> None:
        f = Fixture(futures := DirectFutures()).connect()
        f.feed(heartbeat(0))
        futures[0].finish(HeartbeatResponse())
        assert (f.responded, f.host.account.requests) == ([0], 0)
        f.feed(heartbeat(1))
        f.connection.connection_lost(None)
        assert (futures[1].cancelled(), f.host.account.requests) == (True, 0)

    run(test)


def test_no_request_is_served_in_the_middle_of_a_commit() -> None:
    async def test() -> None:
        f = Fixture(futures := DirectFutures(), connection_requests_max=1).connect()
        f.feed(heartbeat(0) + heartbeat(1))
        futures[0].finish(HeartbeatResponse())
        assert len(futures) == 1
        await asyncio.sleep(0)
        assert (len(futures), f.responded) == (2, [0])

    run(test)


def test_a_response_that_the_next_request_commits_overtakes_no_other() -> None:
    futures = DirectFutures()

    def handle(number: int):
        if number == 2:
            futures[0].finish(HeartbeatResponse())
        return futures(number) if number == 1 else HeartbeatResponse()

    async def test() -> None:
        f = Fixture(handle).connect()
        f.feed(b"".join(map(heartbeat, range(3))))
        await asyncio.sleep(0)
        assert f.responded == [0, 1, 2]

    run(test)
