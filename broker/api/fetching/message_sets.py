"""Record formats for Fetch 0 to 3, whose clients are older than record batches (message format 2).

Kafka 4 refuses these versions. Ottla's released versions support them, so their clients still get a
format that they can read. UNSUPPORTED_VERSION would stop every such consumer, since it has no other
version to use. This includes clients that can read record batches but are configured for an old
broker, as kafka-python and Sarama often are.

    offset int64 | size int32 | crc uint32 | format int8 | attributes int8
    | timestamp int64, only in format 1 | key size int32, key | value size int32, value

Versions 0 and 1 get format 0, versions 2 and 3 get format 1. The formats have no control records,
no headers, and here no compression. Converting each record takes CPU time. A response therefore
contains only about MESSAGE_SET_BYTES_MAX, or one larger record.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from struct import Struct
from typing import Final
from zlib import crc32

from ottla.core.errors import DecodeError, ErrorCode, ProtocolError
from ottla.record.batch import HEADER_SIZE, BatchHeader, iter_headers, read_varint
from ottla.record.compression import DECOMPRESSED_BYTES_MAX, Buffer
from ottla.record.spans import iter_spans
from storage.lookups import compute_for_lookup
from storage.process.slicing import Pace
from storage.process.threads import decompressed_records, read_bytes
lazy from storage.log.log import LogSlice

MESSAGE_SET_FETCH_VERSION_MAX: Final = 3
MESSAGE_SET_BYTES_MAX: Final = 64 * 1024
SCANNED_SLICES_MAX: Final = 16
"""The most log slices (runs of batches) that one fetch reads in search of a record for the client.

Aborted and compacted transactions can leave slices without any such record.
"""

_WORK_STEPS_PER_RECORD: Final = 4
_VALID_TIMESTAMP_RANGE: Final = range(-(2**63), 2**63)
_MESSAGE_HEADER_STRUCT: Final = Struct(">qiI")  # offset, size, crc
_FORMAT_0_BODY_STRUCT: Final = Struct(">bb")  # format, attributes
_FORMAT_1_BODY_STRUCT: Final = Struct(">bbq")  # and the timestamp
_LENGTH_STRUCT: Final = Struct(">i")
_LOG_APPEND_TIME_BIT: Final = 8  # an attribute: the broker has set the timestamp


class MessageSet:
    """Records in an old format. Fetches of newer versions use a `LogSlice` instead."""

    __slots__ = ("data", "end_offset")

    def __init__(self, data: bytearray, end_offset: int) -> None:
        self.data = data
        self.end_offset = end_offset
        """The offset after the last record."""

    @property
    def size(self) -> int:
        return len(self.data)


def message_set(
    first: LogSlice, fetch_offset: int, version: int, read: Callable[[int], LogSlice | None]
) -> MessageSet | None:
    """Return the records from `fetch_offset` on, in the format for this version of Fetch.

    `first` is the slice at `fetch_offset`. If it has no record for the client, `read` returns the
    slice at a later offset. The result is None if no record is found. Raises CORRUPT_MESSAGE if the
    first batch with records cannot be read. If a later batch cannot be read, the records before it
    are returned.
    """
    log_slice: LogSlice | None = first
    for _ in range(SCANNED_SLICES_MAX):
        if log_slice is None:
            return None
        try:
            converted = compute_for_lookup(
                log_slice.base_offset, partial(_convert, log_slice, fetch_offset, version)
            )
        except DecodeError as error:
            raise ProtocolError(ErrorCode.CORRUPT_MESSAGE, str(error)) from error
        if converted.size:
            return converted
        log_slice = read(converted.end_offset)
    return None


def _convert(log_slice: LogSlice, fetch_offset: int, version: int, pace: Pace) -> MessageSet:
    """Convert the slice's records from `fetch_offset` on.

    `pace.step` counts the work done, so that a long conversion does not block the event loop.
    """
    out = bytearray()
    end_offset = log_slice.end_offset
    batches = memoryview(read_bytes(log_slice.read, log_slice.size, pace))
    for position, header in iter_headers(batches):
        pace.step(_WORK_STEPS_PER_RECORD)
        if header.is_control:
            continue
        packed = batches[position + HEADER_SIZE : position + header.size]
        size_before = len(out)
        try:
            with decompressed_records(
                packed, header.compression, DECOMPRESSED_BYTES_MAX, pace
            ) as data:
                for start, _, offset_delta, _, _, _ in iter_spans(data, header):
                    pace.step(_WORK_STEPS_PER_RECORD)
                    if header.base_offset + offset_delta >= fetch_offset:
                        _append_message(out, memoryview(data), start, header, version)
                        end_offset = header.base_offset + offset_delta + 1
                        if len(out) >= MESSAGE_SET_BYTES_MAX:
                            return MessageSet(out, end_offset)
        except DecodeError:
            if not size_before:
                raise
            return MessageSet(out[:size_before], header.base_offset)
    return MessageSet(out, end_offset)


def _append_message(
    out: bytearray, data: Buffer, cursor: int, header: BatchHeader, version: int
) -> None:
    """Convert the record at `cursor` to the old format, and append it to `out`.

    The caller has already validated the record's lengths.
    """
    # Skip the record's length. The `+ 1` below skips its attributes.
    _, cursor = read_varint(data, cursor)
    timestamp_delta, cursor = read_varint(data, cursor + 1)
    offset_delta, cursor = read_varint(data, cursor)
    start = len(out)
    out += bytes(_MESSAGE_HEADER_STRUCT.size)
    if version < 2:
        out += _FORMAT_0_BODY_STRUCT.pack(0, 0)
    elif header.log_append_time:
        out += _FORMAT_1_BODY_STRUCT.pack(1, _LOG_APPEND_TIME_BIT, header.max_timestamp)
    elif header.base_timestamp + timestamp_delta in _VALID_TIMESTAMP_RANGE:
        out += _FORMAT_1_BODY_STRUCT.pack(1, 0, header.base_timestamp + timestamp_delta)
    else:
        raise DecodeError("a record's timestamp does not fit 64 bits")
    for _ in ("key", "value"):
        length, cursor = read_varint(data, cursor)
        out += _LENGTH_STRUCT.pack(max(length, -1))
        if length > 0:
            out += data[cursor : cursor + length]
            cursor += length
    with memoryview(out)[start + _MESSAGE_HEADER_STRUCT.size :] as body:
        size, crc = len(body) + 4, crc32(body)
    _MESSAGE_HEADER_STRUCT.pack_into(out, start, header.base_offset + offset_delta, size, crc)
