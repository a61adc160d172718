"""Logs whose start offset lies inside a batch, because deleting records cut into it (KIP-107)."""

from __future__ import annotations

import errno

import pytest

from ottla.core.errors import ErrorCode, ProtocolError
from storage.directories.free_space import FAILED_WRITE_BACKOFF_MS
from storage.errors import DiskFull
from storage.log.log import Log
from tests.support.storage.disk import Disk, append, batch, fill, read_all, replicated
from tests.support.storage.memory_vfs import SimulatedCrash

pytestmark = pytest.mark.usefixtures("both_levels")


def follower(disk: Disk, log_start: int = 7) -> Log:
    """An empty log that begins where the leader's does."""
    log = disk.open()
    log.reset_to(log_start)
    return log


def bounds(log: Log) -> tuple[int, int, int]:
    """Of the first segment, the log's start and its end."""
    return log.segments[0].base_offset, log.log_start_offset, log.log_end_offset


def test_an_empty_log_takes_the_batch_that_its_start_lies_in() -> None:
    disk = Disk()
    log = follower(disk)
    log.append_as_follower(replicated(batch(5), batch(2), base_offset=5, leader_epoch=3))
    assert bounds(log) == (5, 7, 12)
    assert log.epochs.entries == ((3, 5),)
    assert [header.base_offset for header in read_all(log)] == [5, 10]
    log.append_as_follower(replicated(batch(1), base_offset=12, leader_epoch=3))
    log.flush()
    disk.commit(log)
    for again in (disk.process_crash, disk.power_cut, disk.restart):
        log = again()
        assert bounds(log) == (5, 7, 13)


def test_the_batch_has_to_reach_beyond_the_logs_end() -> None:
    log = follower(Disk())
    for first in (0, 2):
        with pytest.raises(ProtocolError) as caught:
            log.append_as_follower(replicated(batch(5), base_offset=first))
        assert caught.value.code is ErrorCode.OFFSET_OUT_OF_RANGE
    assert bounds(log) == (7, 7, 7)
    log.append_as_follower(replicated(batch(5), base_offset=3))
    assert bounds(log) == (3, 7, 8)


def test_a_log_with_records_takes_no_batch_that_begins_before_its_end() -> None:
    log = Disk().open()
    fill(log, 8)
    with pytest.raises(ProtocolError) as caught:
        log.append_as_follower(replicated(batch(5), base_offset=5))
    assert caught.value.code is ErrorCode.OFFSET_OUT_OF_RANGE
    assert bounds(log) == (0, 0, 8)


def test_a_damaged_batch_does_not_begin_a_log_anew() -> None:
    log = follower(Disk())
    damaged = replicated(batch(5), base_offset=5)
    damaged[-1] ^= 1
    with pytest.raises(ProtocolError) as caught:
        log.append_as_follower(damaged)
    assert caught.value.code is ErrorCode.CORRUPT_MESSAGE
    assert bounds(log) == (7, 7, 7)


def test_deleted_records_of_a_later_epoch_do_not_keep_the_leaders_batches_out() -> None:
    """An unclean election made a leader of a replica that had missed them."""
    disk = Disk()
    log = disk.open()
    fill(log, 8, leader_epoch=5)
    log.advance_log_start(8)
    log.append_as_follower(replicated(batch(2), base_offset=8, leader_epoch=3))
    assert bounds(log) == (8, 8, 10)
    assert log.epochs.entries == ((3, 8),)
    assert bounds(disk.process_crash()) == (8, 8, 10)


def test_a_full_disk_leaves_an_empty_log_that_can_begin_again() -> None:
    disk = Disk()
    log = follower(disk)
    data = replicated(batch(5), base_offset=5)
    disk.vfs.fail("write", errno.ENOSPC, path=".log")
    with pytest.raises(DiskFull):
        log.append_as_follower(data)
    assert bounds(log) == (5, 5, 5)
    disk.clock.advance(FAILED_WRITE_BACKOFF_MS)
    room = log.directory.free_space
    room.note(room.measure())
    log.reset_to(7)  # what the leader answers to a log that ends below its own
    log.append_as_follower(data)
    assert bounds(log) == (5, 7, 10)


def test_no_crash_on_the_way_brings_deleted_records_back_or_loses_the_log() -> None:
    for power in (False, True):
        operation, finished = 0, False
        while not finished:
            disk = Disk(seed=operation)
            log = follower(disk)
            log.flush()
            disk.commit(log)
            disk.vfs.crash_after(operation)
            try:
                log.append_as_follower(replicated(batch(5), base_offset=5))
                finished = True
            except SimulatedCrash:
                operation += 1
            log = disk.power_cut() if power else disk.process_crash()
            first, start, end = bounds(log)
            assert (start, end) in ((7, 10), (7, 7), (5, 5)), operation
            if finished and not power:
                assert (first, start, end) == (5, 7, 10)
            log.reset_to(7)
            log.append_as_follower(replicated(batch(5), base_offset=5))
            assert bounds(log) == (5, 7, 10)
            disk.commit(log)
            assert bounds(disk.process_crash()) == (5, 7, 10)
        assert operation >= 4


def test_truncating_into_the_batch_at_the_start_leaves_an_empty_log() -> None:
    disk = Disk()
    log = disk.open()
    append(log, batch(5))
    append(log, batch(5))
    log.advance_log_start(7)
    log.truncate_to(8)
    assert (log.log_start_offset, log.log_end_offset) == (5, 5)
    disk.commit(log)
    assert bounds(disk.process_crash())[1:] == (5, 5)
