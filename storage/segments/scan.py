"""Unchecked reads of a segment's files. checked_batches.py has the checked ones."""

from __future__ import annotations

import errno
from collections.abc import Iterator
from struct import Struct
from typing import TypeAlias

from ottla.core.errors import DecodeError
from ottla.record.batch import HEADER_SIZE, LENGTH_OVERHEAD, BatchHeader, read_header
from storage.vfs import VfsFile

SMALL_READ_BYTES = 4096
"""Bytes per read if the wanted batch is near, within an index interval."""
LARGE_READ_BYTES = 64 << 10
UNREADABLE_PAGES_MAX = 16
"""The most unreadable pages in one read. With more, the disk counts as failed."""
_PAGE_BYTES = 4096
_BATCH_LENGTH_STRUCT = Struct(">8xI")
_UNREADABLE_FILLER = b"\xa5"  # not zero, which may be the right content


LocatedHeader: TypeAlias = tuple[int, BatchHeader]
"""The byte position of a batch in its file, and its header."""


def read_filling_bad_pages(file: VfsFile, size: int, position: int) -> bytes:
    """Read like `file.pread`, but replace a few unreadable pages with filler bytes instead of
    raising.

    The CRC checks then report only those batches as damaged, and the whole disk need not go
    offline.
    """
    try:
        return file.pread(size, position)
    except OSError as error:
        if error.errno != errno.EIO:
            raise
        # The pages around the range show whether the disk can read anything.
        start = max(0, position // _PAGE_BYTES - 2) * _PAGE_BYTES
        pages, failures = [], 0
        for page in range(start, min(position + size + 2 * _PAGE_BYTES, file.size()), _PAGE_BYTES):
            try:
                pages.append(file.pread(_PAGE_BYTES, page))
            except OSError:
                pages.append(_UNREADABLE_FILLER * _PAGE_BYTES)
                if (failures := failures + 1) > UNREADABLE_PAGES_MAX:
                    raise
        if failures in (0, len(pages)):
            raise
        return b"".join(pages)[position - start : position - start + size]


def walk_headers(
    file: VfsFile, position: int, end: int, window_size: int = LARGE_READ_BYTES
) -> Iterator[LocatedHeader]:
    """Yield (position, header) of each batch from `position` up to `end`, without a CRC check.

    Raises DecodeError where no batch begins, or where a batch reaches beyond `end`.
    """
    window = b""
    window_start = position
    while position < end:
        if position - window_start + HEADER_SIZE > len(window):
            size = min(window_size, end - position)
            window = file.pread(size, position)
            window_start = position
        header = read_header(window, position - window_start)
        if header.size > end - position:
            raise DecodeError(f"the batch at byte {position} of {file.path} is torn")
        yield position, header
        position += header.size


def last_header(batches: memoryview) -> BatchHeader:
    """Return the header of the last batch. `batches` must hold one or more whole batches."""
    position = last = 0
    while position < len(batches):
        last = position
        (length,) = _BATCH_LENGTH_STRUCT.unpack_from(batches, position)
        position += length + LENGTH_OVERHEAD
    return read_header(batches, last)
