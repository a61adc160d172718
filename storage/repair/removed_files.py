"""Saves what is left of a log whose files somebody removed while it is open.

A removed file stays readable until its descriptor is closed, and appends to it succeed. Without a
check, the broker would acknowledge records that its next start cannot find. So the broker checks
that the active segment's file exists. If it does not, the broker copies the open segments back to
their paths, and treats the log as damaged. If another replica leads, the log is copied again.
Otherwise the next start opens the log, in which the segments that were not open are damaged ranges.

An open file is *detached* if its path was removed or refers to another file. The *scrub*, a
periodic read of all logs, finds the detached files of the other segments. It copies them back while
the log keeps serving. Housekeeping does the same for removed files, once a minute and at a clean
stop. Until then a segment does not close its removed file.
"""

from __future__ import annotations

import asyncio
import contextlib
import io
import logging
import os
from collections.abc import Iterable, Mapping

from ottla.core.errors import DecodeError, ProtocolError
from storage import names
from storage.directories import marks
from storage.log.log import Log
from storage.repair.ranges import rewrite
from storage.segments.cut_files import RemovedBytesSaver, copy_bytes
from storage.segments.indexing import rebuild_indexes
from storage.segments.segment import Segment
from storage.vfs import OpenMode, Vfs, VfsFile, is_missing, replace_file, write_all

logger = logging.getLogger(__name__)

CHUNK_BYTES = 1 << 20


def is_active_file_removed(vfs: Vfs, log: Log) -> bool:
    """Whether the file of the active segment is gone.

    In a thread the result can be wrong, because a truncation renames files.
    """
    try:
        active = log.active_segment
        return (
            log.health.usable
            and active.files.is_created
            and is_missing(vfs, active.file_path(names.LOG_SUFFIX))
        )
    except OSError:
        return False


def logs_with_removed_active_file(vfs: Vfs, logs: Iterable[Log]) -> list[Log]:
    """Return the logs whose active segment's file is gone."""
    return [log for log in logs if is_active_file_removed(vfs, log)]


def find_removed_by_path(vfs: Vfs, paths: Mapping[Log, str]) -> list[Log]:
    """Return the logs whose active file is removed, faster than `logs_with_removed_active_file`
    does.

    `paths` has the recent path of each log's active file.
    """
    try:
        return logs_with_removed_active_file(
            vfs, [log for log, path in paths.items() if not vfs.exists(path)]
        )
    except OSError:
        return logs_with_removed_active_file(vfs, paths)


def find_removed_rolled_segments(logs: Iterable[Log]) -> list[tuple[Log, Segment]]:
    """Return the open rolled segments of usable logs whose file seems to be removed. Blocks."""
    return [
        (log, segment)
        for log in logs
        if log.health.usable
        for segment in log.segment_list.find_open_without_path()
    ]


async def restore_removed_rolled_segment(log: Log, segment: Segment) -> None:
    """Write a removed file again while its log serves. After a failure the file stays open."""
    path = segment.file_path(names.LOG_SUFFIX)
    try:
        if log.health.usable and not segment.removed and await restore_unlinked_file(log, segment):
            logger.error("somebody removed %s, which was still open and is written again", path)
    except (DecodeError, OSError, ProtocolError) as error:
        logger.error("somebody removed %s, which cannot be written again: %s", path, error)


def rescue_rolled_segments_at_stop(logs: Iterable[Log]) -> None:
    """Write the removed files of open rolled segments again, before the logs close. Blocks."""
    for log in dict.fromkeys(log for log, _ in find_removed_rolled_segments(logs)):
        with contextlib.suppress(ProtocolError):  # the log is offline, and has reported why
            log.write_queued()  # a queued rename must not pass for a removal
            if find_removed_rolled_segments([log]):
                logger.error("somebody removed open files from %s; writing them again", log.folder)
                rescue = RemovedFilesRescue(log.vfs, log)
                rescue.copy()
                rescue.sync()


def is_file_unlinked_or_replaced(vfs: Vfs, segment: Segment) -> bool:
    """Whether the segment's path is gone, or refers to another file than the open one. Blocks.

    The result can also be True for a healthy segment while one of the log's own renames is still
    queued. Run the log's write queue first to exclude that case.
    """
    if (file := segment.files.log) is None or not segment.size or not segment.files.is_created:
        return False
    if not vfs.exists(path := segment.file_path(names.LOG_SUFFIX)):
        return segment.sealed
    try:
        return not os.path.samestat(os.fstat(file.fileno()), os.stat(path))
    except io.UnsupportedOperation, FileNotFoundError:  # in memory, or deleted just now
        return False


def has_all_files(vfs: Vfs, log: Log) -> bool:
    """Whether the next start would find the segments that the log reads, except damaged ones.
    Blocks. A queued change of the files can make this false for a moment."""
    return all(
        vfs.exists(segment.file_path(names.LOG_SUFFIX))
        and not is_file_unlinked_or_replaced(vfs, segment)
        for segment in [*log.segments]
        if segment.size and segment.files.is_created and not segment.damage
    )


async def restore_unlinked_file(log: Log, segment: Segment) -> bool:
    """Copy a detached file to its place, and return whether that was needed. Raises OSError."""
    if log.rewrites.is_running or (source := segment.files.log) is None:
        return False
    vfs, changes, path = log.vfs, segment.changes, segment.file_path(names.LOG_SUFFIX)

    def write(target: VfsFile) -> Segment:
        # Keep the file at that path: it may be the only copy of another segment.
        if vfs.exists(path):
            other = vfs.open(path, OpenMode.READ)
            keeper = RemovedBytesSaver(vfs, log.folder, log.clock.timestamp_ms(), ())
            keeper.copy(other, 0, other.size(), segment.base_offset, names.REPLACED_SUFFIX)
        copy_bytes(source, 0, segment.size, target)
        target.fsync()
        copy = segment.copy_with_file(target, segment.damage)
        rebuild_indexes(copy, log.config.index_interval_bytes)
        return copy

    log.rewrites.is_running = True
    try:
        await asyncio.to_thread(log.write_queued)
        return await asyncio.to_thread(
            is_file_unlinked_or_replaced, vfs, segment
        ) and await rewrite(
            log, segment, write, lambda: segment.is_unchanged(changes), log.damage.refresh
        )
    finally:
        log.rewrites.is_running = False


class RemovedFilesRescue:
    """Writes the open segments of a log to the disk again after somebody removed their files.

    `copy`, `sync` and `repeat` block. The log's own thread runs the other methods.
    """

    def __init__(self, vfs: Vfs, log: Log) -> None:
        self.log = log
        self.missing_count = 0
        """The number of removed segments that were not open, and so cannot be written again."""
        self.error: OSError | None = None
        """Why the copies are incomplete. Only this process can then read the remaining bytes."""
        self._vfs = vfs
        self._open = _open_files(log)
        self._unchecked = [
            segment
            for segment in log.segments
            if segment not in self._open and segment.size and segment.files.is_created
        ]
        self._copies: dict[Segment, VfsFile] = {}

    def copy(self) -> None:
        """Append to each copy the bytes of its open segment that it still lacks.

        The log may grow meanwhile.
        """
        vfs, log = self._vfs, self.log
        self.error = None
        try:
            while self._unchecked:
                path = self._unchecked.pop().file_path(names.LOG_SUFFIX)
                self.missing_count += not vfs.exists(path)
            vfs.mkdirs(log.folder)
            if not vfs.exists(identity := os.path.join(log.folder, names.PARTITION_METADATA)):
                replace_file(vfs, identity, marks.partition_metadata_text(log.topic_id))
            for segment, source in self._open.items():
                if (copy := self._copy_of(segment)) is not None:
                    while data := source.pread(CHUNK_BYTES, copy.size()):
                        write_all(copy, data)
        except OSError as error:
            self.error = error.with_traceback(None)
            logger.error("the removed files of %s cannot be written again: %s", log.folder, error)

    def finish(self) -> None:
        """Copy the latest appends, and stop the log."""
        self.copy()
        self.log.reader.report_decode_error(
            DecodeError(
                f"somebody removed files from {self.log.folder}; {len(self._copies)} of its "
                f"{len(self.log.segments)} segments were still open and are written again"
            )
        )

    def sync(self) -> None:
        """Sync the copies, and write the log's manifest again."""
        with contextlib.suppress(OSError):  # the log counts as not synced in any case
            for copy in self._copies.values():
                copy.fsync()
            self.log.recorder.rewrite_lost_manifest()
            self._vfs.fsync_dir(self.log.folder)
            self._vfs.fsync_dir(self.log.directory.path)
        if self.error is None:  # a removed file keeps its disk space while it is open
            self._open, self._copies = {}, {}

    def repeat(self) -> None:
        """Write what a fault has left out, or what somebody has removed once more.

        Call this before the process ends, which closes the removed files for good.
        """
        self._open = _open_files(self.log) | self._open
        self.copy()
        self.sync()

    def _copy_of(self, segment: Segment) -> VfsFile | None:
        """Return the file to which a removed segment is copied, or None if it needs no copy."""
        path = segment.file_path(names.LOG_SUFFIX)
        if not segment.removed and not self._vfs.exists(path):
            # An older release treats a missing index as empty, but rebuilds a damaged index.
            replace_file(self._vfs, segment.file_path(names.TRANSACTION_INDEX_SUFFIX), b"\xff")
            self._copies[segment] = self._vfs.open(path, OpenMode.CREATE_NEW)
        return self._copies.get(segment)


def _open_files(log: Log) -> dict[Segment, VfsFile]:
    return {segment: file for segment in log.segments if (file := segment.files.log) is not None}
