"""Tracks the damaged ranges of a log, the readers that wait for them, and the jobs that examine
them.

A *damaged range* is a span of offsets whose bytes are corrupt or missing. It is repaired from
another copy of the partition (storage/repair).

A reader that fails only *suspects* damage. A thread reads those offsets again, and its result is
used only if the segment has not changed meanwhile. A read that merely raced with an append, a
truncation or a compaction therefore marks nothing as damaged. Each segment stores its own ranges,
so removing a segment also removes its ranges.

To *replay* batches is to read them again, in order to rebuild the producer state and the aborted
transactions. A damaged range is *unreplayed* if the producer state was rebuilt without the batches
in that range. Until a replay has included those batches (replaying.py), the log takes no producer
snapshot. If the range may contain the commit or abort marker of an open transaction, read_committed
consumers stop at that transaction.

The log's manifest file stores the offsets of the damaged ranges and of the pending replay, for the
next start. The start only reads the log at those offsets, so a stale entry does no harm.

Everything runs on the event loop, except `suspect` and `report`. Without a loop, jobs run at once.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections.abc import Callable, Coroutine, Hashable, Iterable, Sequence
from dataclasses import dataclass
from functools import partial
from typing import Any, Final, NoReturn, Protocol, TypeAlias

from ottla.core.clock import Clock, client_timestamp_ms
from ottla.core.errors import ProtocolError
from ottla.record.batch import BatchHeader
from storage.config import LogConfig
from storage.directories.directory import LogDirectory
from storage.lookups import DataNotAvailableYet, WaiterCallbacks, wake
from storage.manifest.manifest import Manifest
from storage.manifest.recorder import ManifestEdit, ManifestRecorder
from storage.process.threads import ThreadRunner
from storage.producers.replayer import ProducerStateReplayer, UnreplayedRange
from storage.producers.state import ProducerState
from storage.segments.checked_batches import Damage
from storage.segments.segment import Segment
from storage.segments.write_queue import WriteQueue
from storage.vfs import Vfs, allow_disk_reads

__all__ = ["Damage", "LogDamage", "NotRepaired"]

logger = logging.getLogger(__name__)

_Coroutine: TypeAlias = Coroutine[Any, Any, object]
_Job: TypeAlias = Callable[[], _Coroutine]

READER_WAIT_MS: Final = 5_000
"""How long readers wait for a repair after damage was found. Later they fail at once."""
PRODUCER_WAIT_MS: Final = 15_000
"""How long a produced batch of unknown age is delayed for a repair (`should_delay_producer`).

This exceeds the pause between repair attempts.
"""
OLD_BATCH_REPAIR_WAIT_MS: Final = 600_000
"""How long a produced batch that is older than the damage is delayed for a repair. This is twice
the time for which librdkafka retries by default, and five times that of the Java client.
"""
FUTURE_TIMESTAMP_MS_MAX: Final = 1_000
"""If a batch's timestamp is further in the future than this, the batch's age is treated as unknown.
"""
QUEUED_DAMAGE_CHECKS_MAX: Final = 64
"""The most queued suspicions. Further suspicions are dropped, and the next read raises them again.
"""
MANIFEST_DAMAGED_RANGES_MAX: Final = 64
"""The most damaged ranges whose offsets are stored in the manifest."""
RETRY_MS: Final = 1_000
"""The pause after a job has failed."""
_IDLE_WAKE_DELAY_MS: Final = 10


class NotRepaired(DataNotAvailableYet):
    """A look-up needs a damaged range. The reader may wait `wait_ms` for the repair and retry.

    `damage` is None if the look-up only waits for a background check.
    """

    def __init__(
        self, message: str, waiters: WaiterCallbacks, wait_ms: int, damage: Damage | None = None
    ) -> None:
        super().__init__(message, waiters, wait_ms)
        self.damage = damage


class _Health(Protocol):
    usable: bool

    def check_readable(self) -> None: ...


class _Reader(Protocol):
    def fail_reading(self, error: OSError) -> NoReturn: ...


class _ManifestUpdater(Protocol):
    def record(self, edit: ManifestEdit, *, is_hint: bool = False) -> None: ...
    def forget_checksums(self, segment: Segment) -> None: ...


class _Snapshots(Protocol):
    def request_snapshot(self) -> None: ...
    def replayer_at(self, offset: int) -> ProducerStateReplayer: ...


class _Rewrites(Protocol):
    @property
    def count(self) -> int: ...
    def set_aside(self, segment: Segment, reason: str) -> None: ...
    def note_repaired(self, other_epochs: Sequence[BatchHeader]) -> None: ...


class DamagedLog(Protocol):
    """What this package uses of a log. `Log` and its parts describe the members."""

    topic: str
    partition: int
    folder: str
    vfs: Vfs
    config: LogConfig
    directory: LogDirectory
    writes: WriteQueue
    recorder: ManifestRecorder
    damage: LogDamage
    producers: ProducerState
    log_end_offset: int
    on_change: Callable[[Any], object]
    on_rewritten: Callable[[], object]

    @property
    def segments(self) -> list[Segment]: ...
    @property
    def size_bytes(self) -> int: ...
    @property
    def written_end_offset(self) -> int: ...
    @property
    def recovery_point(self) -> int: ...
    @property
    def health(self) -> _Health: ...
    @property
    def reader(self) -> _Reader: ...
    @property
    def facts(self) -> _ManifestUpdater: ...
    @property
    def snapshots(self) -> _Snapshots: ...
    @property
    def rewrites(self) -> _Rewrites: ...
    def segment_at(self, offset: int) -> Segment: ...
    def seal(self, segment: Segment) -> None: ...
    def queue_file_change(self, step: Callable[[], object]) -> None: ...
    def write_queued(self) -> None: ...
    async def flush_in_thread(self, *, in_thread: ThreadRunner) -> None: ...


@dataclass(frozen=True, slots=True)
class DamageJobs:
    """The jobs that `LogDamage` queues. examining.py and replaying.py implement them."""

    examine: Callable[[DamagedLog, int, int], _Coroutine]
    examine_after_failed_lookup: Callable[[DamagedLog, Segment, int, int], _Coroutine]
    rebuild_indexes: Callable[[DamagedLog, Segment], _Coroutine]
    rebuild_transactions: Callable[[DamagedLog, Segment], _Coroutine]
    rebuild_at_start: Callable[[DamagedLog], _Coroutine]
    compute_missing_checksums: Callable[[DamagedLog], _Coroutine]
    replay: Callable[[DamagedLog], _Coroutine]


class LogDamage:
    """Tracks the damaged ranges of one log, and runs the jobs that examine them."""

    def __init__(self, log: DamagedLog, work: DamageJobs, clock: Clock, manifest: Manifest) -> None:
        self.ranges: list[Damage] = []
        """The damaged ranges, in the order of their offsets."""
        self.on_change: Callable[[], object] = lambda: None
        self.unreplayed: list[UnreplayedRange] = []
        self.replay_offset: int | None = None
        """The offset from which a replay is pending, or None.

        The producer state and the aborted transactions are provisional from there on.
        """
        self.has_producers_from_snapshot = False
        """Whether the log's first segments were removed, so that their producers are known only
        from a snapshot.

        A replay would forget those producers, so it derives only the aborted transactions.
        """
        self.aborted_unknown_offset: int | None = None
        """From this offset on, it is unknown which records are aborted."""
        self.reported: dict[tuple[int, int], None] = {}
        """(base offset, end offset) of failed reads that are not examined yet."""
        self.loop: asyncio.AbstractEventLoop | None = None
        self._log: DamagedLog | None = log
        self._name = f"{log.topic}-{log.partition}"
        self.clock = clock
        self._implementation = work
        self._saved_in_manifest = manifest.damaged_offsets, manifest.replay_offset
        self._found_ms = 0
        self._producers_wait_since_ms: int | None = None
        # All unreplayed ranges were written before this time.
        self._unreplayed_timestamp_ms = client_timestamp_ms(clock)
        self._waiters: WaiterCallbacks = {}
        self._jobs: dict[Hashable, _Job] = {}
        self._task: asyncio.Task[None] | None = None
        # While `_is_inline` is set, jobs run in the calling thread, without an event loop.
        self._is_inline = self.is_opening = True

    def open(
        self, unreplayed: list[UnreplayedRange], replay_offset: int | None, suspects: list[int]
    ) -> None:
        """Complete the opening of the log: examine the offsets in `suspects`, and run a pending
        replay. Blocks. Raises OSError.
        """
        log = self._log
        assert log is not None
        for offset in suspects:
            _run_coroutine_synchronously(self._implementation.examine(log, offset, offset + 1))
        self.note_unreplayed_ranges(unreplayed)
        if replay_offset is not None:
            self.replay_offset = min(
                [replay_offset, *(skipped.base_offset for skipped in unreplayed)]
            )
            _run_coroutine_synchronously(self._implementation.replay(log))
        _run_coroutine_synchronously(self._implementation.rebuild_at_start(log))
        for segment in log.segments:
            segment.has_unindexed_damage = bool(segment.damage)
        self._jobs.clear()
        if log.directory.has_manifests:
            _run_coroutine_synchronously(self._implementation.compute_missing_checksums(log))
        self._save(partial(log.recorder.try_change, is_durable=False))
        self._is_inline = self.is_opening = False

    def close(self) -> None:
        """Stop all work, because the log is out of use. Any thread may call this."""
        self._log, self.on_change = None, lambda: None

    # Reading

    def at(self, offset: int) -> Damage | None:
        """Return the damaged range that contains `offset`, or None."""
        return next((d for d in self.ranges if d.base_offset <= offset < d.end_offset), None)

    @property
    def age_ms(self) -> int:
        """How long ago the newest range was found."""
        return self.clock.now_ms() - self._found_ms

    @property
    def wait_ms(self) -> int:
        """How much longer readers wait for a repair."""
        return max(0, READER_WAIT_MS - self.age_ms) if self.ranges else 0

    def should_delay_producer(self, max_timestamp: int | None) -> bool:
        """Whether a produced batch with this timestamp must wait for the repair of the unreplayed
        ranges.

        The batch may be a retry of a batch in such a range, and the log could not detect that
        duplicate. A retry keeps the timestamps of its first attempt, so a batch that is newer than
        the ranges never waits. `max_timestamp` is None if the batch's age is unknown.

        All producers share one timer. It starts when the first batch has to wait, and not when the
        damage is found, because the replicas with an intact copy may have been down until then.
        """
        latest_ms = client_timestamp_ms(self.clock) + FUTURE_TIMESTAMP_MS_MAX
        if max_timestamp is not None and max_timestamp <= self._unreplayed_timestamp_ms:
            wait_ms = OLD_BATCH_REPAIR_WAIT_MS
        elif max_timestamp is None or max_timestamp > latest_ms:
            wait_ms = PRODUCER_WAIT_MS
        else:
            return False
        now_ms = self.clock.now_ms()
        if self._producers_wait_since_ms is None:
            self._producers_wait_since_ms = now_ms
        return now_ms < self._producers_wait_since_ms + wait_ms

    @property
    def is_busy(self) -> bool:
        """Whether a task on the event loop is running the queued jobs."""
        return self._task is not None

    def error(self, what: object, damage: Damage | None = None) -> NotRepaired:
        """Return the error for a read that must wait for the repair of `damage`, or for a running
        job.
        """
        wait_ms = READER_WAIT_MS if damage is None else self.wait_ms
        if damage is None and not self.is_busy and (loop := _running_loop()):
            loop.call_later(
                _IDLE_WAKE_DELAY_MS / 1000, wake, self._waiters
            )  # the work has already ended
        return NotRepaired(f"{self._name}: {what}", self._waiters, wait_ms, damage)

    def require_aborted_txns_known(self, end_offset: int) -> None:
        """Raise NotRepaired unless the aborted transactions below `end_offset` are known."""
        offset = self.aborted_unknown_offset
        if offset is None or end_offset <= offset:
            return
        cause = None
        if not self._is_replay_due:
            first = next(
                skipped
                for skipped in self.unreplayed
                if skipped.oldest_open_transaction_offset is not None
            )
            cause = self.at(first.end_offset - 1)
        raise self.error(f"the transactions from offset {offset} on depend on a repair", cause)

    # Suspicions

    def suspect(self, base_offset: int, end_offset: int) -> None:
        """Examine these offsets, and mark what is damaged."""
        self._call_on_loop(partial(self._examine, base_offset, end_offset))

    def report(self, base_offset: int, end_offset: int) -> None:
        """Examine these offsets after a read has failed. Their readers wait for the result."""
        self._call_on_loop(partial(self._examine, base_offset, end_offset, is_reported=True))

    def _examine(self, base_offset: int, end_offset: int, *, is_reported: bool = False) -> None:
        log, key = self._log, (base_offset, end_offset)
        if log is None or len(self._jobs) >= QUEUED_DAMAGE_CHECKS_MAX:
            return

        async def examine() -> None:
            try:
                await self._implementation.examine(log, base_offset, end_offset)
            finally:
                self.reported.pop(key, None)

        if is_reported:
            self.reported[key] = None
        self._queue_job(key, examine)

    def queue_failed_lookup_check(self, offset: int) -> None:
        """Queue an examination after a batch or an index has made a look-up near `offset` fail."""
        if (log := self._log) is not None:
            segment = log.segment_at(offset)
            job = partial(
                self._implementation.examine_after_failed_lookup,
                log,
                segment,
                segment.changes,
                offset,
            )
            self._queue_job(("look-up", segment), job)

    def rebuild_indexes(self, segment: Segment) -> None:
        if (log := self._log) is not None:
            self._queue_job(
                ("indexes", segment), partial(self._implementation.rebuild_indexes, log, segment)
            )

    def rebuild_transactions(self, segment: Segment) -> None:
        if (log := self._log) is not None:
            self._queue_job(
                ("aborted", segment),
                partial(self._implementation.rebuild_transactions, log, segment),
            )

    def compute_missing_checksums(self) -> None:
        if (log := self._log) is not None and any(
            segment.content is None for segment in log.segments
        ):
            self._queue_job(
                "contents", partial(self._implementation.compute_missing_checksums, log)
            )

    # Changes

    def note_damaged_index(self, path: str) -> None:
        logger.warning("%s is damaged; rebuilding it", path)
        if self._log is not None:
            self._log.directory.damage_count += 1

    def note_unreplayed_ranges(
        self, found: Iterable[UnreplayedRange], *, is_local: bool = True
    ) -> None:
        """Remember the ranges that a replay has skipped. `refresh` describes `is_local`."""
        for skipped in found:
            if skipped not in self.unreplayed:
                self.unreplayed.append(skipped)
                self._unreplayed_timestamp_ms = client_timestamp_ms(self.clock)
            if self.replay_offset is None or skipped.base_offset < self.replay_offset:
                self.replay_offset = skipped.base_offset
        self.refresh(is_local=is_local)

    def refresh(self, *, is_local: bool = True) -> None:
        """Update the state after the segments' damaged ranges have changed.

        `is_local` means that this broker's disk caused the new ranges.
        """
        if (log := self._log) is None:
            return
        old_ranges = self.ranges
        ranges = [d for segment in log.segments for d in segment.damage]
        known_ranges = set(old_ranges)
        for new_damage in (
            damage
            for damage in ranges
            if damage not in known_ranges and not self.at(damage.base_offset)
        ):
            first, last = new_damage.base_offset, new_damage.end_offset - 1
            logger.error(
                "%s: offsets %d to %d are damaged: %s", self._name, first, last, new_damage.reason
            )
            self._found_ms = self.clock.now_ms()
            self._producers_wait_since_ms = None
            log.directory.damage_count += (
                is_local and new_damage.base_offset not in self._saved_in_manifest[0]
            )
        self.ranges = ranges
        is_due = self._is_replay_due
        offsets = [skipped.oldest_open_transaction_offset for skipped in self.unreplayed]
        offsets.append(self.replay_offset if is_due and self.unreplayed else None)
        self.aborted_unknown_offset = min(
            (offset for offset in offsets if offset is not None), default=None
        )
        if not self.is_opening:
            self._save(partial(log.facts.record, is_hint=True))
        if is_due and self.unreplayed:
            self._queue_job("replay", partial(self._implementation.replay, log))
        if ranges != old_ranges:
            self.on_change()
        if self._waiters:  # wake them later, not in the middle of the caller's change
            loop = _running_loop()
            loop.call_soon(wake, self._waiters) if loop else wake(self._waiters)

    @property
    def _is_replay_due(self) -> bool:
        """Whether a part of an unreplayed range has been repaired, or has left the log."""
        log = self._log
        if log is None:
            return False
        for skipped in self.unreplayed:
            is_still_damaged = any(
                damage.base_offset <= skipped.base_offset
                and skipped.end_offset <= damage.end_offset
                for damage in log.segment_at(skipped.base_offset).damage
            )
            if not is_still_damaged:
                return True
        return False

    def _save(self, record: Callable[[ManifestEdit], None]) -> None:
        """Pass the damaged offsets and the replay offset to `record`, if they have changed."""
        offsets = tuple(damage.base_offset for damage in self.ranges[:MANIFEST_DAMAGED_RANGES_MAX])
        if (offsets, self.replay_offset) != self._saved_in_manifest:
            self._saved_in_manifest = offsets, self.replay_offset
            record(
                partial(Manifest.changed, damaged_offsets=offsets, replay_offset=self.replay_offset)
            )

    # Running the jobs

    async def settled(self) -> None:
        """Wait until no work is left."""
        await asyncio.sleep(0)  # a worker thread may have just scheduled a report on the loop
        while self._task is not None:
            await asyncio.wait([self._task])

    async def in_thread[T](self, work: Callable[[], T]) -> T:
        """Run `work` in a thread, or at once while the jobs run without an event loop."""
        return work() if self._is_inline else await asyncio.to_thread(work)

    def remember_loop(self) -> None:
        """Remember the running event loop, so that other threads can report damage to it."""
        self.loop = _running_loop()

    def _call_on_loop(self, call: Callable[[], None]) -> None:
        if _running_loop() or self.loop is None or self.loop.is_closed():
            call()
        else:
            self.loop.call_soon_threadsafe(call)

    def _queue_job(self, key: Hashable, job: _Job) -> None:
        """Queue `job` in place of a waiting job with the same key, and start running the jobs."""
        self._jobs[key] = job
        if self._is_inline or self._task is not None:
            return
        if (loop := _running_loop()) is not None:
            self._task = loop.create_task(self._run_jobs())
            self._task.add_done_callback(self._note_done)
            return
        self._is_inline = True
        try:
            with allow_disk_reads():
                _run_coroutine_synchronously(self._run_jobs())
        finally:
            self._is_inline = False

    def _note_done(self, task: asyncio.Task[None]) -> None:
        if self._task is task:  # the task was cancelled; otherwise `_run_jobs` has cleared this
            self._task = None

    async def _run_jobs(self) -> None:
        while self._jobs and (log := self._log) is not None:
            job = self._jobs.pop(key := next(iter(self._jobs)))
            try:
                await job()
            except Exception as error:
                if isinstance(error, OSError) and self._log is not None:
                    with contextlib.suppress(ProtocolError):
                        log.reader.fail_reading(error)
                elif not isinstance(error, OSError | ProtocolError):
                    logger.exception("%s could not be examined", self._name)
                if not self._is_inline:
                    await asyncio.sleep(RETRY_MS / 1000)
                    if (
                        key == "replay" and log.health.usable
                        # Only a replay is retried here; the next failed read queues any other job
                        # again.
                    ):
                        self._jobs[key] = job
            wake(self._waiters)
        self._task = None


def close_surplus_files(log: DamagedLog) -> None:
    """Close the files that are not needed, during work that reads one segment after the other."""
    if log.damage.is_opening:
        for segment in log.segments[:-1]:
            if segment.files.log is not None:
                segment.sync_and_close()
    else:
        log.directory.open_segments.trim()


def _running_loop() -> asyncio.AbstractEventLoop | None:
    try:
        return asyncio.get_running_loop()
    except RuntimeError:
        return None


def _run_coroutine_synchronously(work: _Coroutine) -> None:
    """Run a coroutine that never waits."""
    with contextlib.suppress(StopIteration):
        work.send(None)
