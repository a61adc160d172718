"""Somebody removes the folder or some files of an open log."""

import asyncio
import contextlib
import errno
from dataclasses import replace

import pytest

from ottla.core.errors import ProtocolError
from ottla.record.batch import read_header
from storage.config import LogConfig
from storage.log.expiry import delete_old_segments
from storage.manager.housekeeping import IDLE_FILE_CLOSE_MS
from storage.manifest.trust import LogTrust
from storage.repair.ranges import give_up, repair
from storage.repair.removed_files import is_active_file_removed
from storage.segments.segment import Segment
from storage.vfs import OpenMode, OsVfs
from tests.support.storage.compaction import COMPACTED, compact
from tests.support.storage.disk import (
    FOLDER,
    SMALL,
    TOPIC_ID,
    Disk,
    append,
    batch,
    fill,
    marker,
    read_all,
)

pytestmark = pytest.mark.usefixtures("both_levels")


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
        disk.keep_house(IDLE_FILE_CLOSE_MS)
    end = log.log_end_offset
    if noticed != "at the stop":
        assert log.health.damaged
        with pytest.raises(ProtocolError, match="somebody removed files"):
            fill(log, 1)
    again = disk.restart()
    assert read_all(again)[-1].next_offset == end
    assert [one.producer_id for one in again.segments[0].transactions.entries()] == [7]


def remove_open_rolled_segment(disk, *, is_synced=True):
    """Return a log that has lost all files of its first segment, which has an abort marker."""
    log = disk.open()
    append(log, batch(producer_id=7, sequence=0, transactional=True))
    append(log, marker(7, commit=False), internal=True)
    fill(log, 48)
    if is_synced:
        disk.keep_house(10_000)
    read_all(log)
    for path in log.segments[0].files.existing():
        disk.vfs.unlink(path)
    disk.vfs.fsync_dir(FOLDER)
    return log


def assert_is_whole(log):
    async def fetch_aborted():
        with contextlib.suppress(ProtocolError):  # the first fetch has a removed index rebuilt
            log.reader.find_aborted(0, 50)
        await log.damage.settled()
        return log.reader.find_aborted(0, 50)

    assert not log.damage.ranges
    assert len(read_all(log)) == 50
    assert [aborted.producer_id for aborted in asyncio.run(fetch_aborted())] == [7]


@pytest.mark.parametrize("is_synced", [True, False])
def test_a_clean_stop_writes_a_removed_rolled_segment_again(is_synced):
    disk = Disk()
    remove_open_rolled_segment(disk, is_synced=is_synced)
    log = disk.restart()
    assert_is_whole(log)
    assert log.facts.trust is LogTrust.SOUND


@pytest.mark.parametrize("is_synced", [True, False])
def test_a_removed_rolled_segment_is_written_again_while_its_log_serves(is_synced):
    disk = Disk()
    log = remove_open_rolled_segment(disk, is_synced=is_synced)
    for _ in range(3):
        disk.keep_house(IDLE_FILE_CLOSE_MS)
    assert_is_whole(log)
    assert_is_whole(disk.process_crash())


def test_a_copy_of_a_rolled_segment_that_the_disk_refuses_is_repeated():
    disk = Disk()
    log = remove_open_rolled_segment(disk)
    disk.vfs.fail("write", errno.ENOSPC, path=disk.path(0, ".log.cleaned"))
    disk.keep_house(IDLE_FILE_CLOSE_MS)
    assert log.health.usable
    assert "0.log" not in disk.files()
    disk.keep_house(IDLE_FILE_CLOSE_MS)
    assert_is_whole(disk.process_crash())


def test_a_removed_rolled_segment_that_retention_deletes_does_not_return():
    disk = Disk()
    log = remove_open_rolled_segment(disk)
    log.advance_log_start(20)
    assert delete_old_segments(log, 0, 50)
    assert disk.restart().log_start_offset == 20
    assert "0.log" not in disk.files()


@pytest.mark.parametrize("close", [Segment.close_files_until_needed, Segment.sync_and_close])
def test_a_segment_keeps_a_removed_file_open_until_it_leaves_its_log(tmp_path, close):
    segment = Segment.create(OsVfs(), str(tmp_path), 0, 0)
    segment.append(data := batch())
    segment.note(read_header(data), data, 4096)
    segment.seal()
    segment.flush()
    (tmp_path / f"{0:020}.log").unlink()
    close(segment)
    assert segment.file.pread(segment.size, 0) == data
    segment.removed = True
    close(segment)
    assert segment.files.log is None


@pytest.mark.parametrize("is_clean", [True, False])
def test_a_log_notices_that_its_first_segments_were_removed(is_clean):
    disk = Disk()
    fill(disk.open(), 50)
    assert disk.restart().facts.trust is LogTrust.SOUND
    if is_clean:
        disk.manager.close()
    disk.vfs.unlink(disk.path(0))
    assert disk.process_crash().facts.trust is not LogTrust.SOUND


def start_as_replica(disk):
    disk.vfs.process_crash()
    return disk.start().open_log("t", 0, TOPIC_ID, disk.config, is_replicated=True)


@pytest.mark.parametrize("start_offset", [0, 3_000_000])
@pytest.mark.parametrize("starts", [1, 2])
def test_a_replica_keeps_its_log_start_until_removed_segments_are_repaired(start_offset, starts):
    disk = Disk()
    log = disk.open()
    log.reset_to(start_offset)
    fill(log, 50)
    log = disk.restart()
    before, second = read_all(log), log.segments[1].base_offset
    removed = log.read(start_offset, 1 << 20, end_offset=second).read()
    disk.vfs.unlink(disk.path(start_offset))
    for _ in range(starts):
        log = start_as_replica(disk)
        disk.commit(log)
    assert log.log_start_offset == start_offset
    assert log.damage.at(start_offset).end_offset == second
    assert asyncio.run(repair(log, start_offset, second, removed))
    assert read_all(disk.restart()) == before


def without_first_segment(disk):
    disk.vfs.unlink(disk.path(disk.restart().segments[0].base_offset))
    return start_as_replica(disk)


@pytest.mark.parametrize("is_restarted", [False, True])
def test_producers_of_removed_segments_stay_known(is_restarted):
    disk = Disk()
    log = disk.open()
    append(log, batch(producer_id=7, sequence=0))
    append(log, batch(producer_id=6, sequence=0, transactional=True))
    fill(log, 30)
    log = without_first_segment(disk)
    if is_restarted:
        log.append_placeholder(35, leader_epoch=0)
        log = disk.restart()
    assert append(log, batch(producer_id=7, sequence=0)).duplicate
    assert log.producers.first_open_txn_offset() == 1


@pytest.mark.parametrize("is_given_up", [False, True])
def test_producers_stay_known_if_removed_segments_are_never_repaired(is_given_up):
    disk = Disk()
    append(disk.open(), batch(producer_id=7, sequence=0))
    fill(disk.open(), 49)
    log = without_first_segment(disk)

    async def end_the_range():
        if is_given_up:
            assert await give_up(log, 0, log.damage.at(0).end_offset)
        else:
            log.advance_log_start(20)
            assert delete_old_segments(log, 0, 50)
        await log.damage.settled()

    asyncio.run(end_the_range())
    assert log.damage.replay_offset is None
    assert append(disk.restart(), batch(producer_id=7, sequence=0)).duplicate


def test_only_the_newest_mark_of_retention_waits_for_the_checkpoints():
    disk = Disk(manifests=False)
    fill(disk.open(), 50)
    log = disk.restart()
    disk.store.failure = OSError(errno.ENOSPC, "full")
    disk.vfs.fail("open", errno.ENOSPC, path=f"{FOLDER}/{20:020}.start.deleted")
    for offset in (10, 20):
        log.advance_log_start(offset)
        assert delete_old_segments(log, 0, 50)
        log.checkpointer.unlink_removed(disk.clock.now_ms())
    assert [name for name in disk.files() if "deleted" in name] == ["20.start.deleted"]
    disk.store.failure = None
    log.checkpointer.unlink_removed(disk.clock.now_ms())
    assert "20.start.deleted" not in disk.files()


def test_removed_segments_expire_with_the_next_one():
    disk = Disk(replace(SMALL, retention_ms=100_000))
    fill(disk.open(), 50)
    disk.clock.advance(90_000)
    log = without_first_segment(disk)
    assert not delete_old_segments(log, disk.clock.timestamp_ms(), 50)
    delete_old_segments(log, disk.clock.timestamp_ms() + 20_000, 50)
    assert log.log_start_offset == 50


def test_a_truncation_into_removed_segments_ends_at_the_log_start():
    disk = Disk()
    disk.open().reset_to(3_000_000)
    fill(disk.open(), 50)
    log = without_first_segment(disk)
    log.truncate_to(3_000_003)
    assert log.log_start_offset == log.log_end_offset == 3_000_000


@pytest.mark.parametrize("is_unlinked", [True, False])
def test_retention_on_a_full_disk_is_distinguished_from_a_removal(is_unlinked):
    disk = Disk()
    fill(disk.open(), 50)
    log = disk.restart()
    disk.store.failure = OSError(errno.ENOSPC, "full")
    log.advance_log_start(20)
    assert delete_old_segments(log, 0, 50)
    if is_unlinked:
        log.checkpointer.unlink_removed(disk.clock.now_ms())
    for _ in range(2):
        log = start_as_replica(disk)
        assert (log.log_start_offset, log.facts.trust) == (20, LogTrust.SOUND)
    disk.vfs.unlink(disk.path(20))
    log = start_as_replica(disk)
    assert (log.log_start_offset, log.facts.trust) == (20, LogTrust.SHORTENED)


@pytest.mark.parametrize("start_offset", [0, 20], ids=["compaction", "retention"])
def test_leftovers_of_a_crash_do_not_make_a_removal_look_deliberate(start_offset):
    disk = Disk(SMALL if start_offset else COMPACTED)
    fill(disk.open(), 50)
    log = disk.restart()
    log.advance_log_start(start_offset)
    assert delete_old_segments(log, 0, 50) if start_offset else compact(disk, log)
    assert "0.log.deleted" in disk.files()
    disk.vfs.unlink(disk.path(start_offset))
    log = start_as_replica(disk)
    assert (log.log_start_offset, log.facts.trust) == (start_offset, LogTrust.SHORTENED)


def test_a_file_that_is_put_back_under_a_running_broker_is_not_given_up():
    disk = Disk()
    fill(disk.open(), 50)
    second = disk.open().segments[1].base_offset
    removed = disk.open().read(0, 1 << 20, end_offset=second).read()
    log = without_first_segment(disk)
    disk.vfs.open(disk.path(0), OpenMode.WRITE).write(removed)
    with pytest.raises(ProtocolError, match="restart its broker"):
        asyncio.run(give_up(log, 0, second))
    assert len(read_all(start_as_replica(disk))) == 50


def test_a_replica_keeps_the_rest_if_a_removed_first_segment_was_never_synced():
    disk = Disk()
    fill(disk.open(), 1)
    fill(disk.restart(), 49)
    disk.vfs.unlink(disk.path(0))
    log = start_as_replica(disk)
    assert log.facts.trust is not LogTrust.SOUND
    assert (log.deleted_below, log.log_end_offset) == (0, 50)


@pytest.mark.parametrize("is_unlinked", [True, False])
def test_segments_that_retention_deleted_just_before_a_kill_are_not_missed(is_unlinked):
    disk = Disk()
    fill(disk.open(), 50)
    log = disk.restart()
    log.advance_log_start(20)
    assert delete_old_segments(log, 0, 50)
    if is_unlinked:
        log.checkpointer.unlink_removed(disk.clock.now_ms())
        assert not log.checkpointer.has_files_awaiting_unlink
    for _ in range(2):
        assert disk.process_crash().facts.trust is LogTrust.SOUND


def test_a_disk_that_fails_is_not_mistaken_for_removed_files(monkeypatch):
    disk = Disk()
    log = disk.open()
    fill(log, 7)
    monkeypatch.setattr(disk.vfs, "exists", lambda _: False)  # as `os.path.exists` after an EIO
    disk.vfs.fail("open", errno.EIO, times=2)
    assert not is_active_file_removed(disk.vfs, log)
    assert log.segment_list.find_open_without_path() == []
