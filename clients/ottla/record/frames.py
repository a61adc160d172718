"""Checks the framing of compressed records, without decompressing them.

The rules for lz4 are those of Java's reader, which Kafka's broker applies to every batch. They are
stricter than `compression.decompress`, which must read everything that a log already contains.
lz4.py has the layout of a frame.

For gzip and zstd only the header is checked. Raw snappy has no header to check.
"""

from __future__ import annotations

from collections.abc import Callable
from struct import Struct

from ottla.core.errors import DecodeError
from ottla.record import lz4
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
_LZ4_MAGIC = int.from_bytes(lz4.MAGIC, "little")
_LZ4_LENGTH_MASK = lz4.UNCOMPRESSED_BLOCK_BIT - 1
_LZ4_TRUNCATED_MESSAGE = "the lz4 frame is cut off"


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
    if size < lz4.FRAME_BYTES_MIN or _UINT32_STRUCT.unpack_from(data)[0] != _LZ4_MAGIC:
        raise _missing_header_error("lz4")
    flags = data[4]
    position = 15 if flags & lz4.CONTENT_SIZE_FLAG else 7
    if position > size:
        raise _missing_header_error("lz4")
    block_bytes_max = lz4.read_descriptor(bytes(data[4:position]))
    overhead = 8 if flags & lz4.BLOCK_CHECKSUMS_FLAG else 4
    for _ in range(blocks_max + 1):  # and the end mark
        if position + 4 > size:
            raise DecodeError(_LZ4_TRUNCATED_MESSAGE)
        length = _UINT32_STRUCT.unpack_from(data, position)[0] & _LZ4_LENGTH_MASK
        if not length:
            position += 8 if flags & lz4.CONTENT_CHECKSUM_FLAG else 4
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
