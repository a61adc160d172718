from __future__ import annotations

import pytest

from broker.api.handlers import offset_for_leader_epoch
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.protocol.api import ApiKey
from ottla.protocol.messages.offset_for_leader_epoch_request import (
    OffsetForLeaderEpochRequest,
    OffsetForLeaderPartition,
    OffsetForLeaderTopic,
)
from tests.support.broker.fake_broker import FakeBroker


def request(current: int, epoch: int, topic: str = "t") -> OffsetForLeaderEpochRequest:
    asked = OffsetForLeaderPartition(0, current_leader_epoch=current, leader_epoch=epoch)
    return OffsetForLeaderEpochRequest(topics=[OffsetForLeaderTopic(topic, [asked])])


def call(
    fake_broker: FakeBroker, current: int, epoch: int, version: int = 4, topic: str = "t"
) -> tuple[int, int, int]:
    response = offset_for_leader_epoch.handle(
        fake_broker.services,
        fake_broker.context(ApiKey.OFFSET_FOR_LEADER_EPOCH, version),
        request(current, epoch, topic),
    )
    response.encode(version)
    (result,) = response.topics[0].partitions
    return result.error_code, result.leader_epoch, result.end_offset


@pytest.mark.parametrize("version", [2, 3, 4])
def test_where_an_epoch_ended(fake_broker: FakeBroker, version: int) -> None:
    fake_broker.add_topic("t")
    assert call(fake_broker, 5, 3, version) == (0, 3, 30)
    assert call(fake_broker, -1, 9, version) == (0, -1, -1)


def test_errors_are_per_partition(fake_broker: FakeBroker) -> None:
    (partition,) = fake_broker.add_topic("t")
    assert call(fake_broker, 4, 3)[0] == ErrorCode.FENCED_LEADER_EPOCH
    assert call(fake_broker, 6, 3)[0] == ErrorCode.UNKNOWN_LEADER_EPOCH
    assert call(fake_broker, -1, 3, topic="other")[0] == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
    partition.error = ProtocolError(ErrorCode.NOT_LEADER_OR_FOLLOWER)
    assert call(fake_broker, -1, 3)[0] == ErrorCode.NOT_LEADER_OR_FOLLOWER


def test_a_failure_as_a_whole() -> None:
    response = offset_for_leader_epoch.fail(request(-1, 3), 4, ErrorCode.UNKNOWN_SERVER_ERROR, None)
    assert response.topics[0].partitions[0].error_code == ErrorCode.UNKNOWN_SERVER_ERROR
    response.encode(4)
