"""The aborted transactions of a segment (KIP-98), which readers of committed records must skip.

    .txnindex    version int16 = 0 | producer id int64 | first offset int64 | last offset int64
                 | last stable offset int64                                34 bytes, big endian

An entry belongs to the segment that holds the abort marker. `last offset` is the marker's offset.
`last stable offset` is that of the log right after the marker: no transaction that aborts later has
records below it. Entries are in the order of their markers. A search for the transactions that
overlap a range may therefore stop at the first entry whose last stable offset is at or above the
end of the range.

Below the log's recovery point (the offset up to which it is synced), the file is as durable as the
log, because every flush saves it first. After a crash, later entries are rebuilt from the log. As
in Kafka, there is no file if there are no entries.

The log's manifest file stores the size and CRC of the index file. The index is *damaged* if its
file is missing or contradicts that checksum. The index is *unchecked* if its file is longer than
the recorded size, because a crash came between writing the file and writing the manifest. It is
also unchecked if the manifest has no checksum for it, even if there is no file. Damaged and
unchecked indexes are rebuilt from the log before they are used (damage/replaying.py). A file with
entries of a later version and a right checksum is not damaged: `refuse_newer_format` keeps the log
closed.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from struct import Struct

from crc32c import crc32c

from ottla.core.errors import DecodeError
from storage.errors import NewerFormat
from storage.segments.entries import (
    DAMAGED_INDEX_CHECKSUM,
    EMPTY_TXN_INDEX_CHECKSUM,
    TransactionIndexChecksum,
)
from storage.segments.indexes import IndexWrite, save_indexes, write_entries
from storage.segments.scan import read_filling_bad_pages
from storage.vfs import OpenMode, Vfs, VfsFile

_ENTRY_STRUCT = Struct(">hqqqq")
_VERSION = 0
_REPLACE_FILE_SENTINEL = -1  # instead of a count of saved entries: the file must be replaced


@dataclass(frozen=True, slots=True)
class AbortedTransaction:
    """An aborted transaction. Offsets are inclusive, except `last_stable_offset`."""

    producer_id: int
    first_offset: int
    last_offset: int
    last_stable_offset: int


class TransactionIndex:
    """The entries of one segment. Only the thread that owns the log changes them."""

    __slots__ = (
        "_data",
        "_on_change",
        "_path",
        "_saved_count",
        "_vfs",
        "checksum",
        "is_checked",
        "is_damaged",
    )

    def __init__(self, vfs: Vfs, path: str) -> None:
        self._vfs = vfs
        self._path = path
        self._data: bytearray | None = None  # None if the file holds all entries
        self._saved_count = 0
        self._on_change: Callable[[], object] | None = None
        self.checksum: TransactionIndexChecksum | None = None
        """The checksum of the file, as the manifest has recorded it or will record it."""
        self.is_checked = True
        self.is_damaged = False

    @property
    def unsaved(self) -> bool:
        """Whether `save` has anything to write."""
        return self._data is not None and len(self._data) != self._saved_count * _ENTRY_STRUCT.size

    def begin(self, *, is_new: bool = False) -> None:
        """Start without entries, whatever the file contains. A new segment has no such file."""
        exists = not is_new and self._vfs.exists(self._path)
        if not exists:
            self.checksum = EMPTY_TXN_INDEX_CHECKSUM
        self.is_checked, self.is_damaged = True, False
        self._set_data(bytearray(), _REPLACE_FILE_SENTINEL if exists else 0)

    @property
    def is_unknown(self) -> bool:
        """Whether the segment has neither a checksum nor an entry."""
        return not (self._load_data() or self.is_checked or self.is_damaged)

    def note_damaged(self) -> None:
        """Mark the index as damaged and drop its entries, until `replace` provides new ones."""
        self.is_checked, self.is_damaged = False, True
        self._set_data(bytearray(), _REPLACE_FILE_SENTINEL)

    def note_renamed(self, path: str) -> None:
        """Use the file at `path` from now on. The entries stay in memory until `release`."""
        self._load_data()
        self._path = path

    def append(self, aborted: AbortedTransaction) -> None:
        """Add the transaction of an abort marker that has just been appended."""
        data = self._load_data()
        data += _encode(aborted)
        self._report_change()

    def watch_if_empty(self, on_change: Callable[[], object]) -> bool:
        """Whether there is certainly no entry. If so, the next change calls `on_change`."""
        if self._load_data() or not self.is_checked:
            return False
        self._on_change = on_change
        return True

    def _report_change(self) -> None:
        on_change, self._on_change = self._on_change, None
        if on_change is not None:
            on_change()

    def load(self, base_offset: int, end_offset: int) -> None:
        """Load the saved entries of markers below `end_offset`, and drop all others."""
        if end_offset <= base_offset:
            self.begin()
            return
        self._data = None
        if self._load_data() and not self.is_checked:
            offsets = [base_offset - 1, *(entry.last_offset for entry in self.unchecked_entries())]
            if offsets != sorted(offsets):
                self.note_damaged()
        self.cut(end_offset)

    def replace(
        self, offset: int, end_offset: int, aborted: Iterable[AbortedTransaction], *, is_all: bool
    ) -> None:
        """Set the entries of the markers in [`offset`, `end_offset`).

        `is_all` means that the range begins at the segment's start, and that this process has
        appended all later entries. The index is then complete, and becomes checked.
        """
        old_entries = self.unchecked_entries()
        new_entries = [entry for entry in old_entries if entry.last_offset < offset and not is_all]
        new_entries += (entry for entry in aborted if offset <= entry.last_offset < end_offset)
        new_entries += (entry for entry in old_entries if entry.last_offset >= end_offset)
        if new_entries != old_entries or not self.is_checked:
            self._set_data(bytearray().join(map(_encode, new_entries)), _REPLACE_FILE_SENTINEL)
        if is_all and not self.is_checked:
            self.is_checked, self.is_damaged = True, False
            self.mark_for_rewrite()  # a save that is already running would not record a checksum

    def cut(self, next_offset: int) -> None:
        """Drop the entries of markers at or beyond `next_offset`."""
        data = self._load_data()
        if (end := _position_of(data, next_offset)) < len(data):
            self._set_data(data[:end], _REPLACE_FILE_SENTINEL)

    def entries(self) -> list[AbortedTransaction]:
        """Return all entries in order. Raises DecodeError unless `is_checked`."""
        return [*self.entries_from(0)]

    def entries_from(self, offset: int) -> Iterator[AbortedTransaction]:
        """Yield the entries of the markers at or above `offset`, and decode only what is used.

        Raises DecodeError unless `is_checked`.
        """
        data = self._load_data()
        if not self.is_checked:
            raise DecodeError(f"{self._path} has to be rebuilt")
        return _decode_entries(data, _position_of(data, offset))

    def unchecked_entries(self) -> list[AbortedTransaction]:
        """Return all entries, whether or not a checksum covers them."""
        return [*_decode_entries(self._load_data())]

    def last_entry_if_checked(self) -> AbortedTransaction | None:
        """Return the last entry, or None if there is none or the index is not checked."""
        data = self._load_data()
        return next(_decode_entries(data[-_ENTRY_STRUCT.size :]), None) if self.is_checked else None

    def marker_offsets(self, offset: int, end_offset: int) -> set[int] | None:
        """Return the offsets of the abort markers in [`offset`, `end_offset`), or None unless
        `is_checked`.
        """
        data = self._load_data()
        part = data[_position_of(data, offset) : _position_of(data, end_offset)]
        return {entry.last_offset for entry in _decode_entries(part)} if self.is_checked else None

    def is_file_intact(self, reopen: Callable[[VfsFile], VfsFile]) -> bool:
        """Whether the file agrees with its checksum. Runs in any thread."""
        old_data, old_count = self._data, self._saved_count
        if self.unsaved:
            return True
        data, _ = _read_and_verify(self._vfs, self._path, self.checksum, reopen)
        is_changed = self._data is not old_data or self._saved_count != old_count or self.unsaved
        return is_changed or (data is not None and len(data) == old_count * _ENTRY_STRUCT.size)

    def mark_for_rewrite(self) -> bool:
        """Make the next `save` replace the file. Returns False if the entries in memory are not
        checked.
        """
        data = self._load_data()
        self._set_data(bytearray(data), _REPLACE_FILE_SENTINEL)
        return self.is_checked

    def plan_save(self) -> tuple[list[IndexWrite], TransactionIndexChecksum | None]:
        """Return the write of the entries that the file lacks, and the checksum afterwards."""
        if (data := self._data) is None or not self.unsaved:
            return [], self.checksum
        vfs, path, entries, saved_count = self._vfs, self._path, bytes(data), self._saved_count
        is_damaged, checksum = self.is_damaged, self.checksum if entries else None
        if is_damaged:
            checksum = DAMAGED_INDEX_CHECKSUM
        elif self.is_checked:
            checksum = TransactionIndexChecksum(len(entries), crc32c(entries))

        def write() -> list[VfsFile]:
            if is_damaged or not (entries or vfs.exists(path)):
                return []
            size = _ENTRY_STRUCT.size
            return write_entries(vfs, path, lambda n: entries[n * size :], size, saved_count)

        def on_saved() -> None:
            self.checksum = checksum
            if self._data is data:
                self._saved_count = len(entries) // _ENTRY_STRUCT.size

        return [IndexWrite(write, on_saved)], checksum

    def save(self) -> None:
        """Write and sync the entries that the file lacks. Blocks. Raises OSError."""
        writes, _ = self.plan_save()
        save_indexes(self._vfs, writes)

    def release(self) -> None:
        """Free the memory if the file holds all entries. An empty index stays in memory."""
        if self._data and not self.unsaved and not self.is_damaged:
            self._data = None

    def _load_data(self) -> bytearray:
        """Return the encoded entries. The first call reads the file, and may find it damaged."""
        if self._data is None:
            data, is_covered = _read_and_verify(self._vfs, self._path, self.checksum)
            if data is None or len(data) < self._saved_count * _ENTRY_STRUCT.size:
                self.note_damaged()
            else:
                self.is_checked &= is_covered
                self._set_data(bytearray(data), len(data) // _ENTRY_STRUCT.size)
        assert self._data is not None
        return self._data

    def _set_data(self, data: bytearray, saved_count: int) -> None:
        self._data, self._saved_count = data, saved_count
        self._report_change()


def refuse_newer_format(vfs: Vfs, path: str, checksum: TransactionIndexChecksum | None) -> None:
    """Raise NewerFormat if a newer release wrote an entry of the file. Only reads."""
    data = _read_file(vfs, path) or b""
    # This slice takes the low byte of each entry's version.
    version = max(data[1 :: _ENTRY_STRUCT.size], default=0)
    if version > _VERSION and checksum == (len(data), crc32c(data)):
        raise NewerFormat(path, next(filter(None, data[1 :: _ENTRY_STRUCT.size])), _VERSION)


def _read_file(
    vfs: Vfs, path: str, reopen: Callable[[VfsFile], VfsFile] | None = None
) -> bytes | None:
    if not vfs.exists(path):
        return None
    file = vfs.open(path, OpenMode.READ)
    return read_filling_bad_pages(reopen(file) if reopen else file, file.size(), 0)


def _read_and_verify(
    vfs: Vfs,
    path: str,
    checksum: TransactionIndexChecksum | None,
    reopen: Callable[[VfsFile], VfsFile] | None = None,
) -> tuple[bytes | None, bool]:
    """Return (the entries or None if they are damaged, whether the checksum covers them all)."""
    data = _read_file(vfs, path, reopen) or b""
    versions = data[:: _ENTRY_STRUCT.size] + data[1 :: _ENTRY_STRUCT.size]
    if len(data) % _ENTRY_STRUCT.size or versions.count(0) < len(versions):
        return None, False
    if checksum is None:
        return data, False
    if not 0 <= checksum.size <= len(data) or checksum.crc != crc32c(data[: checksum.size]):
        return None, False
    return data, checksum.size == len(data)


def _encode(aborted: AbortedTransaction) -> bytes:
    offsets = aborted.first_offset, aborted.last_offset, aborted.last_stable_offset
    return _ENTRY_STRUCT.pack(_VERSION, aborted.producer_id, *offsets)


def _position_of(data: bytearray, offset: int) -> int:
    """Return where the first entry begins whose marker is at or above `offset`."""

    def marker_offset(position: int) -> int:
        _, _, _, last_offset, _ = _ENTRY_STRUCT.unpack_from(data, position)
        return int(last_offset)

    positions = range(0, len(data), _ENTRY_STRUCT.size)
    first = bisect_left(positions, offset, key=marker_offset)
    return first * _ENTRY_STRUCT.size


def _decode_entries(data: bytearray, start: int = 0) -> Iterator[AbortedTransaction]:
    for position in range(start, len(data), _ENTRY_STRUCT.size):
        _version, *fields = _ENTRY_STRUCT.unpack_from(data, position)
        yield AbortedTransaction(*fields)
