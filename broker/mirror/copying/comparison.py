"""Compares batches of a mirrored cluster with those of the local log.

The comparison ignores what mirroring changes: leader epochs, renumbered producer ids and empty
batches. Each cluster compacts independently, so two matching batches may contain different subsets
of their records. Only batches whose bytes differ are decompressed and compared record by record.
The module does no I/O.
"""

from __future__ import annotations

from collections import deque
from dataclasses import dataclass

from ottla.core.errors import DecodeError
from ottla.record.batch import (
    HEADER_SIZE,
    BatchHeader,
    Record,
    crc_matches,
    iter_records,
    whole_batches,
)
from ottla.record.compression import Buffer
from storage.producers.state import MIRRORED_ID_MIN


@dataclass(frozen=True, slots=True)
class Comparison:
    end_offset: int
    """The comparison covers the offsets below this one."""
    equal_records: int
    """The number of equal records. Transaction markers count as records."""
    difference: int | None = None
    """The first offset at which the two sides differ."""


@dataclass(frozen=True, slots=True)
class _Batch:
    header: BatchHeader
    data: memoryview

    @property
    def identity(self) -> tuple[int, ...]:
        """The header fields that neither a mirror nor compaction changes."""
        header = self.header
        producer = header.producer_id % MIRRORED_ID_MIN, header.producer_epoch, header.base_sequence
        kind = header.is_control, header.is_transactional
        return header.base_offset, header.next_offset, *producer, *kind

    @property
    def content(self) -> tuple[int, int, int, bytes]:
        """The attributes, the timestamps and the undecoded records."""
        header, records = self.header, self.data[HEADER_SIZE:].tobytes()
        return header.attributes, header.base_timestamp, header.max_timestamp, records

    def records(self, offsets: range) -> dict[int, Record]:
        all_records = iter_records(self.data, 0, self.header)
        return {record.offset: record for record in all_records if record.offset in offsets}


def compare(
    source: Buffer, copy: Buffer, start_offset: int, end_offset: int, *, is_compacted: bool
) -> Comparison:
    """Compare two reads from `start_offset`, until `end_offset` or the end of the shorter one.

    With `is_compacted`, a record that only one side has is no difference. This can take long, so
    call it in a thread. Raises DecodeError if a batch is damaged.
    """
    source_batches, source_end = _nonempty_batches(source, start_offset, end_offset)
    copy_batches, copy_end = _nonempty_batches(copy, start_offset, end_offset)
    offsets, equal_count = range(start_offset, min(end_offset, source_end, copy_end)), 0
    while source_batches or copy_batches:
        # The sides that have batches left. The side whose next batch starts lower comes first.
        sides = sorted(
            filter(None, (source_batches, copy_batches)),
            key=lambda side: side[0].header.base_offset,
        )
        first = sides[0].popleft()
        if first.header.base_offset >= offsets.stop:
            break
        if len(sides) == 2 and sides[1][0].header.base_offset < first.header.next_offset:
            count, difference = _compare_overlapping_batches(
                first, sides[1].popleft(), offsets, is_compacted
            )
            equal_count += count
        else:
            difference = None if is_compacted else min(first.records(offsets), default=None)
        if difference is not None:
            return Comparison(offsets.stop, equal_count, difference)
    return Comparison(offsets.stop, equal_count)


def _nonempty_batches(
    data: Buffer, start_offset: int, end_offset_max: int
) -> tuple[deque[_Batch], int]:
    """Return the batches that have records, and the end offset of all batches."""
    batches: deque[_Batch] = deque()
    view, end_offset = memoryview(data), start_offset
    for position, header in whole_batches(view):
        if end_offset >= end_offset_max:
            break
        if not crc_matches(view, position, header):
            raise DecodeError(f"the batch at offset {header.base_offset} has a wrong CRC")
        end_offset = max(end_offset, header.next_offset)
        if header.record_count and header.next_offset > start_offset:
            batches.append(_Batch(header, view[position : position + header.size]))
    return batches, end_offset


def _compare_overlapping_batches(
    first: _Batch, second: _Batch, offsets: range, is_compacted: bool
) -> tuple[int, int | None]:
    """Return the number of equal records in two overlapping batches, and their first difference."""
    header = first.header
    if first.identity != second.identity:
        return 0, max(header.base_offset, offsets.start)
    if first.content == second.content:
        common = min(header.next_offset, offsets.stop) - max(header.base_offset, offsets.start)
        return min(header.record_count, common), None
    first_records, second_records = first.records(offsets), second.records(offsets)
    compared = sorted(
        first_records.keys() & second_records.keys()
        if is_compacted
        else first_records.keys() | second_records.keys()
    )
    for count, offset in enumerate(compared):
        if first_records.get(offset) != second_records.get(offset):
            return count, offset
    return len(compared), None
