"""The records of consumer groups in Kafka's schemas, with keys 3, 5 to 8 and 16.

The records are stored in __consumer_offsets. The number at the start of a key identifies the record
type. Key 4 (topic metadata of Kafka before 4.0) is not read, since the hash in key 3 replaces it.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final

from broker.coordinators.groups.modern.records import (
    CurrentAssignmentRecord,
    GroupEpochRecord,
    GroupRecordCodec,
    MemberAssignment,
    MemberRecord,
    MemberState,
    ModernRecord,
    RecordSchema,
    StoredGroupEpoch,
    TargetAssignmentRecord,
    TargetEpochRecord,
    flatten_partitions,
)
from broker.coordinators.runtime.partitions import by_topic
from ottla.core.errors import DecodeError
from ottla.core.identifiers import Uuid
from ottla.protocol.messages.consumer_group_current_member_assignment_key import (
    ConsumerGroupCurrentMemberAssignmentKey,
)
from ottla.protocol.messages.consumer_group_current_member_assignment_value import (
    ConsumerGroupCurrentMemberAssignmentValue,
    CurrentTopicPartitions,
)
from ottla.protocol.messages.consumer_group_member_metadata_key import (
    ConsumerGroupMemberMetadataKey,
)
from ottla.protocol.messages.consumer_group_member_metadata_value import (
    ClassicMemberMetadata,
    ClassicProtocol,
    ConsumerGroupMemberMetadataValue,
)
from ottla.protocol.messages.consumer_group_metadata_key import ConsumerGroupMetadataKey
from ottla.protocol.messages.consumer_group_metadata_value import ConsumerGroupMetadataValue
from ottla.protocol.messages.consumer_group_regular_expression_key import (
    ConsumerGroupRegularExpressionKey,
)
from ottla.protocol.messages.consumer_group_regular_expression_value import (
    ConsumerGroupRegularExpressionValue,
)
from ottla.protocol.messages.consumer_group_target_assignment_member_key import (
    ConsumerGroupTargetAssignmentMemberKey,
)
from ottla.protocol.messages.consumer_group_target_assignment_member_value import (
    ConsumerGroupTargetAssignmentMemberValue,
    TargetTopicPartitions,
)
from ottla.protocol.messages.consumer_group_target_assignment_metadata_key import (
    ConsumerGroupTargetAssignmentMetadataKey,
)
from ottla.protocol.messages.consumer_group_target_assignment_metadata_value import (
    ConsumerGroupTargetAssignmentMetadataValue,
)

CONSUMER_GROUP_TYPE: Final = "consumer"


@dataclass(frozen=True, slots=True)
class ClassicMemberState:
    """The additional state of a member that uses the classic protocol in a consumer group."""

    session_timeout_ms: int
    protocols: tuple[tuple[str, bytes], ...]
    """The member's protocols as (name, metadata), in order of preference."""


@dataclass(frozen=True, slots=True)
class StoredMemberMetadata:
    """The properties and the subscription that a member sent."""

    instance_id: str | None
    rack_id: str | None
    client_id: str
    client_host: str
    topics: tuple[str, ...]
    """The subscribed topics, sorted and without duplicates."""
    rebalance_timeout_ms: int
    assignor: str | None
    regex: str = ""
    """A regular expression that subscribes to further topics, or "" if there is none.

    It must match a topic's whole name.
    """
    classic: ClassicMemberState | None = None

    @property
    def assignment_inputs(self) -> tuple[tuple[str, ...], str, str | None]:
        """The fields whose change requires a new target assignment for the group."""
        return self.topics, self.regex, self.assignor


@dataclass(frozen=True, slots=True)
class ResolvedRegex:
    """The topics that matched a regular expression when it was last resolved."""

    topics: tuple[str, ...]
    """The names of the matching topics, sorted."""
    metadata_version: int
    timestamp_ms: int
    """The wall time at which the expression was resolved."""


class CurrentAssignment(MemberAssignment[tuple[Uuid, int]]):
    """The partitions of a member, and its epoch."""

    __slots__ = ()


@dataclass(frozen=True, slots=True)
class RegexRecord(ModernRecord):
    group_id: str
    regex: str
    value: ResolvedRegex | None
    kind: str = CONSUMER_GROUP_TYPE


def _encode_member_metadata(member: StoredMemberMetadata) -> ConsumerGroupMemberMetadataValue:
    classic = None
    if member.classic is not None:
        protocols = [ClassicProtocol(*protocol) for protocol in member.classic.protocols]
        classic = ClassicMemberMetadata(member.classic.session_timeout_ms, protocols)
    return ConsumerGroupMemberMetadataValue(
        instance_id=member.instance_id,
        rack_id=member.rack_id,
        client_id=member.client_id,
        client_host=member.client_host,
        subscribed_topic_names=list(member.topics),
        subscribed_topic_regex=member.regex or None,
        rebalance_timeout_ms=member.rebalance_timeout_ms,
        server_assignor=member.assignor,
        classic_member_metadata=classic,
    )


def _decode_member_metadata(value: ConsumerGroupMemberMetadataValue) -> StoredMemberMetadata:
    classic = None
    if (classic_metadata := value.classic_member_metadata) is not None:
        protocols = tuple(
            (protocol.name, protocol.metadata) for protocol in classic_metadata.supported_protocols
        )
        classic = ClassicMemberState(classic_metadata.session_timeout_ms, protocols)
    return StoredMemberMetadata(
        instance_id=value.instance_id,
        rack_id=value.rack_id,
        client_id=value.client_id,
        client_host=value.client_host,
        topics=tuple(value.subscribed_topic_names),
        rebalance_timeout_ms=value.rebalance_timeout_ms,
        assignor=value.server_assignor,
        regex=value.subscribed_topic_regex or "",
        classic=classic,
    )


def _encode_current_assignment(
    current: CurrentAssignment,
) -> ConsumerGroupCurrentMemberAssignmentValue:
    return ConsumerGroupCurrentMemberAssignmentValue(
        current.member_epoch,
        current.previous_epoch,
        int(current.state),
        [CurrentTopicPartitions(*topic) for topic in by_topic(current.assigned)],
        [CurrentTopicPartitions(*topic) for topic in by_topic(current.pending_revocation)],
    )


def _decode_current_assignment(
    value: ConsumerGroupCurrentMemberAssignmentValue,
) -> CurrentAssignment:
    try:
        state = MemberState(value.state)
    except ValueError:
        raise DecodeError(f"unknown member state {value.state}") from None
    return CurrentAssignment(
        value.member_epoch,
        value.previous_member_epoch,
        state,
        flatten_partitions(value.assigned_partitions),
        flatten_partitions(value.partitions_pending_revocation),
    )


RECORD_FORMAT: Final = GroupRecordCodec(
    CONSUMER_GROUP_TYPE,
    {
        3: RecordSchema(
            GroupEpochRecord,
            ConsumerGroupMetadataKey,
            ConsumerGroupMetadataValue,
            lambda stored: ConsumerGroupMetadataValue(stored.group_epoch, stored.metadata_hash),
            lambda value: StoredGroupEpoch(value.epoch, value.metadata_hash),
        ),
        5: RecordSchema(
            MemberRecord,
            ConsumerGroupMemberMetadataKey,
            ConsumerGroupMemberMetadataValue,
            _encode_member_metadata,
            _decode_member_metadata,
        ),
        6: RecordSchema(
            TargetEpochRecord,
            ConsumerGroupTargetAssignmentMetadataKey,
            ConsumerGroupTargetAssignmentMetadataValue,
            ConsumerGroupTargetAssignmentMetadataValue,
            lambda value: value.assignment_epoch,
        ),
        7: RecordSchema(
            TargetAssignmentRecord,
            ConsumerGroupTargetAssignmentMemberKey,
            ConsumerGroupTargetAssignmentMemberValue,
            lambda target: ConsumerGroupTargetAssignmentMemberValue(
                [TargetTopicPartitions(*topic) for topic in by_topic(target)]
            ),
            lambda value: flatten_partitions(value.topic_partitions),
        ),
        8: RecordSchema(
            CurrentAssignmentRecord,
            ConsumerGroupCurrentMemberAssignmentKey,
            ConsumerGroupCurrentMemberAssignmentValue,
            _encode_current_assignment,
            _decode_current_assignment,
        ),
        16: RecordSchema(
            RegexRecord,
            ConsumerGroupRegularExpressionKey,
            ConsumerGroupRegularExpressionValue,
            lambda regex: ConsumerGroupRegularExpressionValue(
                list(regex.topics), regex.metadata_version, regex.timestamp_ms
            ),
            lambda value: ResolvedRegex(tuple(value.topics), value.version, value.timestamp),
        ),
    },
)
