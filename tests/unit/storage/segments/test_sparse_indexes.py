"""A segment's two indexes between memory and their files; see test_indexes for what they hold."""

from __future__ import annotations

import pytest

from ottla.core.errors import DecodeError
from storage.segments.indexes import OnDiskOffsetIndex, save_indexes
from storage.segments.sparse_indexes import SparseIndexes
from storage.vfs import OpenMode
from tests.support.storage.memory_vfs import MemoryVfs

PATH = "/00000000000000000100"


def made(vfs: MemoryVfs) -> SparseIndexes:
    return SparseIndexes(vfs, PATH, "", 100)


def grown(vfs: MemoryVfs, count: int = 4) -> SparseIndexes:
    indexes = made(vfs)
    indexes.begin()
    for number in range(1, count + 1):
        indexes.append(100 + 10 * number, 1_000 * number, 5_000 + number, 100 + 10 * number)
    return indexes


def entries(vfs: MemoryVfs) -> list[tuple[int, int]]:
    found = OnDiskOffsetIndex(vfs.open(PATH + ".index", OpenMode.READ), 100).load()
    return [entry for n in range(found.count) if (entry := found._entry(n)) is not None]


def test_saved_and_done_they_are_searched_in_their_files() -> None:
    vfs = MemoryVfs(0)
    indexes = grown(vfs)
    save_indexes(vfs, indexes.plan_save(is_done=False))
    assert not indexes.is_full(1_000)
    indexes.finish((9_000, 145))
    save_indexes(vfs, indexes.plan_save(is_done=True))
    assert indexes.is_full(1_000)  # it grows no more
    assert isinstance(indexes.offsets, OnDiskOffsetIndex)
    assert indexes.offsets.floor(125) == (120, 2_000)
    assert indexes.times.last() == (9_000, 145)
    indexes.close_files_until_needed()
    assert indexes.offsets.floor(125) == (120, 2_000)


def test_loaded_they_grow_on() -> None:
    vfs = MemoryVfs(0)
    save_indexes(vfs, grown(vfs).plan_save(is_done=False))
    indexes = made(vfs)
    indexes.resume_appends(*indexes.load())
    indexes.append(150, 5_000, 6_000, 150)
    save_indexes(vfs, indexes.plan_save(is_done=True))
    assert entries(vfs)[-2:] == [(140, 4_000), (150, 5_000)]


@pytest.mark.parametrize("in_memory", [True, False])
def test_cut_they_leave_nothing_of_what_was_cut_in_the_files(in_memory: bool) -> None:
    vfs = MemoryVfs(0)
    indexes = grown(vfs)
    save_indexes(vfs, indexes.plan_save(is_done=not in_memory))
    indexes.cut(3_000, 125)
    assert indexes.offsets.last() == (120, 2_000)
    save_indexes(vfs, indexes.plan_save(is_done=True))
    assert entries(vfs) == [(110, 1_000), (120, 2_000)]


def test_a_planned_save_writes_a_copy_and_the_next_one_replaces_what_was_cut() -> None:
    vfs = MemoryVfs(0)
    indexes = grown(vfs)
    (planned,) = indexes.plan_save(is_done=True)
    indexes.cut(3_000, 125)
    planned.write()
    assert len(entries(vfs)) == 4
    assert indexes.offsets.last() == (120, 2_000)
    save_indexes(vfs, indexes.plan_save(is_done=True))
    assert entries(vfs) == [(110, 1_000), (120, 2_000)]


def test_missing_or_torn_files_are_noticed_and_nothing_has_changed() -> None:
    vfs = MemoryVfs(0)
    indexes = made(vfs)
    with pytest.raises(DecodeError, match="missing"):
        indexes.cut(0, 100)
    save_indexes(vfs, grown(vfs).plan_save(is_done=True))
    vfs.open(PATH + ".timeindex", OpenMode.WRITE).write(b"x")
    for attempt in (indexes.check_files, indexes.load, lambda: indexes.cut(0, 100)):
        with pytest.raises(DecodeError, match=r"within an entry|a time index of 49 bytes"):
            attempt()
