"""Shortens one segment, and derives what its indexes and its manifest entry are afterwards.

An entry includes the segment's *content*: its size and its checksum (the *digest*, see entries.py).
If the content is unknown after a truncation, a later read of the whole segment computes it again. A
*boundary* is the byte position between two batches.
"""

from __future__ import annotations

from ottla.core.errors import DecodeError
from ottla.record.batch import BatchHeader
from storage.segments.checked_batches import Damage
from storage.segments.checksums import RunningChecksums
from storage.segments.entries import (
    DIGEST_MASK,
    EMPTY_SEGMENT_FINGERPRINT,
    SegmentFingerprint,
    header_digest,
)
from storage.segments.indexes import TimeEntry
from storage.segments.indexing import rebuild_indexes
from storage.segments.locating import find_time_search_start, walk_from
from storage.segments.segment import Segment
from storage.segments.write_queue import WriteQueue

_READ_BYTES_MAX = 16 << 20
"""The most bytes that the event loop reads to compute the checksums after a truncation.

If more would be needed, the content becomes unknown.
"""


def truncate(
    segment: Segment, size: int, next_offset: int, writes: WriteQueue | None = None
) -> None:
    """Truncate the file to the boundary `size`, shorten the indexes to match, and seal it.

    With `writes`, the file changes when that queue runs. The content becomes unknown.
    """
    try:
        segment.indexes.cut(size, next_offset)
    except DecodeError:
        rebuild_indexes(segment, segment.expected.config.index_interval_bytes)
        segment.indexes.cut(size, next_offset)
    segment.transactions.cut(next_offset)
    if writes is None:
        segment.file.truncate(size)
    else:
        segment.queued(writes).queue_truncation(size)
    segment.size, segment.next_offset = size, next_offset
    segment.checksums.replace(None)
    segment.damage = tuple(damage for damage in segment.damage if damage.base_offset < next_offset)
    segment.changes += 1
    if segment.max_timestamp_offset >= next_offset:
        try:
            segment.max_timestamp, segment.max_timestamp_offset = max_timestamp_below(
                segment, next_offset
            )
        except DecodeError:
            rebuild_indexes(segment, segment.expected.config.index_interval_bytes)
        segment.has_unindexed_damage = bool(segment.damage)
    segment.seal()


def checksums_after_truncation(
    segment: Segment, size: int, next_offset: int
) -> RunningChecksums | None:
    """Return the checksums that remain after a truncation to this boundary, or None if they are
    unknown.
    """
    if not size:
        return RunningChecksums(EMPTY_SEGMENT_FINGERPRINT, None)
    sums = segment.checksums.sums
    if sums is None or sums.size != segment.size:
        return None
    if sums.blocks is None:
        return _header_digest_below(segment, sums.content, size, next_offset)
    start = sums.blocks.floor(size - 1)
    if size - start.position > _READ_BYTES_MAX:
        return None
    content = sums.content._replace(size=start.position, digest=start.crc)
    kept_sums, batches = (
        RunningChecksums(content, sums.blocks.up_to(start.position)),
        segment.batches(),
    )
    for position, item in batches.walk(start.position, start.offset, resolves=True):
        if isinstance(item, Damage) or (batch := batches.bytes_of(position, item)) is None:
            break
        kept_sums.add(item, batch)
        if kept_sums.size >= size:
            break
    kept_sums.end_block()
    return kept_sums if kept_sums.size == size else None


def _header_digest_below(
    segment: Segment, content: SegmentFingerprint, size: int, next_offset: int
) -> RunningChecksums | None:
    """Return the digest of headers that remains after a truncation, or None if it is unknown."""
    if segment.size - size > _READ_BYTES_MAX:
        return None
    last: BatchHeader | None = None
    digest = content.digest
    for position, item in walk_from(segment, next_offset - 1, is_quick=True):
        if position + item.size < size:
            continue
        if isinstance(item, Damage):
            return None
        if position < size:
            last = item
        else:
            digest = (digest - header_digest(item)) & DIGEST_MASK
    if last is None:
        return None
    return RunningChecksums(
        SegmentFingerprint(size, digest, content.first_crc, last.crc, last.size), None
    )


def max_timestamp_below(segment: Segment, end_offset: int) -> TimeEntry:
    """Return the largest timestamp of the batches below `end_offset`.

    The timestamp is -1 if no batch has one.
    """
    timestamp, offset = -1, segment.base_offset
    for _, header in walk_from(
        segment, find_time_search_start(segment, None, end_offset).start_offset
    ):
        if header.base_offset >= end_offset:
            break
        if not isinstance(header, Damage) and header.max_timestamp > timestamp:
            timestamp, offset = header.max_timestamp, header.last_offset
    # The batch with the largest timestamp may have been damaged since it was indexed, so use the
    # time index too.
    entry = segment.indexes.times.floor_by_offset(end_offset - 1)
    return entry if entry and entry.timestamp > timestamp else TimeEntry(timestamp, offset)
