"""Decides which segments may be deleted: by age, by size, or below the log start. Pure.

The *archive* is the folder or bucket with the cluster's backups and tiered records. Its *hold* on a
log is the records that retention must keep, because the archive still needs them. A *tiered* topic
keeps its older records only in the archive.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final

from storage.config import NEVER, LogConfig


@dataclass(frozen=True, slots=True)
class ArchiveRetentionConstraint:
    """What the archive requires of one log's retention and compaction. DeleteRecords ignores it."""

    end_offset: int = NEVER
    """Nothing at or above this offset is deleted or compacted."""
    is_suspended: bool = False
    """Whether the topic was restored from the archive, and an operator has not yet released it.

    Until then, neither old records nor tombstones are deleted.
    """
    tiered_start_offset: int | None = None
    """The partition's start offset in the archive, if the archive stores the partition as tiered.

    Local retention applies only if this is set.
    """


NO_ARCHIVE_CONSTRAINT: Final = ArchiveRetentionConstraint()


@dataclass(frozen=True, slots=True)
class RetentionLimits:
    """The retention limits of a log. None means no limit. `name` is the prefix of the settings'
    names.
    """

    age_ms: int | None = None
    size: int | None = None
    name: str = "retention"
    counts_arrival: bool = False
    """Whether a segment is also kept for `age_ms` after its last batch arrived.

    Local retention ignores the arrival, because the archive keeps the records.
    """

    @classmethod
    def of(cls, config: LogConfig, hold: ArchiveRetentionConstraint) -> RetentionLimits:
        """Return the limits for a log.

        The total retention of a tiered topic applies to the archive, never to a log.
        """
        if config.is_tiered:
            if hold.tiered_start_offset is None or config.is_copy_disabled:
                return cls()
            return cls(config.local_retention_ms, config.local_retention_bytes, "local.retention")
        if hold.is_suspended or not config.deletes:
            return cls()
        return cls(
            config.retention_ms, config.retention_bytes, counts_arrival=config.counts_arrival
        )

    @property
    def age_deletion_message(self) -> str:
        """The text that explains a deletion by age in the node's log."""
        return f"{self.name}.ms is {self.age_ms}"

    @property
    def size_deletion_message(self) -> str:
        return f"{self.name}.bytes is {self.size}"


@dataclass(frozen=True, slots=True)
class SegmentRetentionFacts:
    """The facts about a segment that retention needs.

    `next_offset` is exclusive. `timestamp_ms` is the time from which the segment's age counts.
    A segment whose `timestamp_ms` is None never counts as too old.
    """

    size: int
    next_offset: int
    timestamp_ms: int | None


def count_deletable_segments(
    segments: Sequence[SegmentRetentionFacts],
    config: LogConfig,
    *,
    timestamp_ms: int,
    log_start_offset: int,
    high_watermark: int,
    hold: ArchiveRetentionConstraint = NO_ARCHIVE_CONSTRAINT,
) -> int:
    """Return how many segments may be deleted, counted from the oldest.

    A segment may be deleted if it lies wholly below the log start offset. If it ends at or below
    `hold.end_offset`, it may also be deleted if its newest record is older than the
    `RetentionLimits`, or if the log still has the retained size without it. No segment that reaches
    above the high watermark is deleted. The last segment is deleted only if it holds records.
    """
    retention, excess = RetentionLimits.of(config, hold), None
    if retention.size is not None:
        excess = sum(segment.size for segment in segments) - retention.size
    count = 0
    for number, segment in enumerate(segments):
        if segment.next_offset > high_watermark:
            break
        if number == len(segments) - 1 and not segment.size:
            break
        is_too_old = _is_too_old(segment, retention, timestamp_ms)
        is_over_size = excess is not None and excess >= segment.size
        is_expired = (is_too_old or is_over_size) and segment.next_offset <= hold.end_offset
        if not (is_expired or segment.next_offset <= log_start_offset):
            break
        if excess is not None:
            excess -= segment.size
        count += 1
    return count


def describe_deletion_reasons(
    deleted: Sequence[SegmentRetentionFacts],
    retention: RetentionLimits,
    *,
    timestamp_ms: int,
    log_start_offset: int,
) -> str:
    """Return why `count_deletable_segments` chose these segments, for the node's log."""
    reasons: dict[str, None] = {}
    for segment in deleted:
        if segment.next_offset <= log_start_offset:
            reasons[f"the log start offset is {log_start_offset}"] = None
        elif _is_too_old(segment, retention, timestamp_ms):
            reasons[retention.age_deletion_message] = None
        else:
            reasons[retention.size_deletion_message] = None
    return ", ".join(reasons)


def _is_too_old(
    segment: SegmentRetentionFacts, retention: RetentionLimits, timestamp_ms: int
) -> bool:
    return (
        retention.age_ms is not None
        and segment.timestamp_ms is not None
        and timestamp_ms - segment.timestamp_ms > retention.age_ms
    )
