"""A start does not trust the page cache (SAFETY.md, rule 75).

tests/property/test_failing_starts.py fails each write and sync of a start.
"""

import errno

import pytest

from ottla.core.errors import ConfigError
from storage import names
from storage.directories import marks
from storage.directories.journal_replay import read_journal
from storage.vfs import OpenMode
from tests.support.storage.disk import Disk, fill
from tests.support.storage.journaled import disk_with_journal, fill_through_journal


def test_the_end_of_a_replay_is_written_again_after_its_sync_has_failed():
    disk = disk_with_journal()
    fill_through_journal(disk.open())
    disk.vfs.process_crash()
    disk.vfs.fail("fsync", errno.EIO, path=names.JOURNAL_FILE)
    with pytest.raises(ConfigError):
        disk.open_manager()
    disk.vfs.process_crash()
    disk.open_manager()
    disk.vfs.power_cut()
    content, is_whole = read_journal(disk.vfs, "/data")
    assert (content.entries, is_whole) == ({}, True)


def test_a_start_after_a_crash_writes_no_segment_that_the_disk_has():
    disk = disk_with_journal()
    fill(fill_through_journal(disk.open()), 2)
    disk.vfs.process_crash()
    disk.vfs.fail("write", errno.ENOSPC, path=names.LOG_SUFFIX, times=100)
    disk.start()
    assert disk.open().log_end_offset == 6


def test_the_mark_waits_for_an_unopened_log_whose_sync_has_failed():
    disk = Disk(has_write_caching=True)
    fill(disk.open(), 3)
    disk.vfs.fail("fsync", errno.EIO)
    with pytest.raises(OSError, match="Input/output"):
        disk.vfs.open(disk.path(0), OpenMode.READ).fsync()
    disk.has_write_caching = False
    disk.vfs.process_crash()
    disk.start()
    disk.keep_house()
    assert not marks.is_marked_synced(disk.vfs, "/data")
    disk.open()
    disk.keep_house()
    assert marks.is_marked_synced(disk.vfs, "/data")
    assert disk.power_cut().log_end_offset == 3
