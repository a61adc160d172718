"""Fetch 0 to 3, read by kafka-python, which checks the CRC of each message."""

from __future__ import annotations

import asyncio
from typing import Any, cast

import pytest
from crc32c import crc32c
from kafka.record import MemoryRecords

from broker.api.fetching import message_sets
from broker.api.handlers import fetch, fetch_reader
from broker.replication.partition import Partition
from ottla.core.clock import ManualClock
from ottla.core.errors import ErrorCode
from ottla.protocol.api import ApiKey
from ottla.protocol.messages.fetch_request import FetchPartition, FetchRequest, FetchTopic
from ottla.protocol.messages.fetch_response import FetchResponse
from ottla.record.build import build_batch
from ottla.record.compression import Compression
from ottla.record.control import ControlRecordType, control_record_key, end_transaction_value
from storage.config import LogConfig, TimestampType
from tests.support.broker.fake_broker import FakeBroker
from tests.support.broker.partitions import Host

TIME_MS = 1_700_000_000_000


@pytest.fixture
def partition(fake_broker: FakeBroker) -> Partition:
    partition = Host().partition(replicas=(1,))
    fake_broker.partitions["t", 0] = cast(Any, partition)
    return partition


def write(partition: Partition, *values: bytes | None, **options: Any) -> None:
    records = [(b"key", value, (("h", b"1"),), TIME_MS + n) for n, value in enumerate(values)]
    partition.append(memoryview(build_batch(records, **options)), acks=1)


def end_transaction(partition: Partition) -> None:
    marker = build_batch(
        [(control_record_key(ControlRecordType.COMMIT), end_transaction_value(0), (), TIME_MS)],
        producer_id=7,
        producer_epoch=0,
        transactional=True,
        control=True,
    )
    partition.append(memoryview(marker), acks=1, internal=True)


def fetched(
    fake_broker: FakeBroker, offset: int, version: int, *, wait: bool = False
) -> tuple[int, bytes]:
    """(error code, records)."""
    asked = FetchPartition(partition=0, fetch_offset=offset, partition_max_bytes=1 << 20)
    request = FetchRequest(
        max_wait_ms=1 if wait else 0, min_bytes=1, topics=[FetchTopic("t", partitions=[asked])]
    )

    async def responded() -> FetchResponse:
        reply = fetch.handle(
            fake_broker.services, fake_broker.context(ApiKey.FETCH, version), request
        )
        return cast(FetchResponse, await reply if isinstance(reply, asyncio.Future) else reply)

    encoded = b"".join(cast("list[bytes]", asyncio.run(responded()).encode_parts(version)))
    data = FetchResponse.decode(encoded, version).responses[0].partitions[0]
    return data.error_code, bytes(cast(bytes, data.records))


def read(data: bytes, magic: int) -> list[tuple[int, bytes | None]]:
    """(offset, value) of each message, as a client of that time reads them."""
    found = []
    batches = MemoryRecords(data)
    while (batch := batches.next_batch()) is not None:
        assert batch.magic == magic
        assert batch.validate_crc()
        for record in batch:
            assert record.key == b"key"
            assert (record.timestamp is None) is (magic == 0)
            found.append((record.offset, record.value))
    return found


@pytest.mark.parametrize(("version", "magic"), [(0, 0), (1, 0), (2, 1), (3, 1)])
@pytest.mark.parametrize("compression", [Compression.NONE, Compression.ZSTD])
def test_old_clients_get_messages_that_they_can_read(
    fake_broker: FakeBroker,
    partition: Partition,
    version: int,
    magic: int,
    compression: Compression,
) -> None:
    write(partition, b"a", None, b"c", compression=compression)
    write(partition, b"d")
    code, data = fetched(fake_broker, 1, version)
    assert code == 0
    assert read(data, magic) == [(1, None), (2, b"c"), (3, b"d")]


def test_the_time_is_the_brokers_where_the_topic_says_so(
    fake_broker: FakeBroker, partition: Partition
) -> None:
    partition.usable_log.config = LogConfig(timestamp_type=TimestampType.LOG_APPEND_TIME)
    cast(ManualClock, partition.host.clock).advance(5)
    write(partition, b"a")
    batch = MemoryRecords(fetched(fake_broker, 0, 3)[1]).next_batch()
    (record,) = batch
    assert (record.timestamp, record.timestamp_type) == (partition.host.clock.timestamp_ms(), 1)


def test_markers_are_passed_over_and_never_hold_a_client_back(
    fake_broker: FakeBroker, partition: Partition, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(message_sets, "MESSAGE_SET_BYTES_MAX", 1)
    monkeypatch.setattr(fetch_reader, "MESSAGE_SET_BYTES_MAX", 1)
    write(partition, b"a", producer_id=7, producer_epoch=0, base_sequence=0, transactional=True)
    end_transaction(partition)
    assert fetched(fake_broker, 1, 3, wait=True) == (0, b"")
    write(partition, b"c")
    assert read(fetched(fake_broker, 1, 3)[1], 1) == [(2, b"c")]


def test_a_response_is_small_and_has_one_record_at_least(
    fake_broker: FakeBroker, partition: Partition
) -> None:
    large = bytes(2 * message_sets.MESSAGE_SET_BYTES_MAX)
    write(partition, large, *[b"x" * 1_000] * 200)
    assert read(fetched(fake_broker, 0, 3)[1], 1) == [(0, large)]
    data = fetched(fake_broker, 1, 3)[1]
    assert len(data) < message_sets.MESSAGE_SET_BYTES_MAX + 2_000
    assert read(data, 1)[-1][0] > 50


def test_records_that_nobody_can_read_are_an_error(
    fake_broker: FakeBroker, partition: Partition
) -> None:
    broken = build_batch([(b"k", b"v" * 100, (), TIME_MS)], compression=Compression.NONE)
    broken[61] ^= 0xFF  # the size of its record
    broken[17:21] = crc32c(broken[21:]).to_bytes(4, "big")
    partition.append(memoryview(broken), acks=1)
    assert fetched(fake_broker, 0, 3) == (ErrorCode.CORRUPT_MESSAGE, b"")


def test_the_records_before_an_unreadable_batch_are_served(
    fake_broker: FakeBroker, partition: Partition
) -> None:
    write(partition, b"a")
    broken = build_batch([(b"k", b"v" * 100, (), TIME_MS)] * 2, compression=Compression.NONE)
    broken[(len(broken) + 61) // 2] ^= 0xFF  # the size of its second record
    broken[17:21] = crc32c(broken[21:]).to_bytes(4, "big")
    partition.append(memoryview(broken), acks=1)
    assert read(fetched(fake_broker, 0, 3)[1], 1) == [(0, b"a")]
    assert fetched(fake_broker, 1, 3) == (ErrorCode.CORRUPT_MESSAGE, b"")
