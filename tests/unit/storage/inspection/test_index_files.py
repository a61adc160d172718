"""The zeros at the end of an index are free space, and cost next to nothing."""

from __future__ import annotations

import pytest

from storage.inspection.index_files import (
    OFFSET_ENTRY_STRUCT,
    read_entries,
    size_without_trailing_zeros,
)
from storage.vfs import OpenMode
from tests.support.storage.memory_vfs import MemoryFile, MemoryVfs

PATH = "/00000000000000000000.index"


class CountedFile:
    """A file, and how many bytes were read from it."""

    def __init__(self, file: MemoryFile) -> None:
        self._file = file
        self.read = 0

    def size(self) -> int:
        return self._file.size()

    def pread(self, size: int, position: int) -> bytes:
        self.read += size
        return self._file.pread(size, position)


def written(data: bytes) -> MemoryVfs:
    vfs = MemoryVfs()
    vfs.open(PATH, OpenMode.CREATE).write(data)
    return vfs


@pytest.mark.parametrize("zeros", [0, 8, 12, 65_536, 10 << 20])
def test_entries_end_where_only_zeros_follow(zeros: int) -> None:
    # The last entry ends in a byte that is zero.
    entries = [(5, 300), (9, 0x600)]
    vfs = written(b"".join(OFFSET_ENTRY_STRUCT.pack(*entry) for entry in entries) + bytes(zeros))
    assert [fields for _, fields in read_entries(vfs, PATH, OFFSET_ENTRY_STRUCT)] == entries


def test_an_index_without_entries_is_empty() -> None:
    assert not list(read_entries(written(bytes(1 << 20)), PATH, OFFSET_ENTRY_STRUCT))
    assert not list(read_entries(written(b""), PATH, OFFSET_ENTRY_STRUCT))


def test_each_byte_is_read_once_at_most() -> None:
    data = (
        OFFSET_ENTRY_STRUCT.pack(1, 1) * 10
        + bytes(1 << 20)
        + OFFSET_ENTRY_STRUCT.pack(2, 2)
        + bytes(1 << 20)
    )
    file = CountedFile(written(data).open(PATH, OpenMode.READ))
    assert size_without_trailing_zeros(file, OFFSET_ENTRY_STRUCT) == len(data) - (1 << 20)
    assert file.read <= len(data)
