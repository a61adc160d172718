"""Checks the framing of compressed records, without decompressing them.

The rules for lz4 are those of Java's reader, which Kafka's broker applies to every batch. They are
stricter than `compression.decompress`, which must read everything that a log already contains.

An lz4 frame (format 1.5.1), in little endian::

    magic 04 22 4d 18 | flags | block size code | [content size int64] | header checksum
    | { length int32 | block | [checksum int32] }* | int32 0 | [content checksum int32]

For gzip and zstd only the header is checked. Raw snappy has no header to check.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import lru_cache
from struct import Struct

from ottla.core.errors import DecodeError
from ottla.record.compression import Buffer, Compression

BLOCKS_MAX = 256
"""`check_frame` checks at most this many lz4 blocks, which bounds its time.

With full blocks of the smallest block size, that covers 16 MiB.
"""

_UINT32_STRUCT = Struct("<I")
_GZIP_START = b"\x1f\x8b\x08"
_GZIP_BYTES_MIN = 18
_ZSTD_MAGIC = 0xFD2FB528
_ZSTD_BYTES_MIN = 8
_SKIPPABLE_MAGICS = range(0x184D2A50, 0x184D2A60)  # frames without content, in zstd and lz4
_LZ4_MAGIC = 0x184D2204
_LZ4_BYTES_MIN = 11
_LZ4_INDEPENDENT_BLOCKS_FLAG = 0x20
_LZ4_HAS_BLOCK_CHECKSUMS = 0x10
_LZ4_CONTENT_SIZE_FLAG = 0x08
_LZ4_HAS_CONTENT_CHECKSUM = 0x04
_LZ4_FIXED_FLAGS_MASK = 0xC3  # the version, a reserved bit, and the bit for a dictionary
_LZ4_VERSION_1 = 0x40
_LZ4_BLOCK_BYTES_BY_CODE = {0x40: 64 << 10, 0x50: 256 << 10, 0x60: 1 << 20, 0x70: 4 << 20}
_LZ4_LENGTH_MASK = (1 << 31) - 1
_LZ4_TRUNCATED_MESSAGE = "the lz4 frame is cut off"
_UINT32_MASK = (1 << 32) - 1
_XXHASH32_PRIMES = (2654435761, 2246822519, 3266489917, 668265263, 374761393)  # of xxHash32


def check_frame(data: Buffer, codec: int) -> None:
    """Check the compressed records of a batch, in a time that does not depend on their size.

    Raises DecodeError if Java clients cannot read them. Damage inside a block is not found.
    """
    if codec == Compression.LZ4:
        _check_lz4(data, BLOCKS_MAX, None)
    elif codec == Compression.ZSTD:
        magic = _UINT32_STRUCT.unpack_from(data)[0] if len(data) >= _ZSTD_BYTES_MIN else 0
        if magic != _ZSTD_MAGIC and magic not in _SKIPPABLE_MAGICS:
            raise _missing_header_error("zstd")
    elif codec == Compression.GZIP and (len(data) < _GZIP_BYTES_MIN or data[:3] != _GZIP_START):
        raise _missing_header_error("gzip")


def check_whole_frame(data: Buffer, codec: int, step: Callable[[int], None] | None = None) -> None:
    """Check compressed records as `check_frame` does, but follow all lz4 blocks.

    `step` is called with 1 for each block.
    """
    if codec == Compression.LZ4:
        _check_lz4(data, len(data), step)
    else:
        check_frame(data, codec)


def _missing_header_error(codec: str) -> DecodeError:
    return DecodeError(f"the compressed data does not begin with a whole {codec} header")


def _check_lz4(data: Buffer, blocks_max: int, step: Callable[[int], None] | None) -> None:
    size = len(data)
    if size < _LZ4_BYTES_MIN or _UINT32_STRUCT.unpack_from(data)[0] != _LZ4_MAGIC:
        raise _missing_header_error("lz4")
    flags = data[4]
    position = 15 if flags & _LZ4_CONTENT_SIZE_FLAG else 7
    if position > size:
        raise _missing_header_error("lz4")
    block_bytes_max = _read_lz4_descriptor(bytes(data[4:position]))
    overhead = 8 if flags & _LZ4_HAS_BLOCK_CHECKSUMS else 4
    for _ in range(blocks_max + 1):  # and the end mark
        if position + 4 > size:
            raise DecodeError(_LZ4_TRUNCATED_MESSAGE)
        length = _UINT32_STRUCT.unpack_from(data, position)[0] & _LZ4_LENGTH_MASK
        if not length:
            position += 8 if flags & _LZ4_HAS_CONTENT_CHECKSUM else 4
            if position != size:
                _check_lz4_end(data, position)
            return
        if length > block_bytes_max:
            raise DecodeError(
                f"the lz4 frame has a block of {length} bytes, but allows only {block_bytes_max}"
            )
        position += length + overhead
        if step is not None:
            step(1)


def _check_lz4_end(data: Buffer, end: int) -> None:
    """Raise DecodeError if the lz4 frame is cut off, or another frame follows it.

    Java ignores all bytes after the first frame. Trailing padding is therefore accepted, but Java
    clients would never see the records in a second frame.
    """
    if end > len(data):
        raise DecodeError(_LZ4_TRUNCATED_MESSAGE)
    magic = int.from_bytes(data[end : end + 4], "little")
    if magic == _LZ4_MAGIC or magic in _SKIPPABLE_MAGICS:
        raise DecodeError("the lz4 data has a second frame; a producer must write only one")


@lru_cache(maxsize=64)
def _read_lz4_descriptor(descriptor: bytes) -> int:
    """Check the header from its flags to its checksum, and return the largest size of a block."""
    flags, size_code = descriptor[:2]
    if flags & _LZ4_FIXED_FLAGS_MASK != _LZ4_VERSION_1 or size_code not in _LZ4_BLOCK_BYTES_BY_CODE:
        raise DecodeError(f"the lz4 frame has the unsupported flags {descriptor[:2].hex(' ')}")
    if not flags & _LZ4_INDEPENDENT_BLOCKS_FLAG:
        raise DecodeError("the lz4 frame has linked blocks; a producer must write independent ones")
    if _short_xxhash32(descriptor[:-1]) >> 8 & 0xFF != descriptor[-1]:
        raise DecodeError("the lz4 frame has a wrong header checksum")
    return _LZ4_BLOCK_BYTES_BY_CODE[size_code]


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
