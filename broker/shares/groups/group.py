"""One share group (KIP-932) as its group coordinator keeps it: members, assignments and topics.

The stored fields are rebuilt by replaying the records of __consumer_offsets. A partition can be
assigned only after its delivery *state* was initialized at the share coordinator, which is a
separate component. `ShareGroup.topics` tracks which partitions have such a state.
"""

from __future__ import annotations

from collections.abc import Container, Iterable
from enum import Enum

from broker.coordinators.groups.modern.group import ServerAssignedGroup
from broker.coordinators.groups.modern.records import (
    NO_PARTITIONS,
    MemberRecord,
    ModernRecord,
)
from broker.coordinators.groups.requests import CommitRequest
from broker.shares.groups.records import (
    SHARE,
    CurrentAssignment,
    StatePartitionMetadataRecord,
    StoredMember,
    StoredTopics,
)
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.core.identifiers import Uuid


class ShareGroupState(Enum):
    """Whether a share group has members. Values are the names that tools show."""

    EMPTY = "Empty"
    STABLE = "Stable"


class ShareGroup(ServerAssignedGroup[StoredMember, tuple[Uuid, int], CurrentAssignment]):
    """One share group. It has no committed offsets, and never expires."""

    __slots__ = ("topics", "view_version", "waiting_since_ms", "work_due_ms")

    kind = SHARE
    protocol_type = SHARE
    NEW_MEMBER = CurrentAssignment(0, 0, NO_PARTITIONS)

    def __init__(self, group_id: str) -> None:
        super().__init__(group_id)
        self.topics: StoredTopics = {}
        # The rest is not in the log. Times are monotonic.
        self.view_version: int | None = None
        """The version of the cluster's topic list for which the group's metadata hash was last
        checked. None after `topics` has changed.
        """
        self.waiting_since_ms: int | None = None
        """Since when a subscribed partition has lacked its state. None if all have one."""
        self.work_due_ms = 0
        """The time from which a heartbeat starts the next job that initializes or deletes states.
        """

    def replay(self, record: ModernRecord, *, is_live: bool = True) -> None:
        super().replay(record)
        if isinstance(record, StatePartitionMetadataRecord):
            self.topics = record.value or {}
            self.view_version = None
        elif isinstance(record, MemberRecord) and not self.members:
            self.waiting_since_ms = None

    @property
    def state(self) -> ShareGroupState:
        return ShareGroupState.STABLE if self.members else ShareGroupState.EMPTY

    # ---- topics

    def topics_in_use(self) -> frozenset[str]:
        return subscribed_names(self.members.values())

    def stored_topics(self) -> list[tuple[str, Uuid]]:
        return [(topic.name, topic_id) for topic_id, topic in self.topics.items()]

    def forget_topics(self, deleted: Container[Uuid]) -> list[StatePartitionMetadataRecord]:
        """Return the record that removes the deleted topics from `topics`, if it has any
        of them.
        """
        kept = {i: topic for i, topic in self.topics.items() if i not in deleted}
        return (
            []
            if len(kept) == len(self.topics)
            else [StatePartitionMetadataRecord(self.group_id, kept)]
        )

    # ---- committed offsets

    def check_offset_commit(
        self, request: CommitRequest, now_ms: int, *, is_transactional: bool
    ) -> None:
        raise self._no_offsets_error()

    def subscribed_topics(self) -> frozenset[str]:
        raise self._no_offsets_error()

    def _no_offsets_error(self) -> ProtocolError:
        return ProtocolError(
            ErrorCode.GROUP_ID_NOT_FOUND, f"Group {self.group_id} is not a consumer group."
        )

    # ---- deletion

    @property
    def is_unused(self) -> bool:
        return False

    @property
    def has_share_state(self) -> bool:
        return bool(self.topics)

    @property
    def is_gone(self) -> bool:
        return super().is_gone and not self.topics

    def _kind_specific_tombstones(self) -> list[ModernRecord]:
        return [self.target_epoch_record(None), StatePartitionMetadataRecord(self.group_id, None)]


def subscribed_names(members: Iterable[StoredMember]) -> frozenset[str]:
    """Return the topics to which any of `members` subscribes."""
    return frozenset().union(*{member.topics for member in members})
