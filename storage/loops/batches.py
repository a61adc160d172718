"""The loops over the records of a batch, and over the headers of many batches. Pure.

Cython compiles this file with the types in batches.pxd, and checks every index and every sum. A
variable that batches.pxd declares as a number has 64 bits when it is compiled. No such variable may
need more for any input, or the two forms would differ. ottla.record.batch documents the layouts.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable
from struct import Struct
from typing import TypeAlias

from ottla.record import batch
from ottla.record.compression import Buffer

IS_COMPILED = __name__ != "storage.loops.batches"  # binary.py names the compiled module

DELTA_LIMIT = 1 << 56
"""The timestamp deltas that `skip_records` reads lie between -DELTA_LIMIT and DELTA_LIMIT, both
exclusive."""

_RECORDS_PER_STEP = 128
_VARINT_BYTES_MAX = 5
_VARLONG_BYTES_MAX = 8
# A zig-zag varint of up to two bytes is _FIRST_VALUE[first] + second * _SECOND_FACTOR[first]. The
# interpreter does these look-ups faster than shifts.
_FIRST_VALUE = [((byte & 0x7F) >> 1) ^ -(byte & 1) for byte in range(256)]
_SECOND_FACTOR = [-64 if byte & 1 else 64 for byte in range(256)]

# Copies, so that batches.pxd can declare them as numbers.
_LENGTH_OVERHEAD = batch.LENGTH_OVERHEAD
_CONTROL_BIT = batch.CONTROL_BIT
_TRANSACTION_BITS = batch.TRANSACTIONAL_BIT | batch.CONTROL_BIT

# Length, leader epoch, the low byte of the attributes, largest timestamp, producer id.
_HEADER_FIELDS_STRUCT = Struct(">8xIi6xB12xqq")
# Base offset, last offset delta.
_OFFSET_FIELDS_STRUCT = Struct(">q15xi")

IndexCandidate: TypeAlias = tuple[int, int, int, int, int]
"""A batch that may get an index entry or end a block: its position, its end, its last offset, the
largest timestamp of the run so far, and the last offset of that timestamp's batch."""


def skip_records(
    data: Buffer, count: int, ignored_delta: int, stop_delta: int, on_step: Callable[[int], None]
) -> tuple[int, int, int, int, int]:
    """Check and skip up to `count` decompressed records, and stop before the first unusual one.

    A record is unusual if it is malformed, if its offset delta is not its number, if it has over 63
    headers, or if its timestamp delta has over 8 bytes or is at least `stop_delta`. The
    caller decides about such a record with a general parser.

    Returns the position and the number of the next record, which may lie beyond the data. If all
    records were skipped, the other three values summarize them: the lowest and the highest
    timestamp delta except `ignored_delta`, and the number of records without a key. Without any
    such delta, the lowest is above the highest.

    `on_step` is called regularly, with the number of records and headers that were read.
    """
    first_value = _FIRST_VALUE
    second_factor = _SECOND_FACTOR
    start = number = without_key = 0
    step_end = _RECORDS_PER_STEP
    previous_delta = ignored_delta
    lowest_delta = DELTA_LIMIT
    highest_delta = -lowest_delta
    try:
        for number in range(count):
            if number >= step_end:
                step_end = number + _RECORDS_PER_STEP
                on_step(_RECORDS_PER_STEP)
            # Almost all of these varints have one or two bytes. Those cases are written out for
            # speed. The first is the record's length.
            if (byte := data[start]) < 0x80:
                length = first_value[byte]
                cursor = start + 1
            elif (second := data[start + 1]) < 0x80:
                length = first_value[byte] + second * second_factor[byte]
                cursor = start + 2
            else:
                length, cursor = _read_varint(data, start, _VARINT_BYTES_MAX)
            record_end = cursor + length
            # The timestamp delta follows one byte of attributes.
            if (byte := data[cursor + 1]) < 0x80:
                delta = first_value[byte]
                cursor += 2
            elif (second := data[cursor + 2]) < 0x80:
                delta = first_value[byte] + second * second_factor[byte]
                cursor += 3
            else:
                delta, cursor = _read_varint(data, cursor + 1, _VARLONG_BYTES_MAX)
            if delta != previous_delta and delta != ignored_delta:
                previous_delta = delta
                if delta > highest_delta:
                    highest_delta = delta
                    if delta >= stop_delta:
                        break
                if delta < lowest_delta:
                    lowest_delta = delta
            if (byte := data[cursor]) < 0x80:
                offset_delta = first_value[byte]
                cursor += 1
            elif (second := data[cursor + 1]) < 0x80:
                offset_delta = first_value[byte] + second * second_factor[byte]
                cursor += 2
            else:
                offset_delta, cursor = _read_varint(data, cursor, _VARINT_BYTES_MAX)
            if offset_delta != number:
                break
            # The key.
            if (byte := data[cursor]) < 0x80:
                length = first_value[byte]
                cursor += 1
            elif (second := data[cursor + 1]) < 0x80:
                length = first_value[byte] + second * second_factor[byte]
                cursor += 2
            else:
                length, cursor = _read_varint(data, cursor, _VARINT_BYTES_MAX)
            if length >= 0:
                cursor += length
            elif length == -1:
                without_key += 1
            else:
                break
            # The value.
            if (byte := data[cursor]) < 0x80:
                length = first_value[byte]
                cursor += 1
            elif (second := data[cursor + 1]) < 0x80:
                length = first_value[byte] + second * second_factor[byte]
                cursor += 2
            else:
                length, cursor = _read_varint(data, cursor, _VARINT_BYTES_MAX)
            if length >= 0:
                cursor += length
            elif length != -1:
                break
            # The number of headers.
            if byte := data[cursor]:
                if byte & 0x81:  # it is negative, or has a second byte
                    break
                step_end -= first_value[byte]
                cursor = _skip_headers(data, cursor + 1, first_value[byte])
            else:
                cursor += 1
            if cursor != record_end:
                break
            start = cursor
        else:
            return start, count, lowest_delta, highest_delta, without_key
    except IndexError:
        pass
    return start, number, 0, 0, 0


def _skip_headers(data: Buffer, cursor: int, count: int) -> int:
    """Return the position after `count` headers. Raises IndexError if one is unusual."""
    for _ in range(count):
        length, cursor = _read_varint(data, cursor, _VARINT_BYTES_MAX)
        if length < 0:
            raise IndexError
        # Skip the header's key, and read the length of its value.
        length, cursor = _read_varint(data, cursor + length, _VARINT_BYTES_MAX)
        if length > 0:
            cursor += length
        elif length < -1:
            raise IndexError
    return cursor


def _read_varint(data: Buffer, cursor: int, bytes_max: int) -> tuple[int, int]:
    """Return a zig-zag varint and the next position. Raises IndexError above `bytes_max` bytes."""
    byte = data[cursor]
    if byte < 0x80:
        return _FIRST_VALUE[byte], cursor + 1
    value = byte & 0x7F
    size, scale = 1, 128
    while byte >= 0x80:
        if size == bytes_max:
            raise IndexError
        byte = data[cursor + size]
        value += (byte & 0x7F) * scale
        scale *= 128
        size += 1
    return (value >> 1) ^ -(value & 1), cursor + size


def scan_headers(
    data: Buffer, size_max: int, run_epoch: int, gap: int
) -> tuple[list[IndexCandidate], dict[int, list[int]], list[int], list[int], list[int]]:
    """Read the headers of the first batches that have `run_epoch` and end within `size_max` bytes.

    Returns the marks: each batch that begins more than `gap` bytes after the previous mark, and the
    last batch. The other results are positions: of each producer's batches with records, of the
    transactional batches with records, of the first batch of each transaction, and of the markers.

    Raises IndexError or struct.error if a header is incomplete.
    """
    unpack = _HEADER_FIELDS_STRUCT.unpack_from
    is_compiled = IS_COMPILED
    view = data  # compiled, `data` stays a Python object, and `view` points to its bytes
    marks: list[IndexCandidate] = []
    by_producer: dict[int, list[int]] = defaultdict(list)
    transactional: list[int] = []
    beginnings: list[int] = []
    markers: list[int] = []
    open_producer_ids: set[int] = set()
    max_timestamp = -1
    position = last_position = max_timestamp_position = 0
    mark_after = gap
    while position < size_max:
        if is_compiled:
            length, leader_epoch, attributes, timestamp, producer_id = _read_fields(view, position)
        else:
            length, leader_epoch, attributes, timestamp, producer_id = unpack(data, position)
        end = position + length + _LENGTH_OVERHEAD
        if end > size_max or leader_epoch != run_epoch:
            break
        if timestamp > max_timestamp:
            max_timestamp, max_timestamp_position = timestamp, position
        if not attributes & _TRANSACTION_BITS:
            by_producer[producer_id].append(position)
        elif attributes & _CONTROL_BIT:
            open_producer_ids.discard(producer_id)
            markers.append(position)
        else:
            by_producer[producer_id].append(position)
            transactional.append(position)
            if producer_id not in open_producer_ids:
                open_producer_ids.add(producer_id)
                beginnings.append(position)
        if position > mark_after:
            marks.append(_read_mark(data, position, end, max_timestamp, max_timestamp_position))
            mark_after = position + gap
        last_position, position = position, end
    if mark_after != last_position + gap or not marks:
        marks.append(
            _read_mark(data, last_position, position, max_timestamp, max_timestamp_position)
        )
    return marks, by_producer, transactional, beginnings, markers


def _read_mark(
    data: Buffer, position: int, end: int, max_timestamp: int, max_timestamp_position: int
) -> IndexCandidate:
    """Return a batch's mark. Its sums use Python's integers, since they may need 65 bits."""
    base_offset, delta = _OFFSET_FIELDS_STRUCT.unpack_from(data, position)
    max_base_offset, max_delta = _OFFSET_FIELDS_STRUCT.unpack_from(data, max_timestamp_position)
    return position, end, base_offset + delta, max_timestamp, max_base_offset + max_delta


def _read_fields(data: Buffer, position: int) -> tuple[int, int, int, int, int]:
    """Return the fields of `_HEADER_FIELDS_STRUCT`. Compiled, this is faster than that struct."""
    return (
        _read_int(data, position + 8, 4) & 0xFFFFFFFF,
        _read_int(data, position + 12, 4),
        data[position + 22],
        _read_int(data, position + 35, 8),
        _read_int(data, position + 43, 8),
    )


def _read_int(data: Buffer, position: int, size: int) -> int:
    """Return a signed big-endian integer of up to 8 bytes."""
    value = (data[position] ^ 0x80) - 0x80
    for index in range(position + 1, position + size):
        value = value * 256 + data[index]
    return value
