"""A power cut ends no eligibility if all that has counted is synced (SAFETY.md, rule 69)."""

import errno

import pytest

from ottla.core.errors import ProtocolError
from storage.directories import marks
from storage.directories.directory import StopState
from tests.support.storage.disk import Disk, fill


def reported(log):
    return log.directory.reported_stop_state


def crashed_with_write_caching():
    """Return a disk and its log, whose 3 records have counted, and are only in the page cache."""
    disk = Disk(has_write_caching=True)
    fill(disk.open(), 3)
    disk.has_write_caching = False
    return disk, disk.process_crash()


def test_a_power_cut_is_reported_as_a_crash_and_recovered_as_unclean():
    disk = Disk()
    fill(disk.open(), 3)
    for _ in range(2):
        log = disk.power_cut()
        assert (reported(log), log.directory.stop_state) == (
            StopState.PROCESS_CRASH,
            StopState.UNCLEAN,
        )


def test_a_power_cut_with_write_caching_is_unclean():
    disk = Disk()
    fill(disk.open(), 3)
    disk.has_write_caching = True
    assert reported(disk.power_cut()) is StopState.PROCESS_CRASH
    disk.keep_house()
    assert reported(disk.power_cut()) is StopState.UNCLEAN


def test_a_power_cut_is_unclean_until_the_page_cache_of_an_earlier_process_is_synced():
    disk, _ = crashed_with_write_caching()
    assert reported(disk.power_cut()) is StopState.UNCLEAN


def test_housekeeping_syncs_what_an_earlier_process_has_left_and_then_changes_the_mark():
    disk, _ = crashed_with_write_caching()
    disk.keep_house()
    log = disk.power_cut()
    assert (reported(log), log.log_end_offset) == (StopState.PROCESS_CRASH, 3)


def test_the_folder_of_a_log_that_is_not_open_is_synced_too():
    disk = Disk(has_write_caching=True)
    fill(disk.open(), 3)
    disk.has_write_caching = False
    disk.vfs.process_crash()
    disk.start()
    disk.keep_house()
    log = disk.power_cut()
    assert (reported(log), log.log_end_offset) == (StopState.PROCESS_CRASH, 3)


def test_a_failed_sync_is_an_unclean_stop():
    disk = Disk()
    log = disk.open()
    fill(log, 3)
    disk.vfs.fail("fsync", errno.EIO)
    with pytest.raises(ProtocolError):
        log.flush()
    disk.keep_house()
    assert reported(disk.power_cut()) is StopState.UNCLEAN


def test_a_mark_that_is_older_than_the_checkpoints_is_an_unclean_stop():
    disk = Disk()
    path = disk.open().directory.path
    disk.keep_house(10_000)
    marks.write_mark(disk.vfs, path, marks.MarkState.RUNNING, 0, is_synced=True)
    assert reported(disk.power_cut()) is StopState.UNCLEAN
