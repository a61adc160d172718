"""A pass from the decision to the swapped files, and what can go wrong on the way."""

from __future__ import annotations

import asyncio
import errno
import os
import sys
from collections.abc import AsyncGenerator
from dataclasses import replace
from itertools import count
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
import uvloop

from ottla.core.clock import SystemClock
from storage.checkpoints.cache import Checkpoints, MemoryStore
from storage.compaction.compactor import Compactor
from storage.compaction.job import CompactionJob, Outcome, SourceSegment
from storage.compaction.latest_offsets import MEMORY_BYTES_PER_KEY
from storage.compaction.worker_process import WorkerProcess
from storage.log.log import Log
from storage.log.retention import NO_ARCHIVE_CONSTRAINT, ArchiveRetentionConstraint
from storage.manager.manager import LogManager
from storage.repair.ranges import repair
from storage.vfs import OpenMode, OsVfs
from tests.support.storage.compaction import (
    COMPACTED,
    CommittedLogs,
    compact,
    compactor,
    keyed,
    last_of_each,
    records_of,
    runs_here,
)
from tests.support.storage.disk import TOPIC_ID, Disk, append, marker, read_all, replicated
from tests.support.storage.memory_vfs import SimulatedCrash
from tests.support.waiting import async_wait_until


def filled(disk: Disk, count: int = 60, keys: int = 7) -> Log:
    """Batches of two records with few keys, over several segments."""
    log = disk.open()
    for number in range(count):
        append(
            log,
            keyed(
                (b"k%d" % (number % keys), b"a%d" % number),
                (b"l%d" % (number % 3), b"b%d" % number),
                timestamp_ms=disk.clock.timestamp_ms(),
            ),
        )
    return log


def test_the_last_record_of_each_key_stays_in_its_place() -> None:
    disk = Disk(COMPACTED)
    log = filled(disk)
    before = records_of(log)
    size_before = log.size_bytes
    assert compact(disk, log)
    after = records_of(log)
    assert last_of_each(after) == last_of_each(before)
    assert set(after) <= set(before)
    assert after == sorted(after)
    first_active = log.segments[-1].base_offset
    sealed = [r for r in after if r[0] < first_active]
    assert len(sealed) == len({key for _, key, _ in sealed})
    assert log.size_bytes < size_before
    assert log.rewrites.clean_offset == first_active
    assert log.log_end_offset == 120
    assert not compact(disk, log)  # nothing new
    for start in (disk.process_crash, disk.restart, disk.restart):
        log = start()
        assert records_of(log) == after
        assert log.log_end_offset == 120
    assert not [n for n in disk.files() if n.endswith((".cleaned", ".swap", ".deleted"))]


def test_further_passes_see_what_is_new() -> None:
    disk = Disk(COMPACTED)
    counts = []
    for _ in range(4):
        log = filled(disk, 25)
        expected = last_of_each(records_of(log))
        assert compact(disk, log)
        assert last_of_each(records_of(log)) == expected
        counts.append(len(log.segments))
        log = disk.restart()
        assert last_of_each(records_of(log)) == expected
    assert counts[-1] < 2 * counts[0]  # small segments become one


@pytest.mark.parametrize("free_bytes", [0, 100, 6_000, 1 << 20])
def test_little_memory_takes_several_passes_only_without_room_to_sort(free_bytes: int) -> None:
    disk = Disk(COMPACTED)
    log = filled(disk, keys=20)
    expected = last_of_each(records_of(log))
    log.flush(sealed_only=True)
    log.directory.free_space.free = log.directory.free_space.reserve + free_bytes
    one = compactor(disk, dedupe_buffer_bytes=16 * MEMORY_BYTES_PER_KEY)
    passes = 0
    while asyncio.run(one.compact_most_urgent_log()):
        passes += 1
        assert last_of_each(records_of(log)) == expected
        assert passes < 20
    assert (passes > 1) == (free_bytes < 1 << 20)
    assert log.rewrites.clean_offset == log.segments[-1].base_offset


def test_a_batch_that_does_not_fit_the_memory_is_said(caplog: pytest.LogCaptureFixture) -> None:
    disk = Disk(COMPACTED)
    log = filled(disk)
    log.flush(sealed_only=True)
    log.directory.free_space.free = 0
    one = compactor(disk, dedupe_buffer_bytes=1)
    assert asyncio.run(one.compact_most_urgent_log())
    assert "log.cleaner.dedupe.buffer.size" in caplog.text
    assert not asyncio.run(one.compact_most_urgent_log())  # it is paused


def test_transactions_aborted_records_go_committed_ones_stay() -> None:
    disk = Disk(replace(COMPACTED, segment_bytes=400))
    log = disk.open()

    def transaction(producer_id: int, sequence: int, value: bytes, *, commit: bool) -> None:
        append(
            log,
            keyed((b"k", value), producer_id=producer_id, sequence=sequence, transactional=True),
        )
        append(log, marker(producer_id, commit=commit), internal=True)

    transaction(1, 0, b"committed", commit=True)
    transaction(2, 0, b"aborted", commit=False)
    transaction(1, 1, b"also aborted", commit=False)
    assert len(log.aborted_transactions(0, 100)) == 2
    for _ in range(8):
        append(log, keyed((b"other", b"x" * 100)))
    assert compact(disk, log)
    values = [value for _, key, value in records_of(log) if key == b"k"]
    assert values == [b"committed"]
    # Markers that are still there keep their entries: readers match them by producer.
    markers = {h.last_offset for h in read_all(log) if h.is_control}
    assert {a.last_offset for a in log.aborted_transactions(0, 100)} <= markers
    assert log.producers.summary().keys() == {1, 2}
    summary = log.producers.summary()
    log = disk.process_crash()
    assert {p: (s[0], s[1], s[-1]) for p, s in log.producers.summary().items()} == {
        p: (s[0], s[1], s[-1]) for p, s in summary.items()
    }
    # Once the producers are forgotten the markers go as well, and with them the entries.
    log.producers.expire(disk.clock.timestamp_ms() + 10, 1)
    for _ in range(6):
        disk.clock.advance(2_000)
        for _ in range(6):
            append(log, keyed((b"other", b"x" * 100), timestamp_ms=disk.clock.timestamp_ms()))
        compact(disk, log)
    gone = {h.last_offset for h in read_all(log) if h.is_control}
    assert {a.last_offset for a in log.aborted_transactions(0, 1_000)} <= gone
    assert len(gone) < len(markers)


def test_what_was_cut_off_and_written_again_counts_as_new() -> None:
    disk = Disk(COMPACTED)
    log = filled(disk)
    assert compact(disk, log)
    log.truncate_to(50)
    assert log.rewrites.clean_offset == log.log_end_offset <= 50
    filled(disk)
    assert disk.restart().rewrites.clean_offset <= 50


def test_what_is_not_decided_is_not_touched() -> None:
    disk = Disk(COMPACTED)
    log = disk.open()
    append(log, keyed((b"a", b"1"), producer_id=9, sequence=0, transactional=True))
    for number in range(30):
        append(log, keyed((b"a", b"%d" % number)))
    before = records_of(log)
    assert not compact(disk, log)
    assert records_of(log) == before


@pytest.mark.slow
def test_a_crash_at_any_moment_leaves_the_old_or_the_new() -> None:
    reached = set()
    for power in (False, True):
        for moment in count():
            disk = Disk(COMPACTED, seed=moment)
            log = filled(disk, 40)
            log.flush(sealed_only=True)
            disk.commit(log)
            before = records_of(log)
            end = log.recovery_point
            log.configure(replace(COMPACTED, segment_bytes=2_000))  # several become one
            disk.vfs.crash_after(moment)
            try:
                compact(disk, log)
            except SimulatedCrash:
                reached.add(moment)
            else:
                break  # the pass has fewer operations than this
            finally:
                disk.vfs.heal()
            log = disk.power_cut() if power else disk.process_crash()
            assert log.log_end_offset >= end
            after = records_of(log)
            assert set(after) <= set(before)
            if not power:
                assert last_of_each(after) == last_of_each(before)
            synced = [r for r in before if r[0] < end]
            for key, kept in last_of_each(synced).items():
                assert last_of_each(r for r in after if r[0] < end)[key] == kept
            assert not [n for n in disk.files() if n.endswith((".cleaned", ".swap"))]
            assert records_of(disk.restart()) == after
    assert len(reached) > 20


def test_a_full_disk_leaves_the_log_as_it_was_and_no_strays() -> None:
    disk = Disk(COMPACTED)
    log = filled(disk)
    log.flush(sealed_only=True)
    before = records_of(log)
    disk.vfs.capacity = disk.vfs.used_bytes() + 300
    one = compactor(disk)
    assert asyncio.run(one.compact_most_urgent_log())
    assert last_of_each(records_of(log)) == last_of_each(before)
    assert log.rewrites.clean_offset == 0
    assert log.health.usable
    assert not [n for n in disk.files() if n.endswith(".cleaned")]
    disk.vfs.capacity = None
    assert not asyncio.run(one.compact_most_urgent_log())  # it is paused
    disk.clock.advance(61_000)
    assert asyncio.run(one.compact_most_urgent_log())
    assert len(records_of(log)) < len(before)


def test_a_pass_that_dies_is_repeated_after_a_second_and_then_twice_as_late_each_time() -> None:
    disk = Disk(COMPACTED)
    log = filled(disk)
    log.flush(sealed_only=True)
    deaths = 3

    async def dies(job: CompactionJob) -> AsyncGenerator[Outcome]:
        nonlocal deaths
        if deaths:
            deaths -= 1
            raise OSError("exit code -11")
        async for outcome in runs_here(disk.vfs)(job):
            yield outcome

    one = Compactor(CommittedLogs(disk), disk.vfs, disk.clock, run_job=dies)
    usual_ms = one.idle_ms()
    pauses = []
    while log.rewrites.clean_offset == 0:
        assert asyncio.run(one.compact_most_urgent_log())
        pauses.append(one.idle_ms())
        assert not asyncio.run(one.compact_most_urgent_log()), "it is paused, or done"
        disk.clock.advance(one.idle_ms())
    assert pauses == [1_000, 2_000, 4_000, usual_ms]


@pytest.mark.parametrize("byte", [0, 7, 11, 15, 16, 70])  # offset, length, epoch, magic, a record
@pytest.mark.parametrize("offset", [0, 100, 110])
def test_damage_is_reported_and_compaction_continues_after_the_repair(
    offset: int, byte: int
) -> None:
    disk = Disk(COMPACTED)
    log = filled(disk)
    log.flush(sealed_only=True)
    before = records_of(log)
    found = log.read(offset, 1, end_offset=120)
    intact = found.read()
    file = disk.vfs.open(found.file.path, OpenMode.WRITE)
    file.pwrite(bytes([intact[byte] ^ 4]), found.position + byte)
    one = compactor(disk)
    assert asyncio.run(one.compact_most_urgent_log())
    assert log.health.usable
    assert [(d.base_offset, d.end_offset) for d in log.damage.ranges] == [(offset, offset + 2)]
    disk.clock.advance(1_000)
    assert not asyncio.run(one.compact_most_urgent_log())
    assert asyncio.run(repair(log, offset, offset + 2, intact))
    assert records_of(log) == before
    assert compact(disk, log)
    assert last_of_each(records_of(log)) == last_of_each(before)
    assert log.rewrites.clean_offset == log.active_segment.base_offset


@pytest.mark.parametrize("byte", [9, 17, 25])  # producer, first offset, last offset
def test_a_damaged_index_lets_no_aborted_record_replace_a_committed_one(byte: int) -> None:
    disk = Disk(COMPACTED)
    log = disk.open()
    append(log, keyed((b"k", b"committed")))
    append(log, keyed((b"k", b"aborted"), producer_id=2, sequence=0, transactional=True))
    append(log, marker(2, commit=False), internal=True)
    log.seal(log.active_segment)
    log.flush()
    log.segments[0].close_files_until_needed()
    file = disk.vfs.open(log.segments[0].file_path(".txnindex"), OpenMode.WRITE)
    file.pwrite(bytes([file.pread(1, byte)[0] ^ 2]), byte)
    assert compact(disk, log)
    assert records_of(log) == [(0, b"k", b"committed")]


def test_a_long_pass_delays_neither_an_internal_topic_nor_a_repair() -> None:
    disk = Disk(COMPACTED)
    log = filled(disk)
    log.flush(sealed_only=True)

    async def hangs(job: CompactionJob) -> AsyncGenerator[Outcome]:
        if job.folder == log.folder:
            await asyncio.Event().wait()
        async for outcome in runs_here(disk.vfs)(job):
            yield outcome

    async def run() -> None:
        one = Compactor(CommittedLogs(disk), disk.vfs, disk.clock, run_job=hangs, backoff_ms=1)
        task = asyncio.create_task(one.run())
        await async_wait_until(lambda: log.rewrites.is_running)
        offsets = disk.manager.open_log("__consumer_offsets", 0, bytes(16), COMPACTED)
        append(offsets, keyed((b"k", b"1"), (b"k", b"2")))
        offsets.seal(offsets.active_segment)
        offsets.flush()
        await async_wait_until(lambda: offsets.rewrites.clean_offset == 2)
        assert log.rewrites.is_running
        disk.vfs.open(disk.path(0), OpenMode.WRITE).pwrite(b"\xff", 70)
        log.damage.suspect(0, 2)
        await async_wait_until(lambda: not log.rewrites.is_running)
        task.cancel()

    asyncio.run(run())


@pytest.mark.parametrize(("pass_ms", "expected"), [(999, "bac"), (1_000, "bca")])
def test_short_passes_follow_one_ranking_for_a_second(pass_ms: int, expected: str) -> None:
    disk = Disk(COMPACTED)
    logs = {name: disk.manager.open_log(name, 0, name.encode() * 16, COMPACTED) for name in "abc"}
    compacted: list[str] = []

    def add_segment(name: str) -> None:
        log = logs[name]
        append(log, keyed((b"k", b"1"), (b"k", b"2")))
        log.seal(log.active_segment)
        log.flush()

    add_segment("a")
    assert compact(disk, logs["a"])
    add_segment("a")  # only a part of this log is dirty, so it ranks last
    add_segment("b")

    async def takes_time(job: CompactionJob) -> AsyncGenerator[Outcome]:
        if not compacted:
            add_segment("c")
        compacted.extend(name for name, log in logs.items() if log.folder == job.folder)
        disk.clock.advance(pass_ms)
        async for outcome in runs_here(disk.vfs)(job):
            yield outcome

    async def run() -> None:
        one = Compactor(CommittedLogs(disk), disk.vfs, disk.clock, run_job=takes_time, backoff_ms=1)
        task = asyncio.create_task(one.run())
        await async_wait_until(lambda: one.counts.compactions == 3)
        task.cancel()

    asyncio.run(run())
    assert "".join(compacted) == expected


def test_no_further_pass_starts_once_memory_is_short(monkeypatch) -> None:
    disk = Disk(COMPACTED)
    for partition in range(2):
        log = disk.manager.open_log("t", partition, TOPIC_ID, COMPACTED)
        append(log, keyed((b"k", b"1"), (b"k", b"2")))
        log.seal(log.active_segment)
        log.flush()

    def uses_memory(job: CompactionJob) -> AsyncGenerator[Outcome]:
        monkeypatch.setattr("storage.compaction.compactor.budget", SimpleNamespace(is_short=True))
        return runs_here(disk.vfs)(job)

    async def run() -> None:
        one = Compactor(
            CommittedLogs(disk), disk.vfs, disk.clock, run_job=uses_memory, backoff_ms=1
        )
        task = asyncio.create_task(one.run())
        await async_wait_until(lambda: one.counts.compactions)
        await one.compact_most_urgent_log(among=())  # waits for running passes
        task.cancel()
        assert one.counts.compactions == 1

    asyncio.run(run())


def test_a_log_that_was_emptied_meanwhile_keeps_what_it_has_now() -> None:
    disk = Disk(COMPACTED)
    log = filled(disk)
    log.flush(sealed_only=True)

    async def empties(job: CompactionJob) -> AsyncGenerator[Outcome]:
        async for outcome in runs_here(disk.vfs)(job):
            log.reset_to(0)
            for number in range(60):
                append(log, keyed((b"new", b"%d" % number), (b"x", b"y")))
            yield outcome

    one = Compactor(CommittedLogs(disk), disk.vfs, disk.clock, run_job=empties)
    assert asyncio.run(one.compact_most_urgent_log())
    assert {key for _, key, _ in records_of(log)} == {b"new", b"x"}
    assert {key for _, key, _ in records_of(disk.process_crash())} == {b"new", b"x"}


def test_in_a_process_of_its_own(tmp_path: Path) -> None:
    vfs = OsVfs()
    manager = LogManager.open(
        [str(tmp_path)],
        cluster_id="c",
        node_id=1,
        clock=SystemClock(),
        vfs=vfs,
        checkpoints=Checkpoints(MemoryStore()),
    )
    manager.mark_running(1)
    log = manager.open_log("t", 0, TOPIC_ID, COMPACTED)
    for number in range(60):
        append(log, keyed((b"k%d" % (number % 7), b"%d" % number)))
    log.flush(sealed_only=True)
    before = records_of(log)

    class Committed:
        def compacted_logs(self) -> list[Log]:
            return [log]

        def high_watermark(self, log: Log) -> int:
            return log.log_end_offset

        def hold(self, log: Log) -> ArchiveRetentionConstraint:
            return NO_ARCHIVE_CONSTRAINT

    one = Compactor(Committed(), vfs, SystemClock())
    assert asyncio.run(one.compact_most_urgent_log())
    assert last_of_each(records_of(log)) == last_of_each(before)
    assert len(records_of(log)) < len(before)
    manager.close()


@pytest.mark.process
def test_a_pass_that_cannot_read_is_an_error_of_the_disk(tmp_path: Path) -> None:
    job = CompactionJob(str(tmp_path), (SourceSegment(0, 10, 100),), 0, {}, (), 0, 0, 1, 1, 1, 1)

    async def run() -> list[Outcome]:
        return [outcome async for outcome in WorkerProcess().run(job)]

    with pytest.raises(OSError, match=os.strerror(errno.ENOENT)):
        asyncio.run(run())


@pytest.mark.process
def test_a_process_that_ends_before_it_has_its_job_is_an_error_of_that_pass(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    program = tmp_path / "program"
    program.write_text("#!/bin/sh\necho no memory left >&2\nexit 3\n")
    program.chmod(0o700)
    monkeypatch.setattr(sys, "executable", str(program))
    start = asyncio.create_subprocess_exec

    async def start_and_end(*arguments: Any, **options: Any) -> asyncio.subprocess.Process:
        process = await start(*arguments, **options)
        await process.wait()
        return process

    monkeypatch.setattr(asyncio, "create_subprocess_exec", start_and_end)
    job = CompactionJob(str(tmp_path), (SourceSegment(0, 10, 100),), 0, {}, (), 0, 0, 1, 1, 1, 1)

    async def run() -> list[Outcome]:
        return [outcome async for outcome in WorkerProcess().run(job)]

    for run_loop in (asyncio.run, uvloop.run):
        with pytest.raises(OSError, match="no memory left"):
            run_loop(run())


@pytest.mark.process
def test_one_process_runs_the_jobs_that_follow_each_other_unless_one_fails(tmp_path, monkeypatch):
    data = replicated(keyed((b"k", b"v")), base_offset=0)
    (tmp_path / f"{0:020d}.log").write_bytes(data)
    job = CompactionJob(
        str(tmp_path), (SourceSegment(0, 1, len(data)),), 0, {}, (), 0, 0, 999, 99, 99, 9
    )
    processes, start, worker = [], asyncio.create_subprocess_exec, WorkerProcess()

    async def counted(*arguments, **options):
        processes.append(await start(*arguments, **options))
        return processes[-1]

    async def run(job):
        return [type(outcome).__name__ async for outcome in worker.run(job)]

    async def story():
        async with worker:
            assert await run(job) == await run(job) == ["CleanedSegment", "Finished"]
            assert len(processes) == 1
            with pytest.raises(OSError, match=os.strerror(errno.ENOENT)):
                await run(replace(job, folder=str(tmp_path / "absent")))
            assert await run(job) == ["CleanedSegment", "Finished"]
        assert [one.returncode is None for one in processes] == [False, False]

    monkeypatch.setattr(asyncio, "create_subprocess_exec", counted)
    asyncio.run(story())
