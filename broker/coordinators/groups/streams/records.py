"""The records of streams groups in __consumer_offsets, in Kafka's schemas.

The number at the start of a key identifies the record type. Keys 17 and 19 to 23 are Kafka's.

Key 10,000 is Ottla's own, and holds the description of the topology. Kafka leaves descriptions to a
plugin, and skips records of types that it does not know.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Final, TypeAlias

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
)
from broker.coordinators.groups.streams.topology import (
    ACTIVE_ROLE,
    NO_TASKS,
    STANDBY_ROLE,
    Task,
    Tasks,
    TaskWithRole,
    Topology,
    task_ids_by_subtopology,
    tasks_of,
    topology_from_message,
    topology_to_message,
)
from ottla.core.errors import DecodeError
from ottla.protocol.messages import streams_group_current_member_assignment_value as current_value
from ottla.protocol.messages import streams_group_member_metadata_value as member_value
from ottla.protocol.messages import streams_group_metadata_value as group_value
from ottla.protocol.messages import streams_group_target_assignment_member_value as target_value
from ottla.protocol.messages.streams_group_member_metadata_key import StreamsGroupMemberMetadataKey
from ottla.protocol.messages.streams_group_metadata_key import StreamsGroupMetadataKey
from ottla.protocol.messages.streams_group_target_assignment_metadata_value import (
    StreamsGroupTargetAssignmentMetadataValue,
)
from ottla.protocol.messages.streams_group_topology_value import StreamsGroupTopologyValue

STREAMS_GROUP_TYPE: Final = "streams"
Endpoint: TypeAlias = tuple[str, int]
"""The host and port at which an instance serves interactive queries."""
_MEMBER_STATES_BY_CODE: Final = {state + 1: state for state in MemberState}
"""Streams groups number the states of a member from 1."""


@dataclass(frozen=True, slots=True)
class StoredGroup(StoredGroupEpoch):
    """The group's epoch, and the conditions under which it began."""

    ready_topology_epoch: int | None = None
    """The topology's epoch if all its topics exist with the right partition counts, else None."""
    assignor_settings: tuple[tuple[str, str], ...] = ()
    described_topology_epoch: int | None = None
    """The epoch of the topology if its description is stored."""
    oversized_description_topology_epoch: int | None = None
    """The topology's epoch if its description was too large to store, else None."""


@dataclass(frozen=True, slots=True)
class StoredMember:
    """The properties of a member, which is one thread of an instance."""

    instance_id: str | None = None
    rack_id: str | None = None
    client_id: str = ""
    client_host: str = ""
    rebalance_timeout_ms: int = 0
    topology_epoch: int = 0
    process_id: str = ""
    endpoint: Endpoint | None = None
    tags: tuple[tuple[str, str], ...] = ()


@dataclass(frozen=True, slots=True)
class CurrentTasks(MemberAssignment[TaskWithRole]):
    """The tasks of a member, and its epoch."""

    epoch_by_active_task: Mapping[Task, int] = field(default_factory=dict)
    """The member epoch in which the member received each active task that it has not given up."""


NEW_MEMBER_TASKS: Final = CurrentTasks(0, 0, MemberState.STABLE, NO_TASKS, NO_TASKS)


@dataclass(frozen=True, slots=True)
class TopologyRecord(ModernRecord):
    group_id: str
    value: Topology | None
    kind: str = STREAMS_GROUP_TYPE


@dataclass(frozen=True, slots=True)
class DescriptionRecord(ModernRecord):
    group_id: str
    value: bytes | None
    """The packed description of the topology (description.py), or None for a tombstone."""
    kind: str = STREAMS_GROUP_TYPE


def _encode_group(group: StoredGroup) -> group_value.StreamsGroupMetadataValue:
    def number(topology_epoch: int | None) -> int:
        return -1 if topology_epoch is None else topology_epoch

    return group_value.StreamsGroupMetadataValue(
        group.group_epoch,
        group.metadata_hash,
        number(group.ready_topology_epoch),
        [group_value.LastAssignmentConfig(*pair) for pair in group.assignor_settings],
        number(group.described_topology_epoch),
        number(group.oversized_description_topology_epoch),
    )


def _decode_group(value: group_value.StreamsGroupMetadataValue) -> StoredGroup:
    def optional(topology_epoch: int) -> int | None:
        return None if topology_epoch < 0 else topology_epoch

    return StoredGroup(
        value.epoch,
        value.metadata_hash,
        optional(value.validated_topology_epoch),
        tuple((pair.key, pair.value) for pair in value.last_assignment_configs or ()),
        optional(value.stored_description_topology_epoch),
        optional(value.failed_description_topology_epoch),
    )


def _encode_member(member: StoredMember) -> member_value.StreamsGroupMemberMetadataValue:
    return member_value.StreamsGroupMemberMetadataValue(
        member.instance_id,
        member.rack_id,
        member.client_id,
        member.client_host,
        member.rebalance_timeout_ms,
        member.topology_epoch,
        member.process_id,
        None if member.endpoint is None else member_value.Endpoint(*member.endpoint),
        [member_value.KeyValue(*tag) for tag in member.tags],
    )


def _decode_member(value: member_value.StreamsGroupMemberMetadataValue) -> StoredMember:
    endpoint = value.user_endpoint
    return StoredMember(
        value.instance_id,
        value.rack_id,
        value.client_id,
        value.client_host,
        value.rebalance_timeout_ms,
        value.topology_epoch,
        value.process_id,
        None if endpoint is None else (endpoint.host, endpoint.port),
        tuple((tag.key, tag.value) for tag in value.client_tags),
    )


def _encode_target_tasks(target: Tasks) -> target_value.StreamsGroupTargetAssignmentMemberValue:
    return target_value.StreamsGroupTargetAssignmentMemberValue(
        [target_value.TaskIds(*ids) for ids in task_ids_by_subtopology(target, ACTIVE_ROLE)],
        [target_value.TaskIds(*ids) for ids in task_ids_by_subtopology(target, STANDBY_ROLE)],
    )


def _decode_target_tasks(value: target_value.StreamsGroupTargetAssignmentMemberValue) -> Tasks:
    return tasks_of(value.active_tasks, value.standby_tasks)


def _encode_current_tasks(
    current: CurrentTasks,
) -> current_value.StreamsGroupCurrentMemberAssignmentValue:
    def active(tasks: Tasks) -> list[current_value.TaskIds]:
        return [
            current_value.TaskIds(
                name, indexes, [current.epoch_by_active_task[name, i] for i in indexes]
            )
            for name, indexes in task_ids_by_subtopology(tasks, ACTIVE_ROLE)
        ]

    def standby(tasks: Tasks) -> list[current_value.TaskIds]:
        return [current_value.TaskIds(*ids) for ids in task_ids_by_subtopology(tasks, STANDBY_ROLE)]

    return current_value.StreamsGroupCurrentMemberAssignmentValue(
        member_epoch=current.member_epoch,
        previous_member_epoch=current.previous_epoch,
        state=current.state + 1,
        active_tasks=active(current.assigned),
        standby_tasks=standby(current.assigned),
        active_tasks_pending_revocation=active(current.pending_revocation),
        standby_tasks_pending_revocation=standby(current.pending_revocation),
    )


def _decode_current_tasks(
    value: current_value.StreamsGroupCurrentMemberAssignmentValue,
) -> CurrentTasks:
    if value.state not in _MEMBER_STATES_BY_CODE:
        raise DecodeError(f"a member of a streams group has the unknown state {value.state}")
    active_since = {}
    for ids in (*value.active_tasks, *value.active_tasks_pending_revocation):
        since = dict(zip(ids.partitions, ids.assignment_epochs or (), strict=False))
        for index in ids.partitions:
            active_since[ids.subtopology_id, index] = since.get(index, value.member_epoch)
    return CurrentTasks(
        value.member_epoch,
        value.previous_member_epoch,
        _MEMBER_STATES_BY_CODE[value.state],
        tasks_of(value.active_tasks, value.standby_tasks),
        tasks_of(value.active_tasks_pending_revocation, value.standby_tasks_pending_revocation),
        active_since,
    )


def _read_topology(value: StreamsGroupTopologyValue) -> Topology:
    try:
        return topology_from_message(value)
    except KeyError as error:
        raise DecodeError(f"a copartition group has the invalid index {error}") from None


@dataclass(frozen=True, slots=True)
class _RawDescriptionValue:
    """The value of key 10,000. It has `encode` and `decode` like a generated message class."""

    data: bytes

    def encode(self, version: int) -> bytes:
        return self.data

    @classmethod
    def decode(cls, data: bytes, version: int, offset: int) -> bytes:
        if version != 0:
            raise DecodeError(f"a record of a streams group has version {version}")
        return data[offset:]


# All keys have the layout of key 17 or key 19.
RECORD_FORMAT: Final = GroupRecordCodec(
    STREAMS_GROUP_TYPE,
    {
        17: RecordSchema(
            GroupEpochRecord,
            StreamsGroupMetadataKey,
            group_value.StreamsGroupMetadataValue,
            _encode_group,
            _decode_group,
        ),
        19: RecordSchema(
            MemberRecord,
            StreamsGroupMemberMetadataKey,
            member_value.StreamsGroupMemberMetadataValue,
            _encode_member,
            _decode_member,
        ),
        20: RecordSchema(
            TargetEpochRecord,
            StreamsGroupMetadataKey,
            StreamsGroupTargetAssignmentMetadataValue,
            StreamsGroupTargetAssignmentMetadataValue,
            lambda value: value.assignment_epoch,
        ),
        21: RecordSchema(
            TargetAssignmentRecord,
            StreamsGroupMemberMetadataKey,
            target_value.StreamsGroupTargetAssignmentMemberValue,
            _encode_target_tasks,
            _decode_target_tasks,
        ),
        22: RecordSchema(
            CurrentAssignmentRecord,
            StreamsGroupMemberMetadataKey,
            current_value.StreamsGroupCurrentMemberAssignmentValue,
            _encode_current_tasks,
            _decode_current_tasks,
        ),
        23: RecordSchema(
            TopologyRecord,
            StreamsGroupMetadataKey,
            StreamsGroupTopologyValue,
            topology_to_message,
            _read_topology,
        ),
        10_000: RecordSchema(
            DescriptionRecord,
            StreamsGroupMetadataKey,
            _RawDescriptionValue,
            _RawDescriptionValue,
            bytes,
        ),
    },
)
