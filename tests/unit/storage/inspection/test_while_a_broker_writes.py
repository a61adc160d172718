"""What a broker removes or replaces while its log is read is no damage."""

from __future__ import annotations

from collections.abc import Callable

import pytest

from storage.checkpoints.cache import Checkpoints
from storage.inspection.check_inputs import CheckOptions
from storage.inspection.compare import compare_replicas
from storage.inspection.directory_check import check_directories
from storage.inspection.selection import select_logs
from storage.log.expiry import delete_old_segments
from storage.log.log import Log
from storage.vfs import OpenMode
from tests.support.storage.compaction import COMPACTED, compact, keyed
from tests.support.storage.disk import Disk, append, batch
from tests.support.storage.memory_vfs import MemoryFile
from tests.support.storage.read_only_vfs import ReadOnlyVfs


def changing(disk: Disk, opened: int, change: Callable[[], object]) -> ReadOnlyVfs:
    """Read access that calls `change` once, after so many segments were opened."""
    left = [opened]

    class Changing(ReadOnlyVfs):
        def open(self, path: str, mode: OpenMode) -> MemoryFile:
            file = super().open(path, mode)
            if path.endswith(".log"):
                left[0] -= 1
                if left[0] == 0:
                    change()
            return file

    return Changing(disk.vfs)


def retention(disk: Disk, log: Log) -> None:
    """Remove the segments below offset 12."""
    log.advance_log_start(12)
    assert delete_old_segments(log, disk.clock.timestamp_ms(), 20)
    log.checkpointer.unlink_removed(disk.clock.now_ms())


@pytest.mark.parametrize("opened", range(1, 9))
def test_segments_that_retention_removes_are_not_missed(opened: int) -> None:
    disk = Disk()
    log = disk.open()
    for sequence in range(20):
        append(log, batch(1, producer_id=7, sequence=sequence))
    log.flush()
    disk.commit(log)
    vfs = changing(disk, opened, lambda: retention(disk, log))
    (report,) = check_directories(
        vfs,
        select_logs(vfs, ["/data"]),
        CheckOptions(),
        open_store=lambda _: Checkpoints(disk.store),
    )
    assert len(log.segments) == 2
    assert report.logs[0].has_no_problems, report.logs[0].findings.kept


@pytest.mark.parametrize("opened", range(1, 20))
def test_segments_that_compaction_replaces_are_not_damaged(opened: int) -> None:
    disk = Disk(COMPACTED)
    log = disk.open()
    for number in range(40):
        append(log, keyed((b"k%d" % (number % 3), b"v%d" % number)))
    log.flush()
    disk.commit(log)
    vfs = changing(disk, opened, lambda: compact(disk, log))
    (report,) = check_directories(
        vfs,
        select_logs(vfs, ["/data"]),
        CheckOptions(deep=True),
        open_store=lambda _: Checkpoints(disk.store),
    )
    assert report.logs[0].has_no_problems, report.logs[0].findings.kept


@pytest.mark.parametrize("opened", range(1, 9))
def test_replicas_are_compared_from_where_both_still_begin(opened: int) -> None:
    disk = Disk()
    log = disk.open()
    for _ in range(20):
        append(log, batch(1))
    copy = disk.vfs
    copy.mkdirs("/other/t-0")
    for name in copy.listdir("/data/t-0"):
        data = copy.open(f"/data/t-0/{name}", OpenMode.READ)
        copy.open(f"/other/t-0/{name}", OpenMode.CREATE).write(data.pread(data.size(), 0))
    reader = ReadOnlyVfs(disk.vfs)
    reports = check_directories(
        reader,
        select_logs(reader, ["/data", "/other"]),
        CheckOptions(),
        open_store=lambda _: None,
    )
    vfs = changing(disk, opened, lambda: retention(disk, log))
    (comparison,) = compare_replicas(vfs, reports)
    assert comparison.difference is None
    assert comparison.end_offset == 20
