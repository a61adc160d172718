"""Somebody removes the folder of an open log."""

import pytest

from ottla.core.errors import ProtocolError
from storage.config import LogConfig
from storage.housekeeping import COLD_INTERVAL_MS
from tests.support.storage.disk import FOLDER, Disk, append, batch, fill, marker, read_all


@pytest.mark.parametrize("noticed", ["after an append", "while idle", "at the stop"])
def test_the_log_stops_and_the_next_start_finds_all_records(noticed):
    disk = Disk(LogConfig())
    log = disk.open()
    append(log, batch(producer_id=7, sequence=0, transactional=True))
    append(log, marker(7, commit=False), internal=True)
    log.flush()
    disk.keep_house(10_000)
    disk.vfs.rmtree(FOLDER)
    if noticed == "after an append":
        fill(log, 3)
        disk.keep_house()
    elif noticed == "while idle":
        disk.keep_house(COLD_INTERVAL_MS)
    end = log.log_end_offset
    if noticed != "at the stop":
        assert log.damaged
        with pytest.raises(ProtocolError, match="somebody removed files"):
            fill(log, 1)
    again = disk.restart()
    assert read_all(again)[-1].next_offset == end
    assert [one.producer_id for one in again.segments[0].transactions.entries()] == [7]


@pytest.mark.parametrize("is_clean", [True, False])
def test_a_log_notices_that_its_first_segments_were_removed(is_clean):
    disk = Disk()
    fill(disk.open(), 50)
    assert not disk.restart().lost_its_start
    if is_clean:
        disk.manager.close()
    disk.vfs.unlink(disk.path(0))
    assert disk.process_crash().lost_its_start


@pytest.mark.parametrize("is_unlinked", [True, False])
def test_segments_that_retention_deleted_just_before_a_kill_are_not_missed(is_unlinked):
    disk = Disk()
    fill(disk.open(), 50)
    log = disk.restart()
    log.advance_log_start(20)
    assert log.delete_old_segments(0, 50)
    if is_unlinked:
        log.unlink_removed(disk.clock.now_ms())
        assert not log.has_removed_files
    for _ in range(2):
        assert not disk.process_crash().lost_its_start
