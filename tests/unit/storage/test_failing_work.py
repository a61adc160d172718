"""Background work that keeps failing is a warning, which ends by itself."""

import asyncio
import errno
from dataclasses import replace

import pytest

from ottla.core.errors import ErrorCode, ProtocolError
from ottla.core.health.problems import ProblemKind
from storage import failing_work
from storage.compaction.compactor import Compactor
from storage.config import LogConfig
from storage.failing_work import FORGET_UNRETRIED_FAILURE_MS, REPORT_AFTER_FIRST_FAILURE_MS, Task
from storage.manager import ageing
from storage.scrubbing import scrubber
from tests.support.storage.compaction import COMPACTED, CommittedLogs, keyed, runs_here
from tests.support.storage.disk import TOPIC_ID, Disk, append, fill
from tests.support.waiting import async_wait_until


def causes(disk):
    problems = [*disk.manager.problems()]
    assert all(p.kind is ProblemKind.BACKGROUND_WORK_FAILS and p.is_warning for p in problems)
    return [problem.cause for problem in problems]


def fail(disk, log, times=3):
    for _ in range(times):
        now_ms = disk.clock.now_ms()
        log.directory.failing_work.note_failure(Task.UPLOAD, log, "it broke", now_ms=now_ms)


def test_only_three_failures_in_a_row_that_last_a_minute_are_reported():
    disk = Disk()
    log = disk.open()
    fail(disk, log, times=2)
    disk.clock.advance(REPORT_AFTER_FIRST_FAILURE_MS)
    assert not causes(disk)
    log.directory.failing_work.note_success(Task.UPLOAD, log)
    fail(disk, log)
    disk.clock.advance(REPORT_AFTER_FIRST_FAILURE_MS - 1)
    assert not causes(disk)
    disk.clock.advance(1)
    assert causes(disk) == [
        f"the upload to the archive keeps failing for 1 partition ({log.topic}-0): it broke"
    ]


@pytest.mark.parametrize("end", ["no retry", "the partition leaves"])
def test_the_warning_ends_without_a_success(end):
    disk = Disk()
    log = disk.open()
    fail(disk, log)
    disk.clock.advance(FORGET_UNRETRIED_FAILURE_MS)
    assert causes(disk)
    if end == "no retry":
        disk.clock.advance(1)
    else:
        disk.manager.unused.delete(log, "its topic was deleted")
    assert not causes(disk)


def test_the_number_of_followed_logs_has_a_limit(monkeypatch):
    monkeypatch.setattr(failing_work, "LOGS_MAX", 2)
    disk = Disk()
    for index in range(3):
        fail(disk, disk.manager.open_log("many", index, TOPIC_ID, LogConfig()))
    disk.clock.advance(REPORT_AFTER_FIRST_FAILURE_MS)
    assert "2 partitions" in causes(disk)[0]


@pytest.mark.parametrize("end", ["a retry", "a topic setting", "more memory", "another policy"])
def test_a_compaction_whose_process_keeps_dying_is_reported(end):
    disk, errors = Disk(COMPACTED), [OSError("exit code -9")] * 3
    log = disk.open()
    for _ in range(60):
        append(log, keyed((b"k", b"v")))
    log.flush(sealed_only=True)

    def run_job(job):
        if errors:
            raise errors.pop()
        return runs_here(disk.vfs)(job)

    async def story():
        compactor = Compactor(CommittedLogs(disk), disk.vfs, disk.clock, run_job=run_job)
        while errors:
            disk.clock.advance(REPORT_AFTER_FIRST_FAILURE_MS)
            assert await compactor.compact_most_urgent_log()
        (cause,) = causes(disk)
        assert cause.startswith("compaction keeps failing")
        assert cause.endswith("exit code -9")
        assert not await compactor.compact_most_urgent_log()
        if end == "a retry":
            disk.clock.advance(REPORT_AFTER_FIRST_FAILURE_MS)
        elif end == "a topic setting":
            log.configure(replace(log.config, delete_retention_ms=12_345))
        elif end == "more memory":
            compactor.configure(backoff_ms=1_000, dedupe_buffer_bytes=1 << 28)
        else:
            log.configure(LogConfig())
        assert await compactor.compact_most_urgent_log() == (end != "another policy")
        assert not causes(disk)

    asyncio.run(story())


def test_retention_that_keeps_failing_is_reported(monkeypatch):
    def refuse(*_):
        raise ProtocolError(ErrorCode.KAFKA_STORAGE_ERROR, "too many open files")

    disk = Disk(LogConfig(retention_ms=1))
    log = disk.open()
    fill(log, 7)
    disk.manager.note_high_watermark(TOPIC_ID, 0, log.log_end_offset)
    with monkeypatch.context() as patch:
        patch.setattr(ageing, "delete_old_segments", refuse)
        for _ in range(3):
            disk.keep_house(ageing.RETENTION_INTERVAL_MS)
    assert causes(disk)[0].startswith("retention keeps failing")
    disk.keep_house(ageing.RETENTION_INTERVAL_MS)
    assert (causes(disk), log.log_start_offset) == ([], 7)


def test_a_log_that_a_scrub_cannot_read_is_reported_until_a_scrub_reads_it(monkeypatch):
    async def refuse(*_):
        raise OSError(errno.EACCES, "Permission denied")

    async def scrub():
        scrubs.start()
        await async_wait_until(lambda: not scrubs.is_running)
        disk.clock.advance(REPORT_AFTER_FIRST_FAILURE_MS)

    async def story():
        task = asyncio.create_task(scrubs.run())
        with monkeypatch.context() as patch:
            patch.setattr(scrubber, "repair_log_folder_files", refuse)
            await scrub()
        assert causes(disk)[0].startswith("the scrub keeps failing")
        await scrub()
        assert not causes(disk)
        task.cancel()

    monkeypatch.setattr(scrubber, "RETRY_MS", 0)
    disk = Disk()
    fill(disk.open(), 3)
    scrubs = scrubber.Scrubber(
        disk.manager, disk.clock, interval_ms=0, bytes_per_second=1 << 40, cpu=None
    )
    asyncio.run(story())
