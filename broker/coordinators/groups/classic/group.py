"""The state of one classic group, with queries on it. Other modules handle requests.

A *round* is the join phase of a rebalance. A *decision* is the code that handles one request or
deadline. The *machine* is the `GroupStateMachine` that contains all groups of one partition of
__consumer_offsets.

The state has two halves that are never mixed:

- `stored` is what the log contains. It determines the states EMPTY, COMPLETING_REBALANCE and
  STABLE. Only `replay` sets it, which the machine calls for each record.
- Members' sessions, the open round and waiting requests exist only in this coordinator. Decisions
  change them directly. They are lost when the leadership moves, and when an append fails, because
  the machine is then discarded.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Container, Sequence
from dataclasses import dataclass

from broker.coordinators.groups.classic.member import Member, Protocols
from broker.coordinators.groups.classic.records import (
    CLASSIC_GROUP_TYPE,
    GENERATION_MAX,
    GroupRecord,
    StoredGroup,
)
from broker.coordinators.groups.classic.states import VALID_PREVIOUS_STATES, GroupState
from broker.coordinators.groups.classic.subscriptions import (
    CONSUMER_PROTOCOL_TYPE,
    assigned_partitions,
    subscribed_topics,
)
from broker.coordinators.groups.group import Group
from broker.coordinators.groups.requests import CommitRequest, DescribedMember, GroupDescription
from ottla.core.checks import check
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.core.identifiers import Uuid
from storage.process.slicing import paced


@dataclass(slots=True)
class JoinPhase:
    """The time in which members may join, in state PREPARING_REBALANCE. Times are monotonic ms."""

    deadline_ms: int
    limit_ms: int
    """The latest deadline of a group's first round, which new members may postpone."""
    delay_ms: int | None = None
    """How long a new member postpones the deadline of a first round. None for later rounds, which
    end as soon as all members have joined."""
    has_new_member: bool = False
    """Whether a member has joined since the deadline was last set."""


class ClassicGroup(Group):
    """A group of the classic protocol, with its stored generation and its live members."""

    __slots__ = (
        "_protocol_counts",
        "assigned_generation",
        "assignments",
        "group_id",
        "join_round",
        "leader_id",
        "members",
        "members_record_bytes_max",
        "pending",
        "protocol_type",
        "rebalance_reason",
        "state",
        "static_ids",
        "stored",
        "sync_deadline_ms",
        "sync_pending",
    )

    kind = CLASSIC_GROUP_TYPE
    state: GroupState
    members: dict[str, Member]

    def __init__(self, group_id: str) -> None:
        self.group_id = group_id
        self.stored: StoredGroup | None = None
        self.state = GroupState.EMPTY
        self.assignments: dict[str, bytes] = {}
        """The assignments of the stored generation, by member id."""
        self.members = {}
        """The members by id, in the order in which they joined."""
        self.members_record_bytes_max = 0
        """The sum of the members' `record_bytes`."""
        self.static_ids: dict[str, str] = {}
        """Member ids by instance id."""
        self.pending: dict[str, int] = {}
        """Ids that were sent out but have not joined yet (KIP-394), with their expiry time."""
        self.protocol_type: str | None = None
        """The protocol type that all members share. None if the group never had one."""
        self.leader_id: str | None = None
        self.join_round: JoinPhase | None = None
        self.sync_pending: set[str] = set()
        """Members that have not yet requested their assignment of this generation."""
        self.sync_deadline_ms: int | None = None
        self.assigned_generation = 0
        """The latest generation for which the leader has sent assignments, even empty ones."""
        self.rebalance_reason = ""
        # The number of members that support each protocol.
        self._protocol_counts: Counter[str] = Counter()

    # ---- the state in the log

    @property
    def generation(self) -> int:
        return 0 if self.stored is None else self.stored.generation

    @property
    def next_generation(self) -> int:
        return self.generation + 1 if self.generation < GENERATION_MAX else 1

    @property
    def protocol(self) -> str | None:
        return None if self.stored is None else self.stored.protocol

    def replay(self, record: GroupRecord, *, is_live: bool) -> None:
        """Apply a record of the group.

        The state transition is checked only if `is_live`. While the log is loaded, the group may
        skip states, because compaction keeps only its last record.
        """
        stored = record.group
        if stored is None:
            state = GroupState.DEAD
        elif not stored.members:
            state = GroupState.EMPTY
        elif stored.has_assignments or self.assigned_generation == stored.generation:
            state = GroupState.STABLE
        else:
            state = GroupState.COMPLETING_REBALANCE
        if is_live:
            self.move(state)
        self.state = state
        self.stored = stored
        if stored is None:
            return
        self.assignments = {member.member_id: member.assignment for member in stored.members}
        self.leader_id = stored.leader_id
        self.protocol_type = stored.protocol_type or None

    def tombstones(self) -> list[GroupRecord]:
        return [] if self.stored is None else [GroupRecord(self.group_id, None)]

    def restore_members(self, now_ms: int) -> None:
        """After loading, treat all stored members as alive until their sessions expire."""
        if self.stored is None:
            return
        for stored in self.stored.members:
            member = Member.from_stored(stored, self.stored.protocol)
            self.add(member)
            member.refresh(now_ms)
        if self.state is GroupState.COMPLETING_REBALANCE:
            self.start_sync_timeout(now_ms)

    def move(self, state: GroupState) -> None:
        """Change the state. Raises InvariantError if the transition is invalid."""
        check(
            self.state in VALID_PREVIOUS_STATES[state],
            "invalid change of a group's state",
            group_id=self.group_id,
            state=self.state,
            target=state,
        )
        self.state = state

    # ---- members

    @property
    def is_gone(self) -> bool:
        """Whether the group no longer exists.

        A tombstone ends the group even if it has pending member ids.
        """
        if self.state is GroupState.DEAD:
            return True
        is_waited_for = self.members or self.pending or self.join_round is not None
        return self.stored is None and not is_waited_for

    @property
    def lacks_leader_and_rebalance(self) -> bool:
        """Whether the group has members but neither a leader nor an open round.

        This happens just after a consumer group was converted back to a classic group.
        """
        return bool(self.members) and self.leader_id is None and self.join_round is None

    @property
    def all_joined(self) -> bool:
        return not self.pending and all(
            member.has_joined for member in reversed(self.members.values())
        )

    @property
    def rebalance_timeout_ms(self) -> int:
        """Return the longest rebalance time-out of all members, or 0 without members."""
        return max((member.rebalance_timeout_ms for member in self.members.values()), default=0)

    def add(self, member: Member) -> None:
        self.members[member.member_id] = member
        self.members_record_bytes_max += member.record_bytes
        self._protocol_counts.update({name for name, _ in member.protocols})
        if member.instance_id is not None:
            self.static_ids[member.instance_id] = member.member_id

    def remove(self, member: Member) -> None:
        del self.members[member.member_id]
        self.members_record_bytes_max -= member.record_bytes
        self._protocol_counts.subtract({name for name, _ in member.protocols})
        self.sync_pending.discard(member.member_id)
        if (
            member.instance_id is not None
            and self.static_ids.get(member.instance_id) == member.member_id
        ):
            del self.static_ids[member.instance_id]
        if self.leader_id == member.member_id:
            self.leader_id = None

    def replace_static_member_id(self, member: Member, member_id: str) -> None:
        """Give a restarted static member a new id. It keeps its place in the group (KIP-345)."""
        was_leader = self.leader_id == member.member_id
        was_sync_pending = member.member_id in self.sync_pending
        self.remove(member)
        member.member_id = member_id
        self.add(member)
        if was_leader:
            self.leader_id = member_id
        if was_sync_pending:
            self.sync_pending.add(member_id)

    def update(self, member: Member, protocols: Protocols, client_id: str) -> None:
        """Replace a member's protocols and client id, and update the group's totals."""
        self._protocol_counts.subtract({name for name, _ in member.protocols})
        self.members_record_bytes_max -= member.record_bytes
        member.protocols, member.client_id = protocols, client_id
        self.members_record_bytes_max += member.record_bytes
        self._protocol_counts.update({name for name, _ in protocols})

    def member(self, member_id: str, instance_id: str | None) -> Member:
        """Return a member.

        Raises UNKNOWN_MEMBER_ID if there is none, and FENCED_INSTANCE_ID if its instance has a
        newer id.
        """
        if instance_id is not None:
            current = self.static_ids.get(instance_id)
            if current is None:
                raise ProtocolError(ErrorCode.UNKNOWN_MEMBER_ID)
            if current != member_id:
                raise ProtocolError(ErrorCode.FENCED_INSTANCE_ID)
        member = self.members.get(member_id)
        if member is None:
            raise ProtocolError(ErrorCode.UNKNOWN_MEMBER_ID)
        return member

    def check_generation(self, generation: int) -> None:
        if generation != self.generation:
            raise ProtocolError(
                ErrorCode.ILLEGAL_GENERATION, f"the generation is {self.generation}"
            )

    # ---- protocols

    def supports(self, protocol_type: str, protocols: Protocols, member: Member | None) -> bool:
        """Whether a member with these protocols has one in common with all others.

        `member` is the joining member if it is already in the group.
        """
        other_count = len(self.members) - (member is not None)
        if not other_count:
            return bool(protocol_type) and bool(protocols)
        if protocol_type != self.protocol_type:
            return False
        member_protocols = {name for name, _ in member.protocols} if member is not None else set()
        return any(
            self._protocol_counts[name] - (name in member_protocols) == other_count
            for name, _ in protocols
        )

    def select_protocol(self) -> str:
        """Choose a protocol that all members support, by their votes.

        Each member votes for its first such protocol. On a tie, the first vote decides, in the
        order in which the members joined.
        """
        common = {
            name
            for name, count in self._protocol_counts.items()
            if count == len(self.members) and count
        }
        check(bool(common), "members without a common protocol", group_id=self.group_id)
        votes: Counter[str] = Counter()
        for member in self.members.values():
            for name, _ in member.protocols:
                if name in common:
                    votes[name] += 1
                    break
        # On a tie, `most_common` returns the protocol that received a vote first.
        return votes.most_common(1)[0][0]

    # ---- offsets

    def check_offset_commit(
        self, request: CommitRequest, now_ms: int, *, is_transactional: bool
    ) -> None:
        """Raise a ProtocolError unless the sender may commit offsets, and extend its session."""
        if request.generation < 0 and self.state is GroupState.EMPTY:
            return
        # An anonymous request has no member id, no instance id and no generation.
        if request.has_no_member_identity:
            if is_transactional:
                return
            raise ProtocolError(ErrorCode.UNKNOWN_MEMBER_ID, "the group has members")
        member = self.member(request.member_id, request.instance_id)
        self.check_generation(request.generation)
        if self.state is GroupState.COMPLETING_REBALANCE:
            if is_transactional:
                return  # A transactional producer would treat REBALANCE_IN_PROGRESS as fatal.
            # The member's partitions may already belong to another member.
            raise ProtocolError(ErrorCode.REBALANCE_IN_PROGRESS)
        member.refresh(now_ms)

    def topics_in_use(self) -> frozenset[str] | None:
        """Return the topics whose offsets must not expire.

        Returns None if no offset may expire: during a rebalance, and if the members are not
        consumers.
        """
        if self.state is GroupState.EMPTY:
            return frozenset()
        if self.state is not GroupState.STABLE or self.protocol_type != CONSUMER_PROTOCOL_TYPE:
            return None
        return self._stored_generation_topics()

    def subscribed_topics(self) -> frozenset[str] | None:
        """Return the subscribed topics.

        During a rebalance, they are those of the last generation.
        """
        in_use = self.topics_in_use()
        if in_use is not None:
            return in_use
        if self.protocol_type != CONSUMER_PROTOCOL_TYPE:
            raise ProtocolError(ErrorCode.NON_EMPTY_GROUP, "its members are not consumers")
        return self._stored_generation_topics()

    def _stored_generation_topics(self) -> frozenset[str] | None:
        """Return the topics to which the members of the stored generation subscribe.

        Returns None if there is no such generation, or if a subscription cannot be read."""
        if self.stored is None:
            return None
        topics: set[str] = set()
        # `paced` lets the event loop run during a long loop.
        for member in paced(self.stored.members):
            subscribed = subscribed_topics(member.subscription)
            if subscribed is None:
                return None
            topics |= subscribed
        return frozenset(topics)

    @property
    def assigned_timestamp_ms(self) -> int | None:
        return None if self.stored is None else self.stored.state_timestamp_ms

    @property
    def empty_since_ms(self) -> int | None:
        if self.stored is None or self.state is not GroupState.EMPTY:
            return None
        return self.stored.state_timestamp_ms

    # ---- deletion and tools

    @property
    def is_unused(self) -> bool:
        """Whether the group may be deleted once its offsets have expired."""
        return self.stored is not None and self.state is GroupState.EMPTY and not self.pending

    def check_deletable(self) -> None:
        if self.state is not GroupState.EMPTY:
            raise ProtocolError(ErrorCode.NON_EMPTY_GROUP, "the group has members; stop them first")

    def partitions_of(
        self, member_id: str, name_of: Callable[[Uuid], str | None]
    ) -> Sequence[tuple[str, int]]:
        if self.state is not GroupState.STABLE or self.protocol_type != CONSUMER_PROTOCOL_TYPE:
            return ()
        return assigned_partitions(self.assignments.get(member_id, b""))

    def describe(self) -> GroupDescription:
        """Describe the group. Metadata and assignments are included only if it is stable."""
        protocol = self.protocol if self.state is GroupState.STABLE else None
        members = tuple(
            DescribedMember(
                member.member_id,
                member.instance_id,
                member.client_id,
                member.client_host,
                member.metadata(protocol),
                self.assignments.get(member.member_id, b"") if protocol is not None else b"",
            )
            for member in self.members.values()
        )
        return GroupDescription(
            self.group_id, self.state.value, self.protocol_type or "", protocol or "", members
        )

    # ---- time

    def start_sync_timeout(self, now_ms: int) -> None:
        """Wait for SyncGroup from all members, for at most the rebalance time-out."""
        self.sync_pending = set(self.members)
        self.sync_deadline_ms = now_ms + self.rebalance_timeout_ms

    def shorten_sessions(self, by_ms: int, spared: Container[str]) -> None:
        """Make each session expire `by_ms` earlier, except for the member ids in `spared`."""
        for member in self.members.values():
            if member.deadline_ms is not None and member.member_id not in spared:
                member.deadline_ms -= by_ms

    def end_sessions(self) -> None:
        """Make all members due for removal, even those whose requests wait. Drop pending ids."""
        self.pending.clear()
        for member in self.members.values():
            member.deadline_ms = 0
        if self.join_round is not None:
            self.join_round.delay_ms = None

    def next_deadline(self) -> int | None:
        """Return the earliest deadline in monotonic ms. Takes time in proportion to the members."""
        deadlines = [m.deadline_ms for m in self.members.values() if m.deadline_ms is not None]
        deadlines += self.pending.values()
        if self.lacks_leader_and_rebalance:
            deadlines.append(0)
        if self.join_round is not None:
            deadlines.append(self.join_round.deadline_ms)
        if self.sync_deadline_ms is not None:
            deadlines.append(self.sync_deadline_ms)
        return min(deadlines, default=None)
