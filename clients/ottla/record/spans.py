"""Finds the position and the key of each record in a batch, without an object per record.

This is for code that reads many records and keeps few of them, or keeps them unchanged, such as
compaction. `batch` documents the layout.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import TypeAlias

from ottla.core.errors import DecodeError
from ottla.record.batch import BatchHeader, read_varint
from ottla.record.compression import Buffer

RecordSpan: TypeAlias = tuple[int, int, int, int, bytes | None, bool]
"""(start, end, offset delta, timestamp delta, key, whether it has a value). `start` (inclusive) and
`end` (exclusive) enclose the record with its length field, in the decompressed records."""


def iter_spans(
    data: Buffer, header: BatchHeader, *, position: int = 0, skipped: int = 0
) -> Iterator[RecordSpan]:
    """Yield the spans of the records in `data`, the decompressed records of a batch.

    A caller that has passed the first `skipped` records, whose offsets have no gap, can continue at
    the byte `position`.

    Raises DecodeError if the header has another number of records, a length does not fit, an offset
    does not increase or is outside the batch, or bytes are left over.
    """
    size = len(data)
    cursor = position
    previous_offset_delta = skipped - 1
    for _ in range(skipped, header.record_count):
        start = cursor
        try:
            length, cursor = read_varint(data, cursor)
            end = cursor + length
            timestamp_delta, cursor = read_varint(data, cursor + 1)
            offset_delta, cursor = read_varint(data, cursor)
            length, cursor = read_varint(data, cursor)
            key: bytes | None = None
            if length >= 0:
                key = bytes(data[cursor : cursor + length])
                cursor += length
            value_length, cursor = read_varint(data, cursor)
        except IndexError:
            raise DecodeError("a record ends beyond its batch") from None
        if cursor + max(0, value_length) >= end or end > size:
            raise DecodeError(f"the record at byte {start} of a batch does not fit its length")
        if not previous_offset_delta < offset_delta <= header.last_offset_delta:
            raise DecodeError(f"offset delta {offset_delta} after {previous_offset_delta}")
        previous_offset_delta = offset_delta
        yield start, end, offset_delta, timestamp_delta, key, value_length >= 0
        cursor = end
    if cursor != size:
        raise DecodeError(f"{size - cursor} bytes are left over after the last record")
