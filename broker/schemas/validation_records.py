"""Extracts the schema ids from the records of a batch, for schema validation. It does no I/O.

A serializer puts a schema's id or GUID in front of the key or value, or into a record header. This
prefix is called the *frame*; ottla/schemas/wire.py describes it, and ottla/record/batch.py the
layout of records. `part` selects "key" or "value". A null key or value needs no schema, because
compacted topics use null values as tombstones.
"""

from __future__ import annotations

import struct
from collections.abc import Callable, Iterator
from typing import Final, TypeAlias

from ottla.core.errors import DecodeError
from ottla.record.batch import read_varint
from ottla.record.compression import Buffer
from ottla.schemas.wire import KEY_HEADER, VALUE_HEADER, Framed, unframe

SCHEMAS_PER_BATCH_MAX: Final = 1_000
"""The most distinct schemas that the keys, or the values, of one batch may refer to."""
_SCHEMA_ID_PREFIX_BYTES: Final = 5
"""The size of the magic byte 0 followed by an id."""
_SCHEMA_PREFIX_BYTES_MAX: Final = 17
_RECORDS_PER_STEP: Final = 128
_FAST_PATH_HEADER_BYTES_MAX: Final = 4_096
"""The most bytes of a record's headers that the fast loop searches. Longer headers are read one by
one, with pauses.
"""
_unpack_magic_and_schema_id: Final = struct.Struct(">BI").unpack_from

WorkCallback: TypeAlias = Callable[[int], None]
"""A callback that receives the work done since its last call, in microseconds or records."""
SchemaId: TypeAlias = int | str | None
"""A schema's id or GUID, or None for a key or value that carries neither."""


def read_schema_ids(data: Buffer, count: int, part: str, step: WorkCallback) -> set[SchemaId]:
    """Return the schema ids in the keys or values (`part`) of `count` decompressed records.

    Raises DecodeError.
    """
    try:
        schema_ids = _read_prefix_schema_ids(data, count, part == "key", step)
    except IndexError, struct.error:
        schema_ids = None
    if schema_ids is None:
        schema_ids = set()
        for _, framed in iter_schema_frames(data, count, part, step):
            schema_ids.add(framed and framed.schema)
            if len(schema_ids) > SCHEMAS_PER_BATCH_MAX:
                raise DecodeError(
                    f"the {part}s of one batch name over {SCHEMAS_PER_BATCH_MAX:,} schemas"
                )
    return schema_ids


def _read_prefix_schema_ids(
    data: Buffer, count: int, is_key: bool, step: WorkCallback
) -> set[SchemaId] | None:
    """Return the ids at the start of the keys or values, several times as fast as
    `iter_schema_frames`.

    Returns None if a record needs `iter_schema_frames`, for example because its id is not at the
    start, or is a GUID. The loop runs for each record, so it decodes short zig-zag varints without
    a call:

        0x01                      null
        byte < 0x80               byte >> 1
        byte, then second < 0x80  (second << 6) + (byte >> 1) - 64; the 64 is the top bit of byte
    """
    schema_ids: set[SchemaId] = set()
    previous_frame = None
    end = 0
    for first in range(0, count, _RECORDS_PER_STEP):
        records = min(_RECORDS_PER_STEP, count - first)
        step(records)
        for _ in range(records):
            # Read the record's length. A varint with the lowest bit set is negative.
            byte = data[end]
            if byte & 1:
                return None
            if byte < 0x80:
                at = end + 1
                end = at + (byte >> 1)
            elif (second := data[end + 1]) < 0x80:
                at = end + 2
                end = at + (second << 6) + (byte >> 1) - 64
            else:
                length, at = read_varint(data, end)
                end = at + length
            # Skip the attributes, the timestamp delta and the offset delta. Then read the lengths
            # of the key and of the value.
            at = at + 2 if data[at + 1] < 0x80 else read_varint(data, at + 1)[1]
            if data[at] < 0x80:
                at += 1
            else:
                at = at + 2 if data[at + 1] < 0x80 else read_varint(data, at)[1]
            byte = data[at]
            if byte == 1:
                at += 1
                key_at, key_length = at, -1
            elif byte < 0x80 and not byte & 1:
                key_at, key_length = at + 1, byte >> 1
                at = key_at + key_length
            else:
                key_length, key_at = read_varint(data, at)
                at = key_at + max(0, key_length)
            byte = data[at]
            if byte > 0x7F and (second := data[at + 1]) < 0x80 and not byte & 1:
                length = (second << 6) + (byte >> 1) - 64
                at += 2
                value_end = at + length
            else:
                length, at = read_varint(data, at)
                value_end = at + length if length > 0 else at
            if value_end + 1 != end or data[value_end]:  # the record has headers
                if not 0 < end - value_end <= _FAST_PATH_HEADER_BYTES_MAX:
                    return None
                if b"_schema_id" in bytes(data[value_end:end]):
                    return None
            if is_key:
                at, length = key_at, key_length
            if length >= _SCHEMA_ID_PREFIX_BYTES:
                if (frame := _unpack_magic_and_schema_id(data, at)) != previous_frame:
                    magic, schema_id = frame
                    if magic != 0 or len(schema_ids) == SCHEMAS_PER_BATCH_MAX:
                        return None
                    previous_frame = frame
                    schema_ids.add(schema_id)
            elif length >= 0:
                return None
    return schema_ids if end == len(data) else None


def iter_schema_frames(
    data: Buffer, count: int, part: str, step: WorkCallback, *, is_whole: bool = False
) -> Iterator[tuple[int, Framed | None]]:
    """Yield the index and the parsed frame of each record whose `part` is not null.

    The frame is None if the part carries no schema id. Its payload is truncated unless `is_whole`
    is set. Raises DecodeError if a length in a record is inconsistent.
    """
    is_key = part == "key"
    name = KEY_HEADER if is_key else VALUE_HEADER
    header_name = memoryview(name.encode())
    view = memoryview(data)
    at = 0
    bytes_max = None if is_whole else _SCHEMA_PREFIX_BYTES_MAX
    for index in range(count):
        step(4)
        header = None
        try:
            length, at = read_varint(view, at)
            end = at + length
            _timestamp_delta, at = read_varint(view, at + 1)  # after the attributes
            _offset_delta, at = read_varint(view, at)
            key, at = _read_field(view, at)
            value, at = _read_field(view, at)
            headers, at = read_varint(view, at)
            for _ in range(headers):
                step(1)
                header_key, at = _read_field(view, at)
                header_value, at = _read_field(view, at)
                if header_key == header_name:
                    header = header_value
        except IndexError:
            raise DecodeError(f"record {index} of {count} ends beyond its batch") from None
        if at != end or end > len(view):
            raise DecodeError(f"record {index} does not fit its length")
        if (content := key if is_key else value) is not None:
            id_headers = () if header is None else [(name, bytes(header[:bytes_max]))]
            yield index, unframe(bytes(content[:bytes_max]), id_headers, is_key=is_key)
    if at != len(view):
        raise DecodeError(f"{len(view) - at} bytes are left over after the last record")


def _read_field(view: memoryview, at: int) -> tuple[memoryview | None, int]:
    """Read a field that begins with its length.

    Returns its bytes (None for null) and the position after it.
    """
    length, at = read_varint(view, at)
    return (None, at) if length < 0 else (view[at : at + length], at + length)
