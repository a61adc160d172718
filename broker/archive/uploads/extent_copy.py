"""Copies batches from a log into an upload buffer, in steps so small that no producer is delayed.

An *extent* is a range of one partition's batches that is stored together in the archive. The copy
runs inside a `Work`, which runs a plain function in slices on the event loop. There, `pause` lets
other tasks run, and `wait` awaits a coroutine.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable, Iterable
from typing import Final

from crc32c import crc32c

from ottla.core.clock import Clock
from storage.process.slicing import STEPS_BEFORE_FIRST_PAUSE, pause, wait
from storage.segments.checking import SliceCrcChecker
from storage.segments.slices import BufferFillingSlice, LogSlice
from storage.vfs import read_cached_into
lazy from broker.replication.leader.cold_reads import SliceReader

STEP_BYTES: Final = 128 * 1024
"""A slow upload pauses after this many bytes. Copying a whole extent at once would delay producers
by 15 ms.
"""
UNTHROTTLED_STEPS_PER_COPY: Final = 4
"""How many steps an upload without pauses copies at once. They still fit into the CPU's cache."""
PAUSE_MS_MIN: Final = 2
PAUSE_MS_MAX: Final = 20


class UploadThrottle:
    """Spreads the work of an upload over `slow_ms`.

    There are no pauses after that time, and none if a pause would be shorter than PAUSE_MS_MIN.
    """

    def __init__(self, clock: Clock, slow_ms: int) -> None:
        self._clock = clock
        self._slow_ms = slow_ms
        self._ends_ms = clock.now_ms() + slow_ms
        self._pause_ms = 0
        self._bytes = 0

    def expect(self, size: int) -> None:
        """Choose the length of the pauses for an upload of about `size` bytes."""
        self._pause_ms = min(self._slow_ms // (size // STEP_BYTES + 1), PAUSE_MS_MAX)
        if self._pause_ms < PAUSE_MS_MIN:
            self.end()

    @property
    def is_throttling(self) -> bool:
        return self._clock.now_ms() < self._ends_ms

    def end(self) -> None:
        self._ends_ms = self._clock.now_ms()

    def after(self, size: int) -> float:
        """Return the seconds to pause after copying `size` more bytes. The result is usually 0."""
        before, self._bytes = self._bytes, self._bytes + size
        steps = self._bytes // STEP_BYTES - before // STEP_BYTES
        return steps * self._pause_ms / 1000 if steps and self.is_throttling else 0


class VerifyingExtentCopier:
    """Fills `target` with the bytes of `slices`, and verifies their checksums.

    Each step is verified while it is still in the CPU's cache. The event loop copies what is in the
    page cache, and a thread of `reader` copies the rest.

    `check_leader` runs after each read, and raises if the log may have been truncated. A read from
    a truncated log can return other bytes, which must not be reported as disk damage.
    """

    def __init__(
        self,
        slices: Iterable[LogSlice],
        target: memoryview,
        reader: SliceReader,
        pauses: UploadThrottle,
        check_leader: Callable[[], object],
    ) -> None:
        self.offset = 0
        """The base offset of the slice that is being copied."""
        self._slices = slices
        self._target = target
        self._reader = reader
        self._pauses = pauses
        self._check_leader = check_leader

    def run(self) -> int:
        """Copy the slices, and return the CRC of `target`. Call this method only inside a `Work`.

        Raises DamagedBatch and OSError.
        """
        position = crc = 0
        for log_slice in self._slices:
            self.offset = log_slice.base_offset
            crc = self._copy(log_slice, self._target[position : position + log_slice.size], crc)
            position += log_slice.size
        return crc

    def _copy(self, log_slice: LogSlice, target: memoryview, crc: int) -> int:
        # `SliceCrcChecker` verifies the slice in pieces. `read_end` is the number of bytes read so
        # far, and each step covers the bytes from `start` to `end`.
        check, read_end, end = SliceCrcChecker(log_slice), 0, 0
        while (start := end) < len(target):
            end = start + STEP_BYTES * (
                1 if self._pauses.is_throttling else UNTHROTTLED_STEPS_PER_COPY
            )
            if start == read_end:
                read_end += self._read(log_slice, target[start:], start, end - start)
                self._check_leader()
            end = min(end, read_end)
            crc = crc32c(target[start:end], crc, gil_release_mode=0)
            while not check.is_done and check.checked_bytes + check.piece_bytes <= end:
                check.add(target[check.checked_bytes :][: check.piece_bytes])
                pause(STEPS_BEFORE_FIRST_PAUSE)
            if seconds := self._pauses.after(end - start):
                wait(asyncio.sleep(seconds))
            else:
                pause(STEPS_BEFORE_FIRST_PAUSE)
        return crc

    def _read(self, log_slice: LogSlice, rest: memoryview, start: int, size: int) -> int:
        """Read up to `size` bytes from the page cache, or else all of `rest` in a thread.

        Returns the number of bytes that were read.
        """
        with contextlib.suppress(OSError):
            if count := read_cached_into(log_slice.file, rest[:size], log_slice.position + start):
                return count
        try:
            wait(self._read_in_thread(BufferFillingSlice(log_slice, rest, start)))
        except OSError:
            wait(self._read_in_thread(log_slice))  # reports a short file or a bad sector as damage
            raise
        return len(rest)

    async def _read_in_thread(self, log_slice: LogSlice) -> None:
        read: asyncio.Future[object] = asyncio.get_running_loop().create_future()
        self._reader.read(
            log_slice, lambda outcome: None if read.done() else read.set_result(outcome)
        )
        if isinstance(outcome := await read, OSError):
            raise outcome
