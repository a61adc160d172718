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
    EpochRecord,
    MemberAssignment,
    MemberRecord,
    MemberState,
    ModernRecord,
    Schema,
    Schemas,
    StoredEpoch,
    TargetAssignmentRecord,
    TargetEpochRecord,
)
from broker.coordinators.groups.streams.topology import (
    ACTIVE,
    NO_TASKS,
    STANDBY,
    Task,
    Tasks,
    TaskWithRole,
    Topology,
    by_subtopology,
    read_topology,
    tasks_of,
    write_topology,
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

STREAMS: Final = "streams"
Endpoint: TypeAlias = tuple[str, int]
"""The host and port at which an instance serves interactive queries."""
_STATES: Final = {state + 1: state for state in MemberState}
"""Streams groups number the states of a member from 1."""


@dataclass(frozen=True, slots=True)
class StoredGroup(StoredEpoch):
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

    active_since: Mapping[Task, int] = field(default_factory=dict)
    """The member epoch in which the member received each active task that it has not given up."""


NEW_MEMBER: Final = CurrentTasks(0, 0, MemberState.STABLE, NO_TASKS, NO_TASKS)


@dataclass(frozen=True, slots=True)
class TopologyRecord(ModernRecord):
    group_id: str
    value: Topology | None
    kind: str = STREAMS


@dataclass(frozen=True, slots=True)
class DescriptionRecord(ModernRecord):
    group_id: str
    value: bytes | None
    """The packed description of the topology (description.py), or None for a tombstone."""
    kind: str = STREAMS


def _write_group(group: StoredGroup) -> group_value.StreamsGroupMetadataValue:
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


def _read_group(value: group_value.StreamsGroupMetadataValue) -> StoredGroup:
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


def _write_member(member: StoredMember) -> member_value.StreamsGroupMemberMetadataValue:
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


def _read_member(value: member_value.StreamsGroupMemberMetadataValue) -> StoredMember:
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


def _write_target(target: Tasks) -> target_value.StreamsGroupTargetAssignmentMemberValue:
    return target_value.StreamsGroupTargetAssignmentMemberValue(
        [target_value.TaskIds(*ids) for ids in by_subtopology(target, ACTIVE)],
        [target_value.TaskIds(*ids) for ids in by_subtopology(target, STANDBY)],
    )


def _read_target(value: target_value.StreamsGroupTargetAssignmentMemberValue) -> Tasks:
    return tasks_of(value.active_tasks, value.standby_tasks)


def _write_current(current: CurrentTasks) -> current_value.StreamsGroupCurrentMemberAssignmentValue:
    def active(tasks: Tasks) -> list[current_value.TaskIds]:
        return [
            current_value.TaskIds(name, indexes, [current.active_since[name, i] for i in indexes])
            for name, indexes in by_subtopology(tasks, ACTIVE)
        ]

    def standby(tasks: Tasks) -> list[current_value.TaskIds]:
        return [current_value.TaskIds(*ids) for ids in by_subtopology(tasks, STANDBY)]

    return current_value.StreamsGroupCurrentMemberAssignmentValue(
        member_epoch=current.member_epoch,
        previous_member_epoch=current.previous_epoch,
        state=current.state + 1,
        active_tasks=active(current.assigned),
        standby_tasks=standby(current.assigned),
        active_tasks_pending_revocation=active(current.pending_revocation),
        standby_tasks_pending_revocation=standby(current.pending_revocation),
    )


def _read_current(value: current_value.StreamsGroupCurrentMemberAssignmentValue) -> CurrentTasks:
    if value.state not in _STATES:
        raise DecodeError(f"a member of a streams group has the unknown state {value.state}")
    active_since = {}
    for ids in (*value.active_tasks, *value.active_tasks_pending_revocation):
        since = dict(zip(ids.partitions, ids.assignment_epochs or (), strict=False))
        for index in ids.partitions:
            active_since[ids.subtopology_id, index] = since.get(index, value.member_epoch)
    return CurrentTasks(
        value.member_epoch,
        value.previous_member_epoch,
        _STATES[value.state],
        tasks_of(value.active_tasks, value.standby_tasks),
        tasks_of(value.active_tasks_pending_revocation, value.standby_tasks_pending_revocation),
        active_since,
    )


def _read_topology(value: StreamsGroupTopologyValue) -> Topology:
    try:
        return read_topology(value)
    except KeyError as error:
        raise DecodeError(f"a copartition group has the invalid index {error}") from None


@dataclass(frozen=True, slots=True)
class _Description:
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
FORMAT: Final = Schemas(
    STREAMS,
    {
        17: Schema(
            EpochRecord,
            StreamsGroupMetadataKey,
            group_value.StreamsGroupMetadataValue,
            _write_group,
            _read_group,
        ),
        19: Schema(
            MemberRecord,
            StreamsGroupMemberMetadataKey,
            member_value.StreamsGroupMemberMetadataValue,
            _write_member,
            _read_member,
        ),
        20: Schema(
            TargetEpochRecord,
            StreamsGroupMetadataKey,
            StreamsGroupTargetAssignmentMetadataValue,
            StreamsGroupTargetAssignmentMetadataValue,
            lambda value: value.assignment_epoch,
        ),
        21: Schema(
            TargetAssignmentRecord,
            StreamsGroupMemberMetadataKey,
            target_value.StreamsGroupTargetAssignmentMemberValue,
            _write_target,
            _read_target,
        ),
        22: Schema(
            CurrentAssignmentRecord,
            StreamsGroupMemberMetadataKey,
            current_value.StreamsGroupCurrentMemberAssignmentValue,
            _write_current,
            _read_current,
        ),
        23: Schema(
            TopologyRecord,
            StreamsGroupMetadataKey,
            StreamsGroupTopologyValue,
            write_topology,
            _read_topology,
        ),
        10_000: Schema(
            DescriptionRecord, StreamsGroupMetadataKey, _Description, _Description, bytes
        ),
    },
)
