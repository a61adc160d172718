"""Direct reads from the disk, which neither use the page cache nor add to it.

A cached page hides damage on the disk until the kernel drops the page. Not every file system has
direct reads.
"""

from __future__ import annotations

import errno
import io
import mmap
import os
from contextlib import closing
from typing import Final

from ottla.core.system.operating_system import (
    DIRECT_BYTES,
    open_for_direct_reads,
    prefer_huge_pages,
)
from storage.vfs.interface import OpenMode, Vfs, VfsFile

UNREADABLE_PAGES_MAX: Final = 16
"""The most unreadable pages in one read. With more, the whole disk counts as failed."""


def read_uncached(file: VfsFile, size: int, position: int) -> bytes:
    """Read like `read_directly`, or through the page cache if direct reads are unavailable."""
    stored = read_directly(file, size, position)
    return file.pread(size, position) if stored is None else stored


def read_directly(
    file: VfsFile, size: int, position: int, *, unreadable_pages_max: int = UNREADABLE_PAGES_MAX
) -> bytes | None:
    """Read from the disk, bypassing the page cache. Returns None if that is not possible. Blocks.

    The kernel first writes the range's dirty pages to the disk. A page that the disk cannot read is
    returned as zeros, so that it fails its checksum like any other damage. With more than
    `unreadable_pages_max` such pages, this raises OSError.
    """
    if not size:
        return b""
    try:
        descriptor = open_for_direct_reads(file.fileno(), file.path)
    except io.UnsupportedOperation:  # a file in memory, which may simulate a disk
        read = getattr(file, "pread_directly", None)
        return read(size, position) if read else None
    if descriptor is None:
        return None
    try:
        skipped = position % DIRECT_BYTES
        size = max(0, min(size, file.size() - position))
        pages = _read_pages(descriptor, skipped + size, position - skipped, unreadable_pages_max)
        return bytes(pages[skipped:])
    except OSError as error:
        if error.errno != errno.EINVAL:  # the file system needs another alignment
            raise
        return None
    finally:
        os.close(descriptor)


def read_file_uncached(vfs: Vfs, path: str) -> bytes:
    """Return the whole content of a small file."""
    with closing(vfs.open(path, OpenMode.READ)) as file:
        return read_uncached(file, file.size(), 0)


def _read_pages(descriptor: int, size: int, position: int, unreadable_pages_max: int) -> memoryview:
    """Read directly from an aligned position. After a read error, continue page by page."""
    # A mapping is aligned, as a direct read requires.
    memory = mmap.mmap(-1, size + -size % DIRECT_BYTES or DIRECT_BYTES, mmap.MAP_PRIVATE)
    prefer_huge_pages(memory)
    pages = memoryview(memory)
    filled_bytes = unreadable_pages = 0
    step = len(pages)
    while filled_bytes < size and not filled_bytes % DIRECT_BYTES:
        try:
            count = os.preadv(
                descriptor, [pages[filled_bytes : filled_bytes + step]], position + filled_bytes
            )
        except OSError as error:
            if error.errno != errno.EIO or unreadable_pages == unreadable_pages_max:
                raise
            if step > DIRECT_BYTES:
                step = DIRECT_BYTES
                continue
            unreadable_pages += 1
            count = step
            pages[filled_bytes : filled_bytes + step] = bytes(step)
        if not count:
            break
        filled_bytes += count
    return pages[: min(filled_bytes, size)]
