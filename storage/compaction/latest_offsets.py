"""Finds the last record of each key, in limited memory.

`InMemoryOffsetMap` is a dictionary. If the keys do not fit into it, `DiskSortedKeys` sorts them on
the disk, so that one pass still compacts the whole log. One pass for each full dictionary would
take a time that grows with the square of the number of keys.

A record is identified by its *mark*: twice its offset, plus one for a tombstone. Marks therefore
sort like offsets, and the marks alone show which batches compaction keeps unchanged, without
parsing their records again.

A long key is stored as a hash of at least 128 bits. If two keys had the same hash, a record would
be lost. For a billion keys, the odds of that are one in 10^21. (Kafka stores MD5 sums.)
"""

from __future__ import annotations

import heapq
from collections.abc import Iterator, Sequence
from hashlib import blake2b
from itertools import chain, islice, pairwise
from typing import Final, Protocol, TypeAlias

from crc32c import crc32c

from storage.vfs import VfsFile, write_all

MEMORY_BYTES_PER_KEY: Final = 208
"""The peak memory of one entry, in bytes: 64 for the key, 32 or 48 for the mark, and 90 while the
dictionary grows. Sorting the marks afterwards needs less than the dictionary has freed by then.
"""
_LONG_KEY_SIZE = 31  # the longest bytes object that fits into 64 bytes of memory
_HASH_SIZE = 16
_ENCODED_OFFSET_BYTES = 8
_ENTRY_SIZE = _HASH_SIZE + _ENCODED_OFFSET_BYTES
_ENTRIES_PER_READ_BLOCK = 64
"""The entries of a run are written and read in blocks of this many, each with a CRC."""
_MEMORY_BYTES_PER_SORT_RUN = (
    3 << 10
)  # the memory of one run during a merge: a block, and its iterator
_SORT_RUNS_MIN = 16

OffsetWithTombstoneBit: TypeAlias = int


def encode_offset_and_tombstone(
    offset: int, *, is_tombstone: bool = False
) -> OffsetWithTombstoneBit:
    """Encode a record as one integer that sorts like its offset and has a bit for tombstones."""
    return offset * 2 + is_tombstone


class LatestOffsets(Protocol):
    """Finds the last record of each key. It receives the keys of a pass in offset order."""

    def put(self, keys: Sequence[bytes], marks: Sequence[OffsetWithTombstoneBit]) -> int:
        """Store each mark as the latest of its key, in order.

        Returns how many of the keys were stored before the space ran out.
        """
        ...

    def latest_encoded_offsets(self) -> Iterator[OffsetWithTombstoneBit]:
        """Return the last mark of each key, ascending. Call this once, after the last `put`."""
        ...


class InMemoryOffsetMap:
    """Maps at most `keys_max` keys to their last marks. An unknown key has no later record."""

    __slots__ = ("_keys_max", "_marks")

    def __init__(self, keys_max: int) -> None:
        self._marks: dict[bytes, OffsetWithTombstoneBit] = {}
        self._keys_max = keys_max

    def put(self, keys: Sequence[bytes], marks: Sequence[OffsetWithTombstoneBit]) -> int:
        marks_by_key, entries = self._marks, zip(_hash_long_keys(keys), marks, strict=True)
        if len(marks_by_key) + len(keys) <= self._keys_max:
            marks_by_key.update(entries)
            return len(keys)
        for count, (key, mark) in enumerate(entries):
            if len(marks_by_key) >= self._keys_max and key not in marks_by_key:
                return count
            marks_by_key[key] = mark
        return len(keys)

    def latest_encoded_offsets(self) -> Iterator[OffsetWithTombstoneBit]:
        return iter(sorted(self._marks.values()))

    def offsets_not_superseded(
        self, keys: Sequence[bytes], marks: Sequence[OffsetWithTombstoneBit]
    ) -> list[OffsetWithTombstoneBit]:
        """Return the marks of the records whose keys have no later mark in the map."""
        last_mark, entries = self._marks.get, zip(_hash_long_keys(keys), marks, strict=True)
        return [mark for key, mark in entries if last_mark(key, 0) <= mark]


def _hash_long_keys(keys: Sequence[bytes]) -> Sequence[bytes]:
    size = _LONG_KEY_SIZE
    if max(map(len, keys), default=0) < size:
        return keys
    return [key if len(key) < size else blake2b(key, digest_size=size).digest() for key in keys]


class DiskSortedKeys:
    """An external merge sort in `file`, which grows to at most `file_bytes_max`.

    It must receive every record of the pass, also the records that earlier passes have compacted.
    Each full dictionary becomes a sorted *run* of (hash, mark). `finish` merges the runs, and sorts
    the last mark of each hash in the same way. It uses as much memory as a InMemoryOffsetMap of
    `keys_max` keys.
    """

    def __init__(self, file: VfsFile, keys_max: int, file_bytes_max: int) -> None:
        self._file = file
        self._keys_max = keys_max
        self._runs_max = min(
            file_bytes_max // (keys_max * (_ENTRY_SIZE + _ENCODED_OFFSET_BYTES + 1)),
            max(_SORT_RUNS_MIN, keys_max * MEMORY_BYTES_PER_KEY // 2 // _MEMORY_BYTES_PER_SORT_RUN),
        )
        self._marks: dict[bytes, int] = {}
        self._runs: list[Iterator[bytes]] = []
        self._latest_runs: list[Iterator[bytes]] = []

    def put(self, keys: Sequence[bytes], marks: Sequence[OffsetWithTombstoneBit]) -> int:
        count = 0
        while count < len(keys):
            if len(self._marks) >= self._keys_max:
                if len(self._runs) + 2 > self._runs_max:
                    break
                self._write_keys()
            end = min(len(keys), count + self._keys_max - len(self._marks))
            hashes = [blake2b(key, digest_size=_HASH_SIZE).digest() for key in keys[count:end]]
            self._marks.update(zip(hashes, marks[count:end], strict=True))
            count = end
        return count

    def finish(self) -> None:
        """Merge the runs, and keep the last mark of each key.

        Call this between the last `put` and `latest_encoded_offsets`.
        """
        self._write_keys()
        latest = (
            entry[_HASH_SIZE:]
            for entry, following in pairwise(chain(heapq.merge(*self._runs), [b""]))
            if entry[:_HASH_SIZE] != following[:_HASH_SIZE]
        )
        while marks := list(islice(latest, self._keys_max)):
            self._latest_runs.append(self._write_run(marks, _ENCODED_OFFSET_BYTES))
            marks.clear()

    def latest_encoded_offsets(self) -> Iterator[OffsetWithTombstoneBit]:
        return map(int.from_bytes, heapq.merge(*self._latest_runs))

    def _write_keys(self) -> None:
        """Write the dictionary to the file as one sorted run, and empty it."""
        entries = []
        while self._marks:  # one by one, so that no key is in memory twice
            digest, mark = self._marks.popitem()
            entries.append(digest + mark.to_bytes(_ENCODED_OFFSET_BYTES))
        self._marks = {}
        self._runs.append(self._write_run(entries, _ENTRY_SIZE))

    def _write_run(self, entries: list[bytes], entry_size: int) -> Iterator[bytes]:
        """Sort and write the entries, and return an iterator that reads them back."""
        entries.sort()
        start = self._file.size()
        for first in range(0, len(entries), _ENTRIES_PER_READ_BLOCK):
            block = b"".join(entries[first : first + _ENTRIES_PER_READ_BLOCK])
            write_all(self._file, crc32c(block).to_bytes(4) + block)
        return self._read_run(start, self._file.size(), entry_size)

    def _read_run(self, start: int, end: int, entry_size: int) -> Iterator[bytes]:
        block_size = 4 + _ENTRIES_PER_READ_BLOCK * entry_size
        for position in range(start, end, block_size):
            size = min(block_size, end - position)
            block = self._file.pread(size, position)
            if len(block) != size or int.from_bytes(block[:4]) != crc32c(block[4:]):
                raise OSError(f"the disk has changed the sorted keys in {self._file.path}")
            for at in range(4, size, entry_size):
                yield block[at : at + entry_size]
