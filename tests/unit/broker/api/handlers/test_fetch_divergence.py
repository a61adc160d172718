"""Fetches that name the epoch of the last record (KIP-595), against the log of a real partition."""

from __future__ import annotations

import asyncio
from typing import Any, cast

import pytest

from broker.api.handlers import fetch
from ottla.core.errors import ErrorCode
from ottla.protocol.api import ApiKey
from ottla.protocol.messages.fetch_request import FetchPartition, FetchRequest, FetchTopic
from ottla.protocol.messages.fetch_response import FetchResponse, PartitionData
from tests.support.broker.fake_broker import FakeBroker
from tests.support.broker.partitions import Host, fill, lead


def call(fake_broker: FakeBroker, *asked: FetchPartition, **fields: Any) -> FetchResponse:
    fields = {"max_wait_ms": 0, "min_bytes": 1, "max_bytes": 1_000} | fields
    topics = [FetchTopic("t", partitions=list(asked))] if asked else []
    request = FetchRequest(topics=topics, **fields)
    reply = fetch.handle(fake_broker.services, fake_broker.context(ApiKey.FETCH, 12), request)
    assert not isinstance(reply, asyncio.Future)  # it does not wait
    return FetchResponse.decode(b"".join(map(_bytes, reply.encode_parts(12))), 12)


def asked_for(epoch: int, offset: int) -> FetchPartition:
    """By a client that has `offset` records, the last one of leader epoch `epoch`."""
    return FetchPartition(
        partition=0, fetch_offset=offset, last_fetched_epoch=epoch, partition_max_bytes=1_000
    )


def fetched(fake_broker: FakeBroker, epoch: int, offset: int, **fields: Any) -> PartitionData:
    return call(fake_broker, asked_for(epoch, offset), **fields).responses[0].partitions[0]


def _bytes(part: Any) -> bytes:
    return bytes(part) if isinstance(part, bytes | bytearray | memoryview) else part.read()


@pytest.fixture
def log(fake_broker: FakeBroker) -> Any:
    """Leader epoch 2 wrote offsets 0 to 2, epoch 4 wrote 3 and 4."""
    partition = Host().partition(replicas=(1,), leader_epoch=2)
    fake_broker.partitions["t", 0] = cast(Any, partition)
    fill(partition, b"a", b"b", b"c")
    lead(partition, 1, 4)
    fill(partition, b"d", b"e")
    return partition.usable_log


@pytest.mark.parametrize(
    ("epoch", "offset", "diverging"),
    [
        (-1, 3, None),
        (2, 3, None),
        (2, 1, None),
        (4, 5, None),
        (2, 4, (2, 3)),
        (3, 4, (2, 3)),
        (3, 3, (2, 3)),
        (4, 6, (4, 5)),
        (1, 2, (1, 0)),
    ],
)
def test_a_client_hears_where_its_log_parts_from_the_leaders(
    fake_broker: FakeBroker, log: Any, epoch: int, offset: int, diverging: tuple[int, int] | None
) -> None:
    data = fetched(fake_broker, epoch, offset, max_wait_ms=1_000 if diverging else 0)
    found = data.diverging_epoch
    assert (None if found is None else (found.epoch, found.end_offset)) == diverging
    assert data.error_code == 0
    assert (data.high_watermark, data.log_start_offset) == (5, 0)
    assert bool(data.records) is (diverging is None and offset < 5)


def test_what_the_log_knows_nothing_of_is_out_of_range(fake_broker: FakeBroker, log: Any) -> None:
    assert fetched(fake_broker, 5, 5).error_code == ErrorCode.OFFSET_OUT_OF_RANGE
    log.advance_log_start(4)
    assert fetched(fake_broker, 2, 3).error_code == ErrorCode.OFFSET_OUT_OF_RANGE
    assert fetched(fake_broker, 4, 4).error_code == 0


def test_an_epoch_whose_records_are_deleted_ends_at_the_logs_start(
    fake_broker: FakeBroker, log: Any
) -> None:
    log.advance_log_start(4)
    assert fetched(fake_broker, 2, 4).diverging_epoch is None


def test_a_session_names_the_partition_each_time(fake_broker: FakeBroker, log: Any) -> None:
    first = call(fake_broker, asked_for(3, 4), session_epoch=0)
    again = call(fake_broker, session_id=first.session_id, session_epoch=1, max_wait_ms=1_000)
    for response in (first, again):
        assert response.responses[0].partitions[0].diverging_epoch is not None
