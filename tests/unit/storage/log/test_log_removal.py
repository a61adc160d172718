"""What leaves a log: truncation, retention, the log's start."""

from __future__ import annotations

import errno

import pytest

from ottla.core.errors import ErrorCode, ProtocolError
from storage.config import NEVER, LogConfig
from storage.errors import DiskFull
from storage.log.expiry import delete_old_segments
from storage.log.log import Log
from tests.support.storage.disk import Disk, append, batch, fill, marker, read_all, replicated
from tests.support.storage.memory_vfs import SimulatedCrash


def offsets(log: Log) -> list[int]:
    return [header.base_offset for header in read_all(log)]


@pytest.mark.parametrize("target", range(1, 13))
def test_truncating_anywhere(target: int) -> None:
    disk = Disk()
    log = disk.open()
    fill(log, 12)
    log.truncate_to(target)
    assert (log.log_end_offset, offsets(log)) == (target, list(range(target)))
    fill(log, 3, leader_epoch=1)
    assert offsets(log) == list(range(target + 3))
    log = disk.process_crash()
    assert offsets(log) == list(range(target + 3))


def test_a_truncated_segment_gets_no_more_appends() -> None:
    disk = Disk()
    log = disk.open()
    fill(log, 4)
    log.truncate_to(3)
    fill(log, 1)
    assert [s.base_offset for s in log.segments] == [0, 3]


def test_truncating_within_a_batch_drops_all_of_it() -> None:
    log = Disk().open()
    append(log, batch(5))
    append(log, batch(5))
    log.truncate_to(7)
    assert log.log_end_offset == 5
    log.truncate_to(99)
    assert log.log_end_offset == 5
    log.truncate_to(3)
    assert (log.log_end_offset, log.log_start_offset) == (0, 0)
    fill(log, 1)
    assert offsets(log) == [0]


def test_truncating_lowers_epochs_producers_and_start() -> None:
    log = Disk().open()
    append(log, batch(producer_id=1, sequence=0), 1)
    append(log, batch(producer_id=2, sequence=0, transactional=True), 2)
    append(log, batch(producer_id=1, sequence=1), 2)
    append(log, marker(2), 3, internal=True)
    log.truncate_to(2)
    assert log.epochs.entries == ((1, 0), (2, 1))
    assert log.producers.summary() == {1: (0, None, (0, 0, 0)), 2: (0, 1, (0, 0, 1))}
    assert append(log, batch(producer_id=1, sequence=1), 4).base_offset == 2


def test_truncating_below_the_logs_start_leaves_nothing_to_read() -> None:
    log = Disk().open()
    fill(log, 5)
    log.advance_log_start(4)
    log.truncate_to(2)
    assert (log.log_start_offset, log.log_end_offset) == (2, 2)
    fill(log, 1, leader_epoch=1)
    assert offsets(log) == [2]


def test_the_recovery_point_is_lowered_durably_before_anything_is_cut() -> None:
    disk = Disk()
    log = disk.open()
    fill(log, 12)
    log.flush()
    disk.commit(log)
    for operation in range(18):
        disk.vfs.crash_after(operation)
        try:
            log.truncate_to(3)
            finished = True
        except SimulatedCrash:
            finished = False
        log = disk.process_crash()
        assert 3 <= log.log_end_offset <= 12
        assert offsets(log) == list(range(log.log_end_offset))
        if finished:
            break
        fill(log, 12 - log.log_end_offset, leader_epoch=operation + 1)
        log.flush()
        disk.commit(log)
    assert finished


def test_removed_segments_do_not_come_back() -> None:
    for seed in range(20):
        disk = Disk(seed=seed)
        log = disk.open()
        fill(log, 12)
        log.flush()
        log.truncate_to(3)
        disk.vfs.power_cut()
        assert not {"5.log", "10.log"} & set(disk.files())


def test_a_truncation_that_cannot_lower_the_recovery_point_changes_no_file() -> None:
    disk = Disk()
    log = disk.open()
    fill(log, 12)
    log.flush()
    disk.commit(log)
    disk.store.failure = OSError(errno.ENOSPC, "full")
    files = disk.files()
    log.truncate_to(3)
    with pytest.raises(ProtocolError, match="disk is full"):
        log.write_queued()
    assert disk.files() == files
    disk.store.failure = None
    assert offsets(disk.process_crash()) == list(range(12))


def test_a_truncation_that_found_no_room_for_the_checkpoint_can_be_tried_again() -> None:
    for offset, kept in ((3, [3]), (0, [])):
        disk = Disk()
        log = disk.open()
        fill(log, 12)
        log.flush()
        log.advance_log_start(3)
        disk.commit(log)
        disk.store.failure = OSError(errno.ENOSPC, "full")
        log.truncate_to(offset + len(kept))
        with pytest.raises(DiskFull):
            log.flush()
        disk.store.failure = None
        log.flush()
        assert offsets(log) == kept
        assert offsets(disk.power_cut()) == kept


def test_a_truncation_that_a_full_disk_interrupts_leaves_a_prefix() -> None:
    disk = Disk()
    log = disk.open()
    fill(log, 12)
    disk.vfs.fail("rename", errno.ENOSPC, path="05.log")
    log.truncate_to(3)
    assert len(log.writes)
    assert not log.directory.offline
    assert offsets(disk.process_crash()) == list(range(10))


def test_starting_anew() -> None:
    disk = Disk()
    log = disk.open()
    append(log, batch(producer_id=1, sequence=0))
    fill(log, 11)
    for start in (500, 3, 500):
        log.reset_to(start)
        assert (log.log_start_offset, log.log_end_offset) == (start, start)
        assert log.epochs.entries == ()
        assert len(log.producers) == 0
        log.append_as_follower(replicated(batch(), base_offset=start, leader_epoch=4))
        assert offsets(log) == [start]
    log = disk.process_crash()
    assert (log.log_start_offset, offsets(log)) == (500, [500])
    assert len(log.producers) == 0


@pytest.mark.xfail(
    strict=True,
    raises=AssertionError,
    reason="A follower whose disk has no free byte and no ballast keeps its files, although its "
    "leader has deleted all their records.",
)
def test_starting_anew_frees_a_disk_that_is_too_full_for_a_checkpoint() -> None:
    disk = Disk()
    log = disk.open()
    fill(log, 12)
    disk.store.failure = OSError(errno.ENOSPC, "No space left on device")
    log.reset_to(500)
    log.checkpointer.unlink_removed(NEVER)
    assert not {"0.log", "0.log.deleted"} & set(disk.files())


def test_truncating_to_or_below_the_first_segment_starts_anew_there() -> None:
    log = Disk().open()
    log.reset_to(50)
    fill(log, 3)
    log.truncate_to(50)
    assert (log.log_start_offset, log.log_end_offset) == (50, 50)
    fill(log, 3)
    log.truncate_to(20)
    assert (log.log_start_offset, log.log_end_offset) == (20, 20)


def test_readers_in_flight_finish_after_truncation_and_deletion() -> None:
    disk = Disk()
    log = disk.open()
    fill(log, 12)
    piece = log.read(6, 100, end_offset=12)
    assert piece is not None
    before = piece.read()
    log.truncate_to(2)
    disk.clock.advance(1)
    log.checkpointer.unlink_removed(disk.clock.now_ms())
    assert piece.read() == before


def test_removed_files_go_after_the_delay() -> None:
    disk = Disk(LogConfig(segment_bytes=1000, file_delete_delay_ms=500))
    log = disk.open()
    fill(log, 12)
    log.flush(sealed_only=True)
    log.advance_log_start(11)
    assert delete_old_segments(log, 0, high_watermark=12) == 2
    assert {n for n in disk.files() if n.endswith(".deleted")} == {
        "0.log.deleted", "0.index.deleted", "0.timeindex.deleted",
        "5.log.deleted", "5.index.deleted", "5.timeindex.deleted",
    }  # fmt: skip
    log.checkpointer.unlink_removed(disk.clock.now_ms() + 499)
    assert "0.log.deleted" in disk.files()
    log.checkpointer.unlink_removed(disk.clock.now_ms() + 500)
    assert set(disk.files()) == {"10.log", "manifest", "partition.metadata"}


def test_an_emptied_log_keeps_its_last_epoch_under_a_new_leader_and_after_a_restart() -> None:
    disk = Disk(LogConfig(retention_ms=100))
    log = disk.open()
    fill(log, 12)
    log.begin_epoch(1, 12)
    delete_old_segments(log, 10**9, high_watermark=12)
    assert (log.log_start_offset, log.size_bytes, log.last_epoch) == (12, 0, 0)
    log.close()
    assert disk.open().last_epoch == 0


def test_retention_moves_the_start_and_rolls_when_everything_is_old() -> None:
    disk = Disk(LogConfig(segment_bytes=1000, retention_ms=100))
    log = disk.open()
    fill(log, 12)
    assert delete_old_segments(log, 1_104 + 1, high_watermark=12) == 1
    assert log.log_start_offset == 5
    assert delete_old_segments(log, 10**9, high_watermark=9) == 0
    assert delete_old_segments(log, 10**9, high_watermark=12) == 2
    assert (log.log_start_offset, log.log_end_offset, log.size_bytes) == (12, 12, 0)
    assert log.last_epoch == 0  # remembered, for the leader's comparison
    assert delete_old_segments(log, 10**9, high_watermark=12) == 0
    fill(log, 1)
    assert offsets(log) == [12]


def test_without_a_free_inode_the_deletion_of_all_segments_frees_the_older_ones_first() -> None:
    disk = Disk(LogConfig(segment_bytes=1000, retention_ms=100, file_delete_delay_ms=0))
    log = disk.open()
    fill(log, 12)
    log.flush()
    disk.vfs.fail("open", errno.ENOSPC, path="12.log", times=100)
    assert delete_old_segments(log, 10**9, high_watermark=12) == 3
    log.checkpointer.unlink_removed(disk.clock.now_ms())
    assert {name for name in disk.files() if ".log" in name} == {"10.log"}
    disk.vfs.heal()
    log.writes.run()
    log.checkpointer.unlink_removed(disk.clock.now_ms())
    assert {name for name in disk.files() if ".log" in name} == {"12.log"}


def test_the_start_only_moves_forward_and_not_beyond_the_end() -> None:
    log = Disk().open()
    fill(log, 3, leader_epoch=1)
    fill(log, 3, leader_epoch=2)
    log.advance_log_start(4)
    log.advance_log_start(2)
    assert log.log_start_offset == 4
    assert log.epochs.entries == ((2, 3),)
    with pytest.raises(ProtocolError) as caught:
        log.advance_log_start(7)
    assert caught.value.code is ErrorCode.OFFSET_OUT_OF_RANGE
