from __future__ import annotations

import asyncio
import gc
from collections.abc import Awaitable, Coroutine
from types import SimpleNamespace
from typing import Any, cast

import pytest

from broker.api.handlers import fetch
from broker.api.quotas.client_quotas import ClientQuotas
from broker.control.metadata_cache import MetadataCache
from controller.metadata.state import QuotasChanged
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.protocol.api import ApiKey
from ottla.protocol.messages.fetch_request import (
    FetchPartition,
    FetchRequest,
    FetchTopic,
    ForgottenTopic,
)
from ottla.protocol.messages.fetch_response import FetchResponse, PartitionData
from storage.segments.transaction_index import AbortedTransaction
from tests.support.broker.fake_broker import FakeBroker, FakePartition, FakeSlice
from tests.support.storage.page_cache import cold_at_first

LIMIT = 1_000_000


def request(
    *offsets: int, topic: str = "t", bytes_max: int = LIMIT, epoch: int = -1, **fields: Any
) -> FetchRequest:
    """A fetch of partitions 0, 1, … of a topic from `offsets`."""
    partitions = [
        FetchPartition(
            partition=index,
            fetch_offset=offset,
            partition_max_bytes=bytes_max,
            current_leader_epoch=epoch,
        )
        for index, offset in enumerate(offsets)
    ]
    topics = [FetchTopic(topic, topic.encode().ljust(16, b"."), partitions)] if offsets else []
    fields = {"max_wait_ms": 0, "min_bytes": 1, "max_bytes": LIMIT} | fields
    return FetchRequest(topics=topics, **fields)


def call(fake_broker: FakeBroker, asked: FetchRequest, version: int = 12) -> Any:
    return fetch.handle(fake_broker.services, fake_broker.context(ApiKey.FETCH, version), asked)


def records(data: PartitionData) -> bytes:
    if isinstance(data.records, bytes):
        return data.records
    return cast("FakeSlice", data.records).data


def read(response: FetchResponse) -> dict[int, bytes]:
    return {p.partition_index: records(p) for t in response.responses for p in t.partitions}


def codes(response: FetchResponse) -> list[int]:
    return [p.error_code for t in response.responses for p in t.partitions]


def filled(fake_broker: FakeBroker, partitions: int = 1, size: int = 100) -> list[FakePartition]:
    made = fake_broker.add_topic("t", partitions)
    for partition in made:
        partition.batches = [bytes([65 + number]) * size for number in range(5)]
        partition.commit(3)
    return made


async def is_waiting(reply: Any) -> bool:
    """Whether the fetch waits. It ends in any case."""
    waits = isinstance(reply, asyncio.Future) and reply.cancel()
    await asyncio.sleep(0)
    return waits


def run(test: Coroutine[Any, Any, None]) -> None:
    """Run `test`; an error in a callback fails it too, and no timer may stay behind."""
    timers: list[asyncio.TimerHandle] = []
    errors: list[dict[str, Any]] = []

    async def main() -> None:
        loop = asyncio.get_running_loop()
        call_later = loop.call_later

        def remember(*args: Any) -> asyncio.TimerHandle:
            timer = call_later(*args)
            if args[1] is not gc.set_threshold:  # the loop's own, after work has paused
                timers.append(timer)
            return timer

        loop.call_later = remember  # type: ignore[assignment]
        loop.set_exception_handler(lambda _, error: errors.append(error))
        await test
        now = loop.time()
        assert all(timer.cancelled() or timer.when() <= now for timer in timers)

    asyncio.run(main())
    assert errors == []


@pytest.mark.parametrize("version", [4, 11, 12, 13, 18])
def test_records_below_the_high_watermark_are_sent(fake_broker: FakeBroker, version: int) -> None:
    filled(fake_broker)
    response = call(fake_broker, request(1), version)
    assert read(response) == {0: b"B" * 100 + b"C" * 100}
    (topic,) = response.responses
    assert (topic.topic, topic.topic_id) == (
        ("t", bytes(16)) if version < 13 else ("", b"t".ljust(16, b"."))
    )
    (data,) = topic.partitions
    assert (data.high_watermark, data.last_stable_offset, data.log_start_offset) == (3, 3, 0)
    response.encode_parts(version)


def test_read_committed_stops_at_the_last_stable_offset(fake_broker: FakeBroker) -> None:
    (partition,) = filled(fake_broker)
    partition.last_stable_offset = 2
    response = call(fake_broker, request(0, isolation_level=1))
    assert read(response) == {0: b"A" * 100 + b"B" * 100}
    assert response.responses[0].partitions[0].aborted_transactions == []
    assert call(fake_broker, request(0)).responses[0].partitions[0].aborted_transactions is None


def test_read_committed_names_the_aborted_transactions_of_what_it_sends(
    fake_broker: FakeBroker,
) -> None:
    (partition,) = filled(fake_broker)
    partition.aborted = [
        AbortedTransaction(7, 0, 0, 1),
        AbortedTransaction(8, 1, 2, 3),
        AbortedTransaction(9, 2, 5, 6),
    ]

    def named(bytes_max: int, isolation_level: int = 1) -> list[tuple[int, int]] | None:
        response = call(
            fake_broker, request(1, bytes_max=bytes_max, isolation_level=isolation_level)
        )
        aborted = response.responses[0].partitions[0].aborted_transactions
        return None if aborted is None else [(a.producer_id, a.first_offset) for a in aborted]

    assert named(1_000) == [(8, 1), (9, 2)]
    assert named(100) == [(8, 1)]
    assert named(100, isolation_level=0) is None


@pytest.mark.parametrize(
    ("offset", "code"), [(2, 1), (3, 0), (10, 0), (13, 0), (14, 0), (15, 0), (16, 1), (-1, 1)]
)
def test_only_offsets_beyond_the_log_are_out_of_range(
    fake_broker: FakeBroker, offset: int, code: int
) -> None:
    (partition,) = fake_broker.add_topic("t")
    partition.log_start_offset = 3
    partition.batches = [b"x"] * 12  # log end 15
    partition.commit(13)
    assert codes(call(fake_broker, request(offset))) == [code]


def test_the_first_batch_comes_whole_above_all_limits_and_later_ones_do_not(
    fake_broker: FakeBroker,
) -> None:
    filled(fake_broker, 3)
    response = call(fake_broker, request(3, 0, 0, max_bytes=10, bytes_max=20))
    assert read(response) == {0: b"", 1: b"A" * 100, 2: b""}


def test_limits_of_the_request_the_partition_and_the_broker(fake_broker: FakeBroker) -> None:
    filled(fake_broker, 3)
    assert [
        len(data) for data in read(call(fake_broker, request(0, 0, bytes_max=250))).values()
    ] == [
        200,
        200,
    ]
    asked = request(0, 0, 0, max_bytes=450)
    assert [len(data) for data in read(call(fake_broker, asked)).values()] == [300, 100, 0]
    fake_broker.settings.bytes_max = 250
    assert [len(data) for data in read(call(fake_broker, request(0, 0))).values()] == [200, 0]


def test_errors_are_per_partition(fake_broker: FakeBroker) -> None:
    first, _ = filled(fake_broker, 2)
    first.error = ProtocolError(ErrorCode.KAFKA_STORAGE_ERROR)
    response = call(fake_broker, request(0, 0, 0, max_wait_ms=60_000, min_bytes=LIMIT))
    assert codes(response) == [56, 0, 3]
    assert response.responses[0].partitions[0].high_watermark == -1
    assert records(response.responses[0].partitions[0]) == b""
    asked = request(0, topic="other")
    assert codes(call(fake_broker, asked, 13)) == [ErrorCode.UNKNOWN_TOPIC_ID]


@pytest.mark.parametrize(("epoch", "code"), [(-1, 0), (5, 0), (4, 74), (6, 75)])
def test_the_clients_leader_epoch_is_checked(
    fake_broker: FakeBroker, epoch: int, code: int
) -> None:
    filled(fake_broker)
    assert codes(call(fake_broker, request(0, epoch=epoch))) == [code]


@pytest.mark.parametrize("version", [11, 12, 15, 16, 18])
def test_the_new_leader_is_named_only_with_its_address(
    fake_broker: FakeBroker, version: int
) -> None:
    (partition,) = fake_broker.add_topic("t", leader_id=2)
    partition.error = ProtocolError(ErrorCode.NOT_LEADER_OR_FOLLOWER)
    response = FetchResponse.decode(call(fake_broker, request(0), version).encode(version), version)
    (data,) = response.responses[0].partitions
    assert data.error_code == ErrorCode.NOT_LEADER_OR_FOLLOWER
    hint = data.current_leader and (data.current_leader.leader_id, data.current_leader.leader_epoch)
    assert hint == ((2, 5) if version >= 16 else None)
    nodes = [(n.node_id, n.host, n.port, n.rack) for n in response.node_endpoints]
    assert nodes == ([(2, "host2", 9002, "rack2")] if version >= 16 else [])


def test_a_fetch_without_partitions_gets_its_response_at_once(fake_broker: FakeBroker) -> None:
    assert call(fake_broker, request(max_wait_ms=60_000)).responses == []


def test_a_poll_ends_with_the_first_records(fake_broker: FakeBroker) -> None:
    async def test() -> None:
        (partition,) = filled(fake_broker)
        reply = call(fake_broker, request(3, max_wait_ms=60_000))
        assert len(partition.waiters) == 1
        partition.wake()  # nothing new, for instance only the leader epoch was confirmed
        await asyncio.sleep(0)
        await asyncio.sleep(0)
        assert not reply.done()
        partition.commit(5)
        assert read(await reply) == {0: b"D" * 100 + b"E" * 100}
        await asyncio.sleep(0)
        assert partition.waiters == []

    run(test())


def test_a_poll_ends_with_its_time_and_says_the_high_watermark(fake_broker: FakeBroker) -> None:
    async def test() -> None:
        (partition,) = filled(fake_broker)
        response = await call(fake_broker, request(3, max_wait_ms=1))
        assert read(response) == {0: b""}
        assert response.responses[0].partitions[0].high_watermark == 3
        await asyncio.sleep(0)
        assert partition.waiters == []

    run(test())


def test_a_poll_ends_when_leadership_goes(fake_broker: FakeBroker) -> None:
    async def test() -> None:
        _, second = filled(fake_broker, 2)
        reply = call(fake_broker, request(3, 3, max_wait_ms=60_000, min_bytes=1_000))
        second.error = ProtocolError(ErrorCode.NOT_LEADER_OR_FOLLOWER)
        second.wake()
        assert codes(await reply) == [0, 6]

    run(test())


def test_a_poll_ends_when_its_topic_was_deleted(fake_broker: FakeBroker) -> None:
    async def test() -> None:
        first, _ = filled(fake_broker, 2)
        reply = call(fake_broker, request(3, 3, max_wait_ms=60_000, min_bytes=1_000))
        del fake_broker.partitions["t", 0]
        first.wake()
        assert codes(await reply) == [3, 0]

    run(test())


def test_a_poll_waits_for_min_bytes_of_all_partitions_and_reads_only_what_changed(
    fake_broker: FakeBroker,
) -> None:
    async def test() -> None:
        first, second, third = filled(fake_broker, 3)
        reply = call(fake_broker, request(2, 3, 3, max_wait_ms=60_000, min_bytes=250))
        assert (first.reads, second.reads, third.reads) == (1, 1, 1)
        second.commit(4)
        second.wake()
        for _ in range(3):
            await asyncio.sleep(0)
        assert not reply.done()
        assert (first.reads, second.reads, third.reads) == (1, 2, 1)
        third.commit(4)
        assert [len(data) for data in read(await reply).values()] == [100, 100, 100]

    run(test())


def test_min_bytes_above_the_limit_of_the_response_does_not_wait_for_the_impossible(
    fake_broker: FakeBroker,
) -> None:
    filled(fake_broker)
    response = call(fake_broker, request(0, max_wait_ms=60_000, min_bytes=LIMIT, max_bytes=200))
    assert read(response) == {0: b"A" * 100 + b"B" * 100}


@pytest.mark.parametrize(
    ("offsets", "fields", "waits"),
    [
        pytest.param((0,), {"min_bytes": 150, "max_bytes": 150}, False, id="response-limit"),
        pytest.param((0, 3), {"min_bytes": 150, "bytes_max": 150}, False, id="partition-limit"),
        pytest.param((2, 0, 3), {"min_bytes": 150, "max_bytes": 150}, False, id="no-batch-fits"),
        pytest.param((0, 0, 3), {"min_bytes": 300, "bytes_max": 150}, False, id="sum-of-limits"),
        pytest.param((0, 0), {"min_bytes": 999, "bytes_max": 150}, False, id="all-are-full"),
        pytest.param((0, 3), {"min_bytes": 151, "bytes_max": 150}, True, id="one-can-add"),
        pytest.param((2,), {"min_bytes": 150, "max_bytes": 150}, True, id="not-replicated"),
    ],
)
def test_a_backlog_counts_for_min_bytes_up_to_the_limits_of_the_request(
    fake_broker: FakeBroker, offsets: tuple[int, ...], fields: dict[str, Any], waits: bool
) -> None:
    async def test() -> None:
        filled(fake_broker, 3)
        reply = call(fake_broker, request(*offsets, max_wait_ms=60_000, **fields))
        assert await is_waiting(reply) is waits

    run(test())


@pytest.mark.parametrize(("isolation_level", "waits"), [(0, False), (1, True)])
def test_an_open_transaction_is_no_backlog_for_a_reader_of_committed_records(
    fake_broker: FakeBroker, isolation_level: int, waits: bool
) -> None:
    async def test() -> None:
        (partition,) = filled(fake_broker)
        partition.last_stable_offset = 1
        asked = request(0, max_wait_ms=60_000, min_bytes=150, max_bytes=150)
        asked.isolation_level = isolation_level
        assert await is_waiting(call(fake_broker, asked)) is waits

    run(test())


def test_a_backlog_in_an_older_segment_ends_the_wait(fake_broker: FakeBroker) -> None:
    first, _ = filled(fake_broker, 2)
    first.usable_log.segments.append(SimpleNamespace(base_offset=1))
    response = call(fake_broker, request(0, 3, max_wait_ms=60_000, min_bytes=999, bytes_max=150))
    assert read(response) == {0: b"A" * 100, 1: b""}


@pytest.mark.parametrize(("min_bytes", "filled_up"), [(150, 1), (999, 2)])
def test_a_backlog_that_arises_during_the_wait_ends_it(
    fake_broker: FakeBroker, min_bytes: int, filled_up: int
) -> None:
    async def test() -> None:
        partitions = filled(fake_broker, 2)
        reply = call(
            fake_broker, request(3, 3, max_wait_ms=60_000, min_bytes=min_bytes, bytes_max=150)
        )
        for partition in partitions[:filled_up]:
            assert not reply.done()
            partition.commit(5)
            await asyncio.sleep(0)
        assert not await is_waiting(reply)
        assert read(reply.result())[0] == b"D" * 100

    run(test())


def test_a_lost_connection_leaves_no_waiter(fake_broker: FakeBroker) -> None:
    async def test() -> None:
        (partition,) = filled(fake_broker)
        reply = call(fake_broker, request(3, max_wait_ms=60_000))
        partition.wake()
        reply.cancel()
        for _ in range(3):
            await asyncio.sleep(0)
        assert partition.waiters == []

    run(test())


def test_a_session_names_only_what_is_new_and_serves_all_in_turn(fake_broker: FakeBroker) -> None:
    first, second = filled(fake_broker, 2)
    response = call(fake_broker, request(3, 3, session_epoch=0))
    session_id = response.session_id
    assert session_id > 0
    assert len(read(response)) == 2
    second.commit(4)
    response = call(fake_broker, request(session_id=session_id, session_epoch=1))
    assert read(response) == {1: b"D" * 100}
    first.commit(5)
    second.commit(5)
    response = call(fake_broker, request(session_id=session_id, session_epoch=2, max_bytes=10))
    assert read(response) == {0: b"D" * 100, 1: b""}
    response = call(fake_broker, request(session_id=session_id, session_epoch=3, max_bytes=10))
    assert read(response) == {1: b"D" * 100}
    forgotten = [ForgottenTopic("t", partitions=[0, 1])]
    response = call(
        fake_broker,
        request(session_id=session_id, session_epoch=4, forgotten_topics_data=forgotten),
    )
    assert (response.session_id, read(response)) == (0, {})


def test_a_session_by_topic_id(fake_broker: FakeBroker) -> None:
    filled(fake_broker)
    response = call(fake_broker, request(3, session_epoch=0), 13)
    asked = request(session_id=response.session_id, session_epoch=1)
    assert call(fake_broker, asked, 12).error_code == ErrorCode.FETCH_SESSION_TOPIC_ID_ERROR
    assert call(fake_broker, asked, 13).error_code == 0


@pytest.mark.parametrize(("session_id", "epoch", "code"), [(9, 1, 70), (0, 5, 70), (0, -5, 70)])
def test_an_unknown_session_is_refused(
    fake_broker: FakeBroker, session_id: int, epoch: int, code: int
) -> None:
    response = call(fake_broker, request(session_id=session_id, session_epoch=epoch))
    assert (response.error_code, response.session_id) == (code, 0)


def test_a_failure_as_a_whole() -> None:
    assert codes(fetch.fail(request(0, 0), 4, ErrorCode.UNKNOWN_SERVER_ERROR, None)) == [-1, -1]
    assert (
        fetch.fail(request(0), 7, ErrorCode.UNKNOWN_SERVER_ERROR, None).error_code
        == ErrorCode.UNKNOWN_SERVER_ERROR
    )
    for version in range(19):
        fetch.fail(request(0), version, ErrorCode.UNKNOWN_SERVER_ERROR, None).encode(version)


def limited(fake_broker: FakeBroker, rate: float) -> None:
    """Every client may fetch so many bytes a second, ten seconds' worth at once."""
    cache = MetadataCache()
    fake_broker.services.quotas = ClientQuotas(cache, fake_broker.clock)
    entity = (("client-id", None),)
    cache.apply([QuotasChanged(entity, {"consumer_byte_rate": rate})], 1, 1)


def test_a_fetch_over_the_quota_gets_nothing_but_the_time_to_pause(fake_broker: FakeBroker) -> None:
    filled(fake_broker)
    limited(fake_broker, 30)
    first = call(fake_broker, request(0))
    assert (read(first), first.throttle_time_ms) == ({0: b"A" * 100 + b"B" * 100 + b"C" * 100}, 0)
    second = call(fake_broker, request(0))
    assert (second.responses, second.throttle_time_ms, second.error_code) == ([], 10_000, 0)
    fake_broker.clock.advance(11_000)
    assert read(call(fake_broker, request(0)))[0]


def test_a_fetch_asks_for_no_more_than_ever_is_within_the_quota(fake_broker: FakeBroker) -> None:
    filled(fake_broker)
    limited(fake_broker, 20)
    assert read(call(fake_broker, request(0))) == {0: b"A" * 100 + b"B" * 100}


def test_a_session_does_not_begin_with_a_throttled_response_but_goes_on_with_it(
    fake_broker: FakeBroker,
) -> None:
    filled(fake_broker)
    limited(fake_broker, 30)
    first = call(fake_broker, request(0, session_epoch=0))
    assert first.session_id != 0
    throttled = call(fake_broker, request(0, session_id=first.session_id, session_epoch=1))
    assert (throttled.session_id, throttled.throttle_time_ms) == (first.session_id, 10_000)
    fake_broker.clock.advance(11_000)
    third = call(fake_broker, request(session_id=first.session_id, session_epoch=2))
    assert read(third)[0] == b"A" * 100 + b"B" * 100 + b"C" * 100
    sessions = len(fake_broker.services.fetch_sessions)
    other = call(fake_broker, request(0, session_epoch=0))
    assert (other.session_id, other.throttle_time_ms) == (0, 10_000)
    assert len(fake_broker.services.fetch_sessions) == sessions


def racks(fake_broker: FakeBroker, *readable: tuple[int, int, int]) -> FakePartition:
    """The broker tells consumers of near replicas; brokers have the racks rack1, rack2, rack3."""
    fake_broker.settings.replica_selector_class = "set"
    (partition,) = filled(fake_broker)
    partition.readable = list(readable)
    return partition


def test_a_consumer_is_sent_to_the_replica_in_its_rack(fake_broker: FakeBroker) -> None:
    racks(fake_broker, (1, 0, 5), (2, 0, 5))
    reply = call(fake_broker, request(0, rack_id="rack2", max_wait_ms=60_000))
    (data,) = reply.responses[0].partitions
    assert (data.preferred_read_replica, data.error_code, records(data)) == (2, 0, b"")
    assert data.high_watermark == 3


@pytest.mark.parametrize("rack", ["", "rack1", "rack3", "elsewhere"])
def test_a_consumer_without_a_replica_near_reads_from_the_leader(
    fake_broker: FakeBroker, rack: str
) -> None:
    partition = racks(fake_broker, (1, 0, 5), (2, 0, 5))
    reply = call(fake_broker, request(0, rack_id=rack))
    (data,) = reply.responses[0].partitions
    assert data.preferred_read_replica == -1
    assert records(data)
    assert partition.may_follow == [True, True]


def test_a_consumer_older_than_kip_392_reads_from_leaders_alone(fake_broker: FakeBroker) -> None:
    partition = racks(fake_broker, (1, 0, 5), (2, 0, 5))
    assert records(call(fake_broker, request(0, rack_id="rack2"), 10).responses[0].partitions[0])
    assert partition.may_follow == [False, False]


def test_without_the_setting_followers_serve_but_none_is_preferred(fake_broker: FakeBroker) -> None:
    partition = racks(fake_broker, (1, 0, 5), (2, 0, 5))
    fake_broker.settings.replica_selector_class = None
    (data,) = call(fake_broker, request(0, rack_id="rack2")).responses[0].partitions
    assert data.preferred_read_replica == -1
    assert records(data)
    assert partition.may_follow == [True, True]


def test_a_session_names_the_replica_each_time(fake_broker: FakeBroker) -> None:
    racks(fake_broker, (1, 0, 5), (2, 0, 5))
    first = call(fake_broker, request(0, rack_id="rack2", session_epoch=0))
    again = call(
        fake_broker, request(rack_id="rack2", session_id=first.session_id, session_epoch=1)
    )
    assert again.responses[0].partitions[0].preferred_read_replica == 2


def test_a_fenced_replica_is_not_named(fake_broker: FakeBroker) -> None:
    racks(fake_broker, (1, 0, 5), (2, 0, 5))
    fake_broker.state.brokers[2].fenced = True
    reply = call(fake_broker, request(0, rack_id="rack2"))
    assert reply.responses[0].partitions[0].preferred_read_replica == -1


def test_a_fetch_from_disk_returns_the_same_records_later(fake_broker: FakeBroker) -> None:
    async def test() -> None:
        partitions = filled(fake_broker, 40)
        asked = request(*[0] * len(partitions), max_bytes=1_000)
        reply = call(fake_broker, asked)  # it pauses on a busy machine
        expected = read(await reply if isinstance(reply, Awaitable) else reply)
        for partition in partitions:
            partition.read = cold_at_first(partition.read)
        assert read(await call(fake_broker, asked)) == expected

    run(test())


def test_a_poll_that_wakes_does_not_wait_for_the_disk_on_the_loop(fake_broker: FakeBroker) -> None:
    async def test() -> None:
        (partition,) = fake_broker.add_topic("t")
        reply = call(fake_broker, request(0, min_bytes=1, max_wait_ms=60_000))
        partition.read = cold_at_first(partition.read)
        partition.batches.append(b"new")
        partition.commit(1)
        assert (await reply).responses[0].partitions[0].records.data == b"new"
        assert not partition.waiters

    run(test())


def test_a_lost_connection_ends_the_poll_of_a_fetch_from_disk(fake_broker: FakeBroker) -> None:
    async def test() -> None:
        (partition,) = filled(fake_broker)
        partition.read = cold_at_first(partition.read, misses=1)
        reply = call(fake_broker, request(0, min_bytes=LIMIT, max_wait_ms=60_000))
        assert type(reply) is asyncio.Future, "a connection does not cancel tasks"
        await asyncio.sleep(0)
        assert partition.waiters
        reply.cancel()
        for _ in range(5):
            await asyncio.sleep(0)
        assert not partition.waiters

    run(test())


def test_a_full_response_has_the_order_of_a_request_that_alternates_between_topics(fake_broker):
    fake_broker.add_topic("a", 2)
    fake_broker.add_topic("b")
    order = [("a", 1), ("b", 0), ("a", 0)]
    asked = request()
    asked.topics = [
        FetchTopic(name, partitions=[FetchPartition(partition=index)]) for name, index in order
    ]
    response = call(fake_broker, asked)
    assert [(t.topic, p.partition_index) for t in response.responses for p in t.partitions] == order


@pytest.mark.parametrize(
    ("client_id", "fields", "end_offset"),
    [
        ("app", {}, 5),
        ("app", {"min_bytes": 0}, 5),
        ("app", {"bytes_max": 1}, 5),
        ("app", {"min_bytes": 0, "bytes_max": 1}, 3),
        ("ottla-mirror-east", {}, 3),
    ],
)
def test_only_mirrors_and_fetches_for_no_records_receive_an_outdated_high_watermark(
    fake_broker: FakeBroker, monkeypatch, client_id: str, fields: dict, end_offset: int
) -> None:
    filled(fake_broker)
    monkeypatch.setattr(FakePartition, "reported_ends", (5, 5))
    context = fake_broker.context(ApiKey.FETCH, 12)
    context.client_id = client_id
    (data,) = (
        fetch.handle(fake_broker.services, context, request(3, **fields)).responses[0].partitions
    )
    assert (data.error_code, records(data)) == (0, b"")
    assert (data.high_watermark, data.last_stable_offset) == (end_offset, end_offset)
