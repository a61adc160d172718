"""What must hold while a batch is checked or searched in later turns of the loop."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable
from typing import Any

import pytest

from broker.api.handlers import list_offsets, produce
from broker.api.handlers.produce_batches import Batch, PendingProduce
from broker.api.handlers.spec import RequestContext
from broker.api.security.session import Session
from broker.coordinators.transactions.admission import TransactionVerifier
from broker.replication.partition import Partition
from ottla.core.errors import ErrorCode
from ottla.protocol.api import ApiKey
from ottla.protocol.messages.list_offsets_request import (
    ListOffsetsPartition,
    ListOffsetsRequest,
    ListOffsetsTopic,
)
from ottla.protocol.messages.produce_request import (
    PartitionProduceData,
    ProduceRequest,
    TopicProduceData,
)
from ottla.record.batch import iter_records, read_header
from ottla.record.build import build_batch
from ottla.record.compression import Compression, compress
from storage.process import threads
from storage.process.slicing import PAUSING_PACE, wait
from tests.support.broker.partitions import lead
from tests.support.storage.frames import RECORDS, WRONG_CONTENT_CHECKSUM, batch_of
from tests.support.storage.odd_batches import varint
from tests.support.turns.measuring import exchange, frame_of, serving
from tests.support.turns.record_cases import TIME_MS, broker

LARGE = bytes(1 << 20)
"""With its key, this value is too large to be decompressed on the event loop."""


def batch(value: bytes = LARGE, timestamp: int = TIME_MS, **options: Any) -> bytearray:
    return build_batch([(b"k", value, (), timestamp)], compression=Compression.ZSTD, **options)


def request(records: bytearray, acks: int = -1, **fields: Any) -> ProduceRequest:
    data = [PartitionProduceData(0, memoryview(records))]
    topics = [TopicProduceData("t", partition_data=data)]
    return ProduceRequest(acks=acks, timeout_ms=10_000, topic_data=topics, **fields)


def send(services: Any, asked: ProduceRequest, session: Session | None = None) -> Any:
    context = RequestContext(ApiKey.PRODUCE, 9, 1, None, session or Session("c", "P"))
    return produce.handle(services, context, asked)


async def result(reply: Any) -> Any:
    response = await reply if isinstance(reply, Awaitable) else reply
    return response.responses[0].partition_responses[0]


def stored(partition: Partition, offset: int) -> bytes | None:
    found = partition.read(offset, 1, committed_only=False, at_least_one=True)
    data = found.read()
    return next(iter_records(data, 0, read_header(data))).value


def search(services: Any, timestamp: int) -> Any:
    topic = ListOffsetsTopic("t", [ListOffsetsPartition(0, timestamp=timestamp)])
    context = RequestContext(ApiKey.LIST_OFFSETS, 7, 1, None, Session("c", "P"))
    return list_offsets.handle(services, context, ListOffsetsRequest(-1, topics=[topic]))


@pytest.mark.parametrize("configs", [{"cleanup_policy": "compact"}, {"compression_type": "gzip"}])
def test_a_small_batch_does_not_overtake_a_large_one(configs: dict[str, str]) -> None:
    async def test() -> None:
        services, (partition,) = broker(**configs)
        values = [LARGE, b"small", bytes(range(256)) * 1_000, b"last"]
        frames = [
            frame_of(ApiKey.PRODUCE, 9, request(batch(value), acks=-(value == b"last")))
            for value in values
        ]
        async with serving(services) as port:
            await exchange(port, b"".join(frames))
        assert [stored(partition, offset) for offset in range(4)] == values

    asyncio.run(test())


def test_a_small_batch_does_not_overtake_one_that_an_ordinary_topic_checks_in_a_thread() -> None:
    async def test() -> None:
        services, (partition,) = broker()
        values = [bytes(20 << 20), b"small", bytes(2 << 20), b"last"]
        frames = [
            frame_of(ApiKey.PRODUCE, 9, request(batch(value), acks=-(value == b"last")))
            for value in values
        ]
        async with serving(services) as port:
            await exchange(port, b"".join(frames))
        assert [stored(partition, offset) for offset in range(4)] == values

    asyncio.run(test())


def test_an_ordinary_topic_responds_to_a_broken_frame_with_invalid_record() -> None:
    async def test() -> None:
        services, (partition,) = broker()
        reply = send(services, request(bytearray(batch_of(WRONG_CONTENT_CHECKSUM))))
        assert (await result(reply)).error_code == ErrorCode.INVALID_RECORD
        assert partition.log_end_offset == 0

    asyncio.run(test())


def ending_with(fields: bytes, length_error: int = 0, padding: int = 0) -> bytes:
    """Return five valid records, and a sixth with `fields` as its key, value and headers."""
    body = b"\x00\x00" + varint(5) + fields
    return RECORDS[: len(RECORDS) // 6 * 5] + varint(len(body) + length_error, padding) + body


NULL_FIELDS = b"\x01\x01\x00"
MALFORMED_RECORDS = {
    "too long": ending_with(NULL_FIELDS, length_error=1),
    "too short": ending_with(NULL_FIELDS, length_error=-1),
    "length of six bytes": ending_with(NULL_FIELDS, padding=5),
    "long key": ending_with(b"\x7e\x01\x00"),
    "key of -2 bytes": ending_with(b"\x03\x01\x00"),
    "long value": ending_with(b"\x01\x7e\x00"),
    "value of -2 bytes": ending_with(b"\x01\x03\x00"),
    "missing header": ending_with(b"\x01\x01\x02"),
    "header without key": ending_with(b"\x01\x01\x02\x01\x01"),
    "header value of -2 bytes": ending_with(b"\x01\x01\x02\x00\x03"),
    "missing record": RECORDS[: len(RECORDS) // 6 * 5],
    "extra byte": RECORDS + b"\x00",
}


@pytest.mark.parametrize("codec", Compression, ids=lambda codec: codec.name)
def test_an_ordinary_topic_refuses_records_with_a_wrong_length(codec: Compression) -> None:
    async def test() -> None:
        services, (partition,) = broker()

        async def error_code(records: bytes) -> int:
            data = bytearray(batch_of(compress(records, codec), codec))
            return (await result(send(services, request(data)))).error_code

        for fault, records in MALFORMED_RECORDS.items():
            assert await error_code(records) == ErrorCode.INVALID_RECORD, fault
        assert partition.log_end_offset == 0
        assert await error_code(ending_with(NULL_FIELDS, padding=4)) == ErrorCode.NONE

    asyncio.run(test())


def test_a_batch_of_very_many_records_is_not_checked_in_the_first_attempt() -> None:
    async def test() -> None:
        services, (partition,) = broker()
        records = memoryview(build_batch([(None, None, (), TIME_MS)] * 20_000))
        session = Session("c", "P")
        pending = PendingProduce(services, session, 9, None, 1, 10_000, [Batch("t", 0, records)])
        assert not pending.try_append_without_waiting()
        assert (await result(pending.append_rest_cooperatively())).error_code == ErrorCode.NONE
        assert partition.log_end_offset == 20_000

    asyncio.run(test())


def test_a_small_batch_is_appended_before_the_handler_returns() -> None:
    async def test() -> None:
        services, (partition,) = broker(cleanup_policy="compact", compression_type="gzip")
        reply = send(services, request(batch(b"small")))
        assert partition.log_end_offset == 1
        await result(reply)

    asyncio.run(test())


def test_acks_0_over_tls_makes_the_connection_wait_like_any_request() -> None:
    async def test() -> None:
        services, (partition,) = broker(cleanup_policy="compact")
        session = Session("c", "P")
        session.uses_tls = True
        reply = send(services, request(batch(), acks=0), session)
        assert session.busy is not None
        assert await reply is None
        assert partition.log_end_offset == 1

    asyncio.run(test())


def test_a_broker_that_stops_leading_meanwhile_appends_nothing() -> None:
    async def test() -> None:
        services, (partition,) = broker(cleanup_policy="compact")
        reply = send(services, request(batch()))
        lead(partition, None, 1)
        assert (await result(reply)).error_code == ErrorCode.NOT_LEADER_OR_FOLLOWER
        assert partition.log_end_offset == 0

    asyncio.run(test())


def test_a_retry_on_another_connection_is_a_duplicate_even_if_it_has_become_too_old() -> None:
    async def test() -> None:
        services, (partition,) = broker(message_timestamp_before_max_ms="1000")
        sequence = {"producer_id": 7, "producer_epoch": 0, "base_sequence": 0}
        replies = [result(send(services, request(batch(**sequence)))) for _ in range(2)]
        assert [one.base_offset for one in await asyncio.gather(*replies)] == [0, 0]
        services.clock.advance(2_000)
        assert (await result(send(services, request(batch(**sequence))))).base_offset == 0
        refused = await result(send(services, request(batch())))
        assert (refused.error_code, partition.log_end_offset) == (ErrorCode.INVALID_TIMESTAMP, 1)

    asyncio.run(test())


def test_a_prepared_batch_that_waits_for_its_transaction_borrows_no_buffer() -> None:
    async def test() -> None:
        services, (partition,) = broker(cleanup_policy="compact")
        admitted = asyncio.get_running_loop().create_future()
        gate: Any = type("Gate", (), {"admit": lambda *_, **__: admitted})()
        services.admissions = TransactionVerifier(gate, verifies=True)
        records = batch(producer_id=7, producer_epoch=0, base_sequence=0, transactional=True)
        session = Session("c", "P")
        reply = send(services, request(records, transactional_id="x"), session)
        responding = asyncio.create_task(result(reply))
        await session.busy
        records[:] = bytes(len(records))
        admitted.set_result({(partition.topic, 0): ErrorCode.NONE})
        assert (await responding).error_code == 0
        assert stored(partition, 0) == LARGE

    asyncio.run(test())


def test_only_a_few_large_batches_are_in_memory_at_a_time(monkeypatch: pytest.MonkeyPatch) -> None:
    async def test() -> None:
        services, (partition,) = broker(cleanup_policy="compact")
        ahead: list[int] = []
        decompress = threads.decompress_to_view

        def counted(*arguments: Any, **options: Any) -> Any:
            ahead.append(len(ahead) + 1 - partition.log_end_offset)
            return decompress(*arguments, **options)

        monkeypatch.setattr(threads, "decompress_to_view", counted)
        await asyncio.gather(*(result(send(services, request(batch()))) for _ in range(40)))
        assert len(ahead) == 40
        assert max(ahead) <= threads.CONCURRENT_DECOMPRESSIONS_MAX

    asyncio.run(test())


def test_a_long_search_is_remembered_and_ends_although_the_log_grows() -> None:
    async def test() -> None:
        services, (partition,) = broker()
        partition.append(memoryview(batch(timestamp=TIME_MS - 1_000)), acks=1)
        searching = asyncio.create_task(search(services, -3))
        while not searching.done():
            timestamp = TIME_MS + partition.log_end_offset
            partition.append(memoryview(batch(timestamp=timestamp)), acks=1)
            await asyncio.sleep(0.001)
        assert searching.result().topics[0].partitions[0].offset == 0
        assert search(services, TIME_MS - 1_000).topics[0].partitions[0].offset == 0

    asyncio.run(test())


def test_a_log_that_closes_during_a_search_is_not_damaged(monkeypatch) -> None:
    def later(_: object, function: Any) -> Any:  # a real thread may finish before the loop pauses
        wait(asyncio.sleep(0))
        return function()

    monkeypatch.setattr(PAUSING_PACE, "in_thread", later)

    async def test() -> None:
        services, (partition,) = broker()
        partition.append(memoryview(batch(timestamp=TIME_MS - 2_000)), acks=1)
        searching = asyncio.create_task(search(services, 0))
        await asyncio.sleep(0)
        partition.retire(is_moved=True)
        partition.log.close()
        (found,) = (await searching).topics[0].partitions
        assert found.error_code == ErrorCode.NOT_LEADER_OR_FOLLOWER
        assert not partition.log.directory.offline

    asyncio.run(test())
