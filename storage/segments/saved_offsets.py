"""The file `N.offsets`: a second copy of the base offsets of the batches next to offset gaps.

No CRC covers a batch's base offset. Normally a corrupt offset is noticed, because the batch does
not continue the previous batch. Next to a gap that compaction left, that check is impossible, so
compaction saves these offsets. The scrub (a periodic read of all logs) and the next compaction use
them to correct corrupt offsets. N is the segment's base offset.

    { position uint32 | base offset - N uint32 | check uint32 }     ascending
    size of the segment uint32 | its end offset int64

`check` is the CRC-32C of the two fields before it, continued from the batch's own CRC. An entry
with a wrong check is ignored, and so is a file that records another size or end offset. The file
therefore needs no sync, and may outlive a truncation, a repair or an older release's compaction.
"""

from __future__ import annotations

import contextlib
from bisect import bisect_left
from collections.abc import Iterator
from struct import Struct
from typing import Final, TypeAlias

from crc32c import crc32c

from ottla.record.batch import LENGTH_OVERHEAD, BatchHeader
from storage.segments.checked_batches import BatchWalker
from storage.vfs import Buffer, OpenMode, Vfs, VfsFile, write_all

_ENTRY_WITHOUT_CHECK_STRUCT: Final = Struct(">II")
_ENTRY_STRUCT: Final = Struct(">III")
_TRAILER_STRUCT: Final = Struct(">Iq")
# base offset, length, CRC, last offset delta
_BATCH_HEADER_STRUCT: Final = Struct(">qi5xI2xi")
_CHUNK_BYTES: Final = 4096 * _ENTRY_STRUCT.size


OffsetsFileEntry: TypeAlias = tuple[int, int, int]
"""The position of a batch, its relative base offset, and the check."""


class OffsetsFileWriter:
    """Writes the file of a new segment, unless that has no gap. Methods raise OSError."""

    def __init__(self, vfs: Vfs, path: str, base_offset: int) -> None:
        self._vfs = vfs
        self._path = path
        self._base_offset = self._next_offset = base_offset
        self._size = 0
        self._file: VfsFile | None = None
        self._pending = bytearray()
        self._previous: tuple[int, int, int] | None = None
        """The position, base offset and CRC of the previous batch, unless it has an entry.

        That batch needs an entry only if a gap follows.
        """

    def add_batches(self, data: Buffer) -> None:
        """Note whole, verified batches. Call this with all batches of the segment, in order."""
        unpack, previous, next_offset = (
            _BATCH_HEADER_STRUCT.unpack_from,
            self._previous,
            self._next_offset,
        )
        start, size = 0, len(data)
        while start < size:
            base_offset, length, crc, delta = unpack(data, start)
            if base_offset > next_offset:
                if previous is not None:
                    self._add_entry(*previous)
                self._add_entry(self._size + start, base_offset, crc)
                previous = None
            else:
                previous = self._size + start, base_offset, crc
            next_offset = base_offset + delta + 1
            start += length + LENGTH_OVERHEAD
        self._previous, self._next_offset = previous, next_offset
        self._size += size
        if len(self._pending) >= _CHUNK_BYTES:
            self._write()

    def finish(self) -> None:
        if self._pending or self._file is not None:
            self._pending += _TRAILER_STRUCT.pack(self._size, self._next_offset)
            self._write()

    def _add_entry(self, position: int, base_offset: int, batch_crc: int) -> None:
        fields = _ENTRY_WITHOUT_CHECK_STRUCT.pack(position, base_offset - self._base_offset)
        self._pending += fields + crc32c(fields, batch_crc).to_bytes(4)

    def _write(self) -> None:
        if self._file is None:
            self._file = self._vfs.open(self._path, OpenMode.CREATE_NEW)
        write_all(self._file, bytes(self._pending))
        self._pending.clear()


class OffsetsFileReader:
    """Compares the batches of one pass over a segment with the saved offsets.

    Blocks. An unreadable file is ignored.
    """

    def __init__(self, vfs: Vfs, path: str, batches: BatchWalker) -> None:
        self._vfs = vfs
        self._path = path
        self._batches = batches
        self._entries: Iterator[OffsetsFileEntry] | None = None
        self._entry: OffsetsFileEntry | None = None
        self._next_offset = batches.base_offset

    def offset_of(self, position: int, header: BatchHeader) -> int:
        """Return the right base offset of the walk's next intact batch."""
        if self._entries is None:
            self._entries = read_entries(self._vfs, self._path, self._batches, position)
            self._entry = next(self._entries, None)
            if position:  # the end of the batch before is unknown
                self._next_offset = header.base_offset
        offset, count = header.base_offset, header.last_offset_delta + 1
        if (entry := self._entry_at(position, self._entries)) is not None:
            _, relative, check = entry
            saved = self._batches.base_offset + relative
            if (
                saved != offset
                and crc32c(_ENTRY_WITHOUT_CHECK_STRUCT.pack(position, relative), header.crc)
                == check
            ):
                next_header = self._batches.unchecked_header_at(position + header.size)
                end = saved + count
                fits = (
                    end <= next_header.base_offset
                    if next_header
                    else end == self._batches.end_offset
                )
                if fits and saved >= self._next_offset:
                    offset = saved
        self._next_offset = offset + count
        return offset

    def _entry_at(
        self, position: int, entries: Iterator[OffsetsFileEntry]
    ) -> OffsetsFileEntry | None:
        """Skip the entries before `position`, and return the entry at it, if there is one."""
        while self._entry is not None:
            entry_position, _, _ = self._entry
            if entry_position >= position:
                return self._entry if entry_position == position else None
            self._entry = next(entries, None)
        return None


def read_entries(
    vfs: Vfs, path: str, batches: BatchWalker, position: int
) -> Iterator[OffsetsFileEntry]:
    """Yield the file's entries from the segment's byte `position` on.

    This is not a method, because the reference cycle would keep the files open after the walk.
    """
    with contextlib.suppress(OSError):
        file = vfs.open(path, OpenMode.READ)
        end = file.size() - _TRAILER_STRUCT.size
        trailer = _TRAILER_STRUCT.pack(batches.size, batches.end_offset or 0)
        if end < 0 or end % _ENTRY_STRUCT.size or file.pread(_TRAILER_STRUCT.size, end) != trailer:
            return
        starts = range(0, end, _ENTRY_STRUCT.size)
        first = bisect_left(starts, position, key=lambda at: int.from_bytes(file.pread(4, at)))
        for start in range(first * _ENTRY_STRUCT.size, end, _CHUNK_BYTES):
            data = file.pread(min(_CHUNK_BYTES, end - start), start)
            yield from _ENTRY_STRUCT.iter_unpack(data[: len(data) - len(data) % _ENTRY_STRUCT.size])
