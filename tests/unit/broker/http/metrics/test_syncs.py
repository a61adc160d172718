"""The metrics of the rounds of syncs, with a real writer and real logs."""

import asyncio
import contextlib

from broker.http.metrics.storage import sync_families
from tests.support.broker.metrics_page import values
from tests.support.storage.disk import TOPIC_ID, batch, fill
from tests.support.storage.journaled import CONFIG, disk_with_journal
from tests.support.waiting import async_wait_until


class InlineWorker:
    def start(self, job, done):
        job()
        done()

    def close(self):
        pass


def metrics_after_a_sync(disk, *sizes, before_round=lambda log: None):
    """Append a record of each size to a log of its own, and sync all logs in the same turn."""
    logs = [disk.manager.open_log("t", index, TOPIC_ID, CONFIG) for index in range(len(sizes))]
    for log in logs:
        fill(log, 1)
        log.flush()

    async def write_and_sync():
        writers = asyncio.create_task(disk.manager.run_writers(lambda _: InlineWorker()))
        await async_wait_until(lambda: logs[0].directory.writer.is_running)
        for log, size in zip(logs, sizes, strict=True):
            fill(log, 1, size)
        await async_wait_until(lambda: all(log.written_end_offset == 2 for log in logs))
        for log in logs:
            log.request_sync()
            before_round(log)
        await async_wait_until(lambda: all(log.synced_end_offset == 2 for log in logs))
        writers.cancel()
        with contextlib.suppress(asyncio.CancelledError):
            await writers

    asyncio.run(write_and_sync())
    return values(sync_families(disk.manager.directories))


def rounds_and_logs(metrics, target):
    return (
        metrics["ottla_sync_round_duration_seconds_count", "/data", target],
        metrics["ottla_sync_round_logs_total", "/data", target],
    )


def test_small_appends_count_for_the_journal_and_a_large_one_for_the_files():
    metrics = metrics_after_a_sync(disk_with_journal(), 100, 100, 100_000)
    assert rounds_and_logs(metrics, "journal") == (1, 2)
    assert rounds_and_logs(metrics, "files") == (1, 1)
    assert metrics["ottla_journal_appended_bytes_total", "/data"] == 2 * len(batch(1, 100))
    assert metrics["ottla_sync_round_duration_seconds_sum", "/data", "journal"] > 0


def test_logs_that_the_journal_refuses_count_only_for_the_files():
    metrics = metrics_after_a_sync(
        disk_with_journal(), 100, before_round=lambda log: log.directory.journal.pause()
    )
    assert rounds_and_logs(metrics, "journal") == (0, 0)
    assert rounds_and_logs(metrics, "files") == (1, 1)
    assert metrics["ottla_journal_appended_bytes_total", "/data"] == 0
