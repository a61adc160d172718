"""Scans the batch headers of an extent, without creating a Python object for each batch.

An *extent* is a range of one partition's batches inside an object of the archive. It has up to
60,000 batches, for which `iter_headers` takes three times as long as these functions. Nothing here
compares a CRC.

The functions work in *steps* of STEP_BYTES. Inside a `Work` (storage/process/slicing/work.py), they
pause between steps to let the event loop run.
"""

from __future__ import annotations

from array import array
from collections.abc import Iterator
from struct import Struct
from typing import Final, NamedTuple, NoReturn

from ottla.core.errors import DecodeError
from ottla.record.batch import HEADER_SIZE, LENGTH_OVERHEAD, MAGIC, read_header
from storage.process.slicing import STEPS_BEFORE_FIRST_PAUSE, pause
from storage.vfs import Buffer

STEP_BYTES: Final = 32 * 1024
"""A scan may pause after this many bytes, which contain at most 540 batches."""
# Length, magic.
_LENGTH_AND_MAGIC_STRUCT: Final = Struct(">8xi4xb")
# Base offset, length, magic, last offset delta, record count.
_OFFSET_FIELDS_STRUCT: Final = Struct(">qi4xb6xi30xi")


class BatchRun(NamedTuple):
    """A *run*: consecutive batches without a gap between their offsets. `end_position` and
    `end_offset` are exclusive.
    """

    position: int
    end_position: int
    base_offset: int
    end_offset: int
    record_count: int


def batch_positions(data: Buffer) -> array[int]:
    """Return the position of each batch, followed by the end of the last batch.

    Raises DecodeError.
    """
    positions, position, size = array("I", [0]), 0, len(data)
    unpack, append = _LENGTH_AND_MAGIC_STRUCT.unpack_from, positions.append
    while position < size:
        step_end = scan_step_end(data, position)
        while position < step_end:
            length, magic = unpack(data, position)
            end = position + LENGTH_OVERHEAD + length
            if magic != MAGIC or not position + HEADER_SIZE <= end <= size:
                raise_invalid_batch(data, position)
            append(position := end)
        pause(STEPS_BEFORE_FIRST_PAUSE)
    return positions


def iter_batch_runs(data: Buffer, offset: int) -> Iterator[BatchRun]:
    """Yield all batches, in runs of about STEP_BYTES at most. Raises DecodeError.

    A batch that begins below `offset` is a run of its own.
    """
    position, size, unpack = 0, len(data), _OFFSET_FIELDS_STRUCT.unpack_from
    while position < size:
        start, step_end = position, scan_step_end(data, position)
        base_offset, *_ = unpack(data, position)
        end_offset = base_offset
        if base_offset < offset:
            step_end = position + 1
        batch_count = record_count = 0
        while position < step_end:
            batch_offset, length, magic, last_delta, count = unpack(data, position)
            if batch_offset != end_offset:
                break
            end = position + LENGTH_OVERHEAD + length
            if magic != MAGIC or not position + HEADER_SIZE <= end <= size:
                raise_invalid_batch(data, position)
            position, end_offset = end, batch_offset + last_delta + 1
            batch_count += 1
            record_count += count
        yield BatchRun(start, position, base_offset, end_offset, record_count)
        pause(batch_count)


def scan_step_end(data: Buffer, position: int) -> int:
    """Return the end of the step that begins at `position`.

    A whole header fits at each position before that end. Raises DecodeError if no header fits at
    `position`.
    """
    last_header = len(data) - HEADER_SIZE
    if position > last_header:
        raise_invalid_batch(data, position)
    return min(position + STEP_BYTES, last_header + 1)


def raise_invalid_batch(data: Buffer, position: int) -> NoReturn:
    """Raise the DecodeError for a batch whose magic or length is wrong."""
    size, left = read_header(data, position).size, len(data) - position
    raise DecodeError(f"the batch at byte {position} has {size} bytes; {left} are left")
