"""Converts the message formats 0 and 1 (before Kafka 0.11) into batches. Pure.

    offset int64 | size int32 | CRC-32 of the rest | magic int8 | attributes int8
    | timestamp int64 (format 1) | key length int32, key | value length int32, value

The value of a compressed message is a sequence of messages, and its offset is that of the last
inner message. The offsets of the inner messages are absolute in format 0, and relative in format 1
(KIP-31).
"""

from __future__ import annotations

import struct
import zlib
from typing import Final, NamedTuple

from ottla.core.errors import DecodeError
from ottla.record.batch import (
    COMPRESSION_MASK,
    LENGTH_OVERHEAD,
    LOG_APPEND_TIME_BIT,
    Record,
    iter_records,
    read_header,
)
from ottla.record.build import BatchBuilder
from ottla.record.compression import Compression, RewriteError, decompress

_MESSAGE_PREFIX_STRUCT: Final = struct.Struct(">qiIbb")
_MAGIC_POSITION: Final = 16


class _Message(NamedTuple):
    offset: int
    magic: int
    attributes: int
    timestamp: int
    key: bytes | None
    value: bytes | None


def convert_old_message_to_batch(data: bytes) -> bytearray:
    """Return a batch with the records, offsets, timestamps and codec of one old message.

    Raises DecodeError.
    """
    try:
        (outer,) = messages = _parse_messages(data)
        codec = Compression(outer.attributes & COMPRESSION_MASK)
        if codec is not Compression.NONE:
            messages = _parse_messages(decompress(outer.value or b"", codec))
        builder = BatchBuilder()
        first = messages[0].offset
        for message in messages:
            builder.append(
                message.key,
                message.value,
                (),
                message.timestamp,
                offset_delta=message.offset - first,
            )
        batch = builder.build(
            base_offset=first + (outer.offset - messages[-1].offset if outer.magic else 0),
            compression=codec,
            log_append_time=outer.timestamp if outer.attributes & LOG_APPEND_TIME_BIT else None,
        )
    except (struct.error, ValueError, IndexError) as error:
        raise DecodeError(f"a message of an old format is not valid: {error}") from error
    if not _has_same_records(batch, messages):
        raise RewriteError(
            f"the converted batch at offset {outer.offset} differs from the original; "
            "check the machine's memory, and report this as a bug"
        )
    return batch


def _has_same_records(batch: bytearray, messages: list[_Message]) -> bool:
    header = read_header(batch)
    header.base_offset = messages[0].offset
    header.attributes &= ~LOG_APPEND_TIME_BIT  # reveals the timestamp of each record
    expected = [
        Record(message.offset, message.timestamp, message.key, message.value, ())
        for message in messages
    ]
    try:
        return list(iter_records(batch, 0, header)) == expected
    except DecodeError:
        return False


def _parse_messages(data: bytes) -> list[_Message]:
    messages = []
    position = 0
    while position < len(data):
        offset, size, crc, magic, attributes = _MESSAGE_PREFIX_STRUCT.unpack_from(data, position)
        end = position + LENGTH_OVERHEAD + size
        cursor = position + _MESSAGE_PREFIX_STRUCT.size
        if end < cursor or zlib.crc32(data[position + _MAGIC_POSITION : end]) != crc:
            raise DecodeError("a message of an old format has a wrong CRC")
        (timestamp,) = struct.unpack_from(">q", data, cursor) if magic else (-1,)
        key, cursor = _read_nullable_bytes(data, cursor + (8 if magic else 0))
        value, _ = _read_nullable_bytes(data, cursor)
        messages.append(_Message(offset, magic, attributes, timestamp, key, value))
        position = end
    return messages


def _read_nullable_bytes(data: bytes, cursor: int) -> tuple[bytes | None, int]:
    (size,) = struct.unpack_from(">i", data, cursor)
    cursor += 4
    return (None, cursor) if size < 0 else (data[cursor : cursor + size], cursor + size)
