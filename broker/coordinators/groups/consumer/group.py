"""The state of one consumer group (KIP-848): what its records store, and its members' deadlines.

A member's *target* is the set of partitions that the assignor chose for it. Each heartbeat moves
the member's current assignment one step towards that target. Fields marked "Not in the log" exist
only in memory, and are lost when the coordinator changes.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from enum import Enum
from typing import NamedTuple

from broker.coordinators.groups.classic.subscriptions import CONSUMER_PROTOCOL_TYPE
from broker.coordinators.groups.consumer.records import (
    CONSUMER_GROUP_TYPE,
    CurrentAssignment,
    RegexRecord,
    ResolvedRegex,
    StoredMemberMetadata,
)
from broker.coordinators.groups.modern.group import put_or_delete_if_none
from broker.coordinators.groups.modern.reconciliation import ReconcilingGroup
from broker.coordinators.groups.modern.records import (
    NO_PARTITIONS,
    CurrentAssignmentRecord,
    MemberState,
    ModernRecord,
    TopicPartitions,
)
from broker.coordinators.groups.requests import CommitRequest
from broker.coordinators.runtime.deadlines import earlier_deadline
from ottla.core.identifiers import Uuid
from storage.process.slicing import paced


class ConsumerGroupState(Enum):
    """The state of a consumer group, derived from the log. Values are the names that tools show."""

    EMPTY = "Empty"
    """No members. Action: a heartbeat with epoch 0 joins. Transition: → ASSIGNING.
    Previous: any other."""
    ASSIGNING = "Assigning"
    """The group's epoch is ahead of the target's. Action: the next heartbeat of any member computes
    the target. Transition: → RECONCILING, STABLE, EMPTY. Previous: any other."""
    RECONCILING = "Reconciling"
    """Members give up partitions and receive others. Action: each heartbeat moves its member by one
    step. Transition: all members have their target → STABLE; a change → ASSIGNING; all leave →
    EMPTY. Previous: ASSIGNING."""
    STABLE = "Stable"
    """Every member has its target. Transition: a change → ASSIGNING; all leave → EMPTY.
    Previous: ASSIGNING, RECONCILING."""


class RegexMatches(NamedTuple):
    """The sorted `names` that match an expression, among the checked ones of `name_history`."""

    name_history: Sequence[str]
    checked_count: int
    names: tuple[str, ...]


class ConsumerGroup(ReconcilingGroup[StoredMemberMetadata, tuple[Uuid, int], CurrentAssignment]):
    __slots__ = (
        "assigned_since",
        "extra_owner_counts",
        "held",
        "needs_downgrade_check",
        "pending",
        "regex_matches",
        "regexes",
        "regexes_due_ms",
        "view_version",
    )

    kind = CONSUMER_GROUP_TYPE
    protocol_type = CONSUMER_PROTOCOL_TYPE
    NEW_MEMBER = CurrentAssignment(0, 0, MemberState.STABLE, NO_PARTITIONS, NO_PARTITIONS)
    MEMBERS_TEXT_FOR_ERRORS = "members of the consumer protocol"

    def __init__(self, group_id: str) -> None:
        super().__init__(group_id)
        self.regexes: dict[str, ResolvedRegex] = {}
        self.regex_matches: dict[str, RegexMatches] = {}
        """The names that each expression has matched, whatever the rights. Not in the log."""
        self.regexes_due_ms = 0
        """When to match the regular expressions again, even if no topic changed. Not in the log."""
        self.assigned_since: dict[str, dict[int, TopicPartitions]] = {}
        """The partitions that each member has not given up, by the epoch in which it received them.

        After a reload, the epoch may be later than the real one. The coordinator then refuses a
        commit with an older epoch, and the client retries it."""
        self.held: set[tuple[Uuid, int]] = set()
        """All partitions that any member owns, or has yet to revoke."""
        self.extra_owner_counts: Counter[tuple[Uuid, int]] = Counter()
        """For each partition with several owners, the number of owners beyond the first.

        This is usually empty. While a compacted log is loaded, the record of a partition's next
        owner may be replayed before the record in which the former owner releases it.
        """
        self.view_version = -1
        """The `TopicsView.version` at which the subscribed topics were last checked for changes.

        Not in the log.
        """
        self.pending: dict[str, int] = {}
        """Ids that were sent to clients of the classic protocol (KIP-394), with their expiry time.
        Not in the log."""
        self.needs_downgrade_check = False
        """Whether to check if only classic members are left, so that the group can become a classic
        group again. Not in the log.
        """

    def replay(self, record: ModernRecord, *, is_live: bool = True) -> None:
        match record:
            case CurrentAssignmentRecord():
                self._update_ownership(record.member_id, record.value or self.NEW_MEMBER)
            case RegexRecord():
                put_or_delete_if_none(self.regexes, record.regex, record.value)
        super().replay(record)

    def _update_ownership(self, member_id: str, next_state: CurrentAssignment) -> None:
        """Update `held`, `extra_owner_counts` and `assigned_since` for a member's next state.

        This uses operations on whole sets, since one member may have 100,000 partitions.
        """
        before, after = _owned_partitions(self.current(member_id)), _owned_partitions(next_state)
        # If one of the sets is empty, the differences need not be computed.
        gained, lost = (after - before, before - after) if before and after else (after, before)
        earlier_epochs = self.assigned_since.get(member_id, {}).items()
        since = {
            epoch: kept for epoch, partitions in earlier_epochs if (kept := partitions & after)
        }
        if gained:
            # A static member that has left temporarily has member epoch -2, so its previous epoch
            # is used.
            epoch = max(next_state.member_epoch, next_state.previous_epoch)
            since[epoch] = since[epoch] | gained if epoch in since else gained
        put_or_delete_if_none(self.assigned_since, member_id, since or None)
        still_held = lost.intersection(self.extra_owner_counts)
        self.extra_owner_counts -= Counter(still_held)
        self.extra_owner_counts.update(gained & self.held)
        self.held -= lost
        self.held.update(gained, still_held)

    def is_free(self, member_id: str, partition: tuple[Uuid, int]) -> bool:
        """Whether no other member has the partition, or must still give it up."""
        if partition not in self.held:
            return True
        current = self.current(member_id)
        is_own = partition in current.assigned or partition in current.pending_revocation
        return is_own and partition not in self.extra_owner_counts

    def partitions_of(
        self, member_id: str, name_of: Callable[[Uuid], str | None]
    ) -> Sequence[tuple[str, int]]:
        assigned = self.current(member_id).assigned
        return [(name, index) for topic_id, index in assigned if (name := name_of(topic_id))]

    def topics_in_use(self) -> frozenset[str]:
        """Return all topics to which any member subscribes."""
        return frozenset(subscribed_topic_names(self.members, self.regexes))

    @property
    def is_gone(self) -> bool:
        return super().is_gone and not self.regexes

    @property
    def state(self) -> ConsumerGroupState:
        if not self.members:
            return ConsumerGroupState.EMPTY
        if self.group_epoch > self.assignment_epoch:
            return ConsumerGroupState.ASSIGNING
        return ConsumerGroupState.STABLE if self.is_reconciled else ConsumerGroupState.RECONCILING

    def _kind_specific_tombstones(self) -> list[ModernRecord]:
        regexes = [RegexRecord(self.group_id, regex, None) for regex in self.regexes]
        return [*regexes, self.target_epoch_record(None)]

    def next_deadline(self) -> int | None:
        if self.needs_downgrade_check:
            return 0
        return earlier_deadline(super().next_deadline(), min(self.pending.values(), default=None))

    # ---- offsets

    def _has_owned_since_epoch(self, request: CommitRequest) -> bool:
        """Whether the member has owned all these partitions since the epoch in its request."""
        since = self.assigned_since.get(request.member_id, {})
        owned_partitions = NO_PARTITIONS.union(
            *(partitions for epoch, partitions in since.items() if epoch <= request.generation)
        )
        return all(
            (offset.topic_id, offset.partition) in owned_partitions
            for offset in paced(request.offsets)
        )

    def _is_classic(self, member_id: str) -> bool:
        return self.members[member_id].classic is not None


def _owned_partitions(current: CurrentAssignment) -> TopicPartitions:
    revoked = current.pending_revocation
    return current.assigned | revoked if revoked else current.assigned


def subscribed_topic_names(
    members: Mapping[str, StoredMemberMetadata], regexes: Mapping[str, ResolvedRegex]
) -> set[str]:
    """Return the topics to which any member subscribes, by name or by regular expression."""
    names: set[str] = set()
    for member in paced(members.values()):
        names.update(member.topics)
    for regex in {member.regex for member in members.values()} & regexes.keys():
        names.update(regexes[regex].topics)
    return names
