"""Reads and searches the archived records of a partition.

An *extent* is a range of one partition's batches inside an object of the archive. A *page* is a
stored list of extents, which the manifest refers to with a single entry. An *entry* is an extent or
a page.

Nothing here waits. A look-up that needs an extent or a page starts its download and raises
DataNotAvailableYet (storage/lookups.py). The caller repeats the look-up after the download. Bytes
are returned only if their CRC matches the one in the manifest.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections.abc import Callable, Iterator, Sequence
from operator import attrgetter
from typing import Final

from google.protobuf.message import DecodeError as MessageError

from ottla.core.clock import Clock
from ottla.core.errors import DecodeError
from ottla.record.batch import read_header
from storage.archive.headers import batch_positions
from storage.archive.reading_cache import DownloadCache, ReadCounts
from storage.archive.store import DamagedObject, Store
from storage.generated.archive_pb2 import AbortedTransaction, Extent, Page
from storage.segments import search
from storage.segments.search import TimestampAndOffset
from storage.segments.slices import MemorySlice

READ_AHEAD_EXTENTS_MAX: Final = 6
_PAGE_CACHE_SHARE_DIVISOR: Final = 16  # pages get 1/16 of the cache
_BY_END_OFFSET: Final = attrgetter("end_offset")
_BY_LAST_OFFSET: Final = attrgetter("last_offset")


class _DownloadedExtent:
    """A downloaded extent. Batch n lies between `positions[n]` and `positions[n + 1]`."""

    __slots__ = ("data", "positions")

    def __init__(self, data: bytes) -> None:
        self.data = data
        self.positions = batch_positions(data)

    def count_batches_below(self, offset: int) -> int:
        """Return how many batches have only offsets below `offset`."""
        count = self.count_batches_starting_below(offset)
        return count - 1 if count and self._end_offset(count - 1) > offset else count

    def count_batches_starting_below(self, offset: int) -> int:
        """Return how many batches begin below `offset`."""
        positions = self.positions
        return bisect_left(positions, offset, hi=len(positions) - 1, key=self._base_offset_at)

    def slice(self, key: str, first: int, end: int) -> MemorySlice:
        """Return the batches with the numbers [`first`, `end`)."""
        data = memoryview(self.data)[self.positions[first] : self.positions[end]]
        return MemorySlice(key, data, int.from_bytes(data[:8]), self._end_offset(end - 1))

    def _base_offset_at(self, position: int) -> int:
        return int.from_bytes(self.data[position : position + 8])

    def _end_offset(self, number: int) -> int:
        return read_header(self.data, self.positions[number]).next_offset


def _parse_page(data: bytes) -> Page:
    try:
        return Page.FromString(data)
    except MessageError as error:
        raise DecodeError(str(error)) from error


class ArchiveReader:
    """Downloads and caches the extents and pages that one broker reads, within `cache_bytes`."""

    def __init__(self, store: Store, clock: Clock, cache_bytes: int) -> None:
        self.counts = ReadCounts()
        pages_bytes = cache_bytes // _PAGE_CACHE_SHARE_DIVISOR
        self.pages = DownloadCache(store, clock, _parse_page, pages_bytes, self.counts)
        self.extents = DownloadCache(
            store, clock, _DownloadedExtent, cache_bytes - pages_bytes, self.counts
        )

    @property
    def cached_bytes(self) -> int:
        return self.pages.size + self.extents.size

    def damaged(self) -> list[DamagedObject]:
        return [*self.pages.damaged(), *self.extents.damaged()]

    def close(self) -> None:
        self.pages.close()
        self.extents.close()


class ArchivedRecords:
    """Reads the offsets [`start_offset`, `end_offset`) of a partition from its `entries`.

    A batch is included if any of its offsets is in that range. All methods may raise
    DataNotAvailableYet.
    """

    __slots__ = ("_end_offset", "_entries", "_reader", "_start_offset")

    def __init__(
        self, reader: ArchiveReader, entries: Sequence[Extent], start_offset: int, end_offset: int
    ) -> None:
        self._reader = reader
        self._entries = entries
        self._start_offset = start_offset
        self._end_offset = end_offset

    def read(self, offset: int, max_bytes: int) -> MemorySlice | None:
        """Return whole batches of one extent from `offset` on: as many as fit, and at least one.

        Returns None if compaction has removed all records from there on.
        """
        cache = self._reader.extents
        for extent in self._iter_extents(self._entries, offset, self._end_offset):
            try:
                batches = cache.get(extent.location)
            finally:
                self._read_ahead(extent.end_offset)
            first, end = self._batch_index_range(batches, offset)
            fitting = bisect_right(batches.positions, batches.positions[first] + max_bytes) - 1
            last = min(max(fitting, first + 1), end)
            # The extent is read to its end, so the cache may evict it.
            if last == end:
                cache.finish(extent.location)
            if first < last:
                return batches.slice(extent.location.key, first, last)
        return None

    def _batch_index_range(self, batches: _DownloadedExtent, offset: int) -> tuple[int, int]:
        """Return the numbers [first, end) of the batches from `offset` on."""
        return batches.count_batches_below(offset), batches.count_batches_starting_below(
            self._end_offset
        )

    def _read_ahead(self, offset: int) -> None:
        """Start to download the extents from `offset` on, within a third of their cache."""
        pages, extents = self._reader.pages, self._reader.extents
        count, size = 0, 0
        for entry in _entries_in_range(self._entries, offset, self._end_offset):
            page = pages.peek(entry.location) if entry.is_page else None
            if entry.is_page and page is None:
                pages.read_ahead(entry.location)
                return
            for extent in (
                _entries_in_range(page.extents, offset, self._end_offset) if page else (entry,)
            ):
                count, size = count + 1, size + extent.location.size
                if count > READ_AHEAD_EXTENTS_MAX or size > extents.bytes_max // 3:
                    return
                if not extents.read_ahead(extent.location):
                    return

    def aborted_transactions(self, offset: int, end_offset: int) -> list[AbortedTransaction]:
        """Return the aborted transactions with records in [`offset`, `end_offset`), in marker
        order.

        A marker may lie anywhere after the records, also beyond this instance's end offset.
        """

        def has_some(entry: Extent) -> bool:
            is_set = entry.HasField("first_aborted_offset")
            return is_set and entry.first_aborted_offset < end_offset

        transactions = []
        for extent in self._iter_extents(self._entries, offset, None, has_some):
            aborted = extent.aborted
            after = aborted[bisect_left(aborted, offset, key=_BY_LAST_OFFSET) :]
            transactions += [
                transaction for transaction in after if transaction.first_offset < end_offset
            ]
        return transactions

    def find_timestamp(self, timestamp_ms: int) -> TimestampAndOffset | None:
        """Return the first record at or after `timestamp_ms`, or None if there is none."""
        start, end = self._start_offset, self._end_offset
        for extent in self._iter_extents(
            self._entries, start, end, lambda entry: entry.max_timestamp >= timestamp_ms
        ):
            batch_slice = self._read_extent(extent)
            if batch_slice and (
                found := search.find_timestamp_in_slice(batch_slice, timestamp_ms, start)
            ):
                return found
        return None

    def find_max_timestamp(self, known: TimestampAndOffset | None) -> TimestampAndOffset | None:
        """Return the first record with the largest timestamp.

        `known` is the best candidate among the records after this range, or None. It is returned if
        its timestamp is larger than all timestamps here.
        """
        return self._find_max_timestamp_in(self._entries, known)

    def _find_max_timestamp_in(
        self, entries: Sequence[Extent], best: TimestampAndOffset | None
    ) -> TimestampAndOffset | None:
        # The timestamp of an entry is only an upper bound, since it may be a deleted record's.
        candidates = _entries_in_range(entries, self._start_offset, self._end_offset)
        for entry in sorted(candidates, key=lambda entry: -entry.max_timestamp):
            if _timestamp_sort_key(
                TimestampAndOffset(entry.max_timestamp, entry.base_offset, -1)
            ) <= _timestamp_sort_key(best):
                break
            if entry.is_page:
                best = self._find_max_timestamp_in(self._read_page(entry), best)
            elif batch_slice := self._read_extent(entry):
                best = max(
                    best,
                    search.find_max_timestamp_in_slice(batch_slice, self._start_offset),
                    key=_timestamp_sort_key,
                )
        return best

    def _read_extent(self, extent: Extent) -> MemorySlice | None:
        batches = self._reader.extents.get(extent.location)
        self._reader.extents.finish(extent.location)
        first, end = self._batch_index_range(batches, self._start_offset)
        return batches.slice(extent.location.key, first, end) if first < end else None

    def _iter_extents(
        self,
        entries: Sequence[Extent],
        offset: int,
        end_offset: int | None,
        is_wanted: Callable[[Extent], bool] = lambda _: True,
    ) -> Iterator[Extent]:
        """Yield the extents with offsets in the range, with pages resolved.

        A page that is not wanted is not downloaded.
        """
        for entry in filter(is_wanted, _entries_in_range(entries, offset, end_offset)):
            if entry.is_page:
                yield from self._iter_extents(self._read_page(entry), offset, end_offset, is_wanted)
            else:
                yield entry

    def _read_page(self, entry: Extent) -> Sequence[Extent]:
        page = self._reader.pages.get(entry.location)
        self._reader.pages.finish(entry.location)
        return page.extents


def _entries_in_range(
    entries: Sequence[Extent], offset: int, end_offset: int | None
) -> Iterator[Extent]:
    """Yield the entries with offsets in [`offset`, `end_offset`)."""
    for number in range(bisect_right(entries, offset, key=_BY_END_OFFSET), len(entries)):
        entry = entries[number]
        if end_offset is not None and entry.base_offset >= end_offset:
            return
        yield entry


def _timestamp_sort_key(found: TimestampAndOffset | None) -> tuple[int, int]:
    """Return a sort key: a later timestamp wins, and then a lower offset.

    A record without a timestamp ranks like None.
    """
    if found is None:
        return -1, 0
    timestamp, offset, _ = found
    return (-1, 0) if timestamp < 0 else (timestamp, -offset)
