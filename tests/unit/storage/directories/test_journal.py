"""The journal of a log directory (SAFETY.md, rule 72)."""

import errno
from dataclasses import replace

import pytest

from broker.node.recovery.inventory import read_inventory
from storage.directories import journal
from storage.directories.directory import StopState
from storage.directories.journal_format import BLOCK_BYTES
from storage.directories.journal_view import with_journals
from storage.errors import NewerFormat
from storage.log.sync_round import FileRound, JournalRound
from storage.manager.journal_upkeep import SETTLE_INTERVAL_MS
from storage.vfs import OpenMode, read_file
from tests.support.storage.compaction import keyed
from tests.support.storage.disk import SMALL, TOPIC_ID, Disk, append, batch, fill, run_round
from tests.support.storage.memory_vfs import _Inode

JOURNAL = "/data/appends.journal"
CONFIG = replace(SMALL, segment_bytes=1 << 20, flush_messages=1)


@pytest.fixture(autouse=True)
def _small_ring_and_empty_caches(monkeypatch):
    monkeypatch.setattr(journal, "RING_BYTES_MAX", 64 * BLOCK_BYTES)
    monkeypatch.setattr(_Inode, "power_cut", _lose_all_unsynced_bytes)


def _lose_all_unsynced_bytes(inode, chance):
    inode.content, inode.waiting = bytearray(inode.durable), []


def sync(*logs):
    """Run a round of syncs, and return the logs that the journal has not taken."""
    remaining = run_round(JournalRound, logs)
    run_round(FileRound.of_batches, remaining)
    return remaining


def journaled(count=3):
    """Return a disk and its log, of whose records the first is synced and `count` are journaled."""
    disk = Disk(CONFIG)
    disk.manager.enable_journals()
    log = disk.open()
    fill(log, 1)
    log.directory.journal.request()
    disk.keep_house()
    log.flush()
    for _ in range(count):
        fill(log, 1)
        assert sync(log) == []
    return disk, log


def operations_of(disk, monkeypatch):
    operations, guard = [], disk.vfs.guard
    monkeypatch.setattr(disk.vfs, "guard", lambda *both: operations.append(both) or guard(*both))
    return operations


def overwrite(disk, position, data):
    file = disk.vfs.open(JOURNAL, OpenMode.WRITE)
    file.pwrite(data, position)
    file.fsync()


def test_a_round_of_many_logs_is_one_write_and_one_sync(monkeypatch):
    disk, _ = journaled()
    logs = [disk.manager.open_log("t", index, TOPIC_ID, CONFIG) for index in range(1, 50)]
    for log in logs:
        fill(log, 1)
    assert sync(*logs) == logs  # their names are not synced yet
    for log in logs:
        fill(log, 1)
    operations = operations_of(disk, monkeypatch)
    assert sync(*logs) == []
    assert operations == [("write", JOURNAL), ("fsync", JOURNAL)]
    assert {(log.synced_end_offset, log.recovery_point) for log in logs} == {(2, 0)}


def test_a_start_replays_the_journal():
    disk, _ = journaled()
    log = disk.power_cut()
    assert (log.log_end_offset, log.directory.reported_stop_state) == (4, StopState.PROCESS_CRASH)
    assert disk.power_cut().log_end_offset == 4


def test_a_start_after_a_crash_syncs_the_segment_and_keeps_its_time():
    disk, _ = journaled()
    disk.vfs.set_modified_ms(disk.path(0), 1_000)
    disk.vfs.process_crash()
    disk.open_manager()
    assert disk.vfs.modified_ms(disk.path(0)) == 1_000
    assert disk.power_cut().log_end_offset == 4


def test_a_large_append_syncs_its_own_file():
    disk, log = journaled()
    append(log, batch(1, 100_000))
    fill(log, 1)
    assert sync(log) == [log]
    fill(log, 1)
    assert sync(log) == []
    assert disk.power_cut().log_end_offset == 7


def test_a_full_journal_leaves_the_syncs_to_the_logs_until_housekeeping_frees_it():
    disk, log = journaled(62)
    fill(log, 1)
    assert sync(log) == [log]
    disk.keep_house()
    fill(log, 1)
    assert sync(log) == []
    assert disk.power_cut().log_end_offset == 65


@pytest.mark.parametrize("count", [3, 62], ids=["with space", "full"])
def test_a_truncation_keeps_the_earlier_entries_and_voids_the_later_ones(count):
    disk, log = journaled(count)
    log.truncate_to(3)
    log.flush()
    assert disk.power_cut().log_end_offset == 3


@pytest.mark.parametrize(
    ("harm", "log_end_offset"),
    [
        (lambda disk: disk.vfs.unlink(JOURNAL), 1),
        (lambda disk: overwrite(disk, 9, b"x"), 1),  # behind the random salt
        (lambda disk: overwrite(disk, 3 * BLOCK_BYTES + 100, b"x"), 2),
        (lambda disk: overwrite(disk, BLOCK_BYTES, bytes(64 * BLOCK_BYTES)), 1),
    ],
    ids=["missing", "header", "second round", "zeros"],
)
def test_a_missing_or_damaged_journal_is_an_unclean_stop(harm, log_end_offset):
    disk, _ = journaled()
    disk.vfs.power_cut()
    harm(disk)
    for _ in range(2):  # the first start ends before its registration
        manager = disk.open_manager()
        assert manager.directories[0].reported_stop_state is StopState.UNCLEAN
        disk.vfs.process_crash()
    disk.start()
    log = disk.open()
    assert log.log_end_offset == log_end_offset
    (problem,) = log.directory.losses.problems(1, log.clock.now_ms())
    assert "appends.journal was missing or damaged" in problem.cause


def test_the_batches_behind_a_damaged_round_and_the_journal_are_kept():
    disk, log = journaled()
    last_batch = bytes(log.read(3, 1, end_offset=4).read())
    overwrite(disk, 3 * BLOCK_BYTES + 100, b"x")
    damaged = read_file(disk.vfs, JOURNAL)
    log = disk.power_cut()
    assert [read_file(disk.vfs, path) for path in log.directory.cut_paths] == [last_batch]
    assert read_file(disk.vfs, JOURNAL + ".damaged") == damaged


def test_a_void_behind_a_damaged_round_still_counts():
    disk, log = journaled()
    log.truncate_to(1)
    log.flush()
    overwrite(disk, 3 * BLOCK_BYTES + 100, b"x")
    assert disk.power_cut().log_end_offset == 1


def test_a_torn_last_round_is_no_damage():
    disk, _ = journaled()
    overwrite(disk, 4 * BLOCK_BYTES + 100, b"x")
    log = disk.power_cut()
    assert (log.log_end_offset, log.directory.reported_stop_state) == (3, StopState.PROCESS_CRASH)


def test_a_journal_of_an_earlier_process_is_not_replayed():
    disk, log = journaled()
    old_journal = read_file(disk.vfs, JOURNAL)
    log.truncate_to(2)
    disk.manager.mark_running(2)
    disk.manager.close()
    disk.vfs.open(JOURNAL, OpenMode.CREATE_NEW).write(old_journal)
    assert disk.process_crash().log_end_offset == 2


def test_a_replay_leaves_a_replaced_segment_alone():
    disk, _ = journaled()
    disk.vfs.power_cut()
    other = bytes(batch(2, 300))
    disk.vfs.open(disk.path(0), OpenMode.WRITE).pwrite(other, 0)
    disk.open_manager()
    assert read_file(disk.vfs, disk.path(0)) == other


def test_a_journal_of_a_newer_release_refuses_the_start(monkeypatch):
    with monkeypatch.context() as newer:
        newer.setattr("storage.directories.journal_format.FORMAT_VERSION", 2)
        disk, _ = journaled()
    with pytest.raises(NewerFormat):
        disk.power_cut()


def test_a_clean_stop_leaves_no_journal():
    disk, _ = journaled()
    log = disk.restart()
    assert (log.log_end_offset, log.directory.stop_state) == (4, StopState.CLEAN)
    disk.manager.close()
    assert not disk.vfs.exists(JOURNAL)


def test_records_leave_the_journal_within_a_minute_and_then_it_is_idle(monkeypatch):
    disk, log = journaled()
    append(log, keyed((b"key", b"4111 1111 1111 1111")))
    sync(log)
    assert b"4111 1111" in read_file(disk.vfs, JOURNAL)
    disk.keep_house(SETTLE_INTERVAL_MS)
    assert 2 * SETTLE_INTERVAL_MS < 60_000
    assert b"4111 1111" not in bytes(disk.vfs._find(JOURNAL).durable)
    assert log.recovery_point == 5
    operations = operations_of(disk, monkeypatch)
    disk.keep_house(SETTLE_INTERVAL_MS)
    assert [operation for operation, path in operations if path == JOURNAL] == []


def test_a_journal_that_somebody_removes_is_created_again():
    disk, log = journaled()
    disk.vfs.unlink(JOURNAL)
    disk.keep_house()
    fill(log, 1)
    assert sync(log) == []
    assert disk.power_cut().log_end_offset == 5


def test_a_failed_sync_of_the_journal_counts_nothing_and_keeps_the_earlier_rounds():
    disk, log = journaled()
    fill(log, 1)
    disk.vfs.fail("fsync", errno.EIO, path=JOURNAL)
    sync(log)
    assert (log.synced_end_offset, log.directory.offline) == (4, True)
    disk.keep_house()
    assert disk.power_cut().log_end_offset == 4


def test_if_a_full_disk_refuses_a_round_the_log_syncs_its_own_file():
    disk, log = journaled()
    fill(log, 1)
    disk.vfs.fail("write", errno.ENOSPC, path=JOURNAL, times=100)
    assert sync(log) == [log]
    assert (log.synced_end_offset, log.directory.offline) == (5, False)


def test_no_journal_is_created_below_level_32():
    disk = Disk(CONFIG)
    disk.open().directory.journal.request()
    disk.keep_house()
    assert not disk.vfs.exists(JOURNAL)


def test_tools_see_the_records_of_the_journal_and_change_nothing():
    disk, log = journaled()
    append(log, batch(timestamp_ms=9_000))
    sync(log)
    written = read_file(disk.vfs, disk.path(0))
    disk.vfs.power_cut()
    stored = read_file(disk.vfs, disk.path(0))
    assert read_file(with_journals(disk.vfs), disk.path(0)) == written != stored
    assert read_inventory(disk.vfs, ["/data"]).logs[0].timestamp_ms == 9_000
    assert read_file(disk.vfs, disk.path(0)) == stored


@pytest.mark.parametrize("path", [JOURNAL, "/data/t-0/00000000000000000000.log"])
def test_the_only_replica_reuses_no_offset_of_batches_that_the_journal_cannot_restore(path):
    disk, _ = journaled()
    disk.vfs.power_cut()
    disk.vfs.open(path, OpenMode.WRITE).truncate(0)
    disk.start()
    disk.manager.open_log("t", 0, TOPIC_ID, CONFIG, is_replicated=False)
    assert disk.manager.absent.resume_offset(TOPIC_ID, 0) > 4


def test_a_busy_journal_is_erased_one_interval_later():
    disk, log = journaled()
    for _ in range(2):
        for _ in range(40):
            append(log, keyed((b"key", b"4111 1111 1111 1111")))
            assert sync(log) == []
        disk.keep_house()
    disk.keep_house(SETTLE_INTERVAL_MS)
    assert b"4111 1111" in read_file(disk.vfs, JOURNAL)
    disk.keep_house(SETTLE_INTERVAL_MS)
    assert b"4111 1111" not in bytes(disk.vfs._find(JOURNAL).durable)
