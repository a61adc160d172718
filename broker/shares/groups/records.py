"""The records of share groups in __consumer_offsets, in Kafka's schemas with keys 10 to 15.

One record lists the topics for which the share coordinator stores a delivery *state*: as
initializing, initialized or deleting. In Kafka's schema, a deleting topic has no list of
partitions, but the deletion needs one. Such a topic is therefore also listed as initializing, with
the partitions that may still have a state.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, replace
from typing import Final, TypeAlias

from broker.coordinators.groups.modern.records import (
    CurrentAssignmentRecord,
    GroupEpochRecord,
    GroupRecordCodec,
    MemberRecord,
    MemberState,
    ModernRecord,
    RecordSchema,
    StoredGroupEpoch,
    TargetAssignmentRecord,
    TargetEpochRecord,
    TopicPartitions,
    flatten_partitions,
)
from broker.coordinators.runtime.partitions import by_topic
from ottla.core.identifiers import Uuid
from ottla.protocol.messages.share_group_current_member_assignment_key import (
    ShareGroupCurrentMemberAssignmentKey,
)
from ottla.protocol.messages.share_group_current_member_assignment_value import (
    ShareGroupCurrentMemberAssignmentValue,
)
from ottla.protocol.messages.share_group_current_member_assignment_value import (
    TopicPartitions as CurrentTopic,
)
from ottla.protocol.messages.share_group_member_metadata_key import ShareGroupMemberMetadataKey
from ottla.protocol.messages.share_group_member_metadata_value import ShareGroupMemberMetadataValue
from ottla.protocol.messages.share_group_metadata_key import ShareGroupMetadataKey
from ottla.protocol.messages.share_group_metadata_value import ShareGroupMetadataValue
from ottla.protocol.messages.share_group_state_partition_metadata_key import (
    ShareGroupStatePartitionMetadataKey,
)
from ottla.protocol.messages.share_group_state_partition_metadata_value import (
    ShareGroupStatePartitionMetadataValue,
    TopicInfo,
    TopicPartitionsInfo,
)
from ottla.protocol.messages.share_group_target_assignment_member_key import (
    ShareGroupTargetAssignmentMemberKey,
)
from ottla.protocol.messages.share_group_target_assignment_member_value import (
    ShareGroupTargetAssignmentMemberValue,
)
from ottla.protocol.messages.share_group_target_assignment_member_value import (
    TopicPartition as TargetTopic,
)
from ottla.protocol.messages.share_group_target_assignment_metadata_key import (
    ShareGroupTargetAssignmentMetadataKey,
)
from ottla.protocol.messages.share_group_target_assignment_metadata_value import (
    ShareGroupTargetAssignmentMetadataValue,
)

SHARE: Final = "share"


@dataclass(frozen=True, slots=True)
class StoredMember:
    """The properties and the subscription that a member sent."""

    rack_id: str | None
    client_id: str
    client_host: str
    topics: tuple[str, ...]
    """The subscribed topics, sorted and without duplicates."""


@dataclass(frozen=True, slots=True)
class CurrentAssignment:
    """The epoch and the partitions that a member was sent last."""

    member_epoch: int
    previous_epoch: int
    assigned: TopicPartitions


@dataclass(frozen=True, slots=True)
class TopicStateInitialization:
    """Which partitions of a topic have a state at the share coordinator."""

    name: str
    initialized_partition_count: int = 0
    """The partitions below this index have a state, and may be assigned."""
    planned_partition_count: int = 0
    """Only the partitions below this index may have a state. At least
    `initialized_partition_count`.
    """
    is_deleting: bool = False
    """Whether the states are being deleted. `initialized_partition_count` is then 0."""


StoredTopics: TypeAlias = Mapping[Uuid, TopicStateInitialization]


@dataclass(frozen=True, slots=True)
class StatePartitionMetadataRecord(ModernRecord):
    """The topics that have states for a group (Kafka's ShareGroupStatePartitionMetadata)."""

    group_id: str
    value: StoredTopics | None
    kind: str = SHARE


def _encode_state_topics(topics: StoredTopics) -> ShareGroupStatePartitionMetadataValue:
    initializing, initialized, deleting = [], [], []
    for topic_id, topic in topics.items():
        if indexes := list(range(topic.initialized_partition_count, topic.planned_partition_count)):
            initializing.append(TopicPartitionsInfo(topic_id, topic.name, indexes))
        if indexes := list(range(topic.initialized_partition_count)):
            initialized.append(TopicPartitionsInfo(topic_id, topic.name, indexes))
        if topic.is_deleting:
            deleting.append(TopicInfo(topic_id, topic.name))
    return ShareGroupStatePartitionMetadataValue(initializing, initialized, deleting)


def _decode_state_topics(value: ShareGroupStatePartitionMetadataValue) -> StoredTopics:
    topics = {
        t.topic_id: TopicStateInitialization(t.topic_name, is_deleting=True)
        for t in value.deleting_topics
    }
    for listed in value.initialized_topics:
        count = len(listed.partitions)
        topics[listed.topic_id] = TopicStateInitialization(listed.topic_name, count, count)
    for listed in value.initializing_topics:
        topic = topics.get(listed.topic_id, TopicStateInitialization(listed.topic_name))
        count = topic.initialized_partition_count + len(listed.partitions)
        topics[listed.topic_id] = replace(topic, planned_partition_count=count)
    return topics


FORMAT: Final = GroupRecordCodec(
    SHARE,
    {
        10: RecordSchema(
            MemberRecord,
            ShareGroupMemberMetadataKey,
            ShareGroupMemberMetadataValue,
            lambda member: ShareGroupMemberMetadataValue(
                member.rack_id, member.client_id, member.client_host, list(member.topics)
            ),
            lambda value: StoredMember(
                value.rack_id,
                value.client_id,
                value.client_host,
                tuple(value.subscribed_topic_names),
            ),
        ),
        11: RecordSchema(
            GroupEpochRecord,
            ShareGroupMetadataKey,
            ShareGroupMetadataValue,
            lambda stored: ShareGroupMetadataValue(stored.group_epoch, stored.metadata_hash),
            lambda value: StoredGroupEpoch(value.epoch, value.metadata_hash),
        ),
        12: RecordSchema(
            TargetEpochRecord,
            ShareGroupTargetAssignmentMetadataKey,
            ShareGroupTargetAssignmentMetadataValue,
            ShareGroupTargetAssignmentMetadataValue,
            lambda value: value.assignment_epoch,
        ),
        13: RecordSchema(
            TargetAssignmentRecord,
            ShareGroupTargetAssignmentMemberKey,
            ShareGroupTargetAssignmentMemberValue,
            lambda target: ShareGroupTargetAssignmentMemberValue(
                [TargetTopic(*topic) for topic in by_topic(target)]
            ),
            lambda value: flatten_partitions(value.topic_partitions),
        ),
        14: RecordSchema(
            CurrentAssignmentRecord,
            ShareGroupCurrentMemberAssignmentKey,
            ShareGroupCurrentMemberAssignmentValue,
            lambda current: ShareGroupCurrentMemberAssignmentValue(
                current.member_epoch,
                current.previous_epoch,
                int(MemberState.STABLE),
                [CurrentTopic(*topic) for topic in by_topic(current.assigned)],
            ),
            lambda value: CurrentAssignment(
                value.member_epoch,
                value.previous_member_epoch,
                flatten_partitions(value.assigned_partitions),
            ),
        ),
        15: RecordSchema(
            StatePartitionMetadataRecord,
            ShareGroupStatePartitionMetadataKey,
            ShareGroupStatePartitionMetadataValue,
            _encode_state_topics,
            _decode_state_topics,
        ),
    },
)
