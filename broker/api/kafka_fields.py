"""Reads and writes array lengths (counts), strings (texts) and topic ids in Kafka's two encodings.

               classic                  flexible (KIP-482)
    count      int32                    unsigned varint, one higher; 0 is null
    text       int16 length · UTF-8     count · UTF-8
    tags       nothing                  after each structure; 0 if there are none

A reader receives a position, and returns the value and the position after it. It raises one of
`FAST_DECODE_ERRORS` for a null, a malformed value, or a value beyond the limits of the direct
codecs. The generated codec then decodes the request.

The *direct codecs* are the hand-written fast paths for Produce and Fetch
(network/direct_produce.py, fetching/wire.py). The *generated codec* is the general message classes
in `ottla.protocol.messages`.
"""

from __future__ import annotations

import struct
from collections.abc import Callable
from dataclasses import dataclass
from functools import lru_cache
from struct import Struct
from typing import Final, TypeAlias

from ottla.protocol.wire import write_uvarint

FAST_DECODE_ERRORS: Final = (struct.error, IndexError, ValueError)
TEXT_BYTES_MAX: Final = 255
_TOPIC_ID_BYTES: Final = 16
_ARRAY_COUNT_STRUCT: Final = Struct(">I")
_TEXT_LENGTH_STRUCT: Final = Struct(">H")

Bytes: TypeAlias = bytes | memoryview


@dataclass(frozen=True, slots=True)
class FieldEncoding:
    """The functions that read and write counts and strings in one of the two encodings."""

    read_count: Callable[[Bytes, int], tuple[int, int]]
    read_text: Callable[[Bytes, int], tuple[str, int]]
    count: Callable[[int], bytes]
    text: Callable[[str], bytes]
    encoded_null_string: bytes
    no_tags: bytes


def read_topic_id(body: Bytes, at: int) -> tuple[bytes, int]:
    return bytes(body[at : at + _TOPIC_ID_BYTES]), at + _TOPIC_ID_BYTES


def _read_classic_count(body: Bytes, at: int) -> tuple[int, int]:
    return _ARRAY_COUNT_STRUCT.unpack_from(body, at)[0], at + _ARRAY_COUNT_STRUCT.size


def _read_classic_text(body: Bytes, at: int) -> tuple[str, int]:
    return _decode_text(
        body, at + _TEXT_LENGTH_STRUCT.size, _TEXT_LENGTH_STRUCT.unpack_from(body, at)[0]
    )


def _read_compact_count(body: Bytes, at: int) -> tuple[int, int]:
    """Read a count of up to three bytes, which allows values up to 2 MiB."""
    if 0 < body[at] < 128:
        return body[at] - 1, at + 1
    low, middle = body[at], body[at + 1]
    if low and 0 < middle < 128:
        return (low & 127 | middle << 7) - 1, at + 2
    if low and middle and 0 < body[at + 2] < 128:
        return (low & 127 | (middle & 127) << 7 | body[at + 2] << 14) - 1, at + 3
    raise ValueError("null, padded, or longer than three bytes")


def _read_compact_text(body: Bytes, at: int) -> tuple[str, int]:
    length, at = _read_compact_count(body, at)
    return _decode_text(body, at, length)


def _decode_text(body: Bytes, at: int, length: int) -> tuple[str, int]:
    if length > TEXT_BYTES_MAX:
        raise ValueError("longer than any name of a topic")
    return str(body[at : at + length], "utf-8"), at + length


@lru_cache(maxsize=4_096)
def _encode_compact_count(count: int) -> bytes:
    out = bytearray()
    write_uvarint(out, count + 1)
    return bytes(out)


@lru_cache(maxsize=4_096)
def _encode_compact_text(text: str) -> bytes:
    data = text.encode()
    return _encode_compact_count(len(data)) + data


@lru_cache(maxsize=4_096)
def _encode_classic_text(text: str) -> bytes:
    data = text.encode()
    return _TEXT_LENGTH_STRUCT.pack(len(data)) + data


CLASSIC_ENCODING: Final = FieldEncoding(
    _read_classic_count,
    _read_classic_text,
    _ARRAY_COUNT_STRUCT.pack,
    _encode_classic_text,
    encoded_null_string=b"\xff\xff",
    no_tags=b"",
)
FLEXIBLE_ENCODING: Final = FieldEncoding(
    _read_compact_count,
    _read_compact_text,
    _encode_compact_count,
    _encode_compact_text,
    encoded_null_string=b"\0",
    no_tags=b"\0",
)
