"""Reads the three indexes of a segment entry by entry, and compares them with its batches.

`storage.segments.indexes` and `storage.segments.transaction_index` describe the formats.
Files of any size are read in pieces.

Apache Kafka allocates the indexes of a segment in full size (`segment.index.bytes`), and shortens
them when it seals the segment. Until then, and after a crash, an index ends in zeros. These are
free space and not entries. Kafka's entries also guarantee less than Ottla's:

    offset index   no batch with this offset or a higher one begins before this position
    time index     no record up to this offset has a higher timestamp

With `exact`, an entry must have the last offset of its batch, as Ottla writes it.
"""

from __future__ import annotations

from collections.abc import Callable, Generator
from struct import Struct

from ottla.record.batch import BatchHeader
from storage.segments.transaction_index import AbortedTransaction
from storage.vfs import OpenMode, Vfs, VfsFile

OFFSET_ENTRY_STRUCT = Struct(">ii")
TIME_ENTRY_STRUCT = Struct(">qi")
TRANSACTION_ENTRY_STRUCT = Struct(">hqqqq")
TRANSACTION_ENTRY_VERSION = 0
_ENTRIES_AT_A_TIME = 4096
_ZEROS = bytes(1 << 16)

FaultCallback = Callable[[int, str], None]
"""Receives a position in the index file and the fault there."""


def size_without_trailing_zeros(file: VfsFile, entry: Struct) -> int:
    """Return the size of an index up to its last entry that is not all zeros."""
    end = file.size() // entry.size * entry.size
    while end > 0:
        start = max(0, end - len(_ZEROS))
        data = file.pread(end - start, start)
        if data != _ZEROS[: len(data)]:
            filled = start + len(data.rstrip(b"\0"))
            return -(-filled // entry.size) * entry.size
        end = start
    return 0


def read_entries(vfs: Vfs, path: str, entry: Struct) -> Generator[tuple[int, tuple[int, ...]]]:
    """Yield (position, fields) of each complete entry, except zeros at the end.

    Raises OSError if the disk fails.
    """
    file = vfs.open(path, OpenMode.READ)
    try:
        position = 0
        end = size_without_trailing_zeros(file, entry)
        while position < end:
            data = file.pread(min(entry.size * _ENTRIES_AT_A_TIME, end - position), position)
            whole_entry_bytes = len(data) // entry.size * entry.size
            if not whole_entry_bytes:
                return
            for fields in entry.iter_unpack(data[:whole_entry_bytes]):
                yield position, fields
                position += entry.size
    finally:
        file.close()


class _AscendingEntries:
    """The entries of an index in which both fields ascend. Others are reported and skipped.

    `next` is (position in the file, first field, second field), or None at the end.
    """

    def __init__(self, vfs: Vfs, path: str, entry: Struct, report: FaultCallback) -> None:
        self._report = report
        self._entries = read_entries(vfs, path, entry)
        self.last = (-1, -1)
        self.next: tuple[int, int, int] | None = None
        self.advance()

    def advance(self) -> None:
        """Set `next` to the following valid entry, and report the entries that are skipped."""
        for at, (first, second) in self._entries:
            if first > self.last[0] and second > self.last[1]:
                self.last = (first, second)
                self.next = (at, first, second)
                return
            self._report(at, f"entry ({first}, {second}) does not follow {self.last}")
        self.next = None

    def finish(self) -> int | None:
        """Read the remaining entries. Returns the position of the first of them, or None."""
        first = None if self.next is None else self.next[0]
        while self.next is not None:
            self.advance()
        return first

    def close(self) -> None:
        self._entries.close()


class OffsetIndexCheck:
    """Checks that every entry has the position and the last offset of a batch, both ascending.

    Without `exact`, the offset may be higher, because Kafka writes only one entry for all batches
    that it appends together.
    """

    def __init__(
        self, vfs: Vfs, path: str, base_offset: int, report: FaultCallback, *, exact: bool
    ) -> None:
        self._exact = exact
        self._base_offset = base_offset
        self._report = report
        self._entries = _AscendingEntries(vfs, path, OFFSET_ENTRY_STRUCT, report)

    def batch(self, position: int, header: BatchHeader) -> None:
        """Compare the next batch of the segment with the entries."""
        entries = self._entries
        while entries.next is not None and entries.next[2] <= position:
            at, relative, target = entries.next
            offset = self._base_offset + relative
            if target < position:
                self._report(at, f"the entry points to byte {target}, where no batch begins")
            elif offset < header.last_offset or (self._exact and offset != header.last_offset):
                self._report(
                    at,
                    f"the entry has end offset {offset} for the batch at byte {target}, which "
                    f"ends at {header.last_offset}",
                )
            entries.advance()

    def finish(self) -> int | None:
        """Finish the check after the last batch.

        Returns the position of the first entry that belongs to no batch, or None.
        """
        return self._entries.finish()

    def close(self) -> None:
        self._entries.close()


class TimeIndexCheck:
    """Checks that every entry points to the batch with the largest timestamp so far, and that the
    entries ascend.

    With `exact`, the entry must have the last offset of that batch. Kafka before 4.0 wrote the
    offset of the record itself, or the end of all batches that were appended together.
    """

    def __init__(
        self, vfs: Vfs, path: str, base_offset: int, report: FaultCallback, *, exact: bool
    ) -> None:
        self._exact = exact
        self._base_offset = base_offset
        self._report = report
        self._entries = _AscendingEntries(vfs, path, TIME_ENTRY_STRUCT, report)
        self.largest = -1  # the largest timestamp of the batches so far

    @property
    def last_timestamp(self) -> int:
        """Return the timestamp of the last entry that was read, or -1 if there is none."""
        return self._entries.last[0]

    def batch(self, header: BatchHeader) -> None:
        """Compare the next batch of the segment with the entries."""
        previous_largest = self.largest
        self.largest = max(previous_largest, header.max_timestamp)
        entries = self._entries
        while entries.next is not None:
            at, timestamp, relative = entries.next
            offset = self._base_offset + relative
            if offset > header.last_offset:
                break
            if self._exact and offset < header.last_offset:
                self._report(at, f"the entry has offset {offset}, where no batch ends")
            elif timestamp != self.largest or (self._exact and timestamp <= previous_largest):
                self._report(
                    at,
                    f"the entry has timestamp {timestamp} for offset {offset}, but its batch has "
                    f"{header.max_timestamp}, and earlier batches have up to {previous_largest}",
                )
            entries.advance()

    def finish(self) -> int | None:
        """Finish the check after the last batch.

        Returns the position of the first entry that belongs to no batch, or None.
        """
        return self._entries.finish()

    def close(self) -> None:
        self._entries.close()


class TransactionIndexCheck:
    """Checks that the entries match the transactions that the segment's markers abort, in order.

    Only markers below `end_offset` (exclusive) are checked, or all if it is None: above the
    recovery point the file may be out of date. `first_known` is the first offset whose batches were
    read. An entry for a transaction that began below it cannot be fully checked.
    """

    def __init__(
        self, vfs: Vfs, path: str, first_known: int, end_offset: int | None, report: FaultCallback
    ) -> None:
        self._report = report
        self._first_known_offset = first_known
        self._end_offset = end_offset
        self._entries = read_entries(vfs, path, TRANSACTION_ENTRY_STRUCT)
        self._last_offset = -1
        self._next = self._advance()

    def aborted(self, found: AbortedTransaction, *, compacted: bool) -> None:
        """Compare the next transaction that a marker of the segment aborts.

        `compacted` means that its first batches may have been removed, although the entry includes
        them.
        """
        if self._end_offset is not None and found.last_offset >= self._end_offset:
            return
        entry = self._advance_to_marker(found.last_offset)
        if entry is None:
            self._report(0, f"the transaction aborted at offset {found.last_offset} has no entry")
            return
        at, stored = entry
        # After compaction, or if the start of the log was deleted, the first batches of the
        # transaction may be gone. The entry may then begin earlier than the log shows.
        is_match = stored == found
        if compacted or self._first_known_offset:
            is_match = (
                stored.producer_id == found.producer_id
                and stored.first_offset <= found.first_offset
                and stored.last_stable_offset <= found.last_stable_offset
            )
        if not is_match:
            self._report(at, f"the entry {_format_entry(stored)} should be {_format_entry(found)}")

    def check_abort_without_records(self, producer_id: int, marker_offset: int) -> None:
        """Check an abort marker whose transaction has no records left.

        An entry for it is optional.
        """
        entry = self._advance_to_marker(marker_offset)
        if entry is not None and entry[1].producer_id != producer_id:
            self._report(entry[0], f"the marker at offset {marker_offset} has another producer id")

    def finish(self) -> None:
        """Report the remaining entries, which belong to no marker."""
        self._advance_to_marker(None)

    def close(self) -> None:
        self._entries.close()

    def _is_trusted(self, stored: AbortedTransaction) -> bool:
        """Whether the entry lies below `end_offset`, where the file must be up to date."""
        return self._end_offset is None or stored.last_offset < self._end_offset

    def _advance_to_marker(self, last_offset: int | None) -> tuple[int, AbortedTransaction] | None:
        """Return the entry of the marker at `last_offset`, and report entries before it."""
        while self._next is not None:
            at, stored = self._next
            if last_offset is not None and stored.last_offset > last_offset:
                return None
            self._next = self._advance()
            if stored.last_offset == last_offset:
                return at, stored
            if stored.first_offset >= self._first_known_offset and self._is_trusted(stored):
                self._report(at, f"no marker at offset {stored.last_offset} aborts a transaction")
        return None

    def _advance(self) -> tuple[int, AbortedTransaction] | None:
        """Return the next valid entry with its position in the file, and report invalid entries."""
        for at, (version, *fields) in self._entries:
            stored = AbortedTransaction(*fields)
            if version != TRANSACTION_ENTRY_VERSION:
                self._report(at, f"the entry has version {version}")
            elif not 0 <= stored.first_offset <= stored.last_offset:
                self._report(at, f"the entry {_format_entry(stored)} ends before it begins")
            elif stored.last_offset <= self._last_offset:
                self._report(
                    at, f"the entry {_format_entry(stored)} does not follow {self._last_offset}"
                )
            else:
                self._last_offset = stored.last_offset
                return at, stored
        return None


def _format_entry(entry: AbortedTransaction) -> str:
    return (
        f"(producer {entry.producer_id}, offsets {entry.first_offset} to {entry.last_offset}, "
        f"stable {entry.last_stable_offset})"
    )
