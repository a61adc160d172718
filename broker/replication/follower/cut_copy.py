"""Saves the end of a damaged log to files for the operator, before a follower truncates the log.

A leader resigns if records that are not yet committed are damaged on its disk
(leader/uncommitted_damage.py). As a follower, it then truncates records that may have been
acknowledged with acks=1. Each damaged range and each run of intact batches goes into a `.cut` file
of its own, so that `ottla log replay` can read the intact batches.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Iterator
from itertools import pairwise
from typing import NamedTuple

from ottla.core.errors import DecodeError
from storage.names import CUT_SUFFIX
from storage.segments.cut_files import RemovedBytesSaver, SavedTailFile
from storage.segments.locating import batch_boundary_at_offset
lazy from storage.log.log import Log
lazy from storage.vfs import VfsFile

logger = logging.getLogger(__name__)


class _FileRange(NamedTuple):
    """The bytes [`start`, `end`) of a segment's file. `offset` is the first offset in them."""

    file: VfsFile
    start: int
    end: int
    offset: int


class TruncationBackup:
    """Copies the end of one replica's log. It uses a thread, since that end can be long."""

    __slots__ = ("_cut", "_task")

    def __init__(self) -> None:
        self._task: asyncio.Task[None] | None = None
        self._cut: tuple[int, int, int] | None = None
        """What the task copies: (first offset, log end offset, the log's count of truncations)."""

    def is_ready(self, log: Log, offset: int) -> bool:
        """Whether `log` may be truncated to `offset` now. If not, ask again later.

        A copy that fails, or has no room, does not prevent the truncation: the replica must follow
        its leader again, and a full disk needs the space.
        """
        if self._task is not None and not self._task.done():
            return False
        cut = (offset, log.log_end_offset, log.truncations)
        if cut == self._cut or not any(damage.end_offset > offset for damage in log.damage.ranges):
            return True
        self._cut, self._task = (
            cut,
            asyncio.get_running_loop().create_task(_save_truncated_bytes(log, offset)),
        )
        return False


async def _save_truncated_bytes(log: Log, offset: int) -> None:
    def copy() -> list[SavedTailFile]:
        keeper = RemovedBytesSaver(log.vfs, log.folder, timestamp_ms, log.vfs.listdir(log.folder))
        for piece in pieces:
            keeper.copy(*piece, CUT_SUFFIX)
        return keeper.files

    timestamp_ms, name = log.clock.timestamp_ms(), f"{log.topic}-{log.partition}"
    try:
        pieces = [*_truncated_ranges(log, offset)]
        if sum(piece.end - piece.start for piece in pieces) > log.directory.free_space.left:
            raise OSError("the disk has no room for them")
        log.cut_files = await asyncio.to_thread(copy)
    except (OSError, DecodeError) as error:
        loss = f"{name}: the records from offset {offset} on are not kept: {error}"
        logger.error("%s", loss)
        log.directory.losses.note(loss, log.clock.now_ms())


def _truncated_ranges(log: Log, offset: int) -> Iterator[_FileRange]:
    """Yield the bytes that a truncation to `offset` removes, split at the edges of
    damaged ranges."""
    for segment in log.segments:
        if segment.next_offset <= offset or not segment.size:
            continue
        start, first = batch_boundary_at_offset(segment, max(offset, segment.base_offset))
        edges = {start: first, segment.size: segment.next_offset}
        for damage in segment.damage:
            if damage.position >= start:
                edges[damage.position] = damage.base_offset
                edges[damage.position + damage.size] = damage.end_offset
        for position, end in pairwise(sorted(edges)):
            yield _FileRange(segment.batches().file, position, end, edges[position])
