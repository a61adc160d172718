"""Reads log data for followers in threads, so that the event loop never waits for the disk.

Only data outside the page cache needs a thread. The thread also prefetches the bytes after the
requested range, because the leader will scan them to find the next batches.
"""

from __future__ import annotations

import asyncio
import contextlib
import io
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import NamedTuple, Protocol

from ottla.core.system.operating_system import read_ahead
from storage.vfs import Buffer, is_cached
lazy from storage.segments.slices import LogSlice

THREADS = 2
READ_AHEAD_BYTES = 2 * 1024 * 1024


class CheckedBatches(NamedTuple):
    """Whole batches that were read from the log and checked, and the offset after them."""

    batches: list[Buffer]
    next_offset: int


ReadCallback = Callable[[CheckedBatches | OSError], None]


def read_and_verify_batches(found: LogSlice) -> CheckedBatches:
    """Read the batches of a slice and check them. Raises DamagedBatch or OSError."""
    data, next_offset = found.read_with_next_offset()
    return CheckedBatches([data], next_offset)


class SliceReader(Protocol):
    """Reads byte ranges of segment files (LogSlice) that the leader needs for a follower."""

    def is_cached(self, found: LogSlice) -> bool: ...

    def read(self, found: LogSlice, done: ReadCallback) -> None:
        """Read in the background, then call `done` on the loop with the bytes or the error."""
        ...


class ThreadedSliceReader:
    """A SliceReader whose threads start on demand."""

    def __init__(self) -> None:
        self._executor = ThreadPoolExecutor(THREADS, "catch-up")
        self._closed = False

    def is_cached(self, found: LogSlice) -> bool:
        try:
            return is_cached(found.fileno(), found.position, found.size)
        except io.UnsupportedOperation:
            return True  # a file in memory
        except OSError:
            return False  # `read` will report the error

    def read(self, found: LogSlice, done: ReadCallback) -> None:
        """Read in a thread. After `close` this does nothing, since the streams are ending."""
        if self._closed:
            return
        reading = asyncio.get_running_loop().run_in_executor(self._executor, _read, found)
        reading.add_done_callback(lambda read: None if read.cancelled() else done(read.result()))

    def close(self) -> None:
        self._closed = True
        self._executor.shutdown(wait=False, cancel_futures=True)


def _read(found: LogSlice) -> CheckedBatches | OSError:
    try:
        checked_batches = read_and_verify_batches(found)
    except OSError as error:
        return error
    with contextlib.suppress(OSError):  # the file may be closed by now
        read_ahead(found.fileno(), found.position + found.size, READ_AHEAD_BYTES)
    return checked_batches
