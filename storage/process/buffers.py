"""Allocates buffers whose batches reach a log without being copied, and tunes glibc's allocator."""

from __future__ import annotations

import ctypes
import mmap
from typing import Final

_HEAP_BLOCK_BYTES_MAX: Final = 8 * 1024 * 1024
_M_ARENA_MAX: Final = -8  # malloc.h of glibc


class _HeapBuffer(bytearray):
    """A buffer on the heap. `retain_or_copy` recognizes this type as one that is never reused."""

    __slots__ = ()


class _MappedBuffer(mmap.mmap):
    """A mapped buffer whose content does not change.

    The kernel clears each page at its first use.
    """

    __slots__ = ()


def single_use_buffer(size: int) -> memoryview:
    """Return a buffer of `size` bytes, which the caller overwrites once.

    A log may keep a batch in the buffer. A bytearray is filled with zeros at once, which blocks the
    event loop for up to 1 ms per MB. A very large buffer is therefore mapped. A smaller one is
    cheaper on the heap, whose pages are reused.
    """
    if size <= _HEAP_BLOCK_BYTES_MAX:
        return memoryview(_HeapBuffer(size))
    return memoryview(_MappedBuffer(-1, size, flags=mmap.MAP_PRIVATE))


def use_single_malloc_arena() -> None:
    """Let all threads use glibc's main heap. Call this before the first thread starts.

    By default, threads get up to eight heaps for each core (mallopt(3), M_ARENA_MAX). Each of them
    keeps freed memory at its end, and `return_freed_memory` shortens only the main heap.
    """
    libc = ctypes.CDLL(None)
    if hasattr(libc, "gnu_get_libc_version"):
        libc.mallopt(_M_ARENA_MAX, 1)


def let_malloc_keep_freed_memory() -> None:
    """Let glibc keep up to 16 MiB of a heap's freed memory. Other allocators ignore this.

    glibc keeps twice the largest block that was ever freed (mallopt(3), M_MMAP_THRESHOLD). This
    function therefore allocates and frees one block of 8 MiB. Otherwise glibc would keep less
    memory than the batches that wait for a write need, and the kernel would have to clear new pages
    for most batches.
    """
    bytes(_HEAP_BLOCK_BYTES_MAX)  # unlike a bytearray, it touches no page


def return_freed_memory() -> None:
    """Let glibc return the free pages inside its heaps to the system. This may take long."""
    if (trim := getattr(ctypes.CDLL(None), "malloc_trim", None)) is not None:
        trim(ctypes.c_size_t(0))


def retain_or_copy(batch: memoryview) -> bytes | memoryview:
    """Return a borrowed batch in a form that the caller may keep.

    The batch is copied, unless it fills most of a buffer from `single_use_buffer`.
    """
    buffer = batch.obj
    if isinstance(buffer, (_HeapBuffer, _MappedBuffer)) and 8 * len(batch) >= 7 * len(buffer):
        return batch
    return batch.tobytes()
