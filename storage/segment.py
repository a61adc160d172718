"""One segment: a run of batches in one file, with its sparse indexes and aborted transactions.

A segment grows only at its end. It is *sealed* when the log rolls to a new segment, or when a
truncation shortens it. A sealed segment never gets another append. New bytes therefore never share
a file with the bytes that they replace; a power cut could otherwise leave a mixture of both.
`flush` saves and syncs the segment, and removes the indexes of a sealed segment from memory.

Offsets ascend. Compaction leaves gaps between batches, but the last batch always ends exactly where
the next segment begins.

The file is never closed explicitly. Only references to it are dropped, because slices that are
being sent still use it.
"""

from __future__ import annotations

import logging
import os
from collections.abc import Iterator

from ottla.core.errors import DecodeError
from ottla.record.batch import HEADER_SIZE, BatchHeader, read_header
from storage import names
from storage.errors import DISK_FULL, NO_DESCRIPTOR, IndexesNotSaved
from storage.indexes import (
    RELATIVE_OFFSET_MAX,
    OffsetIndex,
    StoredOffsetIndex,
    StoredTimeIndex,
    TimeIndex,
)
from storage.scan import FAR_WINDOW, NEAR_WINDOW, walk_headers
from storage.sparse_indexes import SparseIndexes
from storage.transaction_index import TransactionIndex
from storage.vfs import Buffer, OpenMode, Vfs, VfsFile, waiting_for_disk, write_all
from storage.write_queue import QueuedFile, WriteQueue

_log = logging.getLogger(__name__)

INDEX_INTERVAL_DEFAULT = 4096


class Segment:
    """The offsets from `base_offset` (inclusive) to `next_offset` (exclusive), in `size` bytes."""

    __slots__ = (
        "_file",
        "_indexes",
        "_unindexed_bytes",
        "_vfs",
        "base_offset",
        "created_ms",
        "dirty",
        "ending",
        "first_timestamp",
        "max_timestamp",
        "max_timestamp_offset",
        "next_offset",
        "path",
        "removed",
        "sealed",
        "size",
        "transactions",
        "used",
    )

    def __init__(
        self,
        vfs: Vfs,
        folder: str,
        base_offset: int,
        *,
        size: int,
        next_offset: int,
        ending: str = "",
    ) -> None:
        self._vfs = vfs
        self.path = os.path.join(folder, names.segment_name(base_offset))  # without suffix
        self.ending = ending  # of its files' names, while compaction writes the segment
        self.base_offset = base_offset
        self.next_offset = next_offset
        self.size = size
        self.sealed = False
        self.dirty = False  # part of the segment is not synced
        self.removed = False  # the files have been renamed for deletion
        self.used = False  # read since the last call of `release`
        self.created_ms: int | None = None
        self.first_timestamp: int | None = None  # the first batch's max timestamp; for segment.ms
        self.max_timestamp = -1
        self.max_timestamp_offset = base_offset  # last offset of the batch with `max_timestamp`
        self._file: VfsFile | None = None
        self._indexes = SparseIndexes(vfs, self.path, ending, base_offset)
        self._unindexed_bytes = 0
        self.transactions = TransactionIndex(vfs, self.file_path(names.TRANSACTION_INDEX_SUFFIX))

    @classmethod
    def create(
        cls, vfs: Vfs, folder: str, base_offset: int, created_ms: int, *, ending: str = ""
    ) -> Segment:
        """Create an empty segment with its file. Blocks."""
        segment = cls._new(vfs, folder, base_offset, created_ms, ending)
        segment._file = segment._create_file()
        return segment

    @classmethod
    def create_later(
        cls, vfs: Vfs, folder: str, base_offset: int, created_ms: int, writes: WriteQueue
    ) -> Segment:
        """Return an empty segment. `writes` creates its file, at the latest with the first
        batch."""
        segment = cls._new(vfs, folder, base_offset, created_ms, "")
        path = segment.file_path(names.LOG_SUFFIX)
        # Not a method of this segment: the circle would keep its file open after its last use.
        create = cls(vfs, folder, base_offset, size=0, next_offset=base_offset)._create_file
        segment._file = QueuedFile(writes, path, create)
        return segment

    @classmethod
    def _new(cls, vfs: Vfs, folder: str, base_offset: int, created_ms: int, ending: str) -> Segment:
        segment = cls(vfs, folder, base_offset, size=0, next_offset=base_offset, ending=ending)
        segment.created_ms = created_ms
        segment.begin_indexes()
        segment.transactions.begin(is_new=True)
        segment.dirty = True
        return segment

    def _create_file(self) -> VfsFile:
        """Create the .log file. An existing file is replaced in one step.

        A crash therefore never leaves a log without its only segment, whose name holds the offset.
        """
        vfs, path = self._vfs, self.file_path(names.LOG_SUFFIX)
        for suffix in names.INDEX_SUFFIXES:
            if vfs.exists(self.file_path(suffix)):
                vfs.unlink(self.file_path(suffix))
        if not vfs.exists(path):
            return vfs.open(path, OpenMode.CREATE_NEW)
        temporary = path + names.TEMPORARY_SUFFIX
        if vfs.exists(temporary):
            vfs.unlink(temporary)
        file = vfs.open(temporary, OpenMode.CREATE_NEW)
        vfs.rename(temporary, path)
        return file

    def file_path(self, suffix: str) -> str:
        """Return the path of the segment's file with this suffix."""
        return self.path + suffix + self.ending

    @property
    def file(self) -> VfsFile:
        """The .log file. It is opened when needed."""
        self.used = True
        file = self._file
        if file is None:
            file = self._file = self._vfs.open(self.file_path(names.LOG_SUFFIX), OpenMode.WRITE)
        return file

    @property
    def open_file(self) -> VfsFile | None:
        """The .log file, if it is open."""
        return self._file

    def queued(self, writes: WriteQueue) -> QueuedFile:
        """Return the .log file, whose changes from now on go through `writes`."""
        file = self._file
        if not isinstance(file, QueuedFile):
            path = self.file_path(names.LOG_SUFFIX)
            file = self._file = QueuedFile(writes, path, self.file, self.size)
        return file

    @property
    def is_created(self) -> bool:
        """False while the creation of the .log file is still queued."""
        return not isinstance(file := self._file, QueuedFile) or file.file is not None

    @property
    def _is_behind(self) -> bool:
        return isinstance(file := self._file, QueuedFile) and file.is_behind

    def note_renamed(self) -> None:
        """The files that compaction wrote are about to get their final names.

        Until then those names belong to another segment, so everything is opened now.
        """
        _ = self.file, self.offset_index, self.time_index
        self.transactions.note_renamed(self.path + names.TRANSACTION_INDEX_SUFFIX)
        self._indexes.note_renamed()
        self.ending = ""

    # Appending

    def append(self, data: Buffer) -> None:
        """Write whole batches at the end, without a queue. The caller must then call `note` for
        each.

        Raises OSError as `write_all` does.
        """
        write_all(self.file, data)

    def note(self, header: BatchHeader, index_interval_bytes: int) -> None:
        """Update sizes, offsets and indexes for the batch that begins at `size` in the file."""
        position = self.size
        last_offset = header.base_offset + header.last_offset_delta
        if header.max_timestamp > self.max_timestamp:
            self.max_timestamp = header.max_timestamp
            self.max_timestamp_offset = last_offset
        if not position:
            self.first_timestamp = header.max_timestamp
        if self._unindexed_bytes > index_interval_bytes:
            newest = self.max_timestamp, self.max_timestamp_offset
            self._indexes.append(last_offset, position, newest)
            self._unindexed_bytes = 0
        self._unindexed_bytes += header.size
        self.size = position + header.size
        self.next_offset = last_offset + 1
        self.dirty = True

    def check_follows(self, position: int, header: BatchHeader) -> None:
        """Raise DecodeError unless the batch at `position` may follow the batches noted so far.

        Call this for batches that are read from a file, since no CRC covers their base offset.
        """
        if (
            not self.next_offset
            <= header.base_offset
            <= header.last_offset
            <= (self.base_offset + RELATIVE_OFFSET_MAX)
        ):
            raise DecodeError(
                f"the batch at byte {position} of {self.path}.log has offsets "
                f"{header.base_offset} to {header.last_offset}; {self.next_offset} was next"
            )

    def begin_indexes(self) -> None:
        """Start with empty indexes in memory, for a new file or before a rebuild."""
        self._indexes.begin()
        self._unindexed_bytes = 0
        self.max_timestamp = -1

    def is_full(self, header: BatchHeader, config_index_bytes: int) -> bool:
        """Whether the indexes are full, or the relative offsets too large, for another batch."""
        last_offset = header.base_offset + header.last_offset_delta
        too_far = last_offset - self.base_offset > RELATIVE_OFFSET_MAX
        return too_far or self._indexes.is_full(config_index_bytes)

    def seal(self) -> None:
        """End the appends to this segment, and add the last entry of the time index."""
        self._indexes.finish(self._newest)
        self.sealed = True
        self.dirty = True

    # Finding

    def locate(self, offset: int) -> tuple[int, BatchHeader]:
        """Return (position, header) of the first batch that ends above `offset`.

        The batch contains `offset`, unless compaction removed that record. Raises DecodeError if
        there is no such batch, or if the file is damaged.
        """
        for position, header in self._walk_from(offset):
            if header.next_offset > offset:
                if header.base_offset > offset:
                    self._check_gap(offset, position)
                return position, header
        raise DecodeError(f"offset {offset} is not in {self.path}.log")

    def _check_gap(self, offset: int, found_position: int) -> None:
        """Raise DecodeError unless compaction explains that no batch holds `offset`.

        A damaged base offset leaves a gap too, but then its batch overlaps one of its neighbours.
        """
        end_offset = self.base_offset
        for position, header in self._walk_from(offset):
            if header.base_offset < end_offset or header.next_offset > self.next_offset:
                raise DecodeError(f"the offsets around byte {position} of {self.path}.log overlap")
            end_offset = header.next_offset
            if position > found_position or end_offset == self.next_offset:
                return

    def boundary_at(self, offset: int) -> tuple[int, int]:
        """Return (position, end offset) after the batches that lie wholly below `offset`."""
        end, end_offset = 0, self.base_offset
        for position, header in self._walk_from(offset - 1):
            end = position
            if header.next_offset > offset:
                break
            end, end_offset = position + header.size, header.next_offset
            if end_offset == offset:  # the batches after this point may be damaged
                break
        return end, end_offset

    def _walk_from(self, offset: int) -> Iterator[tuple[int, BatchHeader]]:
        """Iterate from a batch at or before the one that holds `offset`. Uses the offset index."""
        return walk_headers(self.file, self._floor(offset), self.size, NEAR_WINDOW)

    def _floor(self, offset: int) -> int:
        """Return the position of a batch whose last offset is at or below `offset`, or 0.

        The index entry is compared with the log. If they differ, the index is rebuilt.
        """
        try:
            entry = self.offset_index.floor(offset)
            if entry is None:
                return 0
            if read_header(self.file.pread(HEADER_SIZE, entry[1])).last_offset == entry[0]:
                return entry[1]
        except DecodeError:
            pass
        _log.warning("the offset index of %s.log is damaged; rebuilding it", self.path)
        self.rebuild_indexes(INDEX_INTERVAL_DEFAULT)
        entry = self.offset_index.floor(offset)
        return 0 if entry is None else entry[1]

    def boundary_before(self, limit: int, start: int) -> tuple[int, int]:
        """Return (position, offset) of the last batch boundary at or before the byte `limit`.

        `start` is a boundary at or before `limit`. It is the result if the batch there reaches
        beyond `limit`. The returned offset is the base offset of the batch that begins at the
        boundary.
        """
        entry = self.offset_index.floor_position(limit)
        if entry is not None and entry[1] > start:
            start = entry[1]
        for position, header in walk_headers(self.file, start, self.size, NEAR_WINDOW):
            if position + header.size > limit:
                return position, header.base_offset
        return self.size, self.next_offset

    @property
    def offset_index(self) -> OffsetIndex | StoredOffsetIndex:
        return self._indexes.offsets

    @property
    def time_index(self) -> TimeIndex | StoredTimeIndex:
        return self._indexes.times

    @property
    def _newest(self) -> tuple[int, int]:
        return self.max_timestamp, self.max_timestamp_offset

    # Changing

    @waiting_for_disk()
    def rebuild_indexes(self, index_interval_bytes: int) -> None:
        """Rebuild both indexes from the batch headers up to `next_offset`.

        Raises DecodeError if the headers are damaged.
        """
        size, next_offset = self.size, self.next_offset
        self.begin_indexes()
        self.size, self.next_offset = 0, self.base_offset
        try:
            for position, header in walk_headers(self.file, 0, size, FAR_WINDOW):
                self.check_follows(position, header)
                if header.next_offset > next_offset:
                    break
                self.note(header, index_interval_bytes)
                if self.next_offset == next_offset:
                    break
        finally:
            self.size, self.next_offset = size, next_offset
        if self.sealed:
            self.seal()

    def trim(self) -> None:
        """Remove everything after the batch that ends at `next_offset`.

        Raises DecodeError if no batch ends there.
        """
        end, end_offset = self.boundary_at(self.next_offset)
        if end_offset != self.next_offset:
            raise DecodeError(f"no batch of {self.path}.log ends at offset {self.next_offset}")
        if end < self.size:
            self.file.truncate(end)
            self.size = end
            self.dirty = True

    def cut(self, size: int, next_offset: int, writes: WriteQueue | None = None) -> None:
        """Truncate the file to the boundary `size`, shorten the indexes to match, and seal it.

        With `writes`, the file changes when that queue runs.
        """
        try:
            self._indexes.cut(size, next_offset)
        except DecodeError:
            self.rebuild_indexes(INDEX_INTERVAL_DEFAULT)
            self._indexes.cut(size, next_offset)
        self.transactions.cut(next_offset)
        if writes is None:
            self.file.truncate(size)
        else:
            self.queued(writes).truncate_later(size)
        self.size, self.next_offset = size, next_offset
        if self.max_timestamp_offset >= next_offset:
            self.max_timestamp, self.max_timestamp_offset = self.max_timestamp_below(next_offset)
        self.seal()

    def open_indexes(self) -> None:
        """Load the saved indexes into memory for further appends, and find `next_offset`.

        Raises DecodeError if they are damaged, or do not match the file of `size` bytes.
        """
        offset_index, time_index = self._indexes.load()
        last = offset_index.last()
        start = 0 if last is None else last[1]
        next_offset = self.base_offset
        unindexed_bytes = 0
        for position, header in walk_headers(self.file, start, self.size, NEAR_WINDOW):
            if last is not None and position == start and header.last_offset != last[0]:
                raise DecodeError(f"the offset index of {self.path}.log points elsewhere")
            next_offset = header.next_offset
            unindexed_bytes += header.size
        self.next_offset = next_offset
        self._check_last_entries(last, time_index.last())
        self._indexes.grow_on(offset_index, time_index)
        self._unindexed_bytes = unindexed_bytes
        self._adopt_max_timestamp(time_index.last())

    def adopt_or_rebuild_indexes(self, index_interval_bytes: int) -> None:
        """Use the saved indexes of a sealed segment, or rebuild them if they are damaged.

        Raises DecodeError if the log itself is damaged.
        """
        try:
            self.adopt_indexes(index_interval_bytes)
        except DecodeError as error:
            _log.warning("rebuilding indexes: %s", error)
            self.rebuild_indexes(index_interval_bytes)

    def adopt_indexes(self, index_interval_bytes: int) -> None:
        """Use the saved indexes of a sealed segment. Raises DecodeError if they are damaged."""
        self._indexes.check_files()
        last = self.offset_index.last()
        if last is None:
            for position, _ in walk_headers(self.file, 0, self.size, NEAR_WINDOW):
                if position > index_interval_bytes:
                    raise DecodeError(f"{self.path}{names.INDEX_SUFFIX} is empty")
        self._check_last_entries(last, self.time_index.last())
        self._adopt_max_timestamp(self.time_index.last())

    def _adopt_max_timestamp(self, last_entry: tuple[int, int] | None) -> None:
        # If the index was saved on sealing or closing, its last entry has the largest timestamp.
        self.max_timestamp, self.max_timestamp_offset = last_entry or (-1, self.base_offset)
        # The index has no checksum. With a timestamp that is too low, retention would delete the
        # segment early, and the followers would adopt the new log start.
        for offset in {self.max_timestamp_offset, self.next_offset - 1} if self.size else ():
            saved = self.max_timestamp
            if self.locate(offset)[1].max_timestamp > saved:
                raise DecodeError(f"the time index of {self.path}.log lacks its newest timestamp")

    def _check_last_entries(
        self, last: tuple[int, int] | None, last_time: tuple[int, int] | None
    ) -> None:
        if last is not None and not (
            0 <= last[1] < self.size and self.base_offset <= last[0] < self.next_offset
        ):
            raise DecodeError(f"the offset index of {self.path}.log points beyond it")
        if last_time is not None and not self.base_offset <= last_time[1] < self.next_offset:
            raise DecodeError(f"the time index of {self.path}.log points beyond it")

    def max_timestamp_below(self, end_offset: int) -> tuple[int, int]:
        """Return (largest timestamp, last offset of its batch) of the batches below `end_offset`.

        The timestamp is -1 if no batch has one.
        """
        entry = self.time_index.floor_offset(end_offset - 1)
        timestamp, offset = entry if entry is not None else (-1, self.base_offset)
        start = 0
        if entry is not None:
            start = self.locate(offset)[0]
        for _, header in walk_headers(self.file, start, self.size):
            if header.base_offset >= end_offset:
                break
            if header.max_timestamp > timestamp:
                timestamp, offset = header.max_timestamp, header.last_offset
        return timestamp, offset

    def load_first_timestamp(self) -> int | None:
        """Return the max timestamp of the first batch, or None if the segment is empty."""
        if self.first_timestamp is None and self.size:
            self.first_timestamp = read_header(self.file.pread(HEADER_SIZE, 0)).max_timestamp
        return self.first_timestamp

    # Saving

    def flush(self, *, closing: bool = False) -> bool:
        """Sync the batches. Returns whether files were created.

        This runs in a worker thread, and only once at a time for each segment. It also saves and
        syncs the sparse indexes of a sealed segment, or of any segment if `closing` is set. It
        leaves out the indexes of a segment that still grows: a crash makes recovery rebuild them
        anyway, and in durable mode they would turn one sync into three.
        """
        try:
            file = self.file  # opening it may fail if no file descriptor is left
            self.dirty = False  # before the sync: an append meanwhile sets it again
            if self._is_behind:
                self.dirty = True
            file.fsync()
            if self.removed or not self.is_created:
                return False
            return self._save_all(closing=closing)
        except FileNotFoundError:
            if not self.removed:  # a truncation may remove the files while they are being saved
                raise
        return False

    def _save_all(self, *, closing: bool) -> bool:
        try:
            made = self.transactions.save()
            if self.sealed or closing:
                is_done = self.sealed
                self._indexes.save(self._newest if closing else None, is_done=is_done)
                made = True
            return made
        except OSError as error:
            if error.errno not in DISK_FULL | NO_DESCRIPTOR:
                raise
            self.dirty = True  # the next flush tries again
            raise IndexesNotSaved(error.errno, error.strerror, self.path) from error

    def release(self) -> None:
        """Close the files of a sealed segment if nobody has read it since the last call."""
        if self.used:
            self.used = False
        else:
            self.drop_files()

    def drop_files(self) -> None:
        """Close the files until they are needed again, if the segment is sealed and fully synced.

        An unsynced file must stay open. The kernel reports a failed write only to those who had the
        file open. A sync after reopening the file may succeed although its content is lost.
        """
        if self.dirty or not self.sealed or (self._is_behind and not self.removed):
            return
        self.used = False
        self._file = None
        self.transactions.release()
        self._indexes.drop_files()

    def file_paths(self) -> list[str]:
        """Return the paths of the segment's existing files."""
        paths = [self.file_path(suffix) for suffix in names.SEGMENT_SUFFIXES]
        return [path for path in paths if self._vfs.exists(path)]
