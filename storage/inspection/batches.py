"""Iterates over the batches of a segment file, valid or not, in limited memory."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass

from crc32c import crc32c

from ottla.core.errors import DecodeError
from ottla.record.batch import (
    ATTRIBUTES_POSITION,
    HEADER_SIZE,
    MAGIC,
    BatchHeader,
    crc_matches,
    read_header,
)
from storage.vfs import Buffer, VfsFile

CHUNK_BYTES = 1 << 20
IN_MEMORY_BATCH_BYTES_MAX = 64 << 20
"""The largest batch that is held in memory. A larger batch is read in pieces, and its records are
not checked.
"""


class Damage(DecodeError):
    """The point in a file after which no batch can be found."""

    def __init__(self, position: int, cause: str) -> None:
        super().__init__(cause)
        self.position = position
        self.cause = cause


@dataclass(slots=True)
class StoredBatch:
    """One batch in its file. `data` is the whole batch, or None if it is too large for memory."""

    position: int
    header: BatchHeader
    crc_ok: bool
    data: memoryview | None

    def parts(self, file: VfsFile) -> Iterator[Buffer]:
        """Yield the batch's bytes. If `data` is None, they are read from the file again."""
        if self.data is not None:
            yield self.data
        else:
            end = self.position + self.header.size
            for position in range(self.position, end, CHUNK_BYTES):
                yield _read(file, position, end, CHUNK_BYTES)


def walk_batches(file: VfsFile, position: int, end: int) -> Iterator[StoredBatch]:
    """Yield each batch from `position` up to `end`, even if its CRC is wrong.

    `data` is borrowed until the next iteration. Raises Damage if no batch can begin at a position,
    or if a batch reaches beyond `end`. Also raises Damage if a batch has a wrong CRC and is not
    followed by a batch, because its length may be wrong too.
    """
    chunk = b""
    chunk_start = position
    while position < end:
        start = position - chunk_start
        if len(chunk) - start < min(HEADER_SIZE, end - position):
            chunk, chunk_start, start = _read(file, position, end, CHUNK_BYTES), position, 0
        header = _parse_header(chunk, start, position)
        if header.size > end - position:
            raise Damage(
                position,
                f"a batch of {header.size} bytes is cut off: the file has {end - position} left",
            )
        if header.size <= IN_MEMORY_BATCH_BYTES_MAX and start + header.size > len(chunk):
            size = max(CHUNK_BYTES, header.size)
            chunk, chunk_start, start = _read(file, position, end, size), position, 0
        data: memoryview | None = None
        if header.size <= IN_MEMORY_BATCH_BYTES_MAX:
            data = memoryview(chunk)[start : start + header.size]
            crc_ok = crc_matches(data, 0, header)
        else:
            crc_ok = _crc_of_range(file, position, header) == header.crc
        following = position + header.size
        if not crc_ok and following < end:
            try:
                _parse_header(_read(file, following, end, HEADER_SIZE), 0, following)
            except Damage:
                raise Damage(position, "a batch has a wrong CRC and no batch follows it") from None
        yield StoredBatch(position, header, crc_ok, data)
        position = following


def _read(file: VfsFile, position: int, end: int, size: int) -> bytes:
    return file.pread(min(size, end - position), position)


def _parse_header(data: bytes, start: int, position: int) -> BatchHeader:
    """Parse the header at `data[start]`.

    Raises Damage at the file's `position` if it is invalid.
    """
    try:
        header = read_header(data, start)
    except DecodeError as error:
        if not any(data[start : start + HEADER_SIZE]):
            raise Damage(position, "there are zeros instead of a batch") from None
        raise Damage(position, str(error)) from None
    if header.base_offset < 0 or header.magic != MAGIC:
        raise Damage(position, f"a batch begins at offset {header.base_offset}")
    return header


def _crc_of_range(file: VfsFile, position: int, header: BatchHeader) -> int:
    crc = 0
    at = position + ATTRIBUTES_POSITION
    end = position + header.size
    while at < end:
        data = file.pread(min(CHUNK_BYTES, end - at), at)
        if not data:
            break
        crc = crc32c(data, crc)
        at += len(data)
    return crc
