from __future__ import annotations

import threading
from types import SimpleNamespace

from storage.checkpoints.cache import LogKey
from storage.log.durability import LogFlusher
from storage.log.offsets import LogOffsets
from storage.manifest.file import ManifestFile
from storage.manifest.manifest import Manifest
from storage.manifest.recorder import ManifestRecorder
from storage.segments.segment import Segment
from storage.vfs import OpenMode
from tests.support.storage.disk import Disk, fill
from tests.support.storage.memory_vfs import MemoryVfs
from tests.support.waiting import SECONDS_MAX

KEY = LogKey(b"d" * 16, b"t" * 16, 0)


class FakeLog(LogOffsets):
    """A log of which something changes while it is being flushed."""

    def __init__(self, vfs: MemoryVfs, recorder: ManifestRecorder) -> None:
        super().__init__(
            deleted_below=0, log_start_offset=0, log_end_offset=10, recovery_point=0, index_point=0
        )
        self.vfs, self.folder, self.clock = vfs, "/d/t-0", Disk().clock
        self.recorder = recorder
        self.health = SimpleNamespace(check_usable=lambda: None)
        self.directory = SimpleNamespace(used_logs=None)
        self.listed = [
            Segment.create(vfs, "/d/t-0", 0, created_ms=0),
            Segment.create(vfs, "/d/t-0", 4, created_ms=0),
        ]
        self.listed[0].next_offset = 4
        self.listed[0].seal()

    @property
    def segments(self) -> list[Segment]:
        self.log_end_offset = 99  # an append between reading the end and listing the segments
        return list(self.listed)

    def write_queued(self) -> None:
        pass

    def note_changed(self) -> None:
        pass


def made() -> tuple[LogFlusher, FakeLog, MemoryVfs]:
    vfs = MemoryVfs()
    vfs.mkdirs("/d/t-0")
    vfs.open("/d/t-0/partition.metadata", OpenMode.CREATE)
    recorder = ManifestRecorder(
        vfs,
        "/d/t-0",
        Manifest(KEY.topic_id, 0),
        written=None,
        file=ManifestFile(vfs, "/d/t-0"),
        markers=None,
        may_import=lambda: True,
    )
    log = FakeLog(vfs, recorder)
    return LogFlusher(log, offsets=log, snapshots=None), log, vfs


def test_the_points_after_each_kind_of_flush() -> None:
    durability, log, _ = made()
    durability.flush(everything=False)
    assert (log.recovery_point, log.index_point) == (4, 4)
    log.log_end_offset = 10
    durability.flush(everything=True)
    assert (log.recovery_point, log.index_point) == (10, 4)
    log.log_end_offset = 12
    durability.flush(everything=True, closing=True)
    assert (log.recovery_point, log.index_point) == (12, 12)


def test_the_end_is_read_before_the_segments() -> None:
    durability, log, _ = made()
    durability.flush(everything=True)
    assert log.recovery_point == 10


def test_a_flush_during_a_truncation_keeps_the_points_down() -> None:
    durability, log, _ = made()
    durability.flush(everything=True)
    log.lower_recovery_point(3, is_truncating=True)
    durability.flush(everything=True)
    assert (log.recovery_point, log.index_point) == (3, 3)
    log.lower_recovery_point(3)
    log.log_end_offset = 10
    durability.flush(everything=True)
    assert log.recovery_point == 10


def test_a_truncation_during_a_flush_keeps_the_points_down() -> None:
    durability, log, vfs = made()
    durability.flush(everything=True)
    inside, go_on = threading.Event(), threading.Event()

    class SlowSegment(Segment):
        def flush(self, *, closing: bool = False) -> bool:
            inside.set()
            assert go_on.wait(SECONDS_MAX)
            return super().flush(closing=closing)

    log.listed.append(SlowSegment.create(vfs, "/d/t-0", 9, created_ms=0))
    thread = threading.Thread(target=lambda: durability.flush(everything=True))
    thread.start()
    assert inside.wait(SECONDS_MAX)
    log.lower_recovery_point(3)
    go_on.set()
    thread.join()
    assert (log.recovery_point, log.index_point) == (3, 3)


def test_noting() -> None:
    log = Disk().open()
    checkpointer = log.checkpointer
    assert checkpointer.noted is None
    assert not checkpointer.may_hold_offset_above(0)
    checkpointer.note()
    first = checkpointer.noted
    checkpointer.note()
    assert first is not None
    assert checkpointer.noted is first
    fill(log, 4)
    log.seal(log.active_segment)
    log.flush()
    fill(log, 2)
    log.flush()
    log.advance_log_start(2)
    checkpointer.note()
    found = checkpointer._checkpoints.log(log.key)
    assert found is not None
    assert (found.recovery_point, found.log_start_offset) == (6, 2)
    assert found.index_point == log.active_segment.base_offset < 6
    assert checkpointer.may_hold_offset_above(5)
    assert not checkpointer.may_hold_offset_above(6)


def test_names_are_synced_once() -> None:
    durability, _log, vfs = made()
    durability.flush(everything=True)
    assert not durability.names_dirty
    vfs.fail("fsync_dir", 5)
    durability.flush(everything=True)
    vfs.heal()


def test_an_append_while_flushing_is_not_lost() -> None:
    disk = Disk()
    log = disk.open()
    fill(log, 7)
    stop = threading.Event()

    def flush() -> None:
        while not stop.is_set():
            log.flush()

    thread = threading.Thread(target=flush)
    thread.start()
    try:
        fill(log, 300)
        log.truncate_to(150)
        fill(log, 300, leader_epoch=1)
    finally:
        stop.set()
        thread.join()
    log.flush()
    disk.commit(log)
    assert disk.power_cut().log_end_offset == 450
