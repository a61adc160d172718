"""Schedules the time-based work on logs: retention, segment rolls and producer expiry.

Each directory has an *agenda* (agenda.py) with the next deadline of each log, so only the logs that
are due are visited. A log's *hold* (`ArchiveRetentionConstraint`) covers the records that retention
must keep, because the archive still needs them.
"""

from __future__ import annotations

import contextlib
import logging
from collections.abc import Callable, Sequence

from ottla.core.clock import Clock, expiry_timestamp_ms
from ottla.core.errors import ProtocolError
from storage.config import NEVER
from storage.directories.directory import LogDirectory
from storage.failing_work import Task
from storage.log.expiry import (
    delete_old_segments,
    retention_deadline_ms,
    roll_deadline_ms,
    roll_if_old,
)
from storage.log.log import Log
from storage.manager.agenda import LogDeadlines
from storage.manager.open_logs import OpenLogs
from storage.process.slicing import for_each_in_slices
from storage.work_counts import WorkCounts

_log = logging.getLogger(__name__)

RETENTION_INTERVAL_MS = 300_000  # log.retention.check.interval.ms
ROLL_INTERVAL_MS = 10_000
PRODUCER_EXPIRATION_MS = 86_400_000  # producer.id.expiration.ms
PRODUCER_CHECK_INTERVAL_MS = 600_000  # producer.id.expiration.check.interval.ms


class ExpiryScheduler:
    """Runs retention, segment rolls and producer expiry when they are due in a directory.

    Its methods run on the event loop. `producer_expiration_ms` may change at any time.
    """

    def __init__(
        self,
        logs: OpenLogs,
        directories: Sequence[LogDirectory],
        clock: Clock,
        counts: WorkCounts,
        *,
        producer_expiration_ms: int,
        retention_interval_ms: int,
        producer_check_interval_ms: int,
    ) -> None:
        self.producer_expiration_ms = producer_expiration_ms
        self._logs = logs
        self._clock = clock
        self._counts = counts
        self._retention_interval_ms = retention_interval_ms
        self._producer_check_interval_ms = producer_check_interval_ms
        self._retention_due_ms = dict.fromkeys(directories, clock.now_ms() + retention_interval_ms)
        self._producers_due_ms = dict.fromkeys(
            directories, clock.now_ms() + producer_check_interval_ms
        )
        self._roll_due_ms = dict.fromkeys(directories, clock.now_ms() + ROLL_INTERVAL_MS)

    async def run_due_work(self, directory: LogDirectory, now_ms: int) -> None:
        """Apply retention, roll segments and expire producers, each at its interval."""
        if now_ms >= self._retention_due_ms[directory]:
            self._retention_due_ms[directory] = now_ms + self._retention_interval_ms
            self._roll_due_ms[directory] = now_ms
            deadlines = self._logs.agenda(directory).retention
            await self._visit_due_logs(
                deadlines, expiry_timestamp_ms(self._clock), self._apply_retention
            )
        if now_ms >= self._roll_due_ms[directory]:
            self._roll_due_ms[directory] = now_ms + ROLL_INTERVAL_MS
            await self._visit_due_logs(
                self._logs.agenda(directory).rolls, self._clock.timestamp_ms(), _roll_if_due
            )
        if now_ms >= self._producers_due_ms[directory]:
            self._producers_due_ms[directory] = now_ms + self._producer_check_interval_ms
            # Producers that were last seen before this time have expired.
            seen_ms = expiry_timestamp_ms(self._clock) - self.producer_expiration_ms
            await self._visit_due_logs(
                self._logs.agenda(directory).producers, seen_ms, self._expire_producers
            )

    async def _visit_due_logs(
        self, deadlines: LogDeadlines, timestamp_ms: int, work: Callable[[Log], int]
    ) -> None:
        """Call `work` with each log that is due. `work` returns the log's next deadline."""

        def visit(log: Log) -> None:
            if log.health.usable and self._logs.is_open(log):
                deadlines.set(log, work(log))

        await for_each_in_slices(deadlines.take_due(timestamp_ms), visit)

    async def expire_all_logs_now(self) -> None:
        """Apply retention, roll segments and expire producers in all logs, due or not."""

        def run_all(log: Log) -> None:
            for work in (self._apply_retention, _roll_if_due, self._expire_producers):
                if log.health.usable:
                    work(log)

        await for_each_in_slices(self._logs.all(), run_all)

    def _apply_retention(self, log: Log) -> int:
        """Delete the log's expired segments, and return its next retention deadline."""
        self.delete_expired_segments(log, expiry_timestamp_ms(self._clock))
        return retention_deadline_ms(log, self._logs.hold(log))

    def _expire_producers(self, log: Log) -> int:
        """Forget the log's idle producers, and return when the longest idle remaining one
        was seen.
        """
        log.snapshots.expire_producers(
            expiry_timestamp_ms(self._clock), self.producer_expiration_ms
        )
        self.note_forgotten_producers(log)
        seen_ms = log.producers.idlest_producer_last_write_ms()
        return NEVER if seen_ms is None else seen_ms

    def note_forgotten_producers(self, log: Log) -> None:
        """Note that the log's producers must be counted again."""
        if self._logs.is_open(log):
            self._logs.agendas[log.directory].producer_entries.uncounted.add(log)

    async def count_producers(self) -> int:
        """Count the entries of all producer states. This visits only the logs that changed."""
        total = 0
        for directory in self._logs.agendas:
            entries = self._logs.agenda(directory).producer_entries
            await for_each_in_slices([*entries.uncounted], entries.count)
            total += entries.total
        return total

    def delete_expired_segments(self, log: Log, timestamp_ms: int) -> None:
        """Delete the segments that retention does not keep at `timestamp_ms`."""
        bytes_before, hold = log.size_bytes, self._logs.hold(log)
        high_watermark, failing_work = self._logs.high_watermark(log), log.directory.failing_work
        try:
            log.advance_log_start(min(hold.tiered_start_offset or 0, high_watermark))
            count = delete_old_segments(log, timestamp_ms, high_watermark, hold)
        except ProtocolError as error:
            _log.warning("retention: %s", error)
            now_ms, retry_ms = self._clock.now_ms(), self._retention_interval_ms
            failing_work.note_failure(Task.RETENTION, log, error, now_ms=now_ms, retry_ms=retry_ms)
            return
        failing_work.note_success(Task.RETENTION, log)
        if count:
            self._counts.segments_deleted += count
            self._counts.bytes_deleted += bytes_before - log.size_bytes


def _roll_if_due(log: Log) -> int:
    """Roll the active segment if it is too old, and return the next deadline for a roll."""
    if not log.directory.free_space.full:
        with contextlib.suppress(ProtocolError):  # the next append reports the fault of the disk
            roll_if_old(log)
    return roll_deadline_ms(log)
