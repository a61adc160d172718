"""What becomes of records of a newer release in the internal topics, as in Apache Kafka: keys of an
unknown kind are passed over, values of an unknown version keep the partition from loading."""

from __future__ import annotations

import struct
from typing import Any

import pytest

from broker.coordinators.groups.machine import GroupStateMachine
from broker.coordinators.groups.settings import GroupSettings
from broker.coordinators.runtime.loading import LoadResult, replay_log
from broker.coordinators.runtime.machine import CoordinatorStateMachine
from broker.coordinators.transactions.machine import TransactionStateMachine
from broker.coordinators.transactions.settings import TransactionSettings
from ottla.core.errors import DecodeError
from ottla.protocol.message import Message
from ottla.protocol.messages.consumer_group_current_member_assignment_key import (
    ConsumerGroupCurrentMemberAssignmentKey,
)
from ottla.protocol.messages.consumer_group_member_metadata_key import (
    ConsumerGroupMemberMetadataKey,
)
from ottla.protocol.messages.consumer_group_metadata_key import ConsumerGroupMetadataKey
from ottla.protocol.messages.consumer_group_regular_expression_key import (
    ConsumerGroupRegularExpressionKey,
)
from ottla.protocol.messages.consumer_group_target_assignment_member_key import (
    ConsumerGroupTargetAssignmentMemberKey,
)
from ottla.protocol.messages.consumer_group_target_assignment_metadata_key import (
    ConsumerGroupTargetAssignmentMetadataKey,
)
from ottla.protocol.messages.group_metadata_key import GroupMetadataKey
from ottla.protocol.messages.offset_commit_key import OffsetCommitKey
from ottla.protocol.messages.transaction_log_key import TransactionLogKey
from ottla.record.build import build_batch
from tests.support.coordinators.memory_partition import MemoryPartition
from tests.support.in_loop import in_loop

NEWER = 99
KEYS: list[tuple[int, Message]] = [
    (1, OffsetCommitKey("group", "topic", 0)),
    (2, GroupMetadataKey("group")),
    (3, ConsumerGroupMetadataKey("group")),
    (5, ConsumerGroupMemberMetadataKey("group", "member")),
    (6, ConsumerGroupTargetAssignmentMetadataKey("group")),
    (7, ConsumerGroupTargetAssignmentMemberKey("group", "member")),
    (8, ConsumerGroupCurrentMemberAssignmentKey("group", "member")),
    (16, ConsumerGroupRegularExpressionKey("group", "regex")),
]
TRANSACTION = TransactionLogKey("id")


def machines() -> list[CoordinatorStateMachine[Any]]:
    return [GroupStateMachine(GroupSettings()), TransactionStateMachine(TransactionSettings())]


def versioned(version: int, message: Message) -> bytes:
    return struct.pack(">h", version) + message.encode(version)


def log_of(key: bytes, value: bytes) -> MemoryPartition:
    partition = MemoryPartition()
    batch = memoryview(build_batch([(key, value, (), 0)]))
    partition.append(batch, acks=-1, internal=True, expected_leader_epoch=partition.leader_epoch)
    return partition


@pytest.mark.parametrize("machine", machines(), ids=lambda one: type(one).__name__)
@in_loop
async def test_a_key_of_an_unknown_kind_is_passed_over(
    machine: CoordinatorStateMachine[Any],
) -> None:
    partition = log_of(struct.pack(">h", NEWER) + b"whatever it is", b"\0\0...")
    assert await replay_log(machine, partition, 1) == LoadResult(1, 1, skipped_count=1)
    assert partition.log_end_offset == 1


@pytest.mark.parametrize(
    ("machine", "key"),
    [(machines()[0], versioned(version, key)) for version, key in KEYS]
    + [(machines()[1], versioned(0, TRANSACTION))],
)
@in_loop
async def test_a_value_of_an_unknown_version_is_refused(
    machine: CoordinatorStateMachine[Any], key: bytes
) -> None:
    partition = log_of(key, struct.pack(">h", NEWER) + bytes(100))
    with pytest.raises(DecodeError, match=r"has no version 99, in the batch at offset 0: .* start"):
        await replay_log(machine, partition, 1)
    assert partition.log_end_offset == 1
