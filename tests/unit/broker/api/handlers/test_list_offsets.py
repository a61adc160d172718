from __future__ import annotations

import asyncio

import pytest

from broker.api.handlers import list_offsets
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.protocol.api import ApiKey
from ottla.protocol.messages.list_offsets_request import (
    ListOffsetsPartition,
    ListOffsetsRequest,
    ListOffsetsTopic,
)
from ottla.protocol.messages.list_offsets_response import ListOffsetsResponse
from tests.support.broker.fake_broker import FakeBroker, FakePartition
from tests.support.storage.page_cache import cold_at_first


def call(
    fake_broker: FakeBroker,
    timestamp: int,
    version: int = 11,
    *,
    topic: str = "t",
    committed: bool = False,
    epoch: int = -1,
    replica_id: int = -1,
) -> tuple[int, int, int, int]:
    """(error, timestamp, offset, leader epoch)"""
    asked = ListOffsetsPartition(0, current_leader_epoch=epoch, timestamp=timestamp)
    response = list_offsets.handle(
        fake_broker.services,
        fake_broker.context(ApiKey.LIST_OFFSETS, version),
        ListOffsetsRequest(
            replica_id=replica_id,
            isolation_level=int(committed),
            topics=[ListOffsetsTopic(topic, [asked])],
        ),
    )
    response = ListOffsetsResponse.decode(response.encode(version), version)
    (result,) = response.topics[0].partitions
    if version == 0:
        return result.error_code, -1, result.old_style_offsets[0], -1
    return result.error_code, result.timestamp, result.offset, result.leader_epoch


@pytest.fixture
def partition(fake_broker: FakeBroker) -> FakePartition:
    (partition,) = fake_broker.add_topic("t")
    partition.log_start_offset = 10
    partition.batches = [b"x"] * 20
    partition.commit(25)
    partition.last_stable_offset = 22
    partition.usable_log.epoch_entries = ((3, 10), (5, 20))
    return partition


@pytest.mark.parametrize("version", [1, 4, 11])
def test_earliest_and_latest(
    fake_broker: FakeBroker, partition: FakePartition, version: int
) -> None:
    with_epoch = version >= 4
    assert call(fake_broker, -2, version) == (0, -1, 10, 3 if with_epoch else -1)
    assert call(fake_broker, -1, version) == (0, -1, 25, 5 if with_epoch else -1)


def test_only_the_debugging_replica_id_may_ask_a_follower_for_its_log_end(fake_broker, partition):
    assert call(fake_broker, -1)[2] == 25
    assert call(fake_broker, -1, replica_id=-2)[2] == 30
    assert partition.may_follow == [False, True]


def test_version_0_returns_a_list(fake_broker: FakeBroker, partition: FakePartition) -> None:
    assert call(fake_broker, -1, 0)[2] == 25
    assert call(fake_broker, -2, 0)[2] == 10


def test_read_committed_is_bounded_by_the_last_stable_offset(
    fake_broker: FakeBroker, partition: FakePartition
) -> None:
    assert call(fake_broker, -1, committed=True) == (0, -1, 22, 5)
    call(fake_broker, 1_000, committed=True)
    assert partition.usable_log.asked_ends == [22]


def test_by_time(fake_broker: FakeBroker, partition: FakePartition) -> None:
    partition.usable_log.timestamps = {1_000: (1_005, 17, 4)}
    assert call(fake_broker, 1_000) == (0, 1_005, 17, 4)
    assert call(fake_broker, 2_000) == (0, -1, -1, -1)
    assert partition.usable_log.asked_ends == [25, 25]


@pytest.mark.parametrize(
    ("timestamp", "since", "reply"),
    [
        (-3, 7, (0, 999, 18, 4)),
        (-4, 8, (0, -1, 10, 3)),
        (-5, 9, (0, -1, -1, -1)),
        (-6, 11, (0, -1, -1, -1)),
        (-7, 99, None),
    ],
)
def test_later_meanings_only_from_their_version_on(
    fake_broker: FakeBroker,
    partition: FakePartition,
    timestamp: int,
    since: int,
    reply: tuple[int, int, int, int] | None,
) -> None:
    partition.usable_log.max_timestamp = (999, 18, 4)
    for version in range(4, 12):
        expected = reply if version >= since else (ErrorCode.UNSUPPORTED_VERSION, -1, -1, -1)
        assert call(fake_broker, timestamp, version) == expected


@pytest.mark.parametrize(("version", "code"), [(4, 5), (5, 78), (11, 78)])
def test_latest_is_unknown_until_the_leader_has_committed_in_its_epoch(
    fake_broker: FakeBroker, partition: FakePartition, version: int, code: int
) -> None:
    partition.epoch_start_offset = 26
    assert call(fake_broker, -1, version)[0] == code
    assert call(fake_broker, 1_000, version)[0] == code
    assert call(fake_broker, -2, version)[0] == 0


@pytest.mark.parametrize(("epoch", "code"), [(-1, 0), (5, 0), (4, 74), (6, 75)])
def test_the_clients_leader_epoch_is_checked(
    fake_broker: FakeBroker, partition: FakePartition, epoch: int, code: int
) -> None:
    assert call(fake_broker, -1, epoch=epoch)[0] == code


def test_errors_are_per_partition(fake_broker: FakeBroker, partition: FakePartition) -> None:
    partition.error = ProtocolError(ErrorCode.NOT_LEADER_OR_FOLLOWER)
    assert call(fake_broker, -1) == (6, -1, -1, -1)
    assert call(fake_broker, -1, topic="other") == (3, -1, -1, -1)


def test_a_failure_as_a_whole() -> None:
    topics = [ListOffsetsTopic("t", [ListOffsetsPartition(0), ListOffsetsPartition(1)])]
    for version in range(12):
        response = list_offsets.fail(
            ListOffsetsRequest(topics=topics), version, ErrorCode.UNKNOWN_SERVER_ERROR, None
        )
        assert [p.error_code for p in response.topics[0].partitions] == [-1, -1]
        response.encode(version)


def test_a_search_by_time_waits_for_the_disk_in_a_thread(
    fake_broker: FakeBroker, partition: FakePartition
) -> None:
    log = partition.usable_log
    log.timestamps = {1_000: (1_005, 17, 4)}
    log.offset_for_timestamp = cold_at_first(log.offset_for_timestamp)
    topic = ListOffsetsTopic("t", [ListOffsetsPartition(0, timestamp=1_000)])
    context = fake_broker.context(ApiKey.LIST_OFFSETS, 11)
    reply = list_offsets.handle(fake_broker.services, context, ListOffsetsRequest(topics=[topic]))
    assert [p.offset for p in asyncio.run(reply).topics[0].partitions] == [17]
