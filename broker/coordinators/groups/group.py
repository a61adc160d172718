"""The base class of a group of any *kind* (group type): classic, consumer, share or streams.

Offsets, retention, tools and metrics use only the methods here. Each kind implements them in its
own folder. Its `GroupTypeHandler` (kind.py) decides the requests of members.

Only `replay` changes the state that the log holds. Sessions and waiting requests are not in the
log. Request handlers change them directly, and they are lost when the coordinator changes.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Callable, Container, Mapping, Sequence
from enum import Enum
from typing import Any, ClassVar

from broker.coordinators.groups.requests import CommitRequest, GroupDescription
from broker.coordinators.groups.stored import Record
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.core.identifiers import Uuid


class Group(ABC):
    """A group of any kind. The defaults suit groups whose partitions the coordinator assigns."""

    __slots__ = ()

    kind: ClassVar[str]
    """The name of the kind in ListGroups."""
    group_id: str
    members: Mapping[str, Any]
    """The members by id."""
    protocol_type: str | None

    @property
    @abstractmethod
    def state(self) -> Enum:
        """The state. Its value is the name that tools show."""

    # ---- the log

    @abstractmethod
    def replay(self, record: Any, *, is_live: bool) -> None:
        """Apply a record of this kind.

        `is_live` is True if this coordinator has just written the record. It is False while the log
        is loaded, where compaction may have removed earlier records.
        """

    @property
    @abstractmethod
    def is_gone(self) -> bool:
        """Whether the group has no records and no members, so that it can be dropped."""

    @abstractmethod
    def tombstones(self) -> Sequence[Record]:
        """Return tombstones for all records of the group except its offsets."""

    # ---- time

    @abstractmethod
    def next_deadline(self) -> int | None:
        """Return when the group's kind must check it again, in monotonic ms, or None."""

    @abstractmethod
    def shorten_sessions(self, by_ms: int, spared: Container[str]) -> None:
        """Make each session expire `by_ms` earlier, except for the member ids in `spared`."""

    @property
    def assigned_timestamp_ms(self) -> int | None:
        """The wall time at which a member's assignment last changed, or None if unknown."""
        return None

    def end_sessions(self) -> None:
        """Make all members due for removal."""
        self.shorten_sessions(2**62, ())

    # ---- offsets

    @abstractmethod
    def check_offset_commit(
        self, request: CommitRequest, now_ms: int, *, is_transactional: bool
    ) -> None:
        """Check that the sender may commit offsets, and extend its session.

        See offsets.py for errors.
        """

    def check_offset_fetch(self, member_id: str | None, member_epoch: int) -> None:  # noqa: B027
        """Check that a member that reads offsets uses its current epoch (KIP-848)."""

    @abstractmethod
    def topics_in_use(self) -> frozenset[str] | None:
        """Return the topics whose offsets do not expire. None means that no offset expires."""

    def subscribed_topics(self) -> frozenset[str] | None:
        """Return the topics whose offsets no tool may delete. None means all topics.

        Raises NON_EMPTY_GROUP if the topics cannot be determined."""
        return self.topics_in_use()

    @property
    def empty_since_ms(self) -> int | None:
        """Return since when the group has been empty, in wall time.

        Offsets expire no earlier than the retention time after that. If this is None, retention is
        measured from the time of the commit alone.
        """
        return None

    # ---- deleted topics

    def stored_topics(self) -> Sequence[tuple[str, Uuid]]:
        """Return (name, id) of the topics that the group keeps until `forget_topics`."""
        return ()

    def forget_topics(self, deleted: Container[Uuid]) -> Sequence[Record]:
        """Return the records that remove deleted topics from the group."""
        return ()

    # ---- deletion and tools

    @property
    def has_share_state(self) -> bool:
        """Whether the share coordinator must delete states before the group can be deleted."""
        return False

    @property
    def is_unused(self) -> bool:
        """Whether retention deletes the group once it has no offsets."""
        return not self.members

    def check_deletable(self) -> None:
        """Raise NON_EMPTY_GROUP if the group has members."""
        if self.members:
            raise ProtocolError(ErrorCode.NON_EMPTY_GROUP, "the group has members; stop them first")

    def partitions_of(
        self, member_id: str, name_of: Callable[[Uuid], str | None]
    ) -> Sequence[tuple[str, int]]:
        """Return (topic, partition) for each partition that is assigned to a member."""
        return ()

    def describe(self) -> GroupDescription:
        """Return the group for DescribeGroups, which supports only classic groups.

        Raises GROUP_ID_NOT_FOUND for other kinds.
        """
        raise ProtocolError(
            ErrorCode.GROUP_ID_NOT_FOUND, f"Group {self.group_id} is not a classic group."
        )
