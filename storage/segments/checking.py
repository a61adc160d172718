"""Checks a slice of a log piece by piece, without keeping its bytes or waiting for the disk.

A fetch checks its slices before it responds, and then sends them from the page cache. So a response
that waits for its client uses no memory. Batches may be sent for `SKIP_CRC_AFTER_APPEND_MS` after
their check or their append. If sending takes longer, the sender checks the unsent rest again
(broker/api/network/transfer.py).

A *slice* is a byte range of a segment's file that contains whole batches. A *piece* is the part of
a slice that is checked in one step. A *block* is about 32 KiB of a segment's batches, with one
checksum. Whole blocks are checked by that checksum, and other bytes batch by batch.
"""

from __future__ import annotations

import asyncio
import contextlib
import mmap
from functools import cache
from typing import Final

from ottla.core.system.operating_system import read_ahead
from ottla.record.batch import HEADER_SIZE, LENGTH_OVERHEAD
from storage.errors import DamagedBatch
from storage.names import path_without_cleaned_suffix
from storage.process.slicing import STEPS_BEFORE_FIRST_PAUSE, WorkTooLong, current_work, pause, wait
from storage.process.threads import reader_pool
from storage.segments.scan import read_filling_bad_pages
from storage.segments.slices import SKIP_CRC_AFTER_APPEND_MS, LogSlice
from storage.vfs import Buffer, NotCached, read_cached_into, run_from_page_cache

PIECE_BYTES: Final = 128 * 1024
"""The largest size of a piece, unless one batch is larger. Checking a piece of the smallest batches
takes about 2 ms.
"""
ON_LOOP_CHECK_BYTES_MAX: Final = 2 * 1024 * 1024
"""A larger piece is checked by a thread."""
ASSUME_CACHED_FOR_MS: Final = 100
"""How long after a check the page cache is assumed to have the bytes."""
_READ_AHEAD_BYTES: Final = 2 * 1024 * 1024


class CheckedSlice(LogSlice):
    """A slice of a log whose check began at `checked_ms`."""

    __slots__ = ("_checked_ms",)

    def __init__(self, log_slice: LogSlice, checked_ms: int) -> None:
        super().__init__(
            log_slice.file,
            log_slice.position,
            log_slice.size,
            log_slice.base_offset,
            log_slice.end_offset,
        )
        self.origin, self.epochs, self._checked_ms = log_slice.origin, log_slice.epochs, checked_ms
        self.ends_segment, self.first_batch = log_slice.ends_segment, log_slice.first_batch
        self.blocks = log_slice.blocks

    @property
    def is_fresh(self) -> bool:
        """Whether the check is so recent that the batches may be sent without another."""
        return _now_ms(self) - self._checked_ms <= SKIP_CRC_AFTER_APPEND_MS

    @property
    def is_cached(self) -> bool:
        return _now_ms(self) - self._checked_ms <= ASSUME_CACHED_FOR_MS


def needs_crc_check(records: object) -> bool:
    """Whether `records` are in a log's file, and were neither appended nor checked just now."""
    return isinstance(records, LogSlice) and records.origin is not None and not records.is_fresh


class SliceCrcChecker:
    """The check of one slice. The methods raise DamagedBatch, and report the damage to the log."""

    __slots__ = ("_end", "_offset", "_slice", "began_ms", "checked_bytes", "piece_bytes")

    def __init__(self, log_slice: LogSlice, size: int | None = None) -> None:
        """With `size`, only the batches that begin within so many bytes are checked."""
        self.began_ms = _now_ms(log_slice)
        self.checked_bytes = 0
        self._slice = log_slice
        self._end = log_slice.size if size is None else min(size, log_slice.size)
        self._offset = log_slice.base_offset
        self.piece_bytes = self._end if self._end <= PIECE_BYTES else HEADER_SIZE
        """The size of the next piece. A large slice begins with its first header alone."""

    @property
    def is_done(self) -> bool:
        return self.checked_bytes >= self._end

    def add(self, piece: Buffer) -> memoryview:
        """Check the next piece, and return its whole batches."""
        log_slice, start, view = self._slice, self.checked_bytes, memoryview(piece)
        end, self._offset = log_slice.check(view, start, self._offset)
        if len(view) < self.piece_bytes:
            if log_slice.origin is not None:
                log_slice.origin.report(log_slice.base_offset, log_slice.end_offset)
            raise DamagedBatch(
                f"{path_without_cleaned_suffix(log_slice.file.path)} is cut short at offset "
                f"{self._offset}"
            )
        # Choose the size of the next piece: whole batches plus the following header, which gives
        # the next batch size. If all batches have the same size, only that header is read twice.
        size = min(PIECE_BYTES, self._end - end)
        if size == PIECE_BYTES and (aligned := self._block_aligned_size(end)) > 0:
            size = aligned
        elif len(rest := view[end - start :]) >= HEADER_SIZE:
            batch_bytes = int.from_bytes(rest[8:LENGTH_OVERHEAD]) + LENGTH_OVERHEAD
            size = max(size // batch_bytes, 1) * batch_bytes
        self.checked_bytes, self.piece_bytes = end, min(size + HEADER_SIZE, log_slice.size - end)
        return view[: end - start]

    def _block_aligned_size(self, start: int) -> int:
        """Return the size of a piece from `start` on that ends with a block, or at most 0 if there
        is none.
        """
        position, blocks = self._slice.position + start, self._slice.blocks
        return 0 if blocks is None else blocks.floor(position + PIECE_BYTES).position - position

    def check_cached_piece(self) -> memoryview | None:
        """Check the next piece from the page cache, on the event loop, and return its whole
        batches.

        Returns None if the piece needs a thread. The next call overwrites the result.
        """
        if self.piece_bytes > ON_LOOP_CHECK_BYTES_MAX:
            return None
        file, piece = self._slice.file, _scratch_buffer()[: self.piece_bytes]
        try:
            count = read_cached_into(file, piece, self._slice.position + self.checked_bytes)
        except OSError:
            return None  # the thread distinguishes bad sectors from a failed disk
        try:
            if count < len(piece):
                return run_from_page_cache(self.read_and_check_piece)
            run_from_page_cache(self._check_file)
            return self.add(piece)
        except NotCached:
            return None

    def read_and_check_piece(self) -> memoryview:
        """Read and check the next piece, and return its whole batches.

        Blocks, or raises NotCached inside `run_from_page_cache`.
        """
        file, position = self._slice.file, self._slice.position + self.checked_bytes
        self._check_file()
        return self.add(read_filling_bad_pages(file, self.piece_bytes, position))

    def _check_file(self) -> None:
        """Before the first piece, let the slice check its file."""
        if not self.checked_bytes:
            self._slice.check_file()

    def load(self) -> None:
        """Check a piece in a thread, and ask the kernel for the following ones."""
        log_slice = self._slice
        size = min(self._end - self.checked_bytes, _READ_AHEAD_BYTES)
        with contextlib.suppress(OSError):
            read_ahead(log_slice.fileno(), log_slice.position + self.checked_bytes, size)
        self.read_and_check_piece()


def check_slice(log_slice: LogSlice) -> CheckedSlice:
    """Check a slice, and let the event loop run between pieces. Raises DamagedBatch and OSError.

    A piece that is large or not in the page cache is read by a thread. Only a caller that runs as a
    `Work` (synchronous code that can be paused) can wait for that thread. For any other caller,
    this raises WorkTooLong.
    """
    check = SliceCrcChecker(log_slice)
    while not check.is_done:
        pause(STEPS_BEFORE_FIRST_PAUSE)
        if check.check_cached_piece() is None:
            if current_work() is None:
                raise WorkTooLong
            wait(asyncio.get_running_loop().run_in_executor(reader_pool, check.load))
    return CheckedSlice(log_slice, check.began_ms)


def _now_ms(log_slice: LogSlice) -> int:
    return 0 if log_slice.origin is None else log_slice.origin.clock.now_ms()


@cache
def _scratch_buffer() -> memoryview:
    """Return the shared buffer for checks on the event loop. Only the pages that are written use
    memory.
    """
    return memoryview(mmap.mmap(-1, ON_LOOP_CHECK_BYTES_MAX, mmap.MAP_PRIVATE))
