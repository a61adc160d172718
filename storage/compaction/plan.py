"""Decides whether a log needs a compaction pass, and over which part (KIP-58, KIP-354). Pure.

The *dirty* part of a log is the part that no pass has compacted yet; it begins at the *clean
offset*. *Deletions* are tombstones and transaction markers. A replica may remove them only after
the other replicas have compacted far enough, so one replica can ask another for a pass.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

from storage.compaction.job import SourceSegment
from storage.config import NEVER, LogConfig
from storage.manifest.deletions import PendingTombstones, TombstoneRemovalLimits


@dataclass(frozen=True, slots=True)
class SegmentFacts:
    """The facts about a segment that the plan needs. Timestamps are wall time in ms, or None.

    `settled` means that the segment is sealed and synced, so that it may be replaced.
    `first_timestamp_ms` is the max timestamp of the first batch, or the creation time of the
    segment. `last_timestamp_ms` is the timestamp of the newest record.
    """

    source: SourceSegment
    settled: bool
    first_timestamp_ms: int | None
    last_timestamp_ms: int | None


@dataclass(frozen=True, slots=True)
class CompactionPlan:
    """The part of a log to compact.

    `dirty_ratio` is the share of bytes that no pass has read yet.
    """

    sources: tuple[SourceSegment, ...]
    dirty_offset: int
    dirty_ratio: float
    overdue: bool
    """Whether a dirty record is older than `max.compaction.lag.ms`."""
    end_offset: int = NEVER
    """Keys from this offset on are left to a later pass."""


def plan_compaction(
    segments: Sequence[SegmentFacts],
    config: LogConfig,
    *,
    clean_offset: int,
    last_stable_offset: int,
    timestamp_ms: int,
    needed_offset: int = 0,
) -> CompactionPlan | None:
    """Plan a pass over a log. Returns None if no pass is due.

    A pass leaves out the active segment, everything at or above the last stable offset, and records
    younger than `min.compaction.lag.ms`. A record older than `max.compaction.lag.ms` makes the log
    due whatever its dirty ratio is.

    `needed_offset` is the result of `target_offset_for_tombstone_removal`. If it is not 0, it also
    makes the log due. Such a pass reads no keys beyond that offset. Otherwise it would find new
    tombstones there, and the replicas would demand passes of each other without end.
    """
    sources: list[SourceSegment] = []
    clean_bytes = dirty_bytes = 0
    overdue = False
    for segment in segments[:-1]:
        source = segment.source
        if not segment.settled or source.next_offset > last_stable_offset:
            break
        newest_ms = segment.last_timestamp_ms
        lag_ms = config.min_compaction_lag_ms
        if lag_ms and newest_ms is not None and timestamp_ms - newest_ms < lag_ms:
            break
        sources.append(source)
        if source.next_offset <= clean_offset:
            clean_bytes += source.size
            continue
        dirty_bytes += source.size
        oldest_ms = segment.first_timestamp_ms
        if oldest_ms is not None and timestamp_ms - oldest_ms > config.max_compaction_lag_ms:
            overdue = True
    if not sources:
        return None
    dirty_offset = max(clean_offset, sources[0].base_offset)
    dirty_ratio = dirty_bytes / max(1, clean_bytes + dirty_bytes)
    if dirty_bytes and (overdue or dirty_ratio >= config.min_cleanable_dirty_ratio):
        return CompactionPlan(tuple(sources), dirty_offset, dirty_ratio, overdue)
    if sources[0].base_offset < needed_offset <= sources[-1].next_offset:
        return CompactionPlan(tuple(sources), dirty_offset, dirty_ratio, False, needed_offset)
    return None


def target_offset_for_tombstone_removal(
    pending: PendingTombstones,
    limits: TombstoneRemovalLimits,
    *,
    clean_offset: int,
    timestamp_ms: int,
) -> int:
    """Return the offset that a pass must reach so that this or another replica can remove
    deletions.

    Returns 0 if no such pass is needed.
    """
    if limits.wanted_offset > clean_offset:
        return limits.wanted_offset
    # A pass is needed if the other replicas allow the removal of expired deletions, or if the
    # deletions have waited for those replicas for too long.
    is_agreed = (
        0 < min(pending.due_offset(timestamp_ms), clean_offset) <= limits.removable_below_offset
    )
    is_overdue = (
        0 < min(pending.end_offset, clean_offset) <= limits.removable_if_overdue_offset
        and timestamp_ms - pending.first_horizon_ms >= limits.wait_ms_max
    )
    return clean_offset if is_agreed or is_overdue else 0
