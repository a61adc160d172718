"""Reads the lz4 frame format: its header, and whole frames that have a single small block.

A frame (format 1.5.1), in little endian::

    magic 04 22 4d 18 | flags | block size code | [content size int64] | header checksum
    | { length int32 | block | [checksum int32] }* | int32 0 | [content checksum int32]

For each frame, the library allocates buffers for the largest block that the header allows, which is
64 KiB to 4 MiB. That takes longer than the decompression of a few records.
`decompress_single_block` avoids those buffers.
"""

from __future__ import annotations

from functools import lru_cache
from struct import Struct
from typing import Final

import cramjam

from ottla.core.errors import DecodeError

MAGIC: Final = b"\x04\x22\x4d\x18"
FRAME_BYTES_MIN: Final = 11
INDEPENDENT_BLOCKS_FLAG: Final = 0x20
BLOCK_CHECKSUMS_FLAG: Final = 0x10
CONTENT_SIZE_FLAG: Final = 0x08  # the header then has 8 bytes more
CONTENT_CHECKSUM_FLAG: Final = 0x04
UNCOMPRESSED_BLOCK_BIT: Final = 1 << 31  # a flag in the length of a block
END_MARK: Final = bytes(4)
PLAIN_HEADER: Final = MAGIC + b"\x60\x40\x82"
"""The header of Java and librdkafka: independent blocks of 64 KiB without checksums."""

_SMALLEST_BLOCK_LIMIT: Final = 64 << 10
_BLOCK_BYTES_BY_CODE: Final = {0x40: 64 << 10, 0x50: 256 << 10, 0x60: 1 << 20, 0x70: 4 << 20}
_FIXED_FLAGS_MASK: Final = 0xC3  # the version, a reserved bit, and the bit for a dictionary
_VERSION_1: Final = 0x40
_PLAIN_START_STRUCT: Final = Struct("<7sI")  # header, length of the first block
_SIZED_START_STRUCT: Final = Struct("<6xQxI")  # content size, length of the first block
_UINT32_STRUCT: Final = Struct("<I")
_UINT32_MASK: Final = (1 << 32) - 1
_XXHASH32_PRIMES: Final = (2654435761, 2246822519, 3266489917, 668265263, 374761393)


@lru_cache(maxsize=64)
def read_descriptor(descriptor: bytes) -> int:
    """Check the header from its flags to its checksum, and return the largest size of a block.

    Raises DecodeError if Java clients refuse the header.
    """
    flags, size_code = descriptor[:2]
    if flags & _FIXED_FLAGS_MASK != _VERSION_1 or size_code not in _BLOCK_BYTES_BY_CODE:
        raise DecodeError(f"the lz4 frame has the unsupported flags {descriptor[:2].hex(' ')}")
    if not flags & INDEPENDENT_BLOCKS_FLAG:
        raise DecodeError("the lz4 frame has linked blocks; a producer must write independent ones")
    if _short_xxhash32(descriptor[:-1]) >> 8 & 0xFF != descriptor[-1]:
        raise DecodeError("the lz4 frame has a wrong header checksum")
    return _BLOCK_BYTES_BY_CODE[size_code]


def decompress_single_block(frame: bytes | bytearray | memoryview, bytes_max: int) -> bytes | None:
    """Return the content of a flawless frame that has one block, and at most `bytes_max` bytes.

    Returns None for any other input, and for content above 64 KiB. The caller must then pass the
    frame to the library, which alone decides what is damaged. That includes frames with block or
    content checksums, since Python would need longer for a checksum than the library for the frame.
    """
    size = len(frame)
    if not FRAME_BYTES_MIN < size <= _SMALLEST_BLOCK_LIMIT or bytes_max <= 0:
        return None
    frame = bytes(frame)
    header, length = _PLAIN_START_STRUCT.unpack_from(frame)
    start, content_size = FRAME_BYTES_MIN, None
    if header != PLAIN_HEADER:
        if frame[4] & CONTENT_SIZE_FLAG and size > _SIZED_START_STRUCT.size:
            start = _SIZED_START_STRUCT.size
            content_size, length = _SIZED_START_STRUCT.unpack_from(frame)
        if not _is_header_without_checksums(frame[: start - 4]):
            return None
    end = start + (length & ~UNCOMPRESSED_BLOCK_BIT)
    if start == end or frame[end:] != END_MARK:
        return None
    content = frame[start:end]
    if not length & UNCOMPRESSED_BLOCK_BIT:
        # Only this form of the call is exact: the prefix is the capacity of the output. With
        # `output_len`, cramjam pads the output with zeros. Its `decompress_block_into` guesses
        # whether there is a prefix, and so accepts some damaged blocks.
        prefix = _UINT32_STRUCT.pack(min(bytes_max, _SMALLEST_BLOCK_LIMIT))
        try:
            content = bytes(cramjam.lz4.decompress_block(prefix + content))
        except cramjam.DecompressionError:
            return None
    has_right_size = content_size is None or content_size == len(content)
    return content if has_right_size and 0 < len(content) <= bytes_max else None


def _is_header_without_checksums(header: bytes) -> bool:
    """Whether `header` is whole and valid, and announces neither block nor content checksums."""
    flags = header[4]
    if flags & (BLOCK_CHECKSUMS_FLAG | CONTENT_CHECKSUM_FLAG) or not header.startswith(MAGIC):
        return False
    try:
        read_descriptor(header[4:])
    except DecodeError:
        return False
    return len(header) == (15 if flags & CONTENT_SIZE_FLAG else 7)


def _short_xxhash32(data: bytes) -> int:
    """Return the xxHash32 of fewer than 16 bytes, with seed 0."""
    first, second, third, fourth, fifth = _XXHASH32_PRIMES
    value = fifth + len(data)
    words_end = len(data) & ~3
    for (word,) in _UINT32_STRUCT.iter_unpack(data[:words_end]):
        value = (value + word * third) & _UINT32_MASK
        value = (value << 17 | value >> 15) * fourth & _UINT32_MASK
    for byte in data[words_end:]:
        value = (value + byte * fifth) & _UINT32_MASK
        value = (value << 11 | value >> 21) * first & _UINT32_MASK
    value = (value ^ value >> 15) * second & _UINT32_MASK
    value = (value ^ value >> 13) * third & _UINT32_MASK
    return value ^ value >> 16
