"""A log whose files lag behind its memory."""

from __future__ import annotations

import errno
import random
import sys

import pytest

from ottla.core.errors import ProtocolError
from ottla.record.batch import iter_headers
from storage.directories.free_space import FAILED_WRITE_BACKOFF_MS
from storage.errors import DiskFull
from storage.log.expiry import delete_old_segments
from storage.log.log import Log
from storage.vfs import OpenMode
from tests.support.storage.disk import (
    TOPIC_ID,
    Disk,
    append,
    batch,
    fill,
    hold_writes,
    read_all,
    write,
)


def offsets(log: Log) -> list[int]:
    return [header.base_offset for header in read_all(log)]


def test_appends_rolls_truncations_and_deletions_leave_the_disk_to_the_writer() -> None:
    disk = Disk()
    log = disk.open()
    fill(log, 12)
    log.flush()
    disk.commit(log)
    hold_writes(log)
    before = disk.files(), dict(disk.store.values)
    for operation in ("write", "truncate", "rename", "unlink", "fsync", "fsync_dir"):
        disk.vfs.fail(operation, errno.EIO)
    log.truncate_to(7)
    fill(log, 13)
    log.advance_log_start(6)
    assert delete_old_segments(log, 0, 7) == 1
    assert offsets(log) == [*range(6, 20)]
    assert (disk.files(), disk.store.values) == before
    assert log.written_end_offset == 7
    disk.vfs.heal()
    write(log)
    assert log.written_end_offset == 20
    assert offsets(disk.process_crash()) == [*range(6, 20)]


def test_a_flush_writes_first() -> None:
    disk = Disk()
    log = hold_writes(disk.open())
    fill(log, 12)
    log.flush()
    assert offsets(disk.power_cut()) == [*range(12)]


def test_batches_that_the_disk_refuses_are_dropped_with_their_producers_state() -> None:
    disk = Disk()
    log = disk.open()
    append(log, batch(producer_id=1, sequence=0))
    hold_writes(log)
    told: list[bool] = []
    log.on_written = told.append
    for sequence in range(1, 9):
        append(log, batch(producer_id=1, sequence=sequence))
    disk.vfs.shorten_writes(30)
    disk.vfs.capacity = disk.vfs.used_bytes() + 30
    with pytest.raises(DiskFull):
        log.flush()
    assert log.recovery_point == 0
    write(log)
    assert (told, log.log_end_offset, log.directory.free_space.full) == ([True], 1, True)
    disk.vfs.capacity = None
    log.directory.free_space.retry_now()
    again = append(log, batch(producer_id=1, sequence=1))
    assert (again.base_offset, again.duplicate) == (1, False)
    write(log)
    assert offsets(disk.process_crash()) == [0, 1]


def test_a_write_that_fails_takes_the_directory_offline_and_no_later_one_follows() -> None:
    disk = Disk()
    log = hold_writes(disk.open())
    fill(log, 12)
    disk.vfs.fail("write", errno.EIO)
    write(log)
    assert log.directory.offline
    assert log.written_end_offset == 0
    assert offsets(disk.process_crash()) == []


def test_a_new_topic_gets_its_name_only_after_the_deleted_one_has_left_it() -> None:
    disk = Disk()
    old = hold_writes(disk.open())
    fill(old, 12)
    disk.manager.delete_log(TOPIC_ID, 0)
    assert "t-0" in disk.vfs.listdir("/data")
    new = disk.manager.open_log("t", 0, bytes(16 * [7]), disk.config)
    fill(new, 1)
    write(old)
    write(new)
    found = sorted(name.rsplit("-")[-1] for name in disk.vfs.listdir("/data") if name[0] == "t")
    assert found == ["0", "delete"]
    assert disk.vfs.open("/data/t-0/" + 20 * "0" + ".log", OpenMode.READ).size() == new.size_bytes


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(40))
def test_random_stories_keep_what_was_written(seed: int) -> None:
    chance = random.Random(seed)
    disk = Disk(seed=seed)
    log, model = hold_writes(disk.open()), []

    def crcs() -> list[int]:
        return [header.crc for header in read_all(log)]

    for number in range(120):
        roll = chance.random()
        try:
            if roll < 0.5:
                data = batch(size=chance.randrange(300), timestamp_ms=number)
                append(log, data)
                model.append(next(iter_headers(data))[1].crc)
            elif roll < 0.7:
                write(log, chance.choice((None, 1, 400)))
            elif roll < 0.75:
                log.flush()
                disk.commit(log)
            elif roll < 0.8:
                log.advance_log_start(chance.randint(0, log.written_end_offset))
                delete_old_segments(log, 0, log.written_end_offset)
            elif roll < 0.85:
                log.truncate_to(chance.randint(log.log_start_offset, log.log_end_offset))
                log.write_queued()
            elif roll < 0.9:
                disk.vfs.fail("write", errno.ENOSPC, path=".log")
            elif roll < 0.95:
                disk.clock.advance(FAILED_WRITE_BACKOFF_MS)
                log.directory.free_space.retry_now()
            else:
                written = log.written_end_offset
                is_cut_pending = log.writes.has_slow_steps
                log = hold_writes(disk.process_crash())
                assert log.log_end_offset == written or is_cut_pending
        except DiskFull:
            log.note_written()
        except ProtocolError as error:
            pytest.fail(str(error))
        del model[log.log_end_offset :]
        assert crcs() == model[log.log_start_offset :]


def test_the_event_loop_may_queue_a_step_between_any_two_instructions_of_a_writer() -> None:
    log = hold_writes(Disk().open())
    fill(log, 4)

    def queue_a_step(frame, event, argument):
        frame.f_trace_opcodes = True
        log.writes.add(lambda: None)
        return queue_a_step

    previous = sys.gettrace()
    sys.settrace(queue_a_step)
    try:
        log.writes.run()
    finally:
        sys.settrace(previous)
    write(log)
    assert log.written_end_offset == 4
