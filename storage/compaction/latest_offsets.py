"""Finds the last record of each key, in limited memory.

`KeyMap` is a dictionary. If the keys do not fit into it, `SortedKeys` sorts them on the disk, so
that one pass still compacts the whole log. One pass for each full dictionary would take a time that
grows with the square of the number of keys.

A key is stored as a 128-bit hash. If two keys had the same hash, a record would be lost. For a
billion keys, the odds of that are one in 10^21. (Kafka stores MD5 sums.)
"""

from __future__ import annotations

import heapq
from collections.abc import Iterator
from hashlib import blake2b
from itertools import chain, islice, pairwise
from typing import Final, Protocol

from crc32c import crc32c

from storage.config import NEVER
from storage.vfs import VfsFile, write_all

KEY_BYTES: Final = 208
"""The peak memory of one entry: 64 for the key, 32 or 48 for the offset, and 90 while the table
grows."""
_HASH_SIZE = 16
_OFFSET_SIZE = 8
_ENTRY_SIZE = _HASH_SIZE + _OFFSET_SIZE
_BLOCK_ENTRIES = 64
_RUN_BYTES = 3 << 10  # the memory of one run during a merge: a block, and its iterator
_RUNS_MIN = 16


class LatestOffsets(Protocol):
    """Receives the keys of a pass by rising offset, and is then asked in that order."""

    def put(self, key: bytes, offset: int) -> bool:
        """Store a later offset of a key. Returns False if there is no room."""
        ...

    def is_latest(self, key: bytes, offset: int) -> bool: ...


class KeyMap:
    """Maps at most `keys_max` keys to their last offsets. An unknown key has no later record."""

    __slots__ = ("_keys_max", "_offsets")

    def __init__(self, keys_max: int) -> None:
        self._offsets: dict[bytes, int] = {}
        self._keys_max = keys_max

    def __len__(self) -> int:
        return len(self._offsets)

    def put(self, key: bytes, offset: int) -> bool:
        short = key if len(key) < _HASH_SIZE else blake2b(key, digest_size=_HASH_SIZE).digest()
        if len(self._offsets) >= self._keys_max and short not in self._offsets:
            return False
        self._offsets[short] = offset
        return True

    def is_latest(self, key: bytes, offset: int) -> bool:
        return (self.last_offset(key) or 0) <= offset

    def last_offset(self, key: bytes) -> int | None:
        short = key if len(key) < _HASH_SIZE else blake2b(key, digest_size=_HASH_SIZE).digest()
        return self._offsets.get(short)


class SortedKeys:
    """An external merge sort in `file`, which grows to at most `file_bytes_max`.

    It must receive every record that it is asked about, also those of the clean part. Each full
    dictionary becomes a sorted *run* of (hash, offset). `finish` merges the runs, and sorts the
    last offset of each hash in the same way. The memory is that of a KeyMap of `keys_max` keys.
    """

    def __init__(self, file: VfsFile, keys_max: int, file_bytes_max: int) -> None:
        self._file = file
        self._keys_max = keys_max
        self._runs_max = min(
            file_bytes_max // (keys_max * (_ENTRY_SIZE + _OFFSET_SIZE + 1)),
            max(_RUNS_MIN, keys_max * KEY_BYTES // 2 // _RUN_BYTES),
        )
        self._offsets: dict[bytes, int] = {}
        self._runs: list[Iterator[bytes]] = []
        self._latest: Iterator[int] = iter(())
        self._next_latest = -1

    def put(self, key: bytes, offset: int) -> bool:
        if len(self._offsets) >= self._keys_max:
            if len(self._runs) + 2 > self._runs_max:
                return False
            self._write_keys()
        self._offsets[blake2b(key, digest_size=_HASH_SIZE).digest()] = offset
        return True

    def finish(self) -> None:
        """Call this between the last `put` and the first `is_latest`."""
        self._write_keys()
        latest = (
            entry[_HASH_SIZE:]
            for entry, following in pairwise(chain(heapq.merge(*self._runs), [b""]))
            if entry[:_HASH_SIZE] != following[:_HASH_SIZE]
        )
        runs = []
        while offsets := list(islice(latest, self._keys_max)):
            runs.append(self._write_run(offsets, _OFFSET_SIZE))
            offsets.clear()
        self._latest = map(int.from_bytes, heapq.merge(*runs))

    def is_latest(self, key: bytes, offset: int) -> bool:
        while self._next_latest < offset:
            self._next_latest = next(self._latest, NEVER)
        return self._next_latest == offset

    def _write_keys(self) -> None:
        entries = []
        while self._offsets:  # one by one, so that no key is in memory twice
            digest, offset = self._offsets.popitem()
            entries.append(digest + offset.to_bytes(_OFFSET_SIZE))
        self._offsets = {}
        self._runs.append(self._write_run(entries, _ENTRY_SIZE))

    def _write_run(self, entries: list[bytes], entry_size: int) -> Iterator[bytes]:
        """Sort and write the entries. The result reads them again."""
        entries.sort()
        start = self._file.size()
        for first in range(0, len(entries), _BLOCK_ENTRIES):
            block = b"".join(entries[first : first + _BLOCK_ENTRIES])
            write_all(self._file, crc32c(block).to_bytes(4) + block)
        return self._read_run(start, self._file.size(), entry_size)

    def _read_run(self, start: int, end: int, entry_size: int) -> Iterator[bytes]:
        block_size = 4 + _BLOCK_ENTRIES * entry_size
        for position in range(start, end, block_size):
            size = min(block_size, end - position)
            block = self._file.pread(size, position)
            if len(block) != size or int.from_bytes(block[:4]) != crc32c(block[4:]):
                raise OSError(f"the disk has changed the sorted keys in {self._file.path}")
            for at in range(4, size, entry_size):
                yield block[at : at + entry_size]
