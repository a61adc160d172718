"""The state that consumer, share and streams groups have in common (Kafka's ServerAssignedGroup).

A *kind* is one of these group types. A member's *target* is the set of partitions or tasks that the
assignor chose for it. Fields marked "Not in the log" exist only in memory, and are lost when the
coordinator changes.

`pause` and `paced` let the event loop run during long work.
"""

from __future__ import annotations

from abc import abstractmethod
from collections.abc import Container, Iterable, Mapping
from dataclasses import replace
from itertools import chain
from typing import ClassVar, Final

from broker.coordinators.groups.group import Group
from broker.coordinators.groups.modern.records import (
    CurrentAssignmentRecord,
    GroupEpochRecord,
    MemberRecord,
    ModernRecord,
    StoredGroupEpoch,
    TargetAssignmentRecord,
    TargetEpochRecord,
    TopicPartitions,
)
from broker.coordinators.runtime.partitions import GroupedPartitions, by_topic
from ottla.core.errors import ErrorCode, ProtocolError
from storage.process.slicing import STEPS_BEFORE_FIRST_PAUSE, paced, pause

FIRST_GROUP_EPOCH: Final = 1
"""A new group has this epoch before any member joins, as in Kafka. Its first member gets 2."""
JOIN_MEMBER_EPOCH: Final = 0
LEAVE_MEMBER_EPOCH: Final = -1
STATIC_LEAVE_EPOCH: Final = -2
"""A static member leaves temporarily. Its partitions stay reserved for it."""
SMALL_GROUP_SIZE_MAX: Final = 500
MEMBER_WEIGHT_IN_PARTITIONS: Final = 10
"""How many partitions one member counts as when the size of a group is estimated.

The size is the number of assigned partitions plus this amount per member. Up to
`SMALL_GROUP_SIZE_MAX`, an assignment takes only a few milliseconds, so it is never delayed.
"""
ERROR_QUOTE_CHARACTERS_MAX: Final = 255
"""The most characters of a client's string that an error message quotes."""
_UNGROUPED_PARTITIONS_MAX: Final = 2_000


class ServerAssignedGroup[MemberT, UnitT, CurrentT](Group):
    """A group whose members only send heartbeats, and whose coordinator assigns the work.

    A change of members or topics starts a new group epoch. The assignor then computes a target for
    each member, and each heartbeat moves its member's current assignment towards the target.

    `MemberT` holds the properties of a member, `UnitT` is a partition or a task, and `CurrentT` is
    a member's current assignment. A kind replays its own records, and passes the others on.
    """

    __slots__ = (
        "_epoch_timestamp_ms",
        "_interval_ms",
        "_next_assignment_ms",
        "assignment_epoch",
        "current_assignments",
        "group_id",
        "members",
        "reassigned_timestamp_ms",
        "revocation_deadlines",
        "sessions",
        "stored",
        "targets",
        "unconfirmed",
    )

    NO_EPOCH: ClassVar[StoredGroupEpoch] = StoredGroupEpoch()
    NEW_MEMBER: CurrentT
    """The current assignment of a member that has no record of it yet."""
    members: dict[str, MemberT]

    def __init__(self, group_id: str) -> None:
        self.group_id = group_id
        # The group epoch and the hash of the subscribed topics, as the log stores them.
        self.stored = self.NO_EPOCH
        self._epoch_timestamp_ms: int | None = None
        # The group epoch for which `targets` were computed.
        self.assignment_epoch = 0
        self.members = {}
        self.targets: dict[str, frozenset[UnitT]] = {}
        self.current_assignments: dict[str, CurrentT] = {}
        self.sessions: dict[str, int] = {}
        """The end of each member's session in monotonic ms. Not in the log."""
        self.revocation_deadlines: dict[str, int] = {}
        """The end of each member's rebalance time-out, in monotonic ms. Not in the log.

        By then the member must revoke its partitions or, in the classic protocol, rejoin or sync.
        """
        self.unconfirmed: set[str] = set()
        """The members that have not yet reported their changed assignment back. Not in the log."""
        self.reassigned_timestamp_ms: int | None = None
        """The wall time at which a consumer's assignment last changed. Not in the log."""
        self._next_assignment_ms = 0
        self._interval_ms = 0
        """The length of a delay that `delay_next_assignment` has requested and
        `start_assignment_interval` has not yet started, or 0.
        """

    @property
    def group_epoch(self) -> int:
        return self.stored.group_epoch or FIRST_GROUP_EPOCH

    def current(self, member_id: str) -> CurrentT:
        """Return a member's current assignment, with its epoch."""
        return self.current_assignments.get(member_id, self.NEW_MEMBER)

    def unknown_member_error(self, member_id: str) -> ProtocolError:
        """Return UNKNOWN_MEMBER_ID in Kafka's words."""
        return ProtocolError(
            ErrorCode.UNKNOWN_MEMBER_ID,
            f"Member {member_id[:ERROR_QUOTE_CHARACTERS_MAX]} is not a member of group "
            f"{self.group_id[:ERROR_QUOTE_CHARACTERS_MAX]}.",
        )

    # ---- the log

    def replay(self, record: ModernRecord, *, is_live: bool = True) -> None:
        match record:
            case GroupEpochRecord():
                self.stored = record.value or self.NO_EPOCH
                self._epoch_timestamp_ms = record.timestamp_ms
            case TargetEpochRecord():
                self.assignment_epoch = record.value or 0
            case MemberRecord():
                put_or_delete_if_none(self.members, record.member_id, record.value)
                if record.value is None:
                    self.forget(record.member_id)
            case TargetAssignmentRecord():
                put_or_delete_if_none(self.targets, record.member_id, record.value)
            case CurrentAssignmentRecord():
                put_or_delete_if_none(self.current_assignments, record.member_id, record.value)

    @property
    def is_gone(self) -> bool:
        has_members = self.members or self.targets or self.current_assignments
        return not (self.stored.group_epoch or self.assignment_epoch or has_members)

    def epoch_record(self, stored: StoredGroupEpoch | None) -> GroupEpochRecord:
        return GroupEpochRecord(self.group_id, stored, self.kind)

    def next_epoch_record(self) -> GroupEpochRecord:
        return self.epoch_record(replace(self.stored, group_epoch=self.group_epoch + 1))

    def target_epoch_record(self, group_epoch: int | None) -> TargetEpochRecord:
        return TargetEpochRecord(self.group_id, group_epoch, self.kind)

    def member_record(self, member_id: str, member: MemberT | None) -> MemberRecord:
        return MemberRecord(self.group_id, member_id, member, self.kind)

    def target_assignment_record(
        self, member_id: str, target: frozenset[UnitT] | None
    ) -> TargetAssignmentRecord:
        return TargetAssignmentRecord(self.group_id, member_id, target, self.kind)

    def current_assignment_record(
        self, member_id: str, current: CurrentT | None
    ) -> CurrentAssignmentRecord:
        return CurrentAssignmentRecord(self.group_id, member_id, current, self.kind)

    def member_tombstones(self, member_ids: Iterable[str]) -> list[ModernRecord]:
        """Return tombstones for all records of these members."""
        records = (
            self.current_assignment_record,
            self.target_assignment_record,
            self.member_record,
        )
        return [record(member_id, None) for member_id in paced(member_ids) for record in records]

    @abstractmethod
    def _kind_specific_tombstones(self) -> list[ModernRecord]:
        """Return tombstones for the target's epoch and for the records that only this kind has."""

    def tombstones(self) -> list[ModernRecord]:
        """Return tombstones for all records of the group except its offsets.

        The group's epoch comes last, so the group exists until all batches are written.
        """
        members = self.member_tombstones(
            {**self.members, **self.targets, **self.current_assignments}
        )
        return [*members, *self._kind_specific_tombstones(), self.epoch_record(None)]

    # ---- one assignment for a burst of changes (KIP-1263)

    def assignment_wait_ms(self, now_ms: int) -> int:
        """Return how long the next assignment must wait. Members keep their targets until then."""
        if len(self.members) <= 1:
            return 0
        return max(self._interval_ms, self._next_assignment_ms - now_ms)

    def delay_next_assignment(
        self, targets: Mapping[str, frozenset[UnitT]], interval_ms: int
    ) -> None:
        """Delay the next assignment by `interval_ms`, unless the group is small."""
        if (
            sum(map(len, targets.values())) + MEMBER_WEIGHT_IN_PARTITIONS * len(targets)
            > SMALL_GROUP_SIZE_MAX
        ):
            self._interval_ms = interval_ms

    def start_assignment_interval(self, now_ms: int) -> None:
        """Start the assignment interval, at the first deadline after an assignment.

        Requests queue up while a large assignment is computed. If the interval began with that
        computation, it could be over before these requests are handled, and they would cause
        another assignment at once.
        """
        if self._interval_ms:
            self._next_assignment_ms, self._interval_ms = now_ms + self._interval_ms, 0

    # ---- time

    @property
    def assigned_timestamp_ms(self) -> int | None:
        return self.reassigned_timestamp_ms

    @property
    def empty_since_ms(self) -> int | None:
        return None if self.members else self._epoch_timestamp_ms

    def forget(self, member_id: str) -> None:
        """Drop a member's in-memory state: its deadlines and its entry in `unconfirmed`."""
        self.sessions.pop(member_id, None)
        self.revocation_deadlines.pop(member_id, None)
        self.unconfirmed.discard(member_id)

    def next_deadline(self) -> int | None:
        if self._interval_ms:
            return 0
        return min(chain(self.sessions.values(), self.revocation_deadlines.values()), default=None)

    def shorten_sessions(self, by_ms: int, spared: Container[str]) -> None:
        """Make each session expire `by_ms` earlier, except for the member ids in `spared`."""
        for member_id in self.sessions:
            if member_id not in spared:
                self.sessions[member_id] -= by_ms

    def expire_orphaned_assignments(self, now_ms: int) -> None:
        """After a load, make assignments without a member due for removal.

        If a damaged batch of the log was skipped, a member's record may be lost while its
        assignment remains. No session would ever expire for that assignment, so its partitions
        would never be freed.
        """
        for member_id in chain(self.current_assignments, self.targets):
            if member_id not in self.members:
                self.sessions[member_id] = now_ms

    def expired_members(self, now_ms: int) -> list[str]:
        """Return the members whose session or rebalance time-out has expired."""
        return [
            member_id
            for member_id in {**self.members, **self.current_assignments, **self.targets}
            if self.sessions.get(member_id, now_ms + 1) <= now_ms
            or self.revocation_deadlines.get(member_id, now_ms + 1) <= now_ms
        ]


def yield_before_join_or_leave() -> None:
    """Let the event loop run before a join or a leave, if the current time slice is used up.

    A join or a leave costs as much as several heartbeats, so a burst of them could block the loop.
    """
    pause(STEPS_BEFORE_FIRST_PAUSE + 1)


def pregroup_by_topic(partitions: TopicPartitions) -> TopicPartitions:
    """Return an equal set that carries its partitions already grouped by topic, if it is large.

    Grouping 100,000 partitions takes up to 90 ms. The request handler calls this because it may let
    the event loop run in between, which `encode` must not do.
    """
    if len(partitions) <= _UNGROUPED_PARTITIONS_MAX:
        return partitions
    prepared = GroupedPartitions(partitions)
    prepared.topics = by_topic(paced(partitions))
    return prepared


def put_or_delete_if_none[ValueT](
    values: dict[str, ValueT], key: str, value: ValueT | None
) -> None:
    """Apply the value of a record, which is None for a tombstone."""
    if value is None:
        values.pop(key, None)
    else:
        values[key] = value
