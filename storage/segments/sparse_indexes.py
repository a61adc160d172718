"""The offset index and the time index of one segment: in memory while they grow, then on disk.

The event loop appends and truncates. A worker thread saves a copy (`plan_save`). Indexes that are
saved and do not grow any further are removed from memory. Look-ups then search the files. They may
run in any thread, so a lock guards the switch between the indexes in memory and those on disk.
"""

from __future__ import annotations

import threading
from collections.abc import Callable

from ottla.core.errors import DecodeError
from storage import names
from storage.segments.indexes import (
    OFFSET_ENTRY_SIZE,
    TIME_ENTRY_SIZE,
    IndexWrite,
    OffsetIndex,
    OnDiskOffsetIndex,
    OnDiskTimeIndex,
    TimeEntry,
    TimeIndex,
    write_entries,
)
from storage.segments.scan import read_filling_bad_pages
from storage.vfs import OpenMode, Vfs, VfsFile


class SparseIndexes:
    """The offset index and the time index of a segment.

    A file's path is `path`, the extension of the index, and `ending`. The ending marks a temporary
    file, and is otherwise empty.
    """

    __slots__ = (
        "_base_offset",
        "_ending",
        "_lock",
        "_offsets",
        "_path",
        "_saved_offsets",
        "_saved_times",
        "_stored_offsets",
        "_stored_times",
        "_times",
        "_vfs",
        "unindexed_bytes",
    )

    def __init__(self, vfs: Vfs, path: str, ending: str, base_offset: int) -> None:
        self.unindexed_bytes = 0  # the segment's bytes from the last entry's batch on
        self._vfs = vfs
        self._path = path
        self._ending = ending
        self._base_offset = base_offset
        self._offsets: OffsetIndex | None = None
        self._times: TimeIndex | None = None
        self._stored_offsets: OnDiskOffsetIndex | None = None
        self._stored_times: OnDiskTimeIndex | None = None
        self._saved_offsets = 0
        self._saved_times = 0
        self._lock = threading.Lock()

    @property
    def offsets(self) -> OffsetIndex | OnDiskOffsetIndex:
        """The offset index: in memory if it is there, and otherwise searched in its file."""
        with self._lock:
            if self._offsets is not None:
                return self._offsets
            if self._stored_offsets is None:
                file = self._vfs.open(self._file_path(names.INDEX_SUFFIX), OpenMode.CREATE)
                self._stored_offsets = OnDiskOffsetIndex(file, self._base_offset)
            return self._stored_offsets

    @property
    def times(self) -> TimeIndex | OnDiskTimeIndex:
        """The time index: in memory if it is there, and otherwise searched in its file."""
        with self._lock:
            if self._times is not None:
                return self._times
            if self._stored_times is None:
                file = self._vfs.open(self._file_path(names.TIME_INDEX_SUFFIX), OpenMode.CREATE)
                self._stored_times = OnDiskTimeIndex(file, self._base_offset)
            return self._stored_times

    def position_in_memory(self, offset: int) -> int:
        """Return a position at or before the batch with `offset`, without a read of the disk."""
        entry = None if (offsets := self._offsets) is None else offsets.floor(offset)
        return 0 if entry is None else entry.position

    # Growing

    def begin(self) -> None:
        """Start with empty indexes in memory."""
        self._offsets = OffsetIndex(self._base_offset)
        self._times = TimeIndex(self._base_offset)
        self._saved_offsets = self._saved_times = 0
        self.unindexed_bytes = 0

    def append(
        self, last_offset: int, position: int, max_timestamp: int, max_timestamp_offset: int
    ) -> None:
        """Add an entry for the batch at `position`.

        `max_timestamp` is the largest timestamp so far, and `max_timestamp_offset` is the last
        offset of its batch.
        """
        if self._offsets is not None and self._times is not None:
            self._offsets.append(last_offset, position)
            self._times.maybe_append(max_timestamp, max_timestamp_offset)
        self.unindexed_bytes = 0

    def finish(self, newest: TimeEntry) -> None:
        """End the appends. The last time entry then holds the segment's largest timestamp."""
        if self._times is not None:
            self._times.maybe_append(*newest)

    def is_full(self, bytes_max: int) -> bool:
        """Whether there is no room for another entry, or the indexes are only on disk."""
        offsets, times = self._offsets, self._times
        if offsets is None or times is None:
            return True
        offset_bytes = (offsets.count + 1) * OFFSET_ENTRY_SIZE
        time_bytes = (times.count + 2) * TIME_ENTRY_SIZE  # `finish` adds a last entry
        return offset_bytes > bytes_max or time_bytes > bytes_max

    def cut(self, size: int, next_offset: int) -> None:
        """Drop the entries of batches at or beyond `size` bytes, and keep the indexes in memory.

        Raises DecodeError if the files are damaged. Nothing has changed then.
        """
        with self._lock:
            offsets, times = self._offsets, self._times
        if offsets is None or times is None:
            offsets, times = self.load()
        with self._lock:
            offsets.cut(size)
            times.cut(next_offset)
            self._offsets, self._times = offsets, times
            self._stored_offsets = self._stored_times = None
            self._saved_offsets = min(self._saved_offsets, offsets.count)
            self._saved_times = min(self._saved_times, times.count)

    # Files

    def check_files(self) -> None:
        """Raise DecodeError unless both files exist and consist of whole entries."""
        for suffix, entry_size in (
            (names.INDEX_SUFFIX, OFFSET_ENTRY_SIZE),
            (names.TIME_INDEX_SUFFIX, TIME_ENTRY_SIZE),
        ):
            path = self._file_path(suffix)
            if not self._vfs.exists(path):
                raise DecodeError(f"{path} is missing")
            if self._vfs.open(path, OpenMode.READ).size() % entry_size:
                raise DecodeError(f"{path} ends within an entry")

    def load(self) -> tuple[OffsetIndex, TimeIndex]:
        """Return the content of the files. Raises DecodeError if they are missing or damaged."""
        return (
            OnDiskOffsetIndex(self._open_file(names.INDEX_SUFFIX), self._base_offset).load(),
            OnDiskTimeIndex(self._open_file(names.TIME_INDEX_SUFFIX), self._base_offset).load(),
        )

    def _open_file(self, suffix: str) -> VfsFile:
        path = self._file_path(suffix)
        try:
            return self._vfs.open(path, OpenMode.READ)
        except FileNotFoundError:
            raise DecodeError(f"{path} is missing") from None

    def check_files_match_memory(self, reopen: Callable[[VfsFile], VfsFile]) -> None:
        """Raise DecodeError unless the files hold the entries that look-ups use, in order. Runs in
        any thread.
        """
        with self._lock:
            offsets, times = self._offsets, self._times
            offset_count, time_count = self._saved_offsets, self._saved_times
        if offsets is None or times is None:
            offsets, times = self.load()
            offset_count, time_count = offsets.count, times.count
        for index, suffix, size in (
            (offsets, names.INDEX_SUFFIX, offset_count * OFFSET_ENTRY_SIZE),
            (times, names.TIME_INDEX_SUFFIX, time_count * TIME_ENTRY_SIZE),
        ):
            path = self._file_path(suffix)
            if size and (
                not self._vfs.exists(path)
                or read_filling_bad_pages(reopen(self._vfs.open(path, OpenMode.READ)), size, 0)
                != index.encode()[:size]
            ):
                raise DecodeError(f"{path} has changed on the disk")

    def resume_appends(self, offsets: OffsetIndex, times: TimeIndex) -> None:
        """Keep the indexes that `load` returned in memory, so that they can grow."""
        self._offsets, self._times = offsets, times
        self._saved_offsets, self._saved_times = offsets.count, times.count

    def plan_save(self, *, is_done: bool) -> list[IndexWrite]:
        """Return the write of the entries that the files lack, if the indexes are in memory.

        `is_done` means that the indexes do not grow any further, so they are removed from memory
        once they are saved. After a truncation, the caller must not call `on_saved`.
        """
        if (offsets := self._offsets) is None or self._times is None:
            return []
        vfs, offsets_copy, times_copy = self._vfs, offsets.copy(), self._times.copy()
        offsets_path, saved_offsets = self._file_path(names.INDEX_SUFFIX), self._saved_offsets
        times_path, saved_times = self._file_path(names.TIME_INDEX_SUFFIX), self._saved_times

        def write() -> list[VfsFile]:
            return write_entries(
                vfs, offsets_path, offsets_copy.encode, OFFSET_ENTRY_SIZE, saved_offsets
            ) + write_entries(vfs, times_path, times_copy.encode, TIME_ENTRY_SIZE, saved_times)

        def on_saved() -> None:
            with self._lock:
                if self._offsets is offsets:  # otherwise they were rebuilt meanwhile
                    self._saved_offsets, self._saved_times = offsets_copy.count, times_copy.count
                    if is_done:
                        self._offsets = self._times = None

        return [IndexWrite(write, on_saved)]

    def note_renamed(self) -> None:
        """Use the names without an ending from now on. Files that are open stay open."""
        self._ending = ""

    def close_files_until_needed(self) -> None:
        """Close the files until they are needed again."""
        with self._lock:
            self._stored_offsets = self._stored_times = None

    def _file_path(self, suffix: str) -> str:
        return self._path + suffix + self._ending
