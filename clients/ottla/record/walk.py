"""A broker's check of the decompressed records of a batch, without an object per record.

`batch` documents the layout. The check *walks* the batch: it steps from record to record by their
length fields, and verifies each length. A broker has a quicker loop for usual batches, and passes
all others to this module.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass

from ottla.core.errors import DecodeError
from ottla.record.batch import BatchHeader, read_varint
from ottla.record.compression import Buffer

NO_TIMESTAMP = -1
_RECORDS_PER_STEP = 128
_INT32_BYTES_MAX = 5
_INT64_MIN = -(2**63)
_INT64_MAX = 2**63 - 1


@dataclass(slots=True)
class Walk:
    """A summary of the records of a batch. Timestamps are in ms and inclusive. Records without a
    timestamp are left out; if none has one, both are -1."""

    min_timestamp: int
    max_timestamp: int
    without_key: int
    """Number of records without a key. An empty key is a key."""


def walk_records(
    data: Buffer, header: BatchHeader, on_step: Callable[[int], None] = lambda count: None
) -> Walk:
    """Check the records in `data` against each other and against the producer's `header`.

    `on_step` is called regularly, with the number of records or headers that were read.

    Raises DecodeError if the header has another number of records, the offset deltas are not 0, 1,
    2 and so on, a length does not fit, a number or a time has too many bits, or bytes follow the
    last record.
    """
    lowest: int | None = None
    highest = NO_TIMESTAMP
    cursor = number = without_key = 0
    try:
        for number in range(header.record_count):
            if number and not number % _RECORDS_PER_STEP:
                on_step(_RECORDS_PER_STEP)
            length, cursor = _read_int32(data, cursor)
            record_end = cursor + length
            timestamp_delta, cursor = read_varint(data, cursor + 1)  # 1: attributes, unused
            offset_delta, cursor = _read_int32(data, cursor)
            if offset_delta != number:
                raise DecodeError(f"record {number} has offset delta {offset_delta}")
            key_length, cursor = _read_length(data, cursor)
            if key_length >= 0:
                cursor += key_length
            else:
                without_key += 1
            value_length, cursor = _read_length(data, cursor)
            if value_length >= 0:
                cursor += value_length
            cursor = _skip_headers(data, cursor, on_step) if data[cursor] else cursor + 1
            if cursor != record_end:
                raise DecodeError(f"record {number} should end {record_end - cursor} bytes later")
            timestamp = header.base_timestamp + timestamp_delta
            if timestamp == NO_TIMESTAMP:
                continue
            if lowest is None:
                lowest = highest = timestamp
            elif timestamp > highest:
                highest = timestamp
            elif timestamp < lowest:
                lowest = timestamp
    except IndexError:
        raise DecodeError(
            f"record {number} of {header.record_count} ends beyond its batch"
        ) from None
    if cursor != len(data):
        raise DecodeError(f"{len(data) - cursor} bytes are left over after the last record")
    if lowest is None:
        return Walk(NO_TIMESTAMP, NO_TIMESTAMP, without_key)
    if lowest < _INT64_MIN or highest > _INT64_MAX:
        raise DecodeError("a record's timestamp does not fit 64 bits")
    return Walk(lowest, highest, without_key)


def _skip_headers(data: Buffer, cursor: int, on_step: Callable[[int], None]) -> int:
    """Return the position after the headers of a record.

    `cursor` is the position of their count.
    """
    count, cursor = _read_int32(data, cursor)
    if count < 0:
        raise DecodeError(f"a record claims {count} headers")
    # A header has at least two bytes, so a count that is too high soon raises IndexError.
    for number in range(count):
        if not number % _RECORDS_PER_STEP:
            on_step(min(count, _RECORDS_PER_STEP))
        length, cursor = _read_int32(data, cursor)
        if length < 0:
            raise DecodeError("a record header has no key")
        # Skip the header's key, and read the length of its value.
        length, cursor = _read_length(data, cursor + length)
        if length > 0:
            cursor += length
    return cursor


def _read_length(data: Buffer, cursor: int) -> tuple[int, int]:
    """Read the length of a key or a value. Only -1 means null: librdkafka fails at a lower one."""
    length, end = _read_int32(data, cursor)
    if length < -1:
        raise DecodeError(f"a key or a value claims {length} bytes")
    return length, end


def _read_int32(data: Buffer, cursor: int) -> tuple[int, int]:
    """Read a varint that Java reads as 32 bits. Java fails at a longer one, whatever its value."""
    value, end = read_varint(data, cursor)
    if end - cursor > _INT32_BYTES_MAX:
        raise DecodeError(f"a varint of 32 bits has {end - cursor} bytes")
    return value, end
