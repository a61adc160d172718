from __future__ import annotations

import asyncio
import errno
from unittest import mock

import pytest

from storage.checkpoints.cache import Checkpoints
from storage.config import LogConfig
from storage.log.log import Log
from storage.manager.ageing import PRODUCER_EXPIRATION_MS, RETENTION_INTERVAL_MS
from storage.manager.housekeeping import (
    CHECKPOINT_INTERVAL_MS,
    IDLE_FILE_CLOSE_MS,
    STARTUP_SYNC_DELAY_MS_MAX,
)
from storage.manager.journal_upkeep import SETTLE_INTERVAL_MS
from tests.support.storage.disk import TOPIC_ID, Disk, append, batch, fill


def test_rolled_segments_are_flushed_and_checkpointed() -> None:
    disk = Disk()
    log = disk.open()
    fill(log, 7)
    disk.keep_house()
    assert log.recovery_point == 5
    disk.keep_house(CHECKPOINT_INTERVAL_MS)
    assert Checkpoints(disk.store).log(log.key) is not None


def test_the_recovery_point_follows_the_synced_end_after_an_interval() -> None:
    disk = Disk(LogConfig().syncing_every_batch())
    log = disk.open()
    fill(log, 1)
    log.flush()
    fill(log, 2)
    log.raise_synced_end_offset(3)
    disk.keep_house(SETTLE_INTERVAL_MS - 1)
    assert (log.recovery_point, log.synced_end_offset) == (1, 3)
    disk.keep_house(1)
    assert log.recovery_point == 3


def test_a_log_is_flushed_after_flush_ms() -> None:
    disk = Disk(LogConfig(flush_ms=1_000))
    log = disk.open()
    fill(log, 2)
    disk.keep_house(999)
    assert log.recovery_point == 0
    fill(log, 1)
    disk.keep_house(1)
    assert log.recovery_point == 3


@pytest.mark.parametrize("end", ["all logs are open", "the wait ends", "the disk is full"])
def test_background_syncs_wait_while_a_starting_broker_opens_its_logs(end: str) -> None:
    disk, opened = Disk(), asyncio.Event()
    fill(disk.open(), 7)
    log = disk.process_crash()
    disk.manager.housekeeping.delay_syncs_until_logs_open(opened)
    disk.keep_house(STARTUP_SYNC_DELAY_MS_MAX - 1)
    assert log.recovery_point == 0
    if end == "all logs are open":
        opened.set()
    elif end == "the wait ends":
        disk.clock.advance(1)
    else:
        log.directory.free_space.refused()
    disk.keep_house()
    assert log.recovery_point >= 5


def test_a_start_delays_no_sync_that_a_setting_requires() -> None:
    disk = Disk(LogConfig(flush_ms=1_000))
    disk.manager.housekeeping.delay_syncs_until_logs_open(asyncio.Event())
    log = disk.open()
    fill(log, 3)
    disk.keep_house(CHECKPOINT_INTERVAL_MS)
    checkpoint = Checkpoints(disk.store).log(log.key)
    assert checkpoint is not None
    assert checkpoint.recovery_point == 3


def test_files_that_nobody_reads_are_closed() -> None:
    disk = Disk()
    log = disk.open()
    fill(log, 12)
    log.flush(sealed_only=True)
    disk.keep_house(IDLE_FILE_CLOSE_MS - 1)
    assert log.segments[0].files.log is not None
    disk.keep_house(1)
    disk.keep_house(IDLE_FILE_CLOSE_MS)
    assert log.segments[0].files.log is None


def test_retention_and_producers_are_looked_after() -> None:
    disk = Disk(LogConfig(segment_bytes=1000, retention_bytes=1000, file_delete_delay_ms=0))
    log = disk.open()
    append(log, batch(producer_id=1, sequence=0))
    fill(log, 20)
    disk.keep_house(RETENTION_INTERVAL_MS)
    assert len(log.segments) == 5  # nothing is committed yet
    disk.manager.note_high_watermark(TOPIC_ID, 0, log.log_end_offset)
    disk.keep_house(RETENTION_INTERVAL_MS)
    assert len(log.segments) == 2
    assert log.log_start_offset == 15
    assert len(log.producers) == 1
    disk.keep_house(PRODUCER_EXPIRATION_MS)
    assert len(log.producers) == 0


def test_a_log_start_is_saved_and_what_lies_below_it_goes() -> None:
    disk = Disk(LogConfig(segment_bytes=1000, file_delete_delay_ms=0))
    log = disk.open()
    fill(log, 20)
    disk.manager.note_high_watermark(TOPIC_ID, 0, 20)
    log.advance_log_start(12)
    assert asyncio.run(disk.manager.housekeeping.save_log_starts([log]))
    assert log.segments[0].base_offset <= 12 < log.segments[0].next_offset
    assert disk.process_crash().log_start_offset == 12


def test_a_log_start_that_cannot_be_saved_makes_room_all_the_same() -> None:
    disk = Disk(LogConfig(segment_bytes=1000, file_delete_delay_ms=0))
    log = disk.open()
    fill(log, 20)
    disk.manager.note_high_watermark(TOPIC_ID, 0, 20)
    log.advance_log_start(12)
    disk.store.failure = OSError(errno.ENOSPC, "full")
    assert not asyncio.run(disk.manager.housekeeping.save_log_starts([log]))
    assert log.segments[0].base_offset > 0


def test_a_commit_that_fails_is_tried_again() -> None:
    disk = Disk()
    log = disk.open()
    disk.manager.note_high_watermark(TOPIC_ID, 0, 0)
    disk.store.failure = OSError(errno.ENOSPC, "full")
    disk.keep_house(CHECKPOINT_INTERVAL_MS)
    disk.store.failure = None
    disk.keep_house(CHECKPOINT_INTERVAL_MS)
    assert Checkpoints(disk.store).high_watermark(log.key) == 0


def test_files_that_cannot_be_unlinked() -> None:
    disk = Disk()
    log = disk.open()
    fill(log, 7)
    log.truncate_to(2)
    disk.vfs.fail("unlink", errno.EIO)
    disk.keep_house(1)
    assert log.directory.offline
    disk = Disk()
    disk.open()
    disk.manager.delete_log(TOPIC_ID, 0)
    disk.vfs.fail("rmtree", errno.EIO)
    disk.keep_house(1)


def idle_log(disk: Disk, batches: int) -> Log:
    """A log that housekeeping has finished with."""
    log = disk.open()
    fill(log, batches)
    disk.keep_house(CHECKPOINT_INTERVAL_MS)
    return log


def test_an_idle_log_is_not_visited() -> None:
    disk = Disk()
    log = idle_log(disk, 7)
    with mock.patch.object(log.checkpointer, "note") as noted:
        disk.keep_house(CHECKPOINT_INTERVAL_MS)
    noted.assert_not_called()


def test_a_new_folder_is_synced_after_its_first_record() -> None:
    disk = Disk()
    log = idle_log(disk, 0)
    assert disk.manager.housekeeping.counts.flushes == 0
    fill(log, 1)
    disk.keep_house()
    assert not log.durability.has_unsynced_sealed_segments


def test_a_sync_and_a_new_start_of_an_idle_log_are_checkpointed() -> None:
    disk = Disk()
    log = idle_log(disk, 3)
    for change, points in ((log.flush, (3, 0)), (lambda: log.advance_log_start(2), (3, 2))):
        change()
        disk.keep_house(CHECKPOINT_INTERVAL_MS)
        stored = Checkpoints(disk.store).log(log.key)
        assert stored is not None
        assert (stored.recovery_point, stored.log_start_offset) == points


def test_an_idle_log_obeys_a_new_flush_time() -> None:
    disk = Disk()
    log = idle_log(disk, 3)
    log.configure(LogConfig(flush_ms=3 * CHECKPOINT_INTERVAL_MS))
    for recovery_point in (0, 3):
        disk.keep_house(CHECKPOINT_INTERVAL_MS)
        assert log.recovery_point == recovery_point


def test_removed_files_of_an_idle_log_are_unlinked_on_time() -> None:
    disk = Disk(LogConfig(segment_bytes=1000, file_delete_delay_ms=2 * CHECKPOINT_INTERVAL_MS))
    log = idle_log(disk, 7)
    log.truncate_to(2)
    for are_left in (True, False):
        disk.keep_house(CHECKPOINT_INTERVAL_MS)
        assert any(name.endswith(".deleted") for name in disk.vfs.listdir(log.folder)) == are_left


def test_a_deleted_log_gets_no_checkpoint() -> None:
    disk = Disk()
    log = disk.open()
    fill(log, 7)
    disk.keep_house()
    disk.manager.delete_log(TOPIC_ID, 0)
    disk.keep_house(CHECKPOINT_INTERVAL_MS)
    assert Checkpoints(disk.store).log(log.key) is None
