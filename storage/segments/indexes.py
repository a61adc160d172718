"""Sparse indexes of a segment: in memory while the segment grows, on disk afterwards.

    .index       relative offset int32 | position int32             8 bytes, big endian
    .timeindex   timestamp int64 | relative offset int32           12 bytes, big endian

An offset entry contains the *last* offset of the batch at `position`, as in Kafka. A time entry
holds the largest timestamp so far, and the last offset of the batch that contains it. Relative
offsets count from the segment's base offset. Both fields increase strictly from one entry to the
next.

The active segment's indexes live in memory, and a flush saves them. A segment that gets no more
appends is searched on disk, with a few small reads for each lookup, so that cold segments use no
memory. A crash loses indexes that were not saved; recovery rebuilds them from the log.
"""

from __future__ import annotations

import os
import sys
from array import array
from bisect import bisect_left, bisect_right
from collections.abc import Callable, Sequence
from itertools import batched
from operator import lt
from struct import Struct
from typing import NamedTuple, TypeAlias

from ottla.core.errors import DecodeError
from storage.errors import DISK_FULL_ERRNOS
from storage.names import TEMPORARY_SUFFIX
from storage.segments.scan import read_filling_bad_pages
from storage.vfs import OpenMode, Vfs, VfsFile, write_all
from storage.vfs.interface import write_temporary_file
from storage.vfs.syncing import Phases, run_alone

OFFSET_ENTRY_SIZE = 8
TIME_ENTRY_SIZE = 12
RELATIVE_OFFSET_MAX = 2**31 - 1

_OFFSET_ENTRY_STRUCT = Struct(">ii")
_TIME_ENTRY_STRUCT = Struct(">qi")
_RawEntry: TypeAlias = tuple[int, int]
"""The two fields of an entry as the file has them. The offset is relative."""
_INDEXES_PER_PHASE_MAX = 6  # bounds the open files of a log with many unsaved segments
_IS_LITTLE_ENDIAN = sys.byteorder == "little"


class OffsetEntry(NamedTuple):
    """An entry of an offset index: the batch at `position` ends with `last_offset`."""

    last_offset: int
    position: int


class TimeEntry(NamedTuple):
    """The largest timestamp so far, and the last offset of the first batch that has it."""

    timestamp: int
    last_offset: int


class OffsetIndex:
    """An offset index in memory. Its methods receive and return absolute offsets."""

    __slots__ = ("_offsets", "_positions", "base_offset")

    def __init__(self, base_offset: int) -> None:
        self.base_offset = base_offset
        self._offsets = array("I")
        self._positions = array("I")

    @classmethod
    def decode(cls, data: bytes, base_offset: int) -> OffsetIndex:
        """Read a file's content. Raises DecodeError unless both columns grow strictly."""
        if len(data) % OFFSET_ENTRY_SIZE:
            raise DecodeError(f"an offset index of {len(data)} bytes")
        cells = array("I", data)
        if _IS_LITTLE_ENDIAN:
            cells.byteswap()
        index = cls(base_offset)
        index._offsets, index._positions = cells[0::2], cells[1::2]
        if not (
            _is_strictly_increasing(index._offsets) and _is_strictly_increasing(index._positions)
        ):
            raise DecodeError("the entries of an offset index do not grow")
        return index

    def copy(self) -> OffsetIndex:
        copy = OffsetIndex(self.base_offset)
        copy._offsets, copy._positions = self._offsets[:], self._positions[:]
        return copy

    def encode(self, first: int = 0) -> bytes:
        """Return the entries from number `first` on, in the file's format."""
        count = len(self._positions)
        cells = array("I", bytes(4 * 2 * max(0, count - first)))
        cells[0::2] = self._offsets[first:count]
        cells[1::2] = self._positions[first:count]
        if _IS_LITTLE_ENDIAN:
            cells.byteswap()
        return cells.tobytes()

    @property
    def count(self) -> int:
        return len(self._positions)

    def append(self, last_offset: int, position: int) -> None:
        self._offsets.append(last_offset - self.base_offset)
        self._positions.append(position)

    def floor(self, offset: int) -> OffsetEntry | None:
        """Return the last entry at or below `offset`."""
        return self._entry(bisect_right(self._offsets, offset - self.base_offset) - 1)

    def floor_by_position(self, position: int) -> OffsetEntry | None:
        """Return the last entry at or before a file position."""
        return self._entry(bisect_right(self._positions, position) - 1)

    def between(self, offset: int, end_offset: int) -> list[OffsetEntry]:
        """Return the entries whose offset is in [`offset`, `end_offset`)."""
        first = bisect_left(self._offsets, offset - self.base_offset)
        end = min(bisect_left(self._offsets, end_offset - self.base_offset), self.count)
        return [*filter(None, map(self._entry, range(first, end)))]

    def cut(self, size: int) -> None:
        """Drop the entries of batches that begin at or beyond `size` bytes."""
        keep = bisect_right(self._positions, size - 1) if size else 0
        del self._offsets[keep:]
        del self._positions[keep:]

    def last(self) -> OffsetEntry | None:
        return self._entry(len(self._positions) - 1)

    def _entry(self, number: int) -> OffsetEntry | None:
        if number < 0:
            return None
        return OffsetEntry(self.base_offset + self._offsets[number], self._positions[number])


class TimeIndex:
    """A time index in memory."""

    __slots__ = ("_offsets", "_timestamps", "base_offset")

    def __init__(self, base_offset: int) -> None:
        self.base_offset = base_offset
        self._timestamps = array("q")
        self._offsets = array("I")

    @classmethod
    def decode(cls, data: bytes, base_offset: int) -> TimeIndex:
        """Read a file's content. Raises DecodeError unless both columns grow strictly."""
        if len(data) % TIME_ENTRY_SIZE:
            raise DecodeError(f"a time index of {len(data)} bytes")
        index = cls(base_offset)
        cells = array("I", data)
        index._offsets = cells[2::3]
        del cells[2::3]
        index._timestamps = array("q", cells.tobytes())
        if _IS_LITTLE_ENDIAN:
            index._offsets.byteswap()
            index._timestamps.byteswap()
        if data and (index._timestamps[0] < 0 or index._offsets[-1] > RELATIVE_OFFSET_MAX):
            raise DecodeError("a negative number in a time index")
        if not (
            _is_strictly_increasing(index._timestamps) and _is_strictly_increasing(index._offsets)
        ):
            raise DecodeError("the entries of a time index do not grow")
        return index

    def copy(self) -> TimeIndex:
        copy = TimeIndex(self.base_offset)
        copy._timestamps, copy._offsets = self._timestamps[:], self._offsets[:]
        return copy

    def encode(self, first: int = 0) -> bytes:
        count = len(self._offsets)
        pairs = zip(self._timestamps[first:count], self._offsets[first:count], strict=True)
        return b"".join(_TIME_ENTRY_STRUCT.pack(timestamp, offset) for timestamp, offset in pairs)

    @property
    def count(self) -> int:
        return len(self._offsets)

    def maybe_append(self, timestamp: int, last_offset: int) -> bool:
        """Add an entry if `timestamp` is larger than all before. Returns whether it was added."""
        if timestamp < 0 or (self._timestamps and timestamp <= self._timestamps[-1]):
            return False
        self._timestamps.append(timestamp)
        self._offsets.append(last_offset - self.base_offset)
        return True

    def floor(self, timestamp: int) -> TimeEntry | None:
        """Return the last entry at or before `timestamp`."""
        return self._entry(bisect_right(self._timestamps, timestamp) - 1)

    def floor_by_offset(self, offset: int) -> TimeEntry | None:
        """Return the last entry at or below `offset`."""
        return self._entry(bisect_right(self._offsets, offset - self.base_offset) - 1)

    def between(self, offset: int, end_offset: int) -> list[TimeEntry]:
        """Return the entries whose offset is in [`offset`, `end_offset`)."""
        first = bisect_left(self._offsets, offset - self.base_offset)
        end = min(bisect_left(self._offsets, end_offset - self.base_offset), self.count)
        return [*filter(None, map(self._entry, range(first, end)))]

    def cut(self, next_offset: int) -> None:
        """Drop the entries whose offset is at or above `next_offset`."""
        keep = bisect_right(self._offsets, next_offset - self.base_offset - 1)
        if next_offset <= self.base_offset:
            keep = 0
        del self._offsets[keep:]
        del self._timestamps[keep:]

    def last(self) -> TimeEntry | None:
        return self._entry(len(self._offsets) - 1)

    def _entry(self, number: int) -> TimeEntry | None:
        if number < 0:
            return None
        return TimeEntry(self._timestamps[number], self.base_offset + self._offsets[number])


class OnDiskOffsetIndex:
    """An offset index that is searched in its file."""

    __slots__ = ("_file", "base_offset", "count")

    def __init__(self, file: VfsFile, base_offset: int) -> None:
        self._file = file
        self.base_offset = base_offset
        self.count = file.size() // OFFSET_ENTRY_SIZE

    def floor(self, offset: int) -> OffsetEntry | None:
        relative = offset - self.base_offset
        return self._entry(bisect_right(range(self.count), relative, key=self._offset) - 1)

    def floor_by_position(self, position: int) -> OffsetEntry | None:
        return self._entry(bisect_right(range(self.count), position, key=self._position) - 1)

    def last(self) -> OffsetEntry | None:
        return self._entry(self.count - 1)

    def between(self, offset: int, end_offset: int) -> list[OffsetEntry]:
        """Return the entries whose offset is in [`offset`, `end_offset`)."""
        first = bisect_left(range(self.count), offset - self.base_offset, key=self._offset)
        end = bisect_left(range(self.count), end_offset - self.base_offset, first, key=self._offset)
        data = read_filling_bad_pages(
            self._file, (end - first) * OFFSET_ENTRY_SIZE, first * OFFSET_ENTRY_SIZE
        )
        return OffsetIndex.decode(data, self.base_offset).between(offset, end_offset)

    def load(self) -> OffsetIndex:
        """Load the whole index into memory. Raises DecodeError if it is damaged."""
        return OffsetIndex.decode(
            read_filling_bad_pages(self._file, self._file.size(), 0), self.base_offset
        )

    def _entry(self, number: int) -> OffsetEntry | None:
        if number < 0:
            return None
        relative, position = self._read(number)
        return OffsetEntry(self.base_offset + relative, position)

    def _offset(self, number: int) -> int:
        relative, _ = self._read(number)
        return relative

    def _position(self, number: int) -> int:
        _, position = self._read(number)
        return position

    def _read(self, number: int) -> _RawEntry:
        return _read_entry(self._file, _OFFSET_ENTRY_STRUCT, number)


class OnDiskTimeIndex:
    """A time index that is searched in its file."""

    __slots__ = ("_file", "base_offset", "count")

    def __init__(self, file: VfsFile, base_offset: int) -> None:
        self._file = file
        self.base_offset = base_offset
        self.count = file.size() // TIME_ENTRY_SIZE

    def floor(self, timestamp: int) -> TimeEntry | None:
        return self._entry(bisect_right(range(self.count), timestamp, key=self._timestamp) - 1)

    def floor_by_offset(self, offset: int) -> TimeEntry | None:
        relative = offset - self.base_offset
        return self._entry(bisect_right(range(self.count), relative, key=self._offset) - 1)

    def last(self) -> TimeEntry | None:
        return self._entry(self.count - 1)

    def between(self, offset: int, end_offset: int) -> list[TimeEntry]:
        """Return the entries whose offset is in [`offset`, `end_offset`)."""
        first = bisect_left(range(self.count), offset - self.base_offset, key=self._offset)
        end = bisect_left(range(self.count), end_offset - self.base_offset, first, key=self._offset)
        data = read_filling_bad_pages(
            self._file, (end - first) * TIME_ENTRY_SIZE, first * TIME_ENTRY_SIZE
        )
        return TimeIndex.decode(data, self.base_offset).between(offset, end_offset)

    def load(self) -> TimeIndex:
        """Load the whole index into memory. Raises DecodeError if it is damaged."""
        return TimeIndex.decode(
            read_filling_bad_pages(self._file, self._file.size(), 0), self.base_offset
        )

    def _entry(self, number: int) -> TimeEntry | None:
        if number < 0:
            return None
        timestamp, relative = self._read(number)
        return TimeEntry(timestamp, self.base_offset + relative)

    def _timestamp(self, number: int) -> int:
        timestamp, _ = self._read(number)
        return timestamp

    def _offset(self, number: int) -> int:
        _, relative = self._read(number)
        return relative

    def _read(self, number: int) -> _RawEntry:
        return _read_entry(self._file, _TIME_ENTRY_STRUCT, number)


class IndexWrite(NamedTuple):
    """The content that an index lacks on the disk, copied at one moment.

    A thread calls `write`, syncs the files that it returns, and renames the temporary ones. The
    owner of the index then calls `on_saved`. An index that `is_optional` is left out if the disk is
    full.
    """

    write: Callable[[], list[VfsFile]]
    on_saved: Callable[[], object]
    is_optional: bool = False


def write_indexes(
    vfs: Vfs, indexes: Sequence[IndexWrite], folders: Sequence[str], saved: list[IndexWrite]
) -> Phases[None]:
    """Write and sync the indexes and `folders`, and add each synced index to `saved`."""
    for group in batched(indexes, _INDEXES_PER_PHASE_MAX, strict=False):
        files, written = [], []
        for index in group:
            try:
                files += index.write()
                written.append(index)
            except OSError as error:
                if not (index.is_optional and error.errno in DISK_FULL_ERRNOS):
                    raise
        yield [*files, *folders]
        if temporary := [file.path for file in files if file.path.endswith(TEMPORARY_SUFFIX)]:
            for path in temporary:
                vfs.rename(path, path.removesuffix(TEMPORARY_SUFFIX))
            yield [os.path.dirname(temporary[0])]
        saved += written


def save_indexes(vfs: Vfs, indexes: Sequence[IndexWrite]) -> None:
    """Write and sync indexes that no other thread uses. Blocks. Raises OSError."""
    saved: list[IndexWrite] = []
    run_alone(vfs, write_indexes(vfs, indexes, (), saved))
    for index in saved:
        index.on_saved()


def write_entries(
    vfs: Vfs, path: str, encode: Callable[[int], bytes], entry_size: int, saved_count: int
) -> list[VfsFile]:
    """Write the entries that `encode(0)` returns, of which the file already has `saved_count`.

    If the file has exactly `saved_count` entries, the others are appended. Otherwise all go to a
    temporary file, since a crash must not leave half of a synced index. Returns the file to sync.
    """
    file = vfs.open(path, OpenMode.CREATE)
    if file.size() != saved_count * entry_size:
        return [write_temporary_file(vfs, path, encode(0), is_overwritten=False)]
    if data := encode(saved_count):
        write_all(file, data)
    return [file]


def _read_entry(file: VfsFile, entry: Struct, number: int) -> _RawEntry:
    data = read_filling_bad_pages(file, entry.size, number * entry.size)
    if len(data) < entry.size:
        raise DecodeError(f"{file.path} ends before its entry number {number}")
    first, second = entry.unpack(data)
    return first, second


def _is_strictly_increasing(column: array[int]) -> bool:
    return all(map(lt, column, column[1:]))
