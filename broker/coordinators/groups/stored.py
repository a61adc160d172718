"""The records of committed offsets, and the common parts of group records.

Records are immutable. Request handlers create them, and `GroupStateMachine.replay` applies them to
the coordinator's state. A *kind* is a group type, such as classic or consumer.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass

from ottla.core.identifiers import NIL_UUID, Uuid

RECORD_STRING_BYTES_MAX = 32_767
"""The limit for any string in a key or value, whose formats store the length as int16."""
UNKNOWN_USE_MS = 86_400_000
"""The assumed `used_ms` of an offset that lacks it: longer than a throwaway group is used."""


class Record:
    """A record of __consumer_offsets: an offset, or a part of a group."""

    __slots__ = ()
    group_id: str


class GroupStateRecord(Record):
    """The base of the records that store a group's own state. Each kind has its own subclasses."""

    __slots__ = ()
    kind: str

    @property
    def is_tombstone(self) -> bool:
        raise NotImplementedError


@dataclass(frozen=True, slots=True)
class CommittedOffset:
    """The offset at which a group continues in one partition."""

    offset: int
    leader_epoch: int
    """The leader epoch that was committed with the offset, or -1 if it is unknown."""
    metadata: str
    commit_timestamp_ms: int
    expire_timestamp_ms: int | None = None
    """The expiry time of a commit with its own retention time (OffsetCommit up to version 4)."""
    topic_id: Uuid = NIL_UUID
    """The topic's id. It is nil if the offset was committed before topic ids were stored."""
    mirror_period: int | None = None
    """Set if a local client committed the offset while the topic was mirrored from another cluster.

    The number identifies that period of mirroring (see mirrored_offsets.py).
    """
    used_ms: int | None = None
    """The time from the group's first commit in this partition until this one.

    It is None for commits below metadata.version 33, and for offsets that came from Apache Kafka or
    through a mirror. It is a duration, so a restore that renews the commit time preserves it.
    """

    @property
    def first_commit_timestamp_ms(self) -> int:
        """The estimated wall time of the group's first commit in this partition."""
        return self.commit_timestamp_ms - (UNKNOWN_USE_MS if self.used_ms is None else self.used_ms)


@dataclass(frozen=True, slots=True)
class OffsetRecord(Record):
    group_id: str
    topic: str
    partition: int
    committed: CommittedOffset | None
    """The committed offset, or None for a tombstone."""


@dataclass(frozen=True, slots=True)
class BackupRestoreMarker(Record):
    """Marks that the earlier records were restored from another cluster's backup."""

    is_set: bool
    """Whether this is the mark itself, and not its tombstone."""
    group_id: str = ""


def all_fit_in_record(texts: Iterable[str]) -> bool:
    """Whether a key or value can hold each of these strings."""
    # A character has at most four bytes, so short texts need not be encoded.
    return all(
        len(text) <= RECORD_STRING_BYTES_MAX // 4 or len(text.encode()) <= RECORD_STRING_BYTES_MAX
        for text in texts
    )
