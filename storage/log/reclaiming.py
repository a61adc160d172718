"""Frees the space of deleted and expired records inside a segment, when the disk is full.

Retention deletes whole segments below the high watermark. On a full disk there may be no such
segment: one segment contains everything, and its last records cannot be committed because the
followers are full too. The oldest segment is then rewritten without its first part:

    N.log before    [ expired or deleted ............ | kept | high watermark .... ]
    N.log after                                     [ | kept | high watermark .... ]

The copy needs free space, which `ottla.log.min.free.bytes` has reserved. The copy replaces the
segment in the same way as the output of a compaction (segments/swap.py). A crash therefore leaves
either the old segment or the copy, and every release can read the result.

The copy begins with the batch *before* the new log start offset. A leader change may truncate the
log to that offset. With the extra batch, the truncated segment still ends at that offset.

The *archive* is the folder or bucket with the cluster's backups and tiered records. Its *hold* on a
log is the records that retention must keep, because the archive still needs them. *Ballast* is
filler files, which are removed when an essential write needs their space.
"""

from __future__ import annotations

import asyncio
import os
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final

from ottla.core.clock import Clock, client_timestamp_ms, expiry_timestamp_ms
from ottla.core.errors import DecodeError
from storage import names
from storage.log.expiry import retention_start_ms
from storage.log.log import Log
from storage.log.retention import NO_ARCHIVE_CONSTRAINT, ArchiveRetentionConstraint, RetentionLimits
from storage.segments import search, swap
from storage.segments.entries import ManifestSegmentEntry
from storage.segments.indexing import rebuild_indexes
from storage.segments.locating import batch_boundary_before_byte, load_first_timestamp, locate_batch
from storage.segments.segment import Segment
from storage.segments.transaction_index import AbortedTransaction
from storage.vfs import OpenMode, Vfs

FREED_BYTES_MIN: Final = 64 * 1024
"""A segment is rewritten only if that frees at least this many bytes."""
_CHUNK_BYTES: Final = 1 << 20


@dataclass(frozen=True, slots=True)
class SegmentTrimPlan:
    """A plan to keep only the bytes of `segment` from `position` on.

    `aborted` are the aborted transactions of those bytes.
    """

    segment: Segment
    position: int
    log_start_offset: int
    reason: str
    aborted: tuple[AbortedTransaction, ...]


def plan_oldest_segment_trim(
    log: Log,
    clock: Clock,
    high_watermark: int,
    hold: ArchiveRetentionConstraint = NO_ARCHIVE_CONSTRAINT,
    *,
    spare_bytes: int = 0,
) -> SegmentTrimPlan | None:
    """Return how to shorten the oldest segment, or None if that is impossible or frees too little.

    The copy uses at most three quarters of the free space and the ballast's `spare_bytes`, and is
    at most four times as large as what it frees. Raises OSError if the disk fails, and DecodeError
    if the segment is damaged.
    """
    segment, retention = log.segments[0], RetentionLimits.of(log.config, hold)
    if segment.size <= FREED_BYTES_MIN or log.damage.replay_offset is not None:
        return None
    offset_by_time = min(
        _start_offset_by_time(log, segment, clock, retention),
        high_watermark,
        hold.end_offset,
    )
    offset_by_size = min(
        _start_offset_by_size(log, segment, retention.size), high_watermark, hold.end_offset
    )
    start_offset, reason = log.log_start_offset, f"the log start offset is {log.log_start_offset}"
    if offset_by_time > start_offset:
        start_offset, reason = offset_by_time, retention.age_deletion_message
    if offset_by_size > start_offset:
        start_offset, reason = offset_by_size, retention.size_deletion_message
    if not segment.base_offset < start_offset < segment.next_offset:
        return None
    position, first_header = locate_batch(segment, start_offset - 1)
    if not is_worth_trimming(position, segment.size, log.directory.free_space.free + spare_bytes):
        return None
    if segment.damage and segment.damage[-1].end_offset > first_header.base_offset:
        return None
    log.damage.remember_loop()
    entries = segment.transactions.unchecked_entries()
    if not segment.transactions.is_checked:
        log.damage.rebuild_transactions(segment)
        return None
    aborted = tuple(entry for entry in entries if entry.last_offset >= first_header.base_offset)
    return SegmentTrimPlan(segment, position, start_offset, reason, aborted)


def is_worth_trimming(position: int, size: int, free_bytes: int) -> bool:
    """Whether dropping the bytes before `position` frees enough, and a copy of the rest fits."""
    kept_bytes = size - position
    return position >= max(FREED_BYTES_MIN, kept_bytes // 4) and kept_bytes <= free_bytes * 3 // 4


def _start_offset_by_time(
    log: Log, segment: Segment, clock: Clock, retention: RetentionLimits
) -> int:
    """Return the offset of the first record in `segment` that retention by time keeps."""
    if (retention_ms := retention.age_ms) is None:
        return segment.base_offset
    newest_ms = retention_start_ms(log, segment, retention)
    expiry_ms = expiry_timestamp_ms(clock)
    if newest_ms is not None and expiry_ms - newest_ms > retention_ms:
        return segment.next_offset
    end_offset = segment.next_offset
    if retention.counts_arrival and expiry_ms - log.arrival_ms(segment) <= retention_ms:
        end_offset = segment.arrivals.end_offset_before(expiry_ms - retention_ms)
    oldest_kept_ms = min(client_timestamp_ms(clock), expiry_ms) - retention_ms
    if not 0 <= (load_first_timestamp(segment) or 0) < oldest_kept_ms:
        return segment.base_offset
    first_kept = search.find_timestamp(
        [segment], oldest_kept_ms, log.log_start_offset, segment.next_offset, is_exact=False
    )
    if first_kept is not None:
        return min(first_kept.offset, end_offset)
    return end_offset if end_offset < segment.next_offset else segment.base_offset


def _start_offset_by_size(log: Log, segment: Segment, retention_bytes: int | None) -> int:
    """Return the highest start offset in `segment` that leaves the log `retention_bytes`."""
    if retention_bytes is None or log.size_bytes <= retention_bytes:
        return segment.base_offset
    return batch_boundary_before_byte(segment, log.size_bytes - retention_bytes).offset


def write_trimmed_segment(vfs: Vfs, log: Log, rewrite: SegmentTrimPlan) -> ManifestSegmentEntry:
    """Write and sync the shortened segment as `*.cleaned`, and return its entry. Blocks.

    The segment must be sealed. Raises OSError or DecodeError, and may leave files behind.
    """
    source = rewrite.segment
    swap.discard(vfs, source.path)
    folder = os.path.dirname(source.path)
    copy = Segment.create(vfs, folder, source.base_offset, 0, ending=names.CLEANED_SUFFIX)
    file = vfs.open(source.file_path(names.LOG_SUFFIX), OpenMode.READ)
    size = source.size
    for position in range(rewrite.position, size, _CHUNK_BYTES):
        copy.append(file.pread(min(_CHUNK_BYTES, size - position), position))
    copy.size, copy.next_offset = size - rewrite.position, source.next_offset
    if copy.file.size() != copy.size:
        raise DecodeError(f"{source.path}.log is shorter than {size} bytes")
    copy.expected = source.expected
    copy.checksums.replace(None)
    rebuild_indexes(copy, log.config.index_interval_bytes)
    if copy.damage:
        log.damage.suspect(copy.damage[0].base_offset, copy.damage[-1].end_offset)
        raise DecodeError(copy.damage[0].reason)
    for aborted in rewrite.aborted:
        copy.transactions.append(aborted)
    copy.seal()
    copy.flush()
    # A swap needs this file even if it is empty.
    vfs.open(copy.file_path(names.TRANSACTION_INDEX_SUFFIX), OpenMode.CREATE).fsync()
    return copy.entry


async def replace_segments(
    log: Log, sources: Sequence[Segment], entry: ManifestSegmentEntry
) -> bool:
    """Replace the segments `sources` with the segment that was written as `*.cleaned`.

    Returns False if the sources have changed meanwhile. Raises KAFKA_STORAGE_ERROR.
    """
    truncations = log.truncations
    cleaned = await asyncio.to_thread(log.rewrites.open_cleaned_segment, entry)
    if log.truncations != truncations or not log.rewrites.replace_segments(sources, cleaned):
        return False
    await asyncio.to_thread(log.write_queued)
    return True
