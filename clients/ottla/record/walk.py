"""A broker's check of the decompressed records of a batch, without an object per record.

`batch` documents the layout. The check *walks* the batch: it steps from record to record by their
length fields, and verifies each length.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass

from ottla.core.errors import DecodeError
from ottla.record.batch import BatchHeader, read_varint
from ottla.record.compression import Buffer

NO_TIMESTAMP = -1
_RECORDS_PER_STEP = 128
_COPIED_BYTES_MAX = 1 << 20
"""The largest data that is copied to `bytes`, which is faster to index than a view. A larger copy
would delay the event loop.
"""
_INT64_MIN = -(2**63)
_INT64_MAX = 2**63 - 1
# A zig-zag varint of up to two bytes is
# _VARINT_FIRST_BYTE_VALUE[first] + second * _VARINT_SECOND_BYTE_FACTOR[first].
# These look-ups are faster than shifts.
_VARINT_FIRST_BYTE_VALUE = tuple(((byte & 0x7F) >> 1) ^ -(byte & 1) for byte in range(256))
_VARINT_SECOND_BYTE_FACTOR = tuple(-64 if byte & 1 else 64 for byte in range(256))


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
    if len(data) <= _COPIED_BYTES_MAX:
        data = bytes(data)
    first_value, second_factor = _VARINT_FIRST_BYTE_VALUE, _VARINT_SECOND_BYTE_FACTOR
    cursor = 0
    step_end = _RECORDS_PER_STEP
    without_key = 0
    # The timestamp delta of a record that has no timestamp.
    no_timestamp_delta = NO_TIMESTAMP - header.base_timestamp
    previous_delta = no_timestamp_delta
    lowest_delta: int | None = None
    highest_delta = 0
    number = 0
    try:
        for number in range(header.record_count):
            if number == step_end:
                step_end += _RECORDS_PER_STEP
                on_step(_RECORDS_PER_STEP)
            # Almost all of these varints have one or two bytes. Those cases are written out for
            # speed.
            if (byte := data[cursor]) < 0x80:
                length = first_value[byte]
                cursor += 1
            elif (second := data[cursor + 1]) < 0x80:
                length = first_value[byte] + second * second_factor[byte]
                cursor += 2
            else:
                length, cursor = read_varint(data, cursor)
            record_end = cursor + length
            cursor += 1  # attributes, unused
            if (byte := data[cursor]) < 0x80:
                delta = first_value[byte]
                cursor += 1
            elif (second := data[cursor + 1]) < 0x80:
                delta = first_value[byte] + second * second_factor[byte]
                cursor += 2
            else:
                delta, cursor = read_varint(data, cursor)
            if delta != previous_delta and delta != no_timestamp_delta:
                previous_delta = delta
                if lowest_delta is None:
                    lowest_delta = highest_delta = delta
                elif delta > highest_delta:
                    highest_delta = delta
                elif delta < lowest_delta:
                    lowest_delta = delta
            if (byte := data[cursor]) < 0x80:
                offset_delta = first_value[byte]
                cursor += 1
            elif (second := data[cursor + 1]) < 0x80:
                offset_delta = first_value[byte] + second * second_factor[byte]
                cursor += 2
            else:
                offset_delta, cursor = read_varint(data, cursor)
            if offset_delta != number:
                raise DecodeError(f"record {number} has offset delta {offset_delta}")
            if (byte := data[cursor]) < 0x80:
                length = first_value[byte]
                cursor += 1
            elif (second := data[cursor + 1]) < 0x80:
                length = first_value[byte] + second * second_factor[byte]
                cursor += 2
            else:
                length, cursor = read_varint(data, cursor)
            if length >= 0:
                cursor += length
            else:
                without_key += 1
            if (byte := data[cursor]) < 0x80:
                length = first_value[byte]
                cursor += 1
            elif (second := data[cursor + 1]) < 0x80:
                length = first_value[byte] + second * second_factor[byte]
                cursor += 2
            else:
                length, cursor = read_varint(data, cursor)
            if length >= 0:
                cursor += length
            # The key and the value are skipped. This byte begins the header count, and 0 means no
            # headers.
            if data[cursor]:
                cursor = _skip_headers(data, cursor, on_step)
            else:
                cursor += 1
            if cursor != record_end:
                raise DecodeError(f"record {number} should end {record_end - cursor} bytes later")
    except IndexError:
        raise DecodeError(
            f"record {number} of {header.record_count} ends beyond its batch"
        ) from None
    if cursor != len(data):
        raise DecodeError(f"{len(data) - cursor} bytes are left over after the last record")
    if lowest_delta is None:
        return Walk(NO_TIMESTAMP, NO_TIMESTAMP, without_key)
    base = header.base_timestamp
    if base + lowest_delta < _INT64_MIN or base + highest_delta > _INT64_MAX:
        raise DecodeError("a record's timestamp does not fit 64 bits")
    return Walk(base + lowest_delta, base + highest_delta, without_key)


def _skip_headers(data: Buffer, cursor: int, on_step: Callable[[int], None]) -> int:
    """Return the position after the headers of a record.

    `cursor` is the position of their count.
    """
    count, cursor = read_varint(data, cursor)
    if count < 0:
        raise DecodeError(f"a record claims {count} headers")
    # A header has at least two bytes, so a count that is too high soon raises IndexError.
    for number in range(count):
        if not number % _RECORDS_PER_STEP:
            on_step(min(count, _RECORDS_PER_STEP))
        length, cursor = read_varint(data, cursor)
        if length < 0:
            raise DecodeError("a record header has no key")
        # Skip the header's key, and read the length of its value.
        length, cursor = read_varint(data, cursor + length)
        if length > 0:
            cursor += length
    return cursor
