"""Reads that never wait for the disk, and writes that bypass the page cache.

The event loop must not wait for the disk, but a look-up in a log reads indexes and batch headers in
many places. `run_from_page_cache` runs such a look-up, and ends it with `NotCached` at the first
read that would wait. A thread then loads those bytes, and the look-up starts again
(storage/lookups.py).

If the operating system has no non-blocking file reads, all data is treated as cached.
"""

from __future__ import annotations

import contextlib
import io
import os
import threading
from collections.abc import Callable, Iterator
from typing import Final

from ottla.core.system.operating_system import read_without_waiting, write_directly
from storage.vfs.interface import Buffer, VfsFile, pwrite_all

_SCRATCH_BUFFER: Final = memoryview(
    bytearray(64 << 10)
)  # small, so that it stays in the CPU's cache
_BUFFERS_MAX: Final = 256  # of one system call
_read_into = read_without_waiting


class NotCached(Exception):
    """A read inside `run_from_page_cache` would wait for these bytes. The disk has not failed."""

    def __init__(self, file: VfsFile, position: int, size: int) -> None:
        super().__init__(f"{size} bytes at byte {position} of {file.path} are not cached")
        self.file = file
        self.position = position
        self.size = size


class _ThreadState(threading.local):
    may_wait = True


thread_state: Final = _ThreadState()


def run_from_page_cache[T](look_up: Callable[[], T]) -> T:
    """Run `look_up` with reads from the page cache alone, and return its result.

    Raises NotCached at the first read that would wait, so `look_up` must tolerate being aborted at
    any read.
    """
    could_wait, thread_state.may_wait = thread_state.may_wait, False
    try:
        return look_up()
    finally:
        thread_state.may_wait = could_wait


@contextlib.contextmanager
def allow_disk_reads() -> Iterator[None]:
    """Suspend `run_from_page_cache` for work that must not end halfway."""
    could_wait, thread_state.may_wait = thread_state.may_wait, True
    try:
        yield
    finally:
        thread_state.may_wait = could_wait


def read_if_cached(descriptor: int, position: int, size: int) -> bytes | None:
    """Return the bytes, or fewer at the end of the file.

    Returns None if the read would wait for the disk.
    """
    data = bytearray(size)
    count = _read_into(descriptor, (data,), position)
    if count == size:
        return bytes(data)
    if count is None or not is_cached(descriptor, position, size):
        return None
    return os.pread(descriptor, size, position)


def is_cached(descriptor: int, position: int, size: int = 1) -> bool:
    """Whether `size` bytes, or those up to the end of the file, can be read without waiting.

    This reads all of them, because the kernel drops pages in any order.
    """
    end = position + size
    while position < end:
        whole, rest = divmod(
            min(end - position, _BUFFERS_MAX * len(_SCRATCH_BUFFER)), len(_SCRATCH_BUFFER)
        )
        count = _read_into(
            descriptor, [_SCRATCH_BUFFER] * whole + [_SCRATCH_BUFFER[:rest]], position
        )
        if not count:
            return count is not None
        position += count
    return True


def read_cached_into(file: VfsFile, target: memoryview, position: int) -> int:
    """Fill `target` as far as the page cache has the bytes, and return the number of bytes read."""
    try:
        return _read_into(file.fileno(), (target,), position) or 0
    except io.UnsupportedOperation:  # a file in memory
        return 0


def read_into(file: VfsFile, target: memoryview, position: int) -> int:
    """Fill `target`, and return the number of bytes. It is smaller if the file ends. Blocks."""
    count = 0
    with contextlib.suppress(io.UnsupportedOperation):  # a file in memory
        count = os.preadv(file.fileno(), [target], position)
    rest = file.pread(len(target) - count, position + count) if count < len(target) else b""
    target[count : count + len(rest)] = rest
    return count + len(rest)


def write_bypassing_cache(file: VfsFile, data: Buffer, position: int) -> None:
    """Write bytes that nobody reads soon, so that they displace no log in the page cache.

    A direct write needs `data` and `position` to be aligned. Unaligned bytes are written through
    the page cache.
    """
    rest = memoryview(data)
    with contextlib.suppress(io.UnsupportedOperation):
        count = write_directly(file.fileno(), rest, position)
        rest, position = rest[count:], position + count
    pwrite_all(file, rest, position)
