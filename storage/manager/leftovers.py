"""Measures what a nearly full log directory contains besides its open logs. The broker uses this to
advise the operator what to delete.

A log's folder is *set aside* by renaming it to end in -stray, -damaged or -diverged. A folder that
ends in -stray may be the only copy of its records: its topic may be unknown, or its partition may
have continued without it. The folder is *redundant* only if the broker's open log of that partition
starts at or before the folder's first offset, has no damage, and has committed the folder's last
batch. Comparing that one batch is enough: two logs with the same batch at one offset and leader
epoch are equal up to there. The broker also compares folders with leaders on other brokers.
"""

from __future__ import annotations

import contextlib
import os
import struct
from collections import deque
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final

from ottla.core.errors import DecodeError
from storage import names
from storage.directories import marks
from storage.directories.directory import LogDirectory
from storage.directories.headroom import Headroom
from storage.errors import NewerFormat
from storage.log.log import Log
from storage.manager.directory_threads import DirectoryThreads
from storage.manager.open_logs import FoldersAwaitingDeletion, OpenLogs, PartitionKey
from storage.process.slicing import for_each_in_slices
from storage.repair.set_aside import intact_batches
from storage.vfs import OpenMode, Vfs, read_file

_INDEX_ENTRY_STRUCT: Final = struct.Struct(">II")
"""An entry of the offset index: relative offset and position."""


@dataclass(slots=True)
class SetAsideFolder:
    """A folder that ends in -stray, -damaged or -diverged."""

    path: str
    size_bytes: int = 0
    file_count: int = 0
    key: PartitionKey | None = None
    """The partition of a stray folder. None for other folders, and if it cannot be read."""
    base_offset: int = 0
    last_offset: int = 0
    compared_with: tuple[Log, int] | None = None
    """The open log and its count of truncations at the last comparison."""
    is_prefix_of_open_log: bool = False


@dataclass(frozen=True, slots=True)
class _DirectoryUsage:
    """One *survey*: the set-aside folders by path, and the sizes of deleted files and of
    open logs.
    """

    folders: dict[str, SetAsideFolder]
    deleted_bytes: int
    log_bytes: int


class LeftoverDiskUsage:
    """The space that deleted and set-aside folders use in each low or full directory.

    Housekeeping measures it again in each round.
    """

    def __init__(
        self, logs: OpenLogs, retired: FoldersAwaitingDeletion, threads: DirectoryThreads, vfs: Vfs
    ) -> None:
        self._logs = logs
        self._retired = retired
        self._threads = threads
        self._vfs = vfs
        self._surveys: dict[LogDirectory, _DirectoryUsage] = {}
        self.redundant_paths: set[str] = set()
        """Set by the broker: the folders all of whose records the partition's leader has."""

    def set_aside(self, directory: LogDirectory) -> list[SetAsideFolder]:
        """Return the set-aside folders that the last survey of the directory has found."""
        survey = self._surveys.get(directory)
        return [] if survey is None else [*survey.folders.values()]

    def deleted_bytes(self, directory: LogDirectory) -> int:
        """Return the size of the deleted segments and topics that the broker has yet to remove.

        This includes what was deleted after the last `survey`, because the last measurement of the
        free space does not show it either.
        """
        if (survey := self._surveys.get(directory)) is None:
            return 0
        log_bytes = sum(log.size_bytes for log in self._logs.in_directory(directory))
        return survey.deleted_bytes + max(0, survey.log_bytes - log_bytes)

    def is_covered_by_open_log(self, folder: SetAsideFolder) -> bool:
        """Whether an open log has all records of the folder. This does not wait for the disk."""
        log = self._open_log_covering(folder)
        return (
            log is not None
            and folder.compared_with == (log, log.truncations)
            and folder.is_prefix_of_open_log
            and log.log_start_offset <= folder.base_offset
            and not log.damage.ranges
        )

    async def survey(self, directory: LogDirectory) -> None:
        """Measure a directory if it is low or full, and otherwise forget its survey."""
        if directory.offline or not _is_low_on_space(directory):
            self._surveys.pop(directory, None)
            return
        logs: list[Log] = [*self._logs.in_directory(directory)]
        sizes: list[int] = []
        await for_each_in_slices(logs, lambda log: sizes.append(log.size_bytes))
        with contextlib.suppress(OSError):  # the next use of the directory reports it
            survey = await self._threads.run(directory, self._measure, directory, logs, sum(sizes))
            self._surveys[directory] = survey

    def _open_log_covering(self, folder: SetAsideFolder) -> Log | None:
        """Return the open, usable log of a stray folder's partition, or None.

        Also returns None unless the log's high watermark is above the folder's last offset.
        """
        log = None if folder.key is None else self._logs.get(folder.key)
        if log is None or not log.health.usable:
            return None
        return log if self._logs.high_watermark(log) > folder.last_offset else None

    # These methods block, and run in the directory's thread.

    def _measure(
        self, directory: LogDirectory, logs: Sequence[Log], log_bytes: int
    ) -> _DirectoryUsage:
        known_folders = {folder.path: folder for folder in self.set_aside(directory)}
        folders, deleted_bytes, retired = {}, 0, self._retired.paths()
        for name in self._vfs.listdir(directory.path):
            path = os.path.join(directory.path, name)
            with contextlib.suppress(OSError):  # a folder may vanish, or be unreadable
                if path in retired or names.parse_kept_folder_name(name) is not None:
                    deleted_bytes += sum(self._file_sizes(path))
                elif (partition := names.partition_of_set_aside(name)) is not None:
                    folders[path] = known_folders.get(path) or self._read_folder(path, partition)
                    self._compare_with_open_log(folders[path])
        for log in logs:
            if log.segment_list.has_files_awaiting_unlink:
                with contextlib.suppress(OSError):
                    deleted_bytes += sum(self._file_sizes(log.folder, names.DELETED_SUFFIX))
        return _DirectoryUsage(folders, deleted_bytes, log_bytes)

    def _file_sizes(self, folder: str, suffix: str = "") -> list[int]:
        file_names = (name for name in self._vfs.listdir(folder) if name.endswith(suffix))
        return [self._size(os.path.join(folder, name)) for name in file_names]

    def _size(self, path: str) -> int:
        with contextlib.closing(self._vfs.open(path, OpenMode.READ)) as file:
            return file.size()

    def _read_folder(self, path: str, partition: int) -> SetAsideFolder:
        sizes = self._file_sizes(path)
        folder = SetAsideFolder(path, sum(sizes), len(sizes))
        if not path.endswith(names.STRAY_FOLDER_SUFFIX):
            return folder
        with contextlib.suppress(DecodeError, NewerFormat):
            topic_id = marks.read_partition_metadata(self._vfs, path)
            base_offsets = names.offsets_in_file_names(self._vfs.listdir(path), names.LOG_SUFFIX)
            if topic_id and (last_offset := self._last_offset(path, base_offsets)) is not None:
                folder.key = topic_id, partition
                folder.base_offset, folder.last_offset = base_offsets[0], last_offset
        return folder

    def _last_offset(self, path: str, base_offsets: Sequence[int]) -> int | None:
        """Return the last offset in a folder, or None if its last batch is not found."""
        for base_offset in reversed(base_offsets):
            stem = os.path.join(path, names.segment_name(base_offset))
            if self._size(stem + names.LOG_SUFFIX):
                offset = base_offset
                with contextlib.suppress(FileNotFoundError, struct.error):
                    index = read_file(self._vfs, stem + names.INDEX_SUFFIX)
                    offset += _INDEX_ENTRY_STRUCT.unpack(index[-_INDEX_ENTRY_STRUCT.size :])[0]
                last = deque(intact_batches(self._vfs, path, offset), maxlen=1)
                return last[0][0].next_offset - 1 if last else None
        return None

    def _compare_with_open_log(self, folder: SetAsideFolder) -> None:
        """Compare a stray folder's last batch with the open log's batch at that offset."""
        log = self._open_log_covering(folder)
        if log is None or log.directory.is_stuck or folder.compared_with == (log, log.truncations):
            return
        compared_with = log, log.truncations
        stray_batch, log_batch = (
            next(intact_batches(self._vfs, path, folder.last_offset), None)
            for path in (folder.path, log.folder)
        )
        folder.is_prefix_of_open_log = (
            stray_batch is not None and log_batch is not None and stray_batch[1] == log_batch[1]
        )
        folder.compared_with = compared_with


def _is_low_on_space(directory: LogDirectory) -> bool:
    """Whether a directory is full, or may be low. Unfinished copies count with their whole size."""
    space = directory.free_space
    headroom = Headroom(
        directory.path,
        space.capacity,
        appendable_bytes=space.free - space.reserve,
        reserve_bytes=space.reserve,
        incoming_bytes=sum(directory.incoming.sizes.values()),
        incoming_bytes_total=directory.incoming.incoming_bytes_total,
    )
    return space.full or headroom.is_low
