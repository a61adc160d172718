"""Scrubs a log: reads it from the disk to find damage, one *piece* (a range of batches) at a time.

Reads bypass the page cache, which can hide damage on the disk. A segment is *detached* if the
broker has its file open, but that file was deleted or replaced on the disk.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
from collections.abc import Callable
from functools import partial
from typing import Final, NamedTuple, cast

from ottla.core.errors import ProtocolError
from storage import names
from storage.damage.examining import check_segment_range
from storage.directories import marks
from storage.log.log import Log
from storage.process.threads import ThreadRunner
from storage.repair.ranges import read_damaged_bytes, repair
from storage.repair.removed_files import is_file_unlinked_or_replaced, restore_unlinked_file
from storage.segments.segment import Segment
from storage.vfs import VfsFile, read_uncached

PAGE_CACHE_REPAIR_BYTES_MAX: Final = 4 << 20
"""The largest damaged range that is repaired from the page cache."""


class ScrubbedPiece(NamedTuple):
    next_offset: int
    """The offset at which to continue. It has not advanced if the log changed during the read."""
    checked_bytes: int
    read_bytes: int


async def scrub_piece(
    log: Log,
    offset: int,
    piece_bytes: int,
    in_thread: ThreadRunner,
) -> ScrubbedPiece:
    """Check about `piece_bytes` from `offset` on, and record any damage in the log.

    Raises KAFKA_STORAGE_ERROR.
    """
    damage_count = log.directory.damage_count
    read_sizes: list[int] = []

    def reopen(file: VfsFile) -> VfsFile:
        return cast(VfsFile, _UncachedFile(file, piece_bytes, read_sizes))

    next_offset, size = await check_segment_range(log, offset, piece_bytes, reopen, in_thread)
    if log.directory.damage_count > damage_count:
        await _repair_from_page_cache(log, offset, next_offset)
        await log.flush_in_thread()  # saves a rebuilt index before the pass ends
    return ScrubbedPiece(next_offset, size, sum(read_sizes))


async def repair_log_folder_files(
    log: Log, is_ours: Callable[[], bool], in_thread: ThreadRunner
) -> list[str]:
    """Rewrite a log's damaged metadata files, and the files of its detached segments.

    Returns their paths. `is_ours` blocks, and returns whether the folder may still be written.
    Raises OSError.
    """
    damaged, detached = await in_thread(partial(_check_folder, log, is_ours))
    if damaged and log.health.usable:
        log.queue_file_change(log.recorder.commit)
    written = [segment for segment in detached if await restore_unlinked_file(log, segment)]
    return [*damaged, *(segment.file_path(names.LOG_SUFFIX) for segment in written)]


def _check_folder(log: Log, is_ours: Callable[[], bool]) -> tuple[list[str], list[Segment]]:
    """Return the damaged metadata files and the detached segments.

    The file with the topic id is repaired at once.
    """
    path = os.path.join(log.folder, names.PARTITION_METADATA)
    content = marks.partition_metadata_text(log.topic_id)
    damaged = [path] if marks.repair(log.vfs, path, content, is_ours) else []
    damaged += log.recorder.find_damaged() if is_ours() else []
    detached = [
        segment for segment in [*log.segments] if is_file_unlinked_or_replaced(log.vfs, segment)
    ]
    return damaged, detached if detached and is_ours() else []


async def _repair_from_page_cache(log: Log, offset: int, end_offset: int) -> None:
    """Repair damage from the page cache, which may still have the intact bytes."""
    for damage in [
        marked for marked in log.damage.ranges if offset < marked.end_offset <= end_offset
    ]:
        if 0 < damage.size <= PAGE_CACHE_REPAIR_BYTES_MAX:
            file = log.segment_at(damage.base_offset).batches().file
            cached = await read_damaged_bytes(log, damage, damage.size)
            if len(cached) != damage.size:
                continue
            stored = await asyncio.to_thread(read_uncached, file, damage.size, damage.position)
            if cached != stored and damage in log.damage.ranges:
                with contextlib.suppress(ProtocolError):  # the cached bytes are damaged too
                    await repair(log, damage.base_offset, damage.end_offset, cached)


class _UncachedFile:
    """Wraps a `VfsFile` for the check of one piece, so that reads bypass the page cache.

    The kernel does no read-ahead for such direct reads, so the first read fetches the whole piece.
    It fetches a quarter more, because the check begins at an index entry before the piece, and
    reads beyond the piece's last batch.
    """

    def __init__(self, file: VfsFile, piece_bytes: int, sizes: list[int]) -> None:
        self.path = file.path
        self.size = file.size
        self._file = file
        self._piece_bytes = piece_bytes
        self._sizes = sizes  # receives the size of each read from the disk
        self._position, self._data = 0, b""

    def pread(self, size: int, position: int) -> bytes:
        if not 0 <= position - self._position <= len(self._data) - size:
            # A later or a large read, such as one of whole checksum blocks, needs no read-ahead.
            is_whole = self._data or size > self._piece_bytes * 3 // 4
            read_size = size if is_whole else max(size, self._piece_bytes * 5 // 4)
            self._position, self._data = position, read_uncached(self._file, read_size, position)
            self._sizes.append(len(self._data))
        start = position - self._position
        return self._data[start : start + size]
