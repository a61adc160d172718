"""Keeps batches without records from stopping a consumer (SAFETY.md, rule 66).

An accepted loss, `ottla scrub give-up`, a mirror and compaction leave such *empty batches*. A *gap*
is one or more of them in a row. Some clients advance only by the records that they receive:

- kafkajs and kafka-go repeat a fetch whose response has no record. A fetch that begins in a gap
  therefore continues behind it. If no record follows, the fetch waits as it does at the log end. It
  then returns the last empty batch, by which the other clients reach the log end.
- kafka-go cannot parse a record behind two empty batches, so its response ends before them.
- kafka-go rewinds to offset 1 if it receives only an empty batch before its own deadline.

Every skipped batch is verified. Otherwise a damaged header could hide records from all consumers.
"""

from __future__ import annotations

from functools import partial
from struct import Struct
from typing import Final, NamedTuple

from ottla.record.batch import HEADER_SIZE, LENGTH_OVERHEAD, iter_headers
from storage.lookups import run_lookup_or_pause
from storage.process.slicing import STEPS_BEFORE_FIRST_PAUSE, pause
from storage.segments.checking import SliceCrcChecker
from storage.segments.scan import LARGE_READ_BYTES, SMALL_READ_BYTES, read_filling_bad_pages
from storage.segments.slices import LogSlice, MemorySlice
lazy from broker.replication.partition import Partition

GAP_SCAN_BYTES: Final = 16 * 1024
"""The most bytes of one *scan*, which verifies a part of a gap without a pause."""
GAP_SCANS_MAX: Final = 4_096
"""The most scans of one fetch in one partition: a million empty batches, or 4,096 segments. A
longer gap is treated as if no record followed the scanned part.
"""
KAFKA_GO_FETCH_VERSIONS: Final = range(4, 11)
"""The versions with record batches, up to the newest that kafka-go's reader sends."""
KAFKA_GO_EXTRA_WAIT_MS: Final = 5
"""Added to the wait, because the client and the event loop round their times to milliseconds."""

_NO_RECORDS: Final = bytes(4)
"""The last field of an empty batch's header, which is the record count."""
_OFFSET_AND_LENGTH_STRUCT: Final = Struct(">qI")


class GapOrigin(NamedTuple):
    """Where a fetch has found a gap. After any change, the offsets may hold other batches."""

    replica: Partition
    leader_epoch: int
    fetch_offset: int


class Gap(NamedTuple):
    """The empty batches from the fetch offset on, as far as one fetch has verified them."""

    origin: GapOrigin
    last_batch: MemorySlice
    scan_count: int


class GapScanned(Exception):
    """Aborts a read that has verified a part of a gap. The caller pauses, and reads again."""


def begins_with_empty_batch(log_slice: LogSlice) -> bool:
    """Return whether the first header counts no records. It is not verified. Raises OSError."""
    if log_slice.begins_with_records:
        return False
    header = read_filling_bad_pages(log_slice.file, HEADER_SIZE, log_slice.position)
    return header[HEADER_SIZE - len(_NO_RECORDS) :] == _NO_RECORDS


def last_leading_empty_batch(log_slice: LogSlice) -> MemorySlice | None:
    """Verify the start of a slice, and return the last of the empty batches with which it begins.

    Returns None if it begins with records. Raises DamagedBatch and OSError.
    """
    batches = SliceCrcChecker(log_slice, GAP_SCAN_BYTES).read_and_check_piece()
    last = None
    for located in iter_headers(batches):
        if located[1].record_count:
            break
        last = located
    if last is None:
        return None
    position, header = last
    data = memoryview(batches[position : position + header.size].tobytes())
    return MemorySlice(log_slice.file.path, data, header.base_offset, header.next_offset)


def cut_before_two_empty_batches(log_slice: LogSlice) -> LogSlice:
    """Return the slice up to the first two empty batches in a row, or else the whole slice.

    This reads every batch's length, and may pause. Raises OSError, and WorkTooLong outside a `Work`
    if the page cache lacks the bytes.
    """
    unpack, file = _OFFSET_AND_LENGTH_STRUCT.unpack_from, log_slice.file
    position, end = log_slice.position, log_slice.position + log_slice.size
    size, window_bytes, empty_batch_offset = 0, SMALL_READ_BYTES, 0
    while position + HEADER_SIZE <= end:
        pause(STEPS_BEFORE_FIRST_PAUSE)
        window = run_lookup_or_pause(
            partial(read_filling_bad_pages, file, min(window_bytes, end - position), position)
        )
        cursor, last_cursor = 0, len(window) - LENGTH_OVERHEAD
        if last_cursor < 0:
            break  # the file is cut short, which the sender notices
        while cursor <= last_cursor:
            base_offset, length = unpack(window, cursor)
            if length + LENGTH_OVERHEAD == HEADER_SIZE:
                kept_bytes = position + cursor - size - log_slice.position
                if size == HEADER_SIZE and kept_bytes:
                    return log_slice.part(
                        log_slice.position, kept_bytes, log_slice.base_offset, empty_batch_offset
                    )
                empty_batch_offset = base_offset
            size = length + LENGTH_OVERHEAD
            cursor += size
        position += cursor
        window_bytes = LARGE_READ_BYTES if size < SMALL_READ_BYTES else HEADER_SIZE
    return log_slice
