"""Finding damage: at a read, at a start, and beside other work."""

import asyncio
import errno
from dataclasses import replace

import pytest

from storage.config import LogConfig
from storage.damage import replaying
from storage.damage.log_damage import READER_WAIT_MS, NotRepaired
from storage.errors import DamagedBatch, DiskFull
from storage.log.expiry import delete_old_segments
from storage.lookups import run_lookup
from storage.manifest.trust import LogTrust
from storage.repair.ranges import repair
from storage.segments import segment
from storage.segments.checked_batches import BatchWalker
from storage.segments.cut_files import SAVED_TAIL_SETS_KEPT
from storage.segments.slices import SKIP_CRC_AFTER_APPEND_MS
from storage.vfs import OpenMode, read_file
from tests.support.in_loop import in_loop
from tests.support.storage.compaction import COMPACTED, keyed
from tests.support.storage.damage import (
    flip,
    overwrite,
    place_of,
    ranges,
    repair_from,
    retried,
    scrub,
    served,
)
from tests.support.storage.disk import FOLDER, SMALL, Disk, append, batch, fill, marker, replicated
from tests.support.storage.memory_vfs import MemoryFile

SIZE = len(batch())


def filled(count=12, config=SMALL):
    disk = Disk(config)
    fill(disk.open(), count)
    return disk, disk.open()


def test_a_slice_notices_every_flipped_bit():
    _, log = filled(3)
    found = log.read(0, 1000, end_offset=3)
    found.origin, data = None, found.read()
    for bit in range(8 * len(data)):
        damaged = bytearray(data)
        damaged[bit // 8] ^= 1 << bit % 8
        with pytest.raises(DamagedBatch, match=f"at offset {bit // 8 // SIZE} "):
            found.check(damaged)


def test_a_slice_is_checked_in_parts():
    _, log = filled(3)
    found = log.read(0, 1000, end_offset=3)
    data = found.read()
    assert found.check(data[: SIZE + 70]) == (SIZE, 1)
    assert found.check(data[SIZE:], SIZE, 1) == (3 * SIZE, 3)


def test_only_what_this_process_has_just_appended_is_fresh():
    disk, log = filled(1)
    first = log.read(0, 1000, end_offset=1)
    assert first.is_fresh
    disk.clock.advance(SKIP_CRC_AFTER_APPEND_MS + 1)
    fill(log, 1)
    assert not first.is_fresh
    assert [log.read(at, 1000, end_offset=2).is_fresh for at in (0, 1)] == [False, True]
    assert not disk.process_crash().read(1, 1000, end_offset=2).is_fresh


def test_what_a_new_leader_has_appended_before_its_election_is_not_fresh():
    _, log = filled(1)
    log.begin_epoch(1, log.log_end_offset)
    assert not log.read(0, 1000, end_offset=1).is_fresh


@in_loop
async def test_a_reader_waits_for_the_repair():
    disk, log = filled()
    found = log.read(2, 1, end_offset=12)
    intact = found.read()
    flip(disk, *place_of(log, 2, -5))
    with pytest.raises(DamagedBatch):
        await asyncio.to_thread(found.read)
    reader = asyncio.create_task(run_lookup(lambda: log.read(2, 1, end_offset=12)))
    await log.damage.settled()
    assert not reader.done()
    assert await repair(log, 2, 3, intact)
    assert (await reader).read() == intact


@in_loop
async def test_a_truncation_during_the_examination_marks_nothing():
    _, log = filled()

    async def after_truncation(work):
        if log.last_epoch == 0:
            log.truncate_to(2)
            fill(log, 5, leader_epoch=1)
        return work()

    log.damage.in_thread = after_truncation
    log.damage.suspect(0, 5)
    await log.damage.settled()
    assert (log.last_epoch, ranges(log)) == (1, [])


def test_ranges_survive_a_restart_and_leave_with_their_offsets():
    disk, log = filled(17)
    for offset in (1, 11):
        flip(disk, *place_of(log, offset, -5))
    scrub(log)
    assert log.directory.damage_count == 2
    log = disk.restart()
    assert (ranges(log), log.directory.damage_count) == ([(1, 2), (11, 12)], 0)
    log.truncate_to(12)
    assert ranges(log) == [(1, 2), (11, 12)]
    log.truncate_to(11)
    log.advance_log_start(5)
    delete_old_segments(log, 0, 11)
    assert not ranges(log)
    assert not [name for name in disk.files() if name.endswith(".damage")]


def test_the_nearest_of_too_many_ranges_are_joined(monkeypatch):
    monkeypatch.setattr(segment, "DAMAGED_RANGES_MAX", 2)
    disk, log = filled(12, LogConfig())
    for offset in (1, 3, 9):
        flip(disk, disk.path(0), offset * SIZE + 100)
    scrub(log)
    assert ranges(log) == [(1, 4), (9, 10)]


@pytest.mark.parametrize("is_torn", [False, True])
def test_batches_within_a_value_are_not_taken_for_the_logs(is_torn):
    disk, log = filled(1, LogConfig())
    append(log, keyed((b"k", bytes(replicated(batch(), batch(), base_offset=2)))))
    if is_torn:
        log.active_segment.file.truncate(log.size_bytes - 1)
    else:
        fill(log, 3)
        overwrite(disk, disk.path(0), SIZE, bytes(61))
    log = disk.process_crash()
    assert [*served(log)] == ([0] if is_torn else [0, 2, 3, 4])
    assert log.facts.trust is LogTrust.SOUND


def test_the_search_for_the_next_batch_is_linear(monkeypatch):
    disk, log = filled(1, LogConfig())
    append(log, keyed((b"k", bytes(replicated(*[batch(1, 1)] * 500, base_offset=2)))))
    fill(log, 1)
    overwrite(disk, disk.path(0), SIZE, bytes(61))
    reads, read = [], BatchWalker.read
    monkeypatch.setattr(BatchWalker, "read", lambda *given: reads.append(1) or read(*given))
    assert ranges(disk.process_crash()) == [(1, 2)]
    assert len(reads) < 20 * 500


def test_whole_batches_in_the_wrong_place_hide_no_offset():
    disk, log = filled(20, LogConfig())
    batches = served(log)
    overwrite(disk, disk.path(0), 3 * SIZE, batches[10] + batches[11] + batches[12])
    log = disk.restart()
    assert batches.keys() - served(log).keys() == {3, 4, 5}
    assert ranges(log) == [(3, 6)]


def test_an_offset_that_overlaps_a_neighbour_is_noticed_among_gaps():
    for number, mask in ((1, 16), (2, 16), (2, 64), (3, 1)):
        disk = Disk(replace(COMPACTED, segment_bytes=10_000, index_interval_bytes=10_000))
        log = disk.open()
        for offset in (0, 8, 20, 31):
            log.append_as_follower(replicated(batch(), base_offset=offset))
        log.seal(log.active_segment)
        batches = served(log)
        flip(disk, disk.path(0), number * SIZE + 7, mask)
        assert served(log).items() < batches.items()
        repair_from(log, batches)
        assert served(log) == batches


def test_an_unreadable_sector_costs_only_its_batches(monkeypatch):
    _, log = filled(100, LogConfig())
    batches, bad, pread = served(log), log.active_segment.file.file, MemoryFile.pread

    def read(file, size, position):
        if file._inode is bad._inode and position < 8192 and position + size > 4096:
            raise OSError(errno.EIO, "Input/output error")
        return pread(file, size, position)

    monkeypatch.setattr(MemoryFile, "pread", read)
    assert batches.keys() - served(log).keys() == {*range(4096 // SIZE, 8192 // SIZE + 1)}
    repair_from(log, batches)
    assert served(log) == batches


@pytest.mark.parametrize("restarts", [False, True])
@pytest.mark.parametrize("size", [None, 0, SIZE, SIZE + 9])
def test_a_missing_or_shortened_segment_is_a_range(size, restarts):
    disk, log = filled()
    batches, log = served(log), disk.restart()
    if size is None:
        disk.vfs.unlink(disk.path(5))
    else:
        disk.vfs.open(disk.path(5), OpenMode.WRITE).truncate(size)
    log = disk.process_crash() if restarts else log
    scrub(log)
    assert ranges(log) == [(6 if size else 5, 10)]
    repair_from(log, batches, (6 if size else 5, 8), (8, 10))
    assert served(log) == served(disk.power_cut()) == batches


def test_a_search_by_time_passes_over_lasting_damage():
    disk, log = filled(12, LogConfig())
    flip(disk, *place_of(log, 3, 41), 2)  # 512 ms earlier
    with pytest.raises(NotRepaired):
        retried(log.offset_for_timestamp, 1_008, 12)
    disk.clock.advance(READER_WAIT_MS)
    assert log.offset_for_timestamp(1_008, 12) == (1_008, 8, 0)
    with pytest.raises(NotRepaired):
        log.offset_for_timestamp(1_003, 12)


# What a start cuts off


def test_a_start_keeps_the_newest_tails_that_it_cuts_off():
    disk, log = filled(1)
    for _ in range(SAVED_TAIL_SETS_KEPT + 2):
        fill(log, 1)
        log.active_segment.file.write(
            torn := bytes(replicated(batch(), base_offset=log.log_end_offset)[:99])
        )
        log = disk.process_crash()
    assert [one.is_torn for one in log.cut_files] == [True] * SAVED_TAIL_SETS_KEPT
    assert read_file(disk.vfs, log.cut_files[-1].path) == torn
    assert sum(name.endswith(".torn") for name in disk.files()) == SAVED_TAIL_SETS_KEPT


def test_an_end_without_offsets_is_cut_off_only_if_there_is_room_for_it():
    disk, log = filled(4)
    overwrite(disk, disk.path(0), 3 * SIZE, bytes(61))
    disk.vfs.process_crash()
    disk.start()
    disk.vfs.fail("write", errno.ENOSPC, path=".cut")
    with pytest.raises(DiskFull):
        disk.open()
    log = disk.process_crash()
    assert (log.log_end_offset, log.facts.trust) == (3, LogTrust.SHORTENED)
    assert [(one.size, one.is_torn) for one in log.cut_files] == [(SIZE, False)]


def test_an_epoch_that_no_leader_had_is_damage():
    disk, log = filled(4)
    flip(disk, *place_of(log, 3, 14))
    log = disk.process_crash()
    log.begin_epoch(1, 4)
    assert (ranges(log), log.epochs.entries) == ([(3, 4)], ((0, 0), (1, 4)))


# The index of aborted transactions


def with_long_abort(manifests=True):
    disk = Disk(manifests=manifests)
    log = disk.open()
    for sequence in range(12):
        append(log, batch(producer_id=1, sequence=sequence, transactional=True))
    append(log, marker(1, commit=False), internal=True)
    fill(log, 6)
    return disk, disk.restart()


def aborted(log):
    found = retried(log.aborted_transactions, 0, log.log_end_offset)
    return [(one.producer_id, one.first_offset, one.last_offset) for one in found]


@pytest.mark.parametrize("restarts", [False, True])
@pytest.mark.parametrize("is_missing", [False, True])
def test_a_lost_entry_is_rebuilt_from_what_retention_has_left(is_missing, restarts):
    disk, log = with_long_abort()
    log.advance_log_start(5)
    delete_old_segments(log, 0, 19)
    disk.vfs.open(disk.path(10, ".txnindex"), OpenMode.WRITE).truncate(0)
    if is_missing:
        disk.vfs.unlink(disk.path(10, ".txnindex"))
    assert aborted(disk.process_crash() if restarts else log) == [(1, 5, 12)]


def test_a_start_writes_the_removed_index_of_the_active_segment_again():
    disk = Disk()
    log = disk.open()
    append(log, batch(producer_id=1, sequence=0, transactional=True))
    append(log, marker(1, commit=False), internal=True)
    disk.manager.close()
    disk.vfs.unlink(disk.path(0, ".txnindex"))
    disk.start()
    assert aborted(disk.open()) == [(1, 0, 1)]
    assert disk.vfs.open(disk.path(0, ".txnindex"), OpenMode.READ).size() == 34


@pytest.mark.parametrize("small_bytes", [0, 1 << 20])
def test_an_index_without_a_checksum_is_checked_before_its_use(small_bytes, monkeypatch):
    monkeypatch.setattr(replaying, "SMALL_LOG_BYTES", small_bytes)
    disk, _ = with_long_abort(manifests=False)
    for position in range(34):
        disk.restart()
        disk.vfs.unlink(disk.path(10, ".txnsum"))
        flip(disk, disk.path(10, ".txnindex"), position, 1 << position % 3)
        assert aborted(disk.restart()) == [(1, 0, 12)]


@pytest.mark.parametrize("manifests", [False, True])
@pytest.mark.parametrize("small_bytes", [0, 1 << 20])
def test_absent_transaction_files_prove_nothing(manifests, small_bytes, monkeypatch):
    monkeypatch.setattr(replaying, "SMALL_LOG_BYTES", small_bytes)
    disk, _ = with_long_abort(manifests)
    disk.manager.close()
    for name in disk.vfs.listdir(FOLDER):
        if name.endswith((".txnindex", ".txnsum")):
            disk.vfs.unlink(f"{FOLDER}/{name}")
    assert aborted(disk.process_crash()) == [(1, 0, 12)]


def without_checksums(monkeypatch):
    """A large log as release 0.4.0 leaves it, with one abort in its third segment."""
    monkeypatch.setattr(replaying, "SMALL_LOG_BYTES", 0)
    disk, _ = with_long_abort(manifests=False)
    disk.manager.close()
    for name in disk.vfs.listdir(FOLDER):
        if name.endswith((".txnindex", ".txnsum")):
            disk.vfs.unlink(f"{FOLDER}/{name}")
    return disk.process_crash()


def test_a_reader_of_plain_batches_does_not_wait_for_an_unchecked_index(monkeypatch):
    log = without_checksums(monkeypatch)
    assert log.aborted_transactions(17, 19) == []
    assert not any(segment.transactions.is_checked for segment in log.segments)


def test_a_scrub_checks_the_indexes_that_have_no_checksum(monkeypatch):
    scrub(log := without_checksums(monkeypatch))
    assert all(segment.transactions.is_checked for segment in log.segments)
    assert [one.last_offset for one in log.aborted_transactions(0, 1)] == [12]
