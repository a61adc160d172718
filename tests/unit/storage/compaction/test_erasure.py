"""The bytes of deleted records leave the segment that contains the log start offset."""

from __future__ import annotations

import asyncio
import errno
import random
from collections.abc import AsyncGenerator, Callable
from dataclasses import replace
from functools import partial
from itertools import count

import pytest

from ottla.record.compression import Compression
from storage.checkpoints.cache import MemoryStore
from storage.compaction.compactor import ERASURE_PAUSE_MS, Compactor
from storage.compaction.job import CompactionJob, Outcome
from storage.config import LogConfig
from storage.inspection.compare import compare_replicas, group_all_together
from storage.log.log import Log
from storage.vfs import OpenMode
from tests.support.storage.compaction import CommittedLogs, compactor, keyed, records_of, runs_here
from tests.support.storage.disk import (
    FOLDER,
    TOPIC_ID,
    Disk,
    append,
    marker,
    take_recovery_snapshot,
)
from tests.support.storage.inspection import change, check, directory_of, messages
from tests.support.storage.memory_vfs import SimulatedCrash

KEEP_ALL = LogConfig(retention_ms=None, file_delete_delay_ms=0, index_interval_bytes=150)
SECRET = b"secret"
HOUR_MS = 3_600_000


def has_bytes(disk: Disk, wanted: bytes = SECRET) -> bool:
    disk.keep_house(1_000)
    files = [disk.vfs.open(f"{FOLDER}/{name}", OpenMode.READ) for name in disk.vfs.listdir(FOLDER)]
    return any(wanted in file.pread(file.size(), 0) for file in files)


def erase(disk: Disk, using: Compactor | None = None) -> None:
    asyncio.run((using or compactor(disk)).erase_deleted_records())


def with_deleted_records(seed: int = 0, *, manifests: bool = True) -> tuple[Disk, Log]:
    """Return a log with one active segment, whose records 0 to 9 are deleted and 10 to 19 kept."""
    disk = Disk(KEEP_ALL, seed, manifests=manifests, blocks=manifests)
    log = disk.open()
    for offset in range(20):
        append(log, keyed((None, SECRET if offset < 10 else b"kept-%d" % offset)), offset // 4)
    log.flush()
    disk.commit(log)
    log.advance_log_start(10)
    return disk, log


@pytest.mark.parametrize("manifests", [True, False])
def test_deleted_records_leave_the_active_segment_of_an_idle_log(manifests: bool) -> None:
    disk, log = with_deleted_records(manifests=manifests)
    kept = records_of(log)
    assert has_bytes(disk)
    erase(disk)
    assert not has_bytes(disk)
    assert records_of(log) == kept == records_of(disk.restart())
    disk.manager.close()
    assert not messages(check(disk, gaps_allowed=False))


def test_an_erasure_keeps_the_age_of_the_other_records() -> None:
    disk, log = with_deleted_records()
    disk.clock.advance(HOUR_MS)
    arrival_ms = log.arrival_ms(log.segments[0])
    erase(disk)
    assert log.arrival_ms(log.segments[0]) == arrival_ms


def test_a_log_that_always_deletes_records_is_copied_at_most_once_in_each_pause() -> None:
    disk, log = with_deleted_records()
    one = compactor(disk)
    erase(disk, one)
    log.advance_log_start(15)
    disk.clock.advance(ERASURE_PAUSE_MS // 2)
    erase(disk, one)
    assert has_bytes(disk, b"kept-14")
    disk.clock.advance(ERASURE_PAUSE_MS // 2)
    erase(disk, one)
    assert not has_bytes(disk, b"kept-14")


def test_a_restart_does_not_copy_an_erased_segment_again() -> None:
    disk, _ = with_deleted_records()
    erase(disk)
    log = disk.restart()
    segments = [*log.segments]
    erase(disk)
    assert [*log.segments] == segments


@pytest.mark.parametrize("has_snapshots", [True, False])
def test_producers_and_transactions_outlast_an_erasure(has_snapshots: bool) -> None:
    disk = Disk(KEEP_ALL)
    log = disk.open()

    def send(producer_id: int, sequence: int, value: bytes = SECRET) -> memoryview:
        is_transactional = producer_id != 1
        return keyed(
            (b"k", value),
            producer_id=producer_id,
            sequence=sequence,
            transactional=is_transactional,
        )

    for sequence in range(8):
        append(log, send(1, sequence))
    for sequence in range(2):  # two transactions that end below the start
        append(log, send(2, sequence))
        append(log, marker(2, commit=False), internal=True)
    append(log, send(3, 0))  # it is aborted above the start
    append(log, send(4, 0))  # it stays open
    start_offset = log.log_end_offset
    append(log, send(3, 1, b"aborted"))
    append(log, marker(3, commit=False), internal=True)
    log.advance_log_start(start_offset)
    erase(disk)
    assert not has_bytes(disk)
    if not has_snapshots:
        disk.store = MemoryStore()
    log = disk.power_cut()
    end_offset = log.log_end_offset
    assert log.log_start_offset == start_offset
    assert [found.producer_id for found in log.aborted_transactions(start_offset, end_offset)] == [
        3
    ]
    assert log.producers.first_undecided_offset(end_offset) == start_offset - 1
    assert all(append(log, send(1, sequence)).duplicate for sequence in range(3, 8))
    assert not append(log, send(1, 8)).duplicate
    disk.manager.close()
    assert not messages(check(disk, gaps_allowed=False))


@pytest.mark.parametrize("offset", [10, 5])
def test_an_erased_log_can_be_truncated_to_its_start_and_below(offset: int) -> None:
    disk, log = with_deleted_records()
    erase(disk)
    log.truncate_to(offset)
    end_offset = log.log_end_offset
    assert offset - 4 < end_offset == log.log_start_offset <= offset
    append(log, keyed((None, b"new")), 9)
    assert records_of(disk.restart()) == [(end_offset, None, b"new")]


def test_a_truncation_during_an_erasure_brings_back_no_record() -> None:
    disk, log = with_deleted_records()

    async def truncates(job: CompactionJob) -> AsyncGenerator[Outcome]:
        async for outcome in runs_here(disk.vfs)(job):
            log.truncate_to(15)
            yield outcome

    erase(disk, Compactor(CommittedLogs(disk), disk.vfs, disk.clock, run_job=truncates))
    assert [offset for offset, _, _ in records_of(disk.restart())] == [*range(10, 15)]


def test_a_damaged_batch_is_not_copied_with_new_checksums() -> None:
    disk, log = with_deleted_records()
    segment = log.segments[0]
    change(disk, disk.path(0), segment.size - 200, b"\xff\xff")
    erase(disk)
    assert log.segments[0] is segment


def test_a_copy_that_would_fill_the_disk_waits_and_is_reported() -> None:
    disk, log = with_deleted_records()
    one, free_space = compactor(disk), log.directory.free_space
    free_space.reserve, reserve = free_space.free - 100, free_space.reserve
    for _ in range(3):
        disk.clock.advance(HOUR_MS)
        erase(disk, one)
    (problem,) = log.directory.failing_work.problems(disk.clock.now_ms())
    assert "the erasure of deleted records keeps failing" in str(problem)
    free_space.reserve = reserve
    disk.clock.advance(HOUR_MS)
    erase(disk, one)
    assert not has_bytes(disk)
    assert not [*log.directory.failing_work.problems(disk.clock.now_ms())]


def test_a_copy_that_the_disk_refuses_is_removed() -> None:
    disk, log = with_deleted_records()
    kept = records_of(log)
    disk.vfs.fail("write", errno.ENOSPC, path=".log.cleaned")
    erase(disk)
    assert not [name for name in disk.vfs.listdir(FOLDER) if name.endswith(".cleaned")]
    assert records_of(log) == kept


@pytest.mark.slow
@pytest.mark.parametrize("manifests", [True, False])
@pytest.mark.parametrize("crash", [Disk.process_crash, Disk.power_cut])
def test_a_crash_at_any_operation_of_an_erasure_keeps_every_record_above_the_start(
    crash: Callable[[Disk], Log], manifests: bool
) -> None:
    for operations in count():
        disk, log = with_deleted_records(seed=operations, manifests=manifests)
        disk.vfs.crash_after(operations)
        try:
            erase(disk)
        except SimulatedCrash:
            log = crash(disk)
            assert log.log_start_offset in (0, 10)
            assert [offset for offset, _, _ in records_of(log)] == [
                *range(log.log_start_offset, 20)
            ]
            assert not log.damage.ranges
            log.advance_log_start(10)
            erase(disk)
            assert not has_bytes(disk)
        else:
            break
    assert operations > 20


@pytest.mark.parametrize("compression", [*Compression])
def test_a_deleted_record_leaves_the_batch_that_contains_the_log_start(
    compression: Compression,
) -> None:
    disk = Disk(KEEP_ALL)
    log = disk.open()
    records = (None, SECRET), (None, b"kept"), (None, b"too")
    batch = partial(keyed, *records, compression=compression, producer_id=1, sequence=0)
    append(log, batch())
    log.advance_log_start(1)
    erase(disk)
    assert not has_bytes(disk)
    log = disk.restart()
    assert records_of(log) == [(1, None, b"kept"), (2, None, b"too")]
    assert append(log, batch()).duplicate
    disk.manager.close()
    assert not messages(check(disk, gaps_allowed=False))


def test_an_erased_replica_equals_one_that_still_has_the_deleted_bytes() -> None:
    disk = Disk(KEEP_ALL)
    logs = [disk.manager.open_log("t", index, TOPIC_ID, KEEP_ALL) for index in range(2)]
    for log in logs:
        for _ in range(5):
            append(log, keyed((None, SECRET), (b"key", SECRET)))
    logs[0].advance_log_start(5)
    erase(disk)
    disk.manager.close()
    for stored in (True, False):
        report = directory_of(disk, stored=stored)
        (comparison,) = compare_replicas(disk.vfs, [report], group_of=group_all_together)
        assert (comparison.start_offset, comparison.difference) == (5, None)


@pytest.mark.parametrize("seed", range(60))
def test_a_replay_of_an_erased_log_finds_the_same_transactions_and_sequences(seed: int) -> None:
    chance = random.Random(seed)
    disk = Disk(replace(KEEP_ALL, segment_bytes=chance.choice([2_000, 1 << 20])), seed)
    log, sequences, leader_epoch = disk.open(), dict.fromkeys(range(4), 0), 0
    for _ in range(80):
        producer_id, leader_epoch = chance.randrange(4), leader_epoch + (chance.random() < 0.05)
        if producer_id and chance.random() < 0.3:
            ending = marker(producer_id, commit=chance.random() < 0.5)
            append(log, ending, leader_epoch, internal=True)
        else:
            sequence, sequences[producer_id] = sequences[producer_id], sequences[producer_id] + 2
            batch = partial(keyed, producer_id=producer_id, transactional=producer_id > 0)
            append(log, batch((None, b"a"), (b"k", b"b"), sequence=sequence), leader_epoch)
        if chance.random() < 0.05:
            take_recovery_snapshot(log)
    start, end = chance.randrange(log.segments[0].next_offset), log.log_end_offset
    cut = chance.randint(start + 1, end)
    log.advance_log_start(start)

    def state(log: Log) -> object:
        undecided = log.producers.first_undecided_offset(log.log_end_offset)
        return (
            [record for record in records_of(log) if record[0] >= start],
            [
                (each.producer_id, max(each.first_offset, start), each.last_offset)
                for each in log.aborted_transactions(start, log.log_end_offset)
            ],
            None if undecided is None else max(undecided, start),
            sorted(log.producers.last_batches()),
        )

    log.truncate_to(cut)
    before = state(log)
    erase(disk)
    disk.manager.close()
    assert not messages(check(disk, gaps_allowed=False))
    disk.start()
    assert state(disk.open()) == before
    disk.store = MemoryStore()
    assert state(disk.power_cut()) == before
