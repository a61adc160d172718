from __future__ import annotations

import pytest

from storage.config import LogConfig
from storage.segments.segment import Segment
from storage.segments.segment_list import SegmentList
from storage.segments.write_queue import WriteQueue
from tests.support.storage.disk import Disk, append, batch, fill
from tests.support.storage.memory_vfs import MemoryVfs


def test_there_is_a_segment_while_all_are_removed(monkeypatch: pytest.MonkeyPatch) -> None:
    """A flush in another thread lists the segments whenever it likes."""
    disk = Disk()
    log = disk.open()
    fill(log, 25)
    seen: list[list[Segment]] = []
    sync = disk.vfs.fsync_dir

    def fsync_dir(path: str) -> None:
        seen.append(log.segments)
        sync(path)

    monkeypatch.setattr(disk.vfs, "fsync_dir", fsync_dir)
    log.reset_to(100)
    assert seen
    assert all(seen)
    assert [segment.base_offset for segment in log.segments] == [100]


def test_reads_do_not_depend_on_which_boundaries_are_remembered() -> None:
    log = Disk(LogConfig(index_interval_bytes=500)).open()
    for count in range(600):  # more than twice as many as are remembered
        append(log, batch(1 + count % 3, 10))
    end = log.log_end_offset
    forgetful = SegmentList(MemoryVfs(), "/", log.segments, log.writes)
    for offset in range(0, end, 7):
        for max_bytes in (1, 300, 5_000):
            for end_offset in (end, min(end, offset + 20)):
                found = log.read(offset, max_bytes, end_offset=end_offset)
                again = forgetful.find_slice(offset, max_bytes, end_offset, True)
                assert (found and found.read()) == (again and again.read())


def test_an_empty_segment_is_replaced_by_the_next() -> None:
    vfs = MemoryVfs()
    vfs.mkdirs("/t-0")
    writes = WriteQueue(on_batches_written=int, on_changed=int, fail=print)
    segments = SegmentList(vfs, "/t-0", [Segment.create(vfs, "/t-0", 5, created_ms=0)], writes)
    before = segments.active
    assert not segments.roll(1)
    assert segments.active is not before
    assert before.removed
    assert segments.base_offsets == [5]
    assert segments.all() == [segments.active]
