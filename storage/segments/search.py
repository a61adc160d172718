"""Finds batches and records in segments on disk.

A search by time can read many batch headers, and all records of a large batch. Such long work runs
through `compute_for_lookup` (lookups.py), so that it does not stall the event loop. It reads no
batch at or above the end offset of the search.

A *damaged range* is a span of offsets whose bytes are corrupt or missing. If the record that a
search finds is next to such a range, the true result may lie in the range, so the search raises
KnownDamage. Other damaged ranges are skipped, since they can contain the result only if timestamps
are out of order. With `is_exact`, those ranges raise KnownDamage too.

A *slice* is a byte range of a segment's file that contains whole batches. A *block* is about 32 KiB
of a segment's batches, with one checksum.

A `Pace` counts the steps of such work, and may pause it so that the event loop can run.
"""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Hashable, Iterable, Sequence
from dataclasses import dataclass
from functools import partial
from typing import Final, NamedTuple

from ottla.core.errors import DecodeError
from ottla.record.batch import HEADER_SIZE, BatchHeader
from ottla.record.compression import DECOMPRESSED_BYTES_MAX
from storage.lookups import compute_for_lookup
from storage.loops.records import iter_spans_from_time
from storage.process.slicing import PAUSING_PACE, Pace
from storage.process.threads import decompressed_records
from storage.segments.checked_batches import BatchIterator, BatchWalker, Damage, KnownDamage
from storage.segments.indexes import TimeEntry
from storage.segments.locating import (
    BatchBoundary,
    batch_boundary_before_byte,
    find_time_search_start,
    find_walk_start,
    load_first_timestamp,
    locate_batch,
)
from storage.segments.scan import SMALL_READ_BYTES
from storage.segments.segment import LastReadEnd, Segment
from storage.segments.slices import LogSlice
from storage.segments.transaction_index import AbortedTransaction


class TimestampAndOffset(NamedTuple):
    """The record that a search by timestamp has found."""

    timestamp: int
    offset: int
    leader_epoch: int


CACHED_RESULTS_MAX: Final = 4_096
_BLOCK_ALIGNMENT_SLACK_DIVISOR: Final = 16
"""To end with a block, a slice may be up to 1/16 smaller than allowed."""
_PACE_STEPS_PER_HEADER: Final = 4
_TRANSACTION_SCAN_BYTES_MAX: Final = 4 << 20
"""About how many bytes `may_be_transactional` reads at most."""
_TIMESTAMP_MAX: Final = 2**63 - 1

_cached_results: Final[OrderedDict[Hashable, TimestampAndOffset | None]] = OrderedDict()
"""The results of long searches in one batch, oldest first. Monitoring tools repeat a search."""


def find_slice(
    segment: Segment, offset: int, max_bytes: int, end_offset: int, at_least_one: bool
) -> LogSlice | None:
    """Return whole batches from `offset` on, as `Log.read` does, from the segment that holds
    `offset`.
    """
    base_offset, start, changes = segment.last_slice_end
    header = None
    if base_offset != offset or changes != segment.changes or segment.damage:
        start, header = locate_batch(segment, offset)
        base_offset = header.base_offset
    limit = start + max_bytes
    end, slice_end_offset = segment.size, segment.next_offset
    for damage in reversed(segment.damage):
        if damage.base_offset > offset:
            end, slice_end_offset = damage.position, damage.base_offset
    if end > limit:
        end, slice_end_offset = _block_end(segment, limit, max_bytes) or batch_boundary_before_byte(
            segment, limit
        )
        segment.last_slice_end = LastReadEnd(slice_end_offset, end, segment.changes)
    if end_offset < slice_end_offset:
        end, _ = locate_batch(segment, end_offset)
        slice_end_offset = end_offset
    if end <= start:
        start, header = locate_batch(segment, offset)
        if not at_least_one or header.next_offset > end_offset:
            return None
        end, slice_end_offset = start + header.size, header.next_offset
    log_slice = LogSlice(segment.file, start, end - start, base_offset, slice_end_offset)
    log_slice.begins_with_records = header is not None and header.record_count > 0
    log_slice.ends_segment = slice_end_offset == segment.next_offset
    return log_slice


def _block_end(segment: Segment, limit: int, max_bytes: int) -> BatchBoundary | None:
    """Return the end of a block shortly before the byte `limit`, or None.

    Ending a slice there saves an index look-up. It also lets this slice and the next one be
    verified by block checksums, instead of batch by batch.
    """
    if (blocks := segment.checksums.blocks_if_in_memory) is None or segment.damage:
        return None
    position, offset, _, _ = blocks.floor(limit)
    is_near = limit - position < max_bytes // _BLOCK_ALIGNMENT_SLACK_DIVISOR
    return BatchBoundary(position, offset) if is_near else None


def find_timestamp(
    segments: Sequence[Segment],
    timestamp: int,
    log_start_offset: int,
    end_offset: int,
    *,
    is_exact: bool = True,
    skipped: int = 0,
) -> TimestampAndOffset | None:
    """Return the first record at or after `timestamp`.

    Only offsets in [`log_start_offset`, `end_offset`) count. Returns None if there is no such
    record. The search begins after `skipped` segments.
    """
    for number in range(skipped, len(segments)):
        segment = segments[number]
        if segment.base_offset >= end_offset:
            return None
        if segment.next_offset <= log_start_offset:
            continue
        if is_exact and segment.has_unindexed_damage and segment.damage:
            raise KnownDamage(segment.damage[0])
        if segment.max_timestamp < timestamp and not (
            segment.has_unindexed_damage
            and _may_begin_at_or_after(segments[number + 1 : number + 2], timestamp)
        ):
            continue
        first, lowest = (
            max(log_start_offset, at) for at in find_time_search_start(segment, timestamp, 0)
        )
        span = _SearchRange.of_segment(segment, first, lowest, end_offset, is_exact)
        record = compute_for_lookup(
            (span.key, timestamp, log_start_offset),
            partial(span.first_record, timestamp, log_start_offset),
        )
        if record is not None:
            return record if record.offset < end_offset else None
    return None


def _may_begin_at_or_after(following: Sequence[Segment], timestamp: int) -> bool:
    """Whether the next segment, if there is one, may begin at or after `timestamp`."""
    first = load_first_timestamp(following[0]) if following else None
    return first is None or not 0 <= first < timestamp


def find_max_timestamp(
    segments: Sequence[Segment], log_start_offset: int, end_offset: int, *, is_exact: bool = True
) -> TimestampAndOffset | None:
    """Return the first record with the largest timestamp.

    Only offsets below `end_offset` count, in whole segments from the log start on. Returns None if
    there is no such record.
    """
    max_timestamp = -1
    best: tuple[TimeEntry, Segment] | None = None
    for segment in segments:
        if segment.base_offset >= end_offset:
            break
        if segment.next_offset <= log_start_offset or not segment.size:
            continue
        newest_entry = segment.newest
        if is_exact and segment.has_unindexed_damage and segment.damage:
            raise KnownDamage(segment.damage[-1])
        if newest_entry.last_offset >= end_offset:
            first, lowest = find_time_search_start(segment, None, end_offset)
            span = _SearchRange.of_segment(segment, first, lowest, end_offset, is_exact)
            newest_entry = compute_for_lookup(span.key, span.max_timestamp)
        if newest_entry.timestamp > max_timestamp:
            max_timestamp, best = newest_entry.timestamp, (newest_entry, segment)
    if best is None:
        return None
    (timestamp, last_offset), segment = best
    _, header = locate_batch(segment, last_offset)
    found_record = find_timestamp([segment], timestamp, 0, header.next_offset, is_exact=is_exact)
    # Compaction may have removed the record, but the batch header still has its timestamp.
    return found_record or TimestampAndOffset(timestamp, header.last_offset, header.leader_epoch)


def find_timestamp_in_slice(
    batches: LogSlice, timestamp: int, first_offset: int
) -> TimestampAndOffset | None:
    """Return the first record of a slice at or after `timestamp`, from `first_offset` on."""
    span = _SearchRange.of_slice(batches)
    return compute_for_lookup(
        (span.key, timestamp, first_offset), partial(span.first_record, timestamp, first_offset)
    )


def find_max_timestamp_in_slice(batches: LogSlice, first_offset: int) -> TimestampAndOffset | None:
    """Return the first record of a slice with the largest timestamp. Records below `first_offset`
    do not count.
    """
    span = _SearchRange.of_slice(batches)
    timestamp, last_offset = compute_for_lookup(span.key, span.max_timestamp)
    if timestamp < 0:
        return None
    return find_timestamp_in_slice(batches, timestamp, first_offset) or TimestampAndOffset(
        timestamp, last_offset, -1
    )


def find_aborted(
    segments: Iterable[Segment], offset: int, end_offset: int
) -> list[AbortedTransaction]:
    """Return the aborted transactions with records in [`offset`, `end_offset`), in marker order.

    A marker follows the records of its transaction. `segments` therefore begins with the segment
    that holds `offset`.
    """
    transactions = []
    for segment in segments:
        for aborted in segment.transactions.entries_from(offset):
            if aborted.first_offset < end_offset:
                transactions.append(aborted)
            if aborted.last_stable_offset >= end_offset:
                return transactions
    return transactions


def may_be_transactional(segment: Segment, offset: int, end_offset: int) -> bool:
    """Return False if a brief read shows that no batch in [`offset`, `end_offset`) is
    transactional.
    """
    if not segment.base_offset <= offset < end_offset <= segment.next_offset:
        return True
    batches = segment.batches()
    first, start_offset = find_walk_start(segment, batches, offset)
    for position, item in batches.walk(first, start_offset, is_quick=True):
        if item.next_offset > offset and (isinstance(item, Damage) or item.is_transactional):
            return True
        if item.next_offset >= end_offset:
            return False
        if position - first > _TRANSACTION_SCAN_BYTES_MAX:
            break
    return True


@dataclass(frozen=True, slots=True)
class _SearchRange:
    """The batches from a boundary on that begin below `end_offset`."""

    name: Hashable
    """Identifies the segment or slice that is searched, as a part of `key`."""
    batches: BatchWalker
    start: BatchBoundary
    """The position and the offset of the first batch."""
    end_offset: int
    lowest: int = 0
    """Damage below this offset does not matter."""
    is_exact: bool = True

    @classmethod
    def of_segment(
        cls, segment: Segment, offset: int, lowest: int, end_offset: int, is_exact: bool
    ) -> _SearchRange:
        try:
            position, header = locate_batch(segment, offset)
            start = BatchBoundary(position, header.base_offset)
        except KnownDamage as known:
            start = BatchBoundary(known.damage.position, known.damage.base_offset)
        name, end_offset = (segment, segment.changes), min(end_offset, segment.next_offset)
        return cls(name, segment.batches(SMALL_READ_BYTES), start, end_offset, lowest, is_exact)

    @classmethod
    def of_slice(cls, found: LogSlice) -> _SearchRange:
        offset, end = found.base_offset, found.position + found.size
        batches = BatchWalker(
            found.file, end, offset, found.end_offset, window_bytes=SMALL_READ_BYTES
        )
        return cls(
            (found.file.path, offset),
            batches,
            BatchBoundary(found.position, offset),
            found.end_offset,
        )

    @property
    def key(self) -> Hashable:
        """Identifies this range for `compute_for_lookup`."""
        return self.name, self.start, self.end_offset, self.is_exact

    def first_record(
        self, timestamp: int, first_offset: int, pace: Pace
    ) -> TimestampAndOffset | None:
        """Return the first record at or after `timestamp`, from `first_offset` on, or None.

        Raises KnownDamage if a damaged range lies directly before that record, or ends the search.
        """
        damage = None
        for position, header in self._walk(pace):
            if isinstance(header, Damage):
                damage = damage or header
                continue
            if header.max_timestamp >= timestamp and header.next_offset > first_offset:
                record = _find_timestamp_in_batch(
                    self.batches, position, header, timestamp, first_offset, pace
                )
                if record is not None:
                    if damage and record.offset == header.base_offset:
                        break
                    return record
            damage = None
        if damage:
            raise KnownDamage(damage)
        return None

    def max_timestamp(self, pace: Pace) -> TimeEntry:
        """Return the largest timestamp. Both fields are -1 if no batch has a timestamp."""
        timestamp = last_offset = -1
        for _, header in self._walk(pace):
            if not isinstance(header, Damage) and header.max_timestamp > timestamp:
                timestamp, last_offset = header.max_timestamp, header.last_offset
        return TimeEntry(timestamp, last_offset)

    def _walk(self, pace: Pace) -> BatchIterator:
        self.batches.pace = pace
        for position, item in self.batches.walk(*self.start):
            if item.base_offset >= self.end_offset:
                return
            if isinstance(item, Damage):
                if item.end_offset <= self.lowest:
                    continue
                if self.is_exact:
                    raise KnownDamage(item)
            yield position, item
            if item.next_offset >= self.end_offset:
                return  # the next batch may have been truncated meanwhile
            pace.step(_PACE_STEPS_PER_HEADER + item.size // SMALL_READ_BYTES)


def _find_timestamp_in_batch(
    batches: BatchWalker,
    position: int,
    header: BatchHeader,
    timestamp: int,
    first_offset: int,
    pace: Pace,
) -> TimestampAndOffset | None:
    """Find the first record of a batch at or after `timestamp` and at or above `first_offset`."""
    first_offset = max(header.base_offset, first_offset)
    if header.log_append_time:
        return TimestampAndOffset(header.max_timestamp, first_offset, header.leader_epoch)
    # The key includes the batch's CRC and size, so a changed batch never matches a cached result.
    key = (
        batches.file.path,
        header.base_offset,
        header.leader_epoch,
        header.size,
        header.crc,
        timestamp,
        first_offset,
    )
    if key in _cached_results:
        return _cached_results[key]
    records = batches.read(position + HEADER_SIZE, header.size - HEADER_SIZE)
    try:
        record = _find_timestamp_in_records(records, header, timestamp, first_offset, pace)
    except DecodeError:
        # The CRC was correct, so the producer sent the batch like this. The start of the batch is a
        # safe result, because no record at or after the timestamp lies before it.
        record = TimestampAndOffset(header.max_timestamp, first_offset, header.leader_epoch)
    if pace is PAUSING_PACE:
        _cached_results[key] = record
        if len(_cached_results) > CACHED_RESULTS_MAX:
            _cached_results.popitem(last=False)
    return record


def _find_timestamp_in_records(
    records: memoryview, header: BatchHeader, timestamp: int, first_offset: int, pace: Pace
) -> TimestampAndOffset | None:
    with decompressed_records(records, header.compression, DECOMPRESSED_BYTES_MAX, pace) as data:
        spans = iter_spans_from_time(data, header, timestamp, pace.step)
        for _, _, offset_delta, timestamp_delta, _, _ in spans:
            record_timestamp = header.base_timestamp + timestamp_delta
            if record_timestamp > _TIMESTAMP_MAX:
                raise DecodeError("a record's timestamp does not fit 64 bits")
            if record_timestamp >= timestamp and header.base_offset + offset_delta >= first_offset:
                return TimestampAndOffset(
                    record_timestamp, header.base_offset + offset_delta, header.leader_epoch
                )
            pace.step(1)
    return None
