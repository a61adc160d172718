"""The four codecs of record batches, with bounded output.

Output goes into a buffer that never grows beyond the caller's limit. So a decompression bomb (zstd
reaches 40,000 : 1) uses at most that much memory before it ends in `DecodeError`. Formats that
declare their size (snappy) are checked before any memory is allocated.

`compress` decompresses its result and compares it with the input. Otherwise a bug in the library
would go unnoticed, because the wrong bytes would receive a valid CRC and reach every replica.

Framing, as the Java client writes and reads it:
- gzip: RFC 1952, level 6; several members in a row are read as one.
- snappy: written in xerial's framing. Raw snappy, which has no framing, is read too. Xerial::

      82 'S' 'N' 'A' 'P' 'P' 'Y' 00 | version int32 | compatible int32
      | { length int32 | raw block }*

- lz4: frame format 1.5.1 with *independent* blocks; Java refuses linked ones.
- zstd: RFC 8878, level 3.
"""

from __future__ import annotations

import mmap
from collections.abc import Callable, Iterable, Iterator
from enum import IntEnum
from functools import cache
from struct import Struct
from typing import TypeAlias

import cramjam

from ottla.core.errors import DecodeError, InvariantError
from ottla.record import lz4

Buffer: TypeAlias = bytes | bytearray | memoryview

DECOMPRESSED_BYTES_MAX = 128 * 1024 * 1024
"""The default limit of one batch's records when decompressed (inclusive)."""

_GZIP_LEVEL = 6
_ZSTD_LEVEL = 3
_LZ4_LEVELS = {None: 4, 9: 1, 1: 3, 2: 3}  # Kafka's levels that differ from the library's
_LZ4_LEVEL_MAX = 9  # above it, the library's output is made for fast readers, and is larger
_LZ4_BLOCK_BYTES = 64 * 1024
_COMPARISON_CHUNK_BYTES = 64 * 1024  # Bytes compared in one step, since a comparison holds the GIL.
_BYTEARRAY_BYTES_MAX = 2 * 1024 * 1024
_INITIAL_BUFFER_BYTES = 64 * 1024
_GROWTH_FACTOR = 4
_XERIAL_MAGIC = b"\x82SNAPPY\x00"
_XERIAL_HEADER = _XERIAL_MAGIC + b"\x00\x00\x00\x01\x00\x00\x00\x01"
_XERIAL_FIRST_BLOCK_POSITION = len(_XERIAL_HEADER) + 4
_XERIAL_BLOCK_BYTES = 32 * 1024
_SNAPPY_RATIO_MAX = 22  # a copy element turns 3 bytes into 64
_INT32_STRUCT = Struct(">i")


class RewriteError(InvariantError):
    """Compressed or rebuilt records differ from the original, which the caller must keep."""


class TooLarge(DecodeError):
    """The output exceeds the caller's limit. The data may still be valid."""


class Compression(IntEnum):
    """A codec, as bits 0–2 of a batch's attributes number it."""

    NONE = 0
    GZIP = 1
    SNAPPY = 2
    LZ4 = 3
    ZSTD = 4

    @classmethod
    def named(cls, name: str) -> Compression:
        """Return the codec that Kafka's settings call `name`.

        Raises a ValueError that lists the allowed names.
        """
        try:
            return cls[name.upper()]
        except KeyError:
            allowed = ", ".join(codec.name.lower() for codec in cls)
            raise ValueError(f"unknown compression type {name!r}; it is one of {allowed}") from None


def compress(data: Buffer, codec: Compression, level: int | None = None) -> bytes:
    """Compress `data`, with the framing that Java clients read.

    `level` is 1–9 for gzip, 1–17 for lz4, and -131072–22 for zstd. If it is None, this module's
    default for the codec applies. As in Kafka, lz4's level 9 selects the fast compressor, and all
    other levels select the thorough one.

    Raises RewriteError if the result does not decompress to `data`.
    """
    packed = _compress(data, codec, level)
    if codec is not Compression.NONE and not _reads_back(packed, codec, data):
        raise RewriteError(
            f"records that were compressed with {codec.name.lower()} do not decompress to the "
            f"original; install another version of cramjam than {cramjam.__version__}, and check "
            "the machine's memory"
        )
    return packed


def _reads_back(packed: bytes, codec: Compression, data: Buffer) -> bool:
    """Return whether `packed` decompresses to exactly `data`."""
    size = len(data)
    try:
        decompressed = decompress_to_view(packed, codec, size, expected_bytes=size)
    except DecodeError:
        return False
    for start in range(0, size, _COMPARISON_CHUNK_BYTES):
        end = start + _COMPARISON_CHUNK_BYTES
        if bytes(decompressed[start:end]) != bytes(
            data[start:end]
        ):  # views compare far more slowly
            return False
    return True


def _compress(data: Buffer, codec: Compression, level: int | None) -> bytes:
    match codec:
        case Compression.NONE:
            return bytes(data)
        case Compression.GZIP:
            return bytes(cramjam.gzip.compress(data, level=_GZIP_LEVEL if level is None else level))
        case Compression.SNAPPY:
            return _compress_xerial(data)
        case Compression.LZ4:
            return _compress_lz4(memoryview(data), level)
        case Compression.ZSTD:
            return bytes(cramjam.zstd.compress(data, level=_ZSTD_LEVEL if level is None else level))


def decompress(data: Buffer, codec: Compression, limit: int = DECOMPRESSED_BYTES_MAX) -> bytes:
    """Return the original bytes, at most `limit` of them.

    Raises DecodeError if the input is damaged, and its subclass TooLarge if the output has more
    than `limit` bytes.
    """
    return bytes(decompress_to_view(data, codec, limit))


def decompress_to_view(
    data: Buffer, codec: Compression, limit: int, *, expected_bytes: int = _INITIAL_BUFFER_BYTES
) -> Buffer:
    """Decompress as `decompress` does, but without copying the output, which would hold the GIL."""
    if codec is Compression.LZ4:
        content = lz4.decompress_single_block(data, min(limit, expected_bytes))
        if content is not None:
            return content
    try:
        match codec:
            case Compression.NONE:
                if len(data) > limit:
                    raise _too_large_error(limit)
                return data
            case Compression.SNAPPY:
                if bytes(data[: len(_XERIAL_MAGIC)]) == _XERIAL_MAGIC:
                    return _decompress_xerial(memoryview(data), limit)
                return _decompress_snappy(data, limit)
            case _:
                return _decompress_with_growing_buffer(data, codec, limit, expected_bytes)
    except cramjam.DecompressionError as error:
        raise DecodeError(f"damaged {codec.name.lower()} data: {error}") from error


def decompress_with_buffer(
    data: Buffer, codec: Compression, buffer: memoryview, step: Callable[[int], None]
) -> Buffer:
    """Decompress `data`, and return the output, which may be a view of `buffer`.

    `codec` must not be NONE. `step` is called with 1 for each snappy block. Raises DecodeError if
    the input is damaged, and TooLarge if the output does not fit into `buffer`.
    """
    try:
        if codec is Compression.SNAPPY:
            is_xerial = bytes(data[: len(_XERIAL_MAGIC)]) == _XERIAL_MAGIC
            blocks = _xerial_blocks(memoryview(data)) if is_xerial else (data,)
            return _decompress_snappy_blocks(blocks, buffer, step)
        if codec is Compression.LZ4 and (content := lz4.decompress_single_block(data, len(buffer))):
            return content
        return buffer[: _decompress_into(data, codec, buffer)]
    except cramjam.DecompressionError as error:
        if codec is not Compression.SNAPPY and str(error) == _buffer_full_error_text(codec):
            raise _too_large_error(len(buffer)) from None
        raise DecodeError(f"damaged {codec.name.lower()} data: {error}") from error


def _decompress_snappy_blocks(
    blocks: Iterable[Buffer], buffer: memoryview, step: Callable[[int], None] = lambda _: None
) -> memoryview:
    """Decompress raw blocks into `buffer`, and return the part that they fill."""
    end = 0
    for block in blocks:
        start, end = end, end + _snappy_declared_size(block, len(buffer))
        if end > len(buffer):
            raise _too_large_error(len(buffer))
        cramjam.snappy.decompress_raw_into(block, buffer[start:end])
        step(1)
    return buffer[:end]


def new_buffer(size: int) -> memoryview:
    """Return a buffer of zeros. A large buffer gets its pages only when they are written.

    A bytearray would fill all its pages at once, and hold the GIL for up to 1 ms per MB.
    """
    if size <= _BYTEARRAY_BYTES_MAX:
        return memoryview(bytearray(size))
    return memoryview(mmap.mmap(-1, size, access=mmap.ACCESS_COPY))


def _too_large_error(limit: int) -> TooLarge:
    return TooLarge(f"the records decompress to more than {limit} bytes")


def _decompress_with_growing_buffer(
    data: Buffer, codec: Compression, limit: int, expected_bytes: int
) -> memoryview:
    """Decompress a format that does not declare its output size. Grow the buffer up to the limit.

    Each attempt starts from the beginning. Since the size grows by a factor of 4, all attempts
    together cost at most 4/3 of the last.
    """
    size = min(limit, max(1, expected_bytes, len(data) * _GROWTH_FACTOR))
    while True:
        output = new_buffer(size)
        try:
            written = _decompress_into(data, codec, output)
        except cramjam.DecompressionError as error:
            if str(error) != _buffer_full_error_text(codec):  # more memory cannot mend damage
                raise
            if size >= limit:
                raise _too_large_error(limit) from None
            size = min(limit, size * _GROWTH_FACTOR)
            continue
        return output[:written]


def _decompress_into(data: Buffer, codec: Compression, output: memoryview) -> int:
    if codec is Compression.GZIP:
        return cramjam.gzip.decompress_into(data, output)
    if codec is Compression.LZ4:
        return cramjam.lz4.decompress_into(data, output)
    return cramjam.zstd.decompress_into(data, output)


@cache
def _buffer_full_error_text(codec: Compression) -> str:
    """Return the text of the library's error for a full output buffer, by provoking that error.

    The library raises the same exception for a full buffer and for damaged data. Only the message
    differs, and the message is not documented.
    """
    try:
        _decompress_into(_compress(b"ab", codec, None), codec, new_buffer(1))
    except cramjam.DecompressionError as error:
        return str(error)
    raise InvariantError(f"cramjam {cramjam.__version__} cuts its output; install another version")


def _snappy_declared_size(block: Buffer, limit: int) -> int:
    """Return the size that a raw snappy block declares.

    Raises DecodeError if the block cannot have that size.
    """
    size = cramjam.snappy.decompress_raw_len(block)
    if size > limit:
        raise _too_large_error(limit)
    if size > len(block) * _SNAPPY_RATIO_MAX:
        raise DecodeError(f"a snappy block of {len(block)} bytes cannot hold {size}")
    return size


def _decompress_snappy(data: Buffer, limit: int) -> memoryview:
    output = new_buffer(_snappy_declared_size(data, limit))
    cramjam.snappy.decompress_raw_into(data, output)
    return output


def _compress_lz4(data: memoryview, level: int | None) -> bytes:
    """Join independent blocks. The library's own writer of such blocks holds the GIL."""
    level = min(_LZ4_LEVELS.get(level) or level or 0, _LZ4_LEVEL_MAX)
    parts: list[Buffer] = [lz4.PLAIN_HEADER]
    for start in range(0, len(data), _LZ4_BLOCK_BYTES):
        parts.append(_lz4_block(data[start : start + _LZ4_BLOCK_BYTES], level))
    return b"".join((*parts, lz4.END_MARK))


def _lz4_block(plain: memoryview, level: int) -> Buffer:
    """Return one block with its length field.

    `compress_block` ignores the level in cramjam 2.14 and older, so this function compresses a
    whole frame and extracts the block. That works only if the frame has a single block, because
    later blocks depend on earlier ones. Otherwise it falls back to `compress_block`. cramjam 2.13
    and older begin a new block every 8 KiB.
    """
    frame = memoryview(cramjam.lz4.compress(plain, level=level))
    blocks = frame[len(lz4.PLAIN_HEADER) + (frame[4] & lz4.CONTENT_SIZE_FLAG) :]
    block_end = 4 + (int.from_bytes(blocks[:4], "little") & ~lz4.UNCOMPRESSED_BLOCK_BIT)
    next_block_start = block_end + (4 if frame[4] & lz4.BLOCK_CHECKSUMS_FLAG else 0)
    if blocks[next_block_start : next_block_start + 4] == lz4.END_MARK:
        return blocks[:block_end]
    block = bytes(cramjam.lz4.compress_block(plain, store_size=False))
    if len(block) < len(plain):
        return len(block).to_bytes(4, "little") + block
    return (len(plain) | lz4.UNCOMPRESSED_BLOCK_BIT).to_bytes(4, "little") + plain


def _compress_xerial(data: Buffer) -> bytes:
    view = memoryview(data)
    output = bytearray(_XERIAL_HEADER)
    for start in range(0, len(view), _XERIAL_BLOCK_BYTES):
        block = cramjam.snappy.compress_raw(view[start : start + _XERIAL_BLOCK_BYTES])
        output += _INT32_STRUCT.pack(len(block))
        output += memoryview(block)
    return bytes(output)


def _decompress_xerial(data: memoryview, limit: int) -> memoryview:
    # Most small batches have one block, which is raw snappy.
    only_block = data[_XERIAL_FIRST_BLOCK_POSITION:]
    if only_block and _INT32_STRUCT.unpack_from(data, len(_XERIAL_HEADER))[0] == len(only_block):
        return _decompress_snappy(only_block, limit)
    total = 0
    for block in _xerial_blocks(data):
        total += _snappy_declared_size(block, limit)
        if total > limit:
            raise _too_large_error(limit)
    return _decompress_snappy_blocks(_xerial_blocks(data), new_buffer(total))


def _xerial_blocks(data: memoryview) -> Iterator[memoryview]:
    """Yield the raw blocks of a xerial stream. Raises DecodeError if one is cut off."""
    # Ignore version and compatible version: some writers store them in little endian.
    position = len(_XERIAL_HEADER)
    while position < len(data):
        if bytes(data[position : position + len(_XERIAL_MAGIC)]) == _XERIAL_MAGIC:
            position += len(_XERIAL_HEADER)  # concatenated streams
            continue
        if position + 4 > len(data):
            raise DecodeError("a xerial snappy stream ends inside a block length")
        (length,) = _INT32_STRUCT.unpack_from(data, position)
        position += 4
        if not 0 < length <= len(data) - position:
            raise DecodeError(
                f"a xerial snappy block claims {length} bytes; {len(data) - position} are left"
            )
        yield data[position : position + length]
        position += length
