from __future__ import annotations

import asyncio
from collections.abc import Awaitable
from typing import Any, cast

import pytest

from broker.api.handlers import delete_records
from broker.replication.partition import Partition
from broker.replication.state.progress import PartitionView
from ottla.core.errors import ErrorCode
from ottla.protocol.api import ApiKey
from ottla.protocol.messages.delete_records_request import (
    DeleteRecordsPartition,
    DeleteRecordsRequest,
    DeleteRecordsTopic,
)
from ottla.protocol.messages.delete_records_response import DeleteRecordsResponse
from storage.config import LogConfig
from tests.support.broker.fake_broker import FakeBroker
from tests.support.broker.partitions import Host, fill, lead, settled
from tests.support.virtual_time import run_on_virtual_time
from tests.support.waiting import SECONDS_MAX


def led(fake_broker: FakeBroker, index: int = 0, **options: Any) -> Partition:
    """A partition of topic t with three committed records, led by this broker alone."""
    partition = Host().partition(index, replicas=(1,), **options)
    fill(partition, b"a", b"b", b"c")
    fake_broker.partitions["t", index] = cast(Any, partition)
    return partition


def request(*offsets: int, topic: str = "t", timeout_ms: int = 10_000) -> DeleteRecordsRequest:
    asked = [DeleteRecordsPartition(index, offset) for index, offset in enumerate(offsets)]
    return DeleteRecordsRequest([DeleteRecordsTopic(topic, asked)], timeout_ms)


def handle(fake_broker: FakeBroker, asked: DeleteRecordsRequest, version: int = 2) -> Any:
    context = fake_broker.context(ApiKey.DELETE_RECORDS, version)
    return delete_records.handle(fake_broker.services, context, asked)


async def results(reply: Any, version: int = 2) -> list[tuple[int, int]]:
    """(error code, low watermark) of each partition."""
    async with asyncio.timeout(SECONDS_MAX):
        response = await reply if isinstance(reply, Awaitable) else reply
    decoded = DeleteRecordsResponse.decode(response.encode(version), version)
    return [(p.error_code, p.low_watermark) for t in decoded.topics for p in t.partitions]


def save(partition: Partition) -> None:
    partition.run(partition.machine.on_log_start_saved(partition.log_start_offset))


@pytest.mark.parametrize("version", [0, 1, 2])
def test_the_response_waits_until_all_is_saved(fake_broker: FakeBroker, version: int) -> None:
    async def story() -> None:
        first, second = led(fake_broker, 0), led(fake_broker, 1)
        reply = handle(fake_broker, request(2, -1), version)
        assert [p.log_start_offset for p in (first, second)] == [2, 3]  # at once
        save(first)
        save(second)
        assert await results(reply, version) == [(0, 2), (0, 3)]

    asyncio.run(story())


def test_what_cannot_be_deleted_is_told_beside_what_was(fake_broker: FakeBroker) -> None:
    async def story() -> None:
        partition = led(fake_broker, 1)
        led(fake_broker, 2).usable_log.config = LogConfig(cleanup_policy=frozenset({"compact"}))
        reply = handle(fake_broker, request(0, 3, 0, 0))
        save(partition)
        assert await results(reply) == [
            (ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, -1),
            (0, 3),
            (ErrorCode.POLICY_VIOLATION, -1),
            (ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, -1),
        ]
        led(fake_broker, 0)
        assert await results(handle(fake_broker, request(4))) == [
            (ErrorCode.OFFSET_OUT_OF_RANGE, -1)
        ]

    asyncio.run(story())


def test_topics_of_the_clusters_own_are_left_alone(fake_broker: FakeBroker) -> None:
    async def story() -> None:
        partition = led(fake_broker, internal=True)
        found = await results(handle(fake_broker, request(1)))
        assert found == [(ErrorCode.INVALID_TOPIC_EXCEPTION, -1)]
        assert partition.log_start_offset == 0

    asyncio.run(story())


@pytest.mark.parametrize("has_saved", [True, False])
def test_the_time_out_is_for_other_brokers_and_not_for_the_own_disk(
    fake_broker: FakeBroker, has_saved: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    if not has_saved:
        monkeypatch.setattr(delete_records, "_LOCAL_DISK_WAIT_MS_MAX", 1)

    async def story() -> None:
        alone, followed = led(fake_broker, 0), led(fake_broker, 1)
        followed.apply(PartitionView(1, 0, 5, (1, 2), (1,)))  # by a broker that says nothing
        reply = asyncio.ensure_future(handle(fake_broker, request(1, 1, timeout_ms=0)))
        await settled()
        assert not reply.done()
        if has_saved:
            save(alone)
            save(followed)
        late = (ErrorCode.REQUEST_TIMED_OUT, -1)
        assert await results(reply) == [(0, 1) if has_saved else late, late]
        assert followed.log_start_offset == 1  # it goes on all the same

    run_on_virtual_time(story())


def test_a_lost_leadership_ends_the_wait(fake_broker: FakeBroker) -> None:
    async def story() -> None:
        late, lost = led(fake_broker, 0), led(fake_broker, 1)
        reply = handle(fake_broker, request(2, 2))
        save(late)
        lead(lost, 2, 1)
        assert await results(reply) == [(0, 2), (ErrorCode.NOT_LEADER_OR_FOLLOWER, -1)]

    asyncio.run(story())


def test_a_failure_as_a_whole() -> None:
    response = delete_records.fail(request(1, 2), 2, ErrorCode.UNKNOWN_SERVER_ERROR, "why")
    found = [(p.error_code, p.low_watermark) for p in response.topics[0].partitions]
    assert found == [(-1, -1)] * 2
