"""The requests to the group coordinator that only share groups support, and their results.

For each partition that a share group consumes, the share coordinator stores a delivery *state*.
States are created and deleted in three steps. A `Plan...` request returns the needed
`ShareStateChanges`, the caller performs that work at the share coordinator, and
`FinishShareStateChanges` records it as done.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Final

from broker.coordinators.groups.kind import KindSpecificRequest
from broker.coordinators.groups.modern.group import JOIN_MEMBER_EPOCH, LEAVE_MEMBER_EPOCH
from broker.coordinators.groups.modern.records import TopicPartitions
from broker.coordinators.groups.stored import all_fit_in_record
from broker.shares.groups.records import CurrentAssignment, StoredMember, StoredTopics
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.core.identifiers import Uuid

TOPICS_PER_MEMBER_MAX: Final = 10_000


@dataclass(frozen=True, slots=True)
class ShareHeartbeatResult:
    member_id: str
    member_epoch: int
    heartbeat_interval_ms: int
    assignment: TopicPartitions | None
    """The member's partitions, or None if the member knows them."""
    needs_state_planning: bool = False
    """Whether the caller must send `PlanShareStateChanges`."""


@dataclass(frozen=True, slots=True)
class ShareHeartbeat(KindSpecificRequest[ShareHeartbeatResult]):
    group_id: str
    member_id: str
    member_epoch: int
    client_id: str
    client_host: str
    rack_id: str | None
    topics: tuple[str, ...] | None
    """The subscribed topics. Like `rack_id`, they are None if unchanged since the last heartbeat.
    """

    def check(self) -> None:
        """Raise INVALID_REQUEST if a field is invalid."""
        names = [n for n in (self.group_id, self.member_id, self.rack_id) if n is not None]
        topics = self.topics or ()
        if not all(name.strip() for name in names):
            fault = "group id, member id and rack id must not be empty"
        elif self.member_epoch < LEAVE_MEMBER_EPOCH:
            fault = f"the member epoch must be at least -1, not {self.member_epoch}"
        elif self.member_epoch == JOIN_MEMBER_EPOCH and not topics:
            fault = "a member must join with at least one topic"
        elif len(topics) > TOPICS_PER_MEMBER_MAX:
            fault = f"a member may subscribe to at most {TOPICS_PER_MEMBER_MAX} topics"
        elif not all_fit_in_record([*names, self.client_id, *topics]):
            fault = "a name is longer than 32767 bytes"
        else:
            return
        raise ProtocolError(ErrorCode.INVALID_REQUEST, fault)


@dataclass(frozen=True, slots=True)
class ShareGroupDescription:
    state: str
    group_epoch: int
    assignment_epoch: int
    assignor: str
    members: Mapping[str, tuple[StoredMember, CurrentAssignment]]


@dataclass(frozen=True, slots=True)
class DescribeShareGroup(KindSpecificRequest[ShareGroupDescription]):
    """A request to describe a share group.

    It fails with GROUP_ID_NOT_FOUND if the group does not exist or is of another kind.
    """

    group_id: str


@dataclass(frozen=True, slots=True)
class ListShareGroupTopics(KindSpecificRequest[StoredTopics]):
    """A request for a group's stored topics.

    The result is empty if the group does not exist or is of another kind.
    """

    group_id: str


@dataclass(frozen=True, slots=True)
class ShareStateChanges:
    """What the share coordinator must do for a group. All of it is safe to repeat."""

    deletions: Mapping[Uuid, range] = field(default_factory=dict)
    """The partitions whose state must be deleted, by topic id."""
    initializations: Mapping[Uuid, tuple[range, int | None]] = field(default_factory=dict)
    """By topic id: the partitions to initialize, and the start offset of each new state.

    With None as the offset, share.auto.offset.reset decides where the group starts.
    """
    reset_epoch: int | None = None
    """A state epoch that no earlier reset of the group has used, if a reset may follow."""


@dataclass(frozen=True, slots=True)
class PlanShareStateChanges(KindSpecificRequest[ShareStateChanges]):
    """Plan the next step towards a state for every subscribed partition."""

    group_id: str


@dataclass(frozen=True, slots=True)
class PlanOffsetReset(KindSpecificRequest[ShareStateChanges]):
    """Prepare new start offsets in `topics`. Creates the group if it does not exist.

    Raises NON_EMPTY_GROUP, or GROUP_ID_NOT_FOUND if the group is of another kind.
    """

    group_id: str
    topics: frozenset[str]


@dataclass(frozen=True, slots=True)
class PlanStateDeletion(KindSpecificRequest[ShareStateChanges]):
    """Mark the states of topics as deleted. Raises NON_EMPTY_GROUP or GROUP_ID_NOT_FOUND."""

    group_id: str
    topic_ids: frozenset[Uuid] | None
    """The topics whose states are deleted, or None for all topics of the group."""


@dataclass(frozen=True, slots=True)
class FinishShareStateChanges(KindSpecificRequest[None]):
    """Record that the share coordinator has committed all of `work`."""

    group_id: str
    work: ShareStateChanges
