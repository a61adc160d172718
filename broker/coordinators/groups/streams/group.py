"""The state of one streams group (KIP-1071): the part stored in the log, and the part in memory.

A member's *target* is the set of tasks that the assignor chose for it. A *configuration* contains
the partition and task counts of the group's topology, given the cluster's current topics.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from copy import copy
from dataclasses import dataclass, field
from enum import Enum
from typing import Final

from broker.coordinators.groups.kind import TopicsView
from broker.coordinators.groups.modern.reconciliation import ReconcilingGroup
from broker.coordinators.groups.modern.records import (
    ModernRecord,
)
from broker.coordinators.groups.requests import CommitRequest
from broker.coordinators.groups.streams.configuration import ConfiguredTopology, configure_topology
from broker.coordinators.groups.streams.endpoints import EndpointPartitionTable
from broker.coordinators.groups.streams.records import (
    NEW_MEMBER_TASKS,
    STREAMS_GROUP_TYPE,
    CurrentTasks,
    DescriptionRecord,
    StoredGroup,
    StoredMember,
    TopologyRecord,
)
from broker.coordinators.groups.streams.topology import TaskOffsets, TaskWithRole, Topology
from ottla.core.identifiers import Uuid

NO_TOPOLOGY: Final = Topology(0, ())


class StreamsGroupState(Enum):
    """The state of a streams group, derived from the log. Values are the names that tools show."""

    EMPTY = "Empty"
    NOT_READY = "NotReady"
    """Topics are missing or have wrong numbers of partitions. No member's target has a task."""
    ASSIGNING = "Assigning"
    """The group has changed, and the targets have not yet been computed for its new epoch."""
    RECONCILING = "Reconciling"
    """Members give up tasks and receive others."""
    STABLE = "Stable"


@dataclass(slots=True)
class TransientState:
    """The state that is not in the log. Handlers change it directly. Times are monotonic."""

    task_offsets: dict[str, TaskOffsets] = field(default_factory=dict)
    task_end_offsets: dict[str, TaskOffsets] = field(default_factory=dict)
    initial_delay_end_ms: int = 0
    """The end of the initial rebalance delay."""
    next_assignment_ms: int = 0
    next_description_request_ms: int = 0
    """The earliest time at which a member is asked again for the topology's description."""
    shutdown_requester: str | None = None
    """The member that asked all instances to stop."""
    cached_configuration: tuple[Topology, int, ConfiguredTopology] | None = None
    """The last configuration, with the topology and the version of the topics that it is for."""
    endpoints: EndpointPartitionTable = field(default_factory=EndpointPartitionTable)


class StreamsGroup(ReconcilingGroup[StoredMember, TaskWithRole, CurrentTasks]):
    __slots__ = ("description", "topology", "transient")

    kind = STREAMS_GROUP_TYPE
    protocol_type = STREAMS_GROUP_TYPE
    NO_EPOCH = StoredGroup()
    NEW_MEMBER = NEW_MEMBER_TASKS
    MEMBERS_TEXT_FOR_ERRORS = "members of a streams group"
    stored: StoredGroup

    def __init__(self, group_id: str) -> None:
        super().__init__(group_id)
        self.topology = NO_TOPOLOGY
        self.description: bytes | None = None
        self.transient = TransientState()

    # ---- the log

    def replay(self, record: ModernRecord, *, is_live: bool = True) -> None:
        super().replay(record)
        self.transient.endpoints.invalidate()
        match record:
            case TopologyRecord():
                self.topology = record.value or NO_TOPOLOGY
            case DescriptionRecord():
                self.description = record.value

    def with_records_replayed(self, records: Iterable[ModernRecord]) -> StreamsGroup:
        """Return a copy of the group with `records` applied.

        State that is not in the log is shared.
        """
        group = copy(self)
        group.members = dict(self.members)
        group.targets = dict(self.targets)
        group.current_assignments = dict(self.current_assignments)
        for record in records:
            group.replay(record)
        return group

    @property
    def is_gone(self) -> bool:
        return super().is_gone and not self.description and self.topology is NO_TOPOLOGY

    def _kind_specific_tombstones(self) -> list[ModernRecord]:
        records = [self.target_epoch_record(None), TopologyRecord(self.group_id, None)]
        if self.description is None:
            return records
        return [DescriptionRecord(self.group_id, None), *records]

    # ---- queries

    @property
    def state(self) -> StreamsGroupState:
        if not self.members:
            return StreamsGroupState.EMPTY
        if self.stored.ready_topology_epoch is None:
            return StreamsGroupState.NOT_READY
        if self.group_epoch > self.assignment_epoch:
            return StreamsGroupState.ASSIGNING
        return StreamsGroupState.STABLE if self.is_reconciled else StreamsGroupState.RECONCILING

    def configuration(self, view: TopicsView) -> ConfiguredTopology:
        """Return the partition and task counts for the topics in `view`. The result is cached."""
        cached = self.transient.cached_configuration
        if cached is None or cached[0] is not self.topology or cached[1] != view.version:
            cached = self.topology, view.version, configure_topology(self.topology, view)
            self.transient.cached_configuration = cached
        return cached[2]

    def forget(self, member_id: str) -> None:
        super().forget(member_id)
        self.transient.task_offsets.pop(member_id, None)
        self.transient.task_end_offsets.pop(member_id, None)

    # ---- offsets

    def partitions_of(
        self, member_id: str, name_of: Callable[[Uuid], str | None]
    ) -> Sequence[tuple[str, int]]:
        parts = self.topology.by_id
        return [
            (name, index)
            for subtopology_id, index in self.current(member_id).epoch_by_active_task
            if subtopology_id in parts
            for name in parts[subtopology_id].inputs
        ]

    def topics_in_use(self) -> frozenset[str]:
        return frozenset(self.topology.readers if self.members else ())

    def _has_owned_since_epoch(self, request: CommitRequest) -> bool:
        """Whether the member has run the tasks of all committed partitions since the epoch in its
        request.
        """
        active_since = self.current(request.member_id).epoch_by_active_task
        for offset in request.offsets:
            reader = self.topology.readers.get(offset.topic)
            if reader is None:
                return False
            since = active_since.get((reader.subtopology_id, offset.partition))
            if since is None or since > request.generation:
                return False
        return True
