"""Background compaction: chooses the log that is due, runs a pass, and puts its segments in place.

Two passes can run at a time: one for internal topics and one for all others. So a large topic never
delays `__consumer_offsets`. Overdue logs come first, then the log with the highest dirty ratio.
That order is computed again after a second of passes. A pass runs in another process. Each cleaned
segment replaces its source segments as soon as it is ready.

If a pass fails, the log keeps the segments that were not yet replaced. A retry follows after a
pause that grows with each failure, and that ends when the topic's settings change. A log with
damage is left alone until it is repaired. A pass and a repair exclude each other by
`SegmentRewrites.is_running`.

An *erasure* is a pass that removes the bytes of deleted records from a log's first segment, in a
topic with any cleanup policy (erasure.py). A log gets at most one in each ERASURE_PAUSE_MS, because
Kafka Streams deletes records all the time. Only this process remembers the erasures, so a restart
can repeat a check, but never postpones one by more than ERASURE_CHECK_INTERVAL_MS.

*Deletions* are tombstones and transaction markers. A pass may remove an expired deletion only if
the other replicas no longer need it; `TombstoneRemovalLimits` describes what they allow. The *clean
offset* is the offset below which the log has been compacted. An `ArchiveRetentionConstraint` covers
the records that must stay because the archive still needs them.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import os
import time
from bisect import bisect_left
from collections.abc import AsyncGenerator, Callable, Container, Iterable, Sequence
from contextlib import aclosing
from dataclasses import replace
from functools import partial
from typing import NamedTuple, Protocol, TypeAlias
from weakref import WeakKeyDictionary

from ottla.core.backoff import Backoff
from ottla.core.clock import Clock, expiry_timestamp_ms
from ottla.core.errors import DecodeError, ProtocolError
from storage import names
from storage.compaction.job import (
    CleanedSegment,
    CompactionJob,
    Damaged,
    Finished,
    Outcome,
    ProducerLastBatch,
    SourceSegment,
)
from storage.compaction.latest_offsets import MEMORY_BYTES_PER_KEY
from storage.compaction.plan import (
    CompactionPlan,
    SegmentFacts,
    plan_compaction,
    target_offset_for_tombstone_removal,
)
from storage.compaction.worker_process import WorkerProcess
from storage.config import NEVER, LogConfig
from storage.failing_work import Task
from storage.log.expiry import age_reference_timestamp_ms, merge_boundaries
from storage.log.log import Log
from storage.log.reclaiming import replace_segments
from storage.log.retention import ArchiveRetentionConstraint
from storage.lookups import run_lookup
from storage.manifest.deletions import NO_REPLICA_LIMITS, TombstoneRemovalLimits
from storage.process.memory import budget
from storage.process.slicing import for_each_in_slices
from storage.segments import swap
from storage.segments.locating import load_first_timestamp
from storage.segments.segment import Segment
from storage.segments.transaction_index import AbortedTransaction
from storage.vfs import Vfs
from storage.work_counts import WorkCounts

logger = logging.getLogger(__name__)

CLEANER_BACKOFF_MS = 15_000  # log.cleaner.backoff.ms
DEDUPE_BUFFER_SIZE = 128 << 20  # log.cleaner.dedupe.buffer.size
ERASURE_CHECK_INTERVAL_MS = 300_000
ERASURE_PAUSE_MS = 12 * 3_600_000
_RETRY_MS_MIN = 1_000  # a failure may be transient; the pause doubles each time
_RETRY_MS_MAX = 3_600_000
_LOG_CHANGED_MESSAGE = "the log was changed or found damaged meanwhile"
_LOOKUP_OFFSETS_MIN = 10_000
"""The aborted transactions are looked up in steps of at least this many offsets."""
_LOOKUPS_MAX = 256
"""For a long log, the steps grow so that there are only about this many."""
_RANKING_LIFETIME_MS = 1_000
"""Passes follow one ranking of the logs for this long.

A ranking before each short pass would take a time that grows with the square of the number of logs.
"""
_PASS_VALIDITY_POLL_SECONDS = 0.5
_INTERNAL_TOPIC_MEMORY_DIVISOR = 4  # internal topics have a quarter of the memory for keys

CompactionJobRunner: TypeAlias = Callable[[CompactionJob], AsyncGenerator[Outcome]]
"""Runs a compaction job, usually in another process. Raises OSError if the job fails."""


class Logs(Protocol):
    """The part of the log manager that the compactor needs."""

    def logs(self) -> Iterable[Log]: ...
    def compacted_logs(self) -> Iterable[Log]: ...
    def high_watermark(self, log: Log) -> int: ...
    def hold(self, log: Log) -> ArchiveRetentionConstraint: ...


class _RetryPause(NamedTuple):
    """The pause after a failure. It lasts until `end_ms`, while the log has these settings."""

    end_ms: int
    backoff: Backoff
    config: LogConfig


class _Erasure(NamedTuple):
    """A log's last erasure. The next one waits `pause_ms` from the wall time `timestamp_ms`."""

    covered: tuple[int, int] | None
    """The log's `_erasure_state` before the pass, or None if the pass has failed."""
    timestamp_ms: int
    pause_ms: int


class Compactor:
    """Compacts the logs of a broker.

    `dedupe_buffer_bytes` limits the memory for the keys of both passes together. `limits` returns
    what the other replicas of a log allow and need. If `run_job` is given, it runs the jobs instead
    of the worker processes.
    """

    def __init__(
        self,
        logs: Logs,
        vfs: Vfs,
        clock: Clock,
        *,
        run_job: CompactionJobRunner | None = None,
        limits: Callable[[Log], TombstoneRemovalLimits] = lambda _: NO_REPLICA_LIMITS,
        backoff_ms: int = CLEANER_BACKOFF_MS,
        dedupe_buffer_bytes: int = DEDUPE_BUFFER_SIZE,
    ) -> None:
        self._logs = logs
        self._vfs = vfs
        self._clock = clock
        self._workers = {is_internal: WorkerProcess() for is_internal in (True, False)}
        self._erasure_worker = WorkerProcess()
        self._run_job = run_job
        self._limits = limits
        self._backoff_ms = backoff_ms
        self._dedupe_buffer_bytes = dedupe_buffer_bytes
        self.counts = WorkCounts()
        self._pass_locks = {is_internal: asyncio.Lock() for is_internal in (True, False)}
        self._paused: dict[Log, _RetryPause] = {}
        self._erasures: WeakKeyDictionary[Log, _Erasure] = WeakKeyDictionary()

    def configure(self, *, backoff_ms: int, dedupe_buffer_bytes: int) -> None:
        """Change the settings. They apply from the next pass and the next pause on."""
        if dedupe_buffer_bytes != self._dedupe_buffer_bytes:
            self._paused.clear()
        self._backoff_ms = backoff_ms
        self._dedupe_buffer_bytes = dedupe_buffer_bytes

    async def run(self) -> None:
        """Compact and erase the logs that are due until cancelled."""
        async with asyncio.TaskGroup() as group:
            group.create_task(self._run_erasures())
            for is_internal in self._pass_locks:
                group.create_task(self._run(is_internal))

    async def _run(self, is_internal: bool) -> None:
        while True:
            await asyncio.sleep(self.idle_ms() / 1000)
            async with self._workers[is_internal]:
                while _has_memory_for_pass(is_internal) and await self._compact_urgent_logs(
                    is_internal, duration_ms=_RANKING_LIFETIME_MS
                ):
                    pass

    async def _run_erasures(self) -> None:
        while True:
            await asyncio.sleep(ERASURE_CHECK_INTERVAL_MS / 1000)
            await self.erase_deleted_records()

    async def erase_deleted_records(self) -> None:
        """Run an erasure for each log that is due. Compactions may run between them."""
        due_logs: list[Log] = []

        def consider(log: Log) -> None:
            if self._is_erasure_due(log):
                due_logs.append(log)

        await for_each_in_slices([*self._logs.logs()], consider)
        async with self._erasure_worker:
            for log in due_logs:
                # Internal topics have their own lock, so that no long pass delays them.
                async with self._pass_locks[False]:
                    if self._is_erasure_due(log) and not budget.is_short:
                        log.rewrites.is_running = True
                        try:
                            await self._erase(log)
                        finally:
                            log.rewrites.is_running = False

    def _is_erasure_due(self, log: Log) -> bool:
        """Whether the first segment may contain deleted records, and an erasure may start.

        Retention removes a segment that has no other records.
        """
        segment = log.segment_list.at(0)
        if not segment.base_offset < log.deleted_below < segment.next_offset:
            return False
        last = self._erasures.get(log)
        if last is not None and (
            last.covered == _erasure_state(log)
            or 0 <= self._clock.timestamp_ms() - last.timestamp_ms < last.pause_ms
        ):
            return False
        return _may_rewrite(log) and not log.rewrites.is_running

    async def _erase(self, log: Log) -> None:
        """Run one erasure. After a failure, the next one waits for _RETRY_MS_MAX."""
        segment, offset, truncations = log.segments[0], log.deleted_below, log.truncations
        covered = _erasure_state(log)

        def is_valid() -> bool:
            return _may_rewrite(log) and log.truncations == truncations

        try:
            _check_space_for_copy(log, segment)
            log.seal(segment)
            # The log start offset must be durable before the records below it go. Otherwise a
            # crash would leave a log that claims offsets whose records it lacks.
            log.facts.record_log_start_offset()
            await log.flush_in_thread()
            log.checkpointer.note()
            await asyncio.to_thread(log.checkpointer.commit)
            if log.directory.has_manifests and not log.recorder.is_log_start_durable:
                raise OSError("the log start offset was not saved")
            if segment.removed or not is_valid():
                return
            plan = CompactionPlan((_segment_facts(log, segment).source,), offset, 0.0, False)
            job = self._build_job(log, plan, await _aborted_transactions(log, plan))
            job = replace(job, erase_below_offset=offset, producers={})
            outcome = await self._apply_outcomes(log, job, [segment], is_valid)
            if isinstance(outcome, Damaged):
                log.damage.suspect(outcome.base_offset, outcome.end_offset)
                raise OSError(outcome.message)
            await log.flush_in_thread(sealed_only=True)
        except (OSError, ProtocolError) as error:
            # Retention and truncations are no faults, and damage has its own report.
            if is_valid() and not segment.removed:
                logger.warning("%s: deleted records were not erased: %s", log.name, error)
                self._erasures[log] = _Erasure(None, self._clock.timestamp_ms(), _RETRY_MS_MAX)
                log.directory.failing_work.note_failure(
                    Task.ERASURE,
                    log,
                    error,
                    now_ms=self._clock.now_ms(),
                    retry_ms=_RETRY_MS_MAX,
                    is_wanted=lambda: not segment.removed,
                )
            if log.health.usable and not log.writes.has_slow_steps:
                with contextlib.suppress(OSError):
                    await asyncio.to_thread(swap.discard, self._vfs, segment.path)
            return
        log.directory.failing_work.note_success(Task.ERASURE, log)
        # A pass that found nothing has copied nothing, so the next one need not wait.
        pause_ms = ERASURE_PAUSE_MS if outcome.records_before else 0
        self._erasures[log] = _Erasure(covered, self._clock.timestamp_ms(), pause_ms)
        if outcome.records_before:
            logger.info(
                "%s: erased %d deleted records below offset %d from the disk",
                log.name,
                outcome.records_before,
                offset,
            )

    def idle_ms(self) -> int:
        """Return the time until the next check of the logs, which is shorter if a retry is due."""
        now_ms = self._clock.now_ms()
        retry_delays_ms = [
            pause.end_ms - now_ms for pause in self._paused.values() if pause.end_ms > now_ms
        ]
        return min([self._backoff_ms, *retry_delays_ms])

    async def compact_most_urgent_log(self, among: Container[Log] | None = None) -> bool:
        """Run a pass over the log that needs it most. Returns whether any log needed one."""
        for is_internal in (True, False):
            if await self._compact_urgent_logs(is_internal, among, duration_ms=0):
                return True
        return False

    async def _compact_urgent_logs(
        self, is_internal: bool, among: Container[Log] | None = None, *, duration_ms: int
    ) -> bool:
        """Run passes in the order of urgency, until one ends after `duration_ms` (inclusive).

        Returns whether any log needed a pass.
        """
        async with self._pass_locks[is_internal]:
            self._paused = {
                log: pause
                for log, pause in self._paused.items()
                if log.health.usable and log.config == pause.config
            }
            logs = [
                log
                for log in self._logs.compacted_logs()
                if log.log_end_offset
                and _is_internal(log) == is_internal
                and (among is None or log in among)
            ]
            ranking = await self._rank_logs(logs)
            end_ms, has_compacted = self._clock.now_ms() + duration_ms, False
            for log in ranking:
                if (plan := self._plan(log)) is None:  # the log has changed meanwhile
                    continue
                log.rewrites.is_running = has_compacted = True
                try:
                    await self._compact(log, plan)
                finally:
                    log.rewrites.is_running = False
                if self._clock.now_ms() >= end_ms or not _has_memory_for_pass(is_internal):
                    break
            return has_compacted

    async def _rank_logs(self, logs: Sequence[Log]) -> list[Log]:
        """Return the logs that are due, the most urgent first."""
        unprepared: list[Log] = []
        urgencies: dict[Log, tuple[bool, float]] = {}

        def rate(log: Log) -> None:
            if (plan := self._plan(log)) is not None:
                urgencies[log] = (plan.overdue, plan.dirty_ratio)

        def consider(log: Log) -> None:
            if not self._is_ready(log) or self._has_nothing_to_compact(log):
                return
            if self._must_seal_active_segment(log) or _segments_without_first_timestamp(log):
                unprepared.append(log)
            else:
                rate(log)

        # `for_each_in_slices` lets other tasks run between the logs.
        await for_each_in_slices(logs, consider)
        for log in unprepared:
            await self._prepare(log)
            rate(log)
        return sorted(urgencies, key=urgencies.__getitem__, reverse=True)

    async def _prepare(self, log: Log) -> None:
        """Seal the active segment and load the segments' first timestamps, if the plan
        needs that.
        """
        try:
            if self._must_seal_active_segment(log):
                log.seal(log.active_segment)
                await log.flush_in_thread(sealed_only=True)
            for segment in _segments_without_first_timestamp(log):
                try:
                    await run_lookup(partial(_load_first_timestamp, log, segment))
                except DecodeError:
                    log.damage.suspect(segment.base_offset, segment.next_offset)
                    raise
        except (OSError, DecodeError, ProtocolError) as error:
            logger.warning("compaction of %s cannot read a segment: %s", log.folder, error)
            self._pause_after_failure(log)
            self._report_failure(log, error)

    def _is_ready(self, log: Log) -> bool:
        """Whether a pass may start: the log is undamaged, not being rewritten, and not paused."""
        now_ms = self._clock.now_ms()
        return (
            _may_compact(log)
            and not log.rewrites.is_running
            and (log not in self._paused or self._paused[log].end_ms <= now_ms)
            # If the log ends below deletions that are recorded as removed, it is still being copied
            # from another replica.
            and log.log_end_offset >= log.deletions.removed.end_offset
        )

    def _has_nothing_to_compact(self, log: Log) -> bool:
        """Whether the log has nothing to compact.

        As a side effect, the call of `limits` reports this log's state to the other replicas.
        """
        pending = log.deletions.pending
        if pending.end_offset or pending.expired_offset:
            return False
        return (
            self._limits(log).wanted_offset
            <= log.active_segment.base_offset
            <= log.rewrites.clean_offset
        )

    def _must_seal_active_segment(self, log: Log) -> bool:
        """Whether another replica waits for the compaction of records in the active segment."""
        wanted_offset = self._limits(log).wanted_offset
        return log.active_segment.base_offset < wanted_offset <= self._compactable_end_offset(log)

    def _compactable_end_offset(self, log: Log) -> int:
        """Return the offset below which records are committed, decided and free to be compacted."""
        high_watermark = self._logs.high_watermark(log)
        offsets = (
            high_watermark,
            log.producers.first_undecided_offset(high_watermark),
            log.damage.replay_offset,
            self._logs.hold(log).end_offset,
        )
        return min(offset for offset in offsets if offset is not None)

    def _deletion_limits_for_pass(self, log: Log) -> TombstoneRemovalLimits:
        """Return the limits for a pass, lowered so that it removes only deletions below the clean
        offset.

        One pass must not remove both a record and the tombstone that deletes it. Otherwise another
        replica could copy the record before the pass, and find no tombstone after the pass.
        """
        limits = self._limits(log)
        end_offset = 0 if self._logs.hold(log).is_suspended else log.rewrites.clean_offset
        return limits._replace(
            removable_below_offset=min(limits.removable_below_offset, end_offset),
            removable_if_overdue_offset=min(limits.removable_if_overdue_offset, end_offset),
        )

    def _plan(self, log: Log) -> CompactionPlan | None:
        if not self._is_ready(log):
            return None
        timestamp_ms = expiry_timestamp_ms(self._clock)
        return plan_compaction(
            [_segment_facts(log, segment) for segment in log.segments],
            log.config,
            clean_offset=log.rewrites.clean_offset,
            last_stable_offset=self._compactable_end_offset(log),
            timestamp_ms=timestamp_ms,
            needed_offset=target_offset_for_tombstone_removal(
                log.deletions.pending,
                self._deletion_limits_for_pass(log),
                clean_offset=log.rewrites.clean_offset,
                timestamp_ms=timestamp_ms,
            ),
        )

    async def _compact(self, log: Log, plan: CompactionPlan) -> None:
        """Run one pass and apply its results.

        A failure is logged, and pauses the log's compaction.
        """
        segments, truncations = log.segments[: len(plan.sources)], log.truncations
        start_time = time.monotonic()

        def is_valid() -> bool:
            return _may_compact(log) and log.truncations == truncations

        try:
            # Sync the transaction markers first. If a power cut removed a marker after this pass,
            # the transaction would be undecided again. The pass may then have deleted older records
            # in favour of records that are not committed.
            await log.flush_in_thread()
            job = self._build_job(log, plan, await _aborted_transactions(log, plan))
            outcome = await self._apply_outcomes(log, job, segments, is_valid)
            if isinstance(outcome, Damaged):
                source = log.segment_at(outcome.base_offset)
                changes = source.changes
                log.damage.suspect(outcome.base_offset, outcome.end_offset)
                await log.damage.settled()
                # The pass saw intact batches with a wrong digest, which suggests a *foreign* file:
                # not the one that this log wrote. Set the segment aside only if the check of its
                # block checksums has not found smaller damage that explains the digest.
                is_unexplained = outcome.is_foreign and source.is_unchanged(changes)
                if is_unexplained and source in segments and is_valid():
                    log.rewrites.set_aside(source, outcome.message)
                if log.damage.ranges:  # many repairs in a row must not lengthen the pause
                    self._paused.pop(log, None)
                raise OSError(outcome.message)
            if outcome.clean_offset <= plan.dirty_offset < plan.end_offset:
                raise OSError(
                    f"a batch has more than the {job.keys_max} keys that there is memory for, and "
                    "the disk has no room to sort them; raise log.cleaner.dedupe.buffer.size"
                )
            log.deletions.note_pending(outcome.pending)
            # Sync the renames before storing the clean offset. Otherwise a power cut could bring
            # back the old segments below that offset, and no later pass would apply their
            # tombstones again.
            await log.flush_in_thread(sealed_only=True)
            if log.truncations != truncations or not log.health.usable:
                raise OSError(_LOG_CHANGED_MESSAGE)
        except (OSError, ProtocolError) as error:
            logger.warning(
                "compaction of %s failed, and what it had not replaced is as it was: %s",
                log.folder,
                error,
            )
            self._pause_after_failure(log)
            if is_valid():  # a truncation is no fault, and damage has its own report
                self._report_failure(log, error)
            # Keep the unfinished files if queued disk operations may still need them, or if a swap
            # has failed: the next start may then need them.
            if log.health.usable and not log.writes.has_slow_steps:
                await asyncio.to_thread(self._discard_unfinished_files, log.folder, plan)
            return
        self._paused.pop(log, None)
        log.directory.failing_work.note_success(Task.COMPACTION, log)
        counts = self.counts
        counts.compactions += 1
        counts.compaction_ns += int((time.monotonic() - start_time) * 1e9)
        counts.compaction_bytes_read += outcome.bytes_before
        counts.compaction_bytes_written += outcome.bytes_after
        log.rewrites.note_clean_offset(min(outcome.clean_offset, log.log_end_offset))
        if outcome.unreadable_offset is not None:
            logger.warning(
                "compaction of %s cannot read the records of the batch at offset %d, so it keeps "
                "that batch and all later tombstones; run 'ottla log verify --deep'",
                log.folder,
                outcome.unreadable_offset,
            )
        logger.info(
            "compacted %s, offsets %d to %d: %d bytes to %d, %d records to %d, in %.1f s",
            log.folder,
            plan.sources[0].base_offset,
            outcome.clean_offset - 1,
            outcome.bytes_before,
            outcome.bytes_after,
            outcome.records_before,
            outcome.records_after,
            time.monotonic() - start_time,
        )

    async def _apply_outcomes(
        self, log: Log, job: CompactionJob, segments: list[Segment], is_valid: Callable[[], bool]
    ) -> Finished | Damaged:
        """Run the job, swap in each cleaned segment as it arrives, and return the final outcome."""
        bases = [segment.base_offset for segment in segments]
        is_erasure = job.erase_below_offset is not None
        worker = self._erasure_worker if is_erasure else self._workers[_is_internal(log)]
        run_job = self._run_job or worker.run
        async with aclosing(run_job(job)) as outcomes:
            while isinstance(outcome := await _next_outcome(outcomes, is_valid), CleanedSegment):
                first = bisect_left(bases, outcome.base_offset)
                sources = segments[first : bisect_left(bases, outcome.next_offset)]
                if outcome.removed_offset:
                    log.deletions.note_removal(outcome.removed_offset)
                if not sources or not await replace_segments(log, sources, outcome.entry):
                    raise OSError(_LOG_CHANGED_MESSAGE)
        return outcome

    def _build_job(
        self, log: Log, plan: CompactionPlan, aborted: Iterable[AbortedTransaction]
    ) -> CompactionJob:
        config, free_space = log.config, log.directory.free_space
        keys_bytes = self._dedupe_buffer_bytes // _INTERNAL_TOPIC_MEMORY_DIVISOR
        if not _is_internal(log):
            keys_bytes = self._dedupe_buffer_bytes - keys_bytes
        # The two times can differ. Existing delete horizons are compared with the earlier time, and
        # new horizons are computed from the later time, so no tombstone expires too soon.
        timestamp_ms, expiry_ms = self._clock.timestamp_ms(), expiry_timestamp_ms(self._clock)
        return CompactionJob(
            folder=log.folder,
            sources=plan.sources,
            dirty_offset=plan.dirty_offset,
            producers={
                producer_id: ProducerLastBatch(last_offset, producer_epoch)
                for producer_id, last_offset, producer_epoch in log.producers.last_batches()
            },
            aborted=tuple(aborted),
            timestamp_ms=expiry_ms,
            delete_retention_ms=config.delete_retention_ms + max(timestamp_ms - expiry_ms, 0),
            segment_bytes=config.segment_bytes,
            segment_index_bytes=config.segment_index_bytes,
            index_interval_bytes=config.index_interval_bytes,
            keys_max=max(1, keys_bytes // MEMORY_BYTES_PER_KEY),
            limits=self._deletion_limits_for_pass(log),
            end_offset=plan.end_offset,
            epochs=tuple(log.epochs.entries),
            sort_bytes_max=max(0, free_space.free - free_space.reserve) // 4,
            has_blocks=log.directory.has_blocks,
            merge_boundaries=merge_boundaries(log),
        )

    def _discard_unfinished_files(self, folder: str, plan: CompactionPlan) -> None:
        """Remove the unfinished files of a pass, since a full disk needs the space."""
        for source in plan.sources:
            path = os.path.join(folder, names.segment_name(source.base_offset))
            with contextlib.suppress(OSError):
                swap.discard(self._vfs, path)

    def _pause_after_failure(self, log: Log) -> None:
        self.counts.compaction_failures += 1
        pause = self._paused.get(log)
        backoff = pause.backoff if pause else Backoff(_RETRY_MS_MIN, _RETRY_MS_MAX)
        self._paused[log] = _RetryPause(
            self._clock.now_ms() + backoff.next_delay_ms(), backoff, log.config
        )

    def _report_failure(self, log: Log, error: Exception) -> None:
        """Add the failure to the directory's record of failing background work."""
        now_ms = self._clock.now_ms()
        log.directory.failing_work.note_failure(
            Task.COMPACTION,
            log,
            error,
            now_ms=now_ms,
            retry_ms=self._paused[log].end_ms - now_ms + self._backoff_ms,
            is_wanted=lambda: log.config.compacts,
        )


async def _next_outcome(outcomes: AsyncGenerator[Outcome], is_valid: Callable[[], bool]) -> Outcome:
    """Wait for the next outcome of a pass.

    Raises OSError soon after the pass has become invalid, since a repair waits for the pass to end.
    """
    loop = asyncio.get_running_loop()
    timer: asyncio.TimerHandle

    def watch() -> None:
        nonlocal timer
        if is_valid():
            timer = loop.call_later(_PASS_VALIDITY_POLL_SECONDS, watch)
        else:
            deadline.reschedule(loop.time())

    outcome = None
    timer = loop.call_later(_PASS_VALIDITY_POLL_SECONDS, watch)
    try:
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(None) as deadline:
                outcome = await anext(outcomes, None)
    finally:
        timer.cancel()
    if not is_valid():
        raise OSError(_LOG_CHANGED_MESSAGE)
    if outcome is None:
        raise OSError("the pass ended without a result")
    return outcome


async def _aborted_transactions(log: Log, plan: CompactionPlan) -> list[AbortedTransaction]:
    """Return the aborted transactions of the plan's sources, in the order of their markers.

    The log checks each transaction index. This function waits while the log rebuilds a damaged
    index.
    """
    base_offset, end_offset = plan.sources[0].base_offset, plan.sources[-1].next_offset
    step = max(_LOOKUP_OFFSETS_MIN, (end_offset - base_offset) // _LOOKUPS_MAX)
    by_marker_offset: dict[int, AbortedTransaction] = {}
    for offset in range(base_offset, end_offset, step):
        find = partial(log.aborted_transactions, offset, min(offset + step, end_offset))
        by_marker_offset.update(
            (transaction.last_offset, transaction) for transaction in await run_lookup(find)
        )
        await asyncio.sleep(0)
    return [by_marker_offset[offset] for offset in sorted(by_marker_offset)]


def _is_internal(log: Log) -> bool:
    return log.topic.startswith("__")


def _has_memory_for_pass(is_internal: bool) -> bool:
    """Whether a pass may start. While memory is short, only internal topics are compacted."""
    return is_internal or not budget.is_short


def _may_compact(log: Log) -> bool:
    return log.config.compacts and _may_rewrite(log)


def _may_rewrite(log: Log) -> bool:
    return log.health.usable and not log.damage.ranges


def _erasure_state(log: Log) -> tuple[int, int]:
    """Return a value that changes with each deletion, and with each repair, whose copy may contain
    deleted records.
    """
    return log.deleted_below, log.rewrites.count


def _check_space_for_copy(log: Log, segment: Segment) -> None:
    """Raise OSError unless the segment's kept part fits into half of the space above the reserve.

    The size is estimated from the offsets. A copy that fills the disk would stop the appends.
    """
    free_space, offset_count = log.directory.free_space, segment.next_offset - segment.base_offset
    size = segment.size * (segment.next_offset - log.deleted_below) // offset_count
    if 2 * size > free_space.free - free_space.reserve:
        raise OSError(f"the disk has too little space for a copy of {size} bytes")


def _segments_without_first_timestamp(log: Log) -> list[Segment]:
    """Return the segments whose first timestamp the plan needs, but that is not loaded yet."""
    if log.config.max_compaction_lag_ms >= NEVER:
        return []
    dirty = (
        segment for segment in log.segments[:-1] if segment.next_offset > log.rewrites.clean_offset
    )
    return [segment for segment in dirty if segment.size and segment.first_timestamp is None]


def _load_first_timestamp(log: Log, segment: Segment) -> None:
    if not segment.removed:
        load_first_timestamp(segment)
        if not log.writes.has_slow_steps:
            segment.close_files_until_needed()


def _segment_facts(log: Log, segment: Segment) -> SegmentFacts:
    content = segment.content
    digest, has_blocks = (content.digest, content.has_blocks) if content else (None, False)
    return SegmentFacts(
        SourceSegment(segment.base_offset, segment.next_offset, segment.size, digest, has_blocks),
        segment.sealed and not segment.dirty and segment.next_offset <= log.recovery_point,
        age_reference_timestamp_ms(log, segment, segment.first_timestamp),
        age_reference_timestamp_ms(log, segment, segment.max_timestamp),
    )
