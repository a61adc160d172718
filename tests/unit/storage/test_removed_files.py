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


def test_a_log_notices_that_its_first_segments_were_removed_after_a_clean_stop():
    disk = Disk()
    fill(disk.open(), 50)
    assert not disk.restart().lost_its_start
    disk.manager.close()
    disk.vfs.unlink(disk.path(0))
    disk.start()
    assert disk.open().lost_its_start
