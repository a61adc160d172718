"""The threads that change the files of one log directory, so that the event loop never waits.

Each log has a queue of *steps*, such as a write or a truncation. The queues are passed to a thread
in *rounds*. A round contains every log that changed while the previous round ran, so many appends
share the cost of waking the thread. A *turn* is one iteration of the event loop. A round normally
begins at the end of the current turn. Under load it begins a few turns later
(APPEND_LINGER_LOOP_TURNS), and for a single append it begins at once
(`write_now_if_single_append`).

    thread       runs
    small        batches and new segments of logs that have little to write
    large        batches of the other logs, up to WRITE_ROUND_BYTES_MAX per log and round
    changes      truncations, removals and other steps that sync or take long
    journal      the syncs of small appends that replicas wait for (journal.py)
    sync         their other syncs. A slow sync therefore delays no write, and no small append
    write-back   requests to the kernel to write dirty pages to the disk (write_queue.py)

The threads start with their first work. Until `run` is called, and after it has ended, a log runs
its queue itself: tools and the start of a broker need no event loop.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import os
import sys
import threading
import time
from collections import deque
from collections.abc import Callable, Sequence
from functools import partial
from io import FileIO
from queue import SimpleQueue
from typing import Any, Final, Protocol, TypeAlias

from ottla.core.clock import Clock
from ottla.core.system.operating_system import (
    load_sched_getcpu,
    memory_bytes,
    move_to_this_core,
    open_semaphore,
)
from storage.process.memory import BufferKind, budget
from storage.segments.write_queue import (
    INLINE_WRITE_BYTES_MAX,
    WRITE_BACK_BYTES,
    QueuedFile,
    WriteQueue,
)
from storage.work_counts import SyncCounts, WorkCounts

logger = logging.getLogger(__name__)


_Job: TypeAlias = tuple[Callable[[], object], Callable[[], object], list[bool]]
"""The work, the callback for the event loop, and the flag `yielding` (see `WorkerThread.start`)."""

SMALL_WRITES_THREAD_NAME: Final = "log-small"
CPU_YIELDS_MAX: Final = 3
"""How often the event loop yields its core while it waits for a small write."""
APPEND_LINGER_LOOP_TURNS: Final = 4
APPEND_LINGER_MS_MAX: Final = 4
"""The longest time for which a round gathers small appends.

While many small appends arrive together, a round waits for further turns of the loop until a turn
adds nothing, within APPEND_LINGER_LOOP_TURNS and this time. The loop never sleeps for that.
Gathering pays off because a round and its replication cost several times as much as an append.
"""
SINGLE_ITEM_ROUNDS_MIN: Final = 4
"""After a round with several appends, this many rounds with one must pass before a round starts at
once again.
"""
_SEMAPHORE_INCREMENT: Final = (1).to_bytes(8, sys.byteorder)
WRITE_ROUND_BYTES_MAX: Final = 1024 * 1024
BEHIND_BYTES: Final = 16 * 1024 * 1024
"""With more unwritten bytes than this, the writer *is behind*: produce requests wait before they
append.
"""
BEHIND_WAIT_MS_MAX: Final = 3_000
UNWRITTEN_BYTES_MAX: Final = 128 * 1024 * 1024
"""With more unwritten bytes than this, appends are refused."""
BURST_PAUSE_MS: Final = 100
BURST_WRITE_BACKS_MAX: Final = min(memory_bytes() // 32, 1 << 30) // WRITE_BACK_BYTES
"""The most write-backs that are deferred during a burst.

With three directories, the dirty pages then stay near a tenth of the memory, at which Linux begins
its own write-back.
"""
TICK_MS: Final = 1_000
"""How often an idle disk is probed, and how often a step is retried after a shortage of descriptors
or memory.
"""


class WritableLog(Protocol):
    """The part of a log that a `DirectoryWriter` needs."""

    on_written: Callable[[bool], object]

    @property
    def writes(self) -> WriteQueue: ...
    def note_written(self) -> None: ...


class SyncRound(Protocol):
    """The sync of some logs, as the event loop has planned it (log/sync_round.py)."""

    synced_log_count: int
    journaled_bytes: int
    """`finish` sets both."""

    def run(self, before_call: Callable[[], object]) -> None: ...
    def finish(self) -> Sequence[object]:
        """Apply the result on the event loop, and return the logs that were not synced."""


_RoundPlanner: TypeAlias = Callable[[Sequence[Any]], SyncRound]


class Worker(Protocol):
    """Runs one job at a time away from the event loop, and then calls `done` on the loop.

    `done` may be called before `start` returns.
    """

    def start(self, job: Callable[[], object], done: Callable[[], object]) -> None: ...
    def close(self) -> None: ...


class WorkerThread:
    """A `Worker` with a thread of its own.

    An executor would need twice the CPU for each job, and a process could not end while the
    executor's thread waits for a dead disk.

    Waking another core, and being woken by it, takes ten times as long as a small write. The thread
    for small writes therefore runs on the event loop's core, and the loop yields that core to it.
    The loop gets the core back as soon as the job has ended or waits for the disk.

    The thread for small writes is woken by a write to a semaphore, and the loop releases the GIL
    during that system call. If a queue woke the thread, it would first have to wait for the GIL,
    which costs four more context switches.
    """

    def __init__(self, name: str) -> None:
        self._loop = asyncio.get_running_loop()
        self._jobs: SimpleQueue[_Job | None] = SimpleQueue()
        self._thread = threading.Thread(target=self._serve, name=name, daemon=True)
        self._is_started = False
        self._semaphore: FileIO | None = None
        self._current_core = load_sched_getcpu()
        self._core: int | None = None

    def start(self, job: Callable[[], object], done: Callable[[], object]) -> None:
        if (semaphore := self._semaphore or self._start_thread()) is None:
            self._jobs.put((job, done, []))
            return
        if self._current_core is not None and self._current_core() != self._core:
            self._core = move_to_this_core(self._thread, self._core)
        # The two threads race to remove this item, which determines who calls `done`. If the worker
        # removes it, the job ended while the loop was yielding, and the loop calls `done` directly.
        # If the loop removes it first, the worker schedules `done` later.
        yielding = [True]
        self._jobs.put((job, done, yielding))
        semaphore.write(_SEMAPHORE_INCREMENT)
        if not yielding or self._yield_to_thread(yielding):
            done()

    def _start_thread(self) -> FileIO | None:
        """Start the thread unless it runs, and return its semaphore."""
        if not self._is_started:
            self._is_started = True
            self._semaphore = (
                open_semaphore() if self._thread.name == SMALL_WRITES_THREAD_NAME else None
            )
            self._thread.start()
        return self._semaphore

    def _yield_to_thread(self, yielding: list[bool]) -> bool:
        """Yield the core to the thread, and return whether the job has ended meanwhile.

        If it has not, the thread schedules `done` when the job ends.
        """
        for _ in range(0 if self._core is None else CPU_YIELDS_MAX):
            os.sched_yield()
            if not yielding:
                return True
        return not _pop_flag(yielding)

    def close(self) -> None:
        self._jobs.put(None)
        if self._semaphore is not None:
            self._semaphore.write(_SEMAPHORE_INCREMENT)

    def _serve(self) -> None:
        with self._semaphore or contextlib.nullcontext() as semaphore:
            while (semaphore is None or semaphore.read(len(_SEMAPHORE_INCREMENT))) and (
                job := self._jobs.get()
            ):
                self._run(*job)
                del job  # the reference would keep the job's logs open during the wait

    def _run(
        self, job: Callable[[], object], done: Callable[[], object], yielding: list[bool]
    ) -> None:
        job()
        if not _pop_flag(yielding):
            with contextlib.suppress(RuntimeError):  # the loop is closed
                self._loop.call_soon_threadsafe(done)


def _pop_flag(items: list[bool]) -> bool:
    """Empty a list of at most one item in one step, and return whether it had the item."""
    try:
        return items.pop()
    except IndexError:
        return False


class DiskLatencyMeter:
    """Measures how long the operations on a disk take. One operation runs at a time."""

    __slots__ = ("_longest_ms", "_start")

    def __init__(self) -> None:
        self._start: tuple[Clock, int] | None = None
        self._longest_ms = 0

    def begin(self, clock: Clock) -> None:
        self._start = (clock, clock.now_ms())

    def end(self) -> None:
        """Note the end of the operation. Any thread may call this."""
        if (began := self._start) and (took_ms := began[0].now_ms() - began[1]) > self._longest_ms:
            self._longest_ms = took_ms
        self._start = None

    @property
    def current_operation_age_ms(self) -> int:
        """How long the current operation has been running, or 0 if none is."""
        began = self._start
        return 0 if began is None else began[0].now_ms() - began[1]

    def take_sample(self) -> tuple[int, int]:
        """Return the duration of the longest operation that has ended since the last call, and
        `current_operation_age_ms`.
        """
        longest_ms, self._longest_ms = self._longest_ms, 0
        return longest_ms, self.current_operation_age_ms


class _ThreadedBatchRunner[T]:
    """Passes items to `prepare`, to `work` in a thread, and afterwards to `done` on the event loop.

    An exception in any of these is set on the future `crashed`, and ends the rounds.
    """

    def __init__(
        self,
        worker: Worker,
        clock: Clock,
        work: Callable[[Sequence[T]], object],
        done: Callable[[Sequence[T]], object],
        crashed: asyncio.Future[None],
        gather_turns: int = 0,
        prepare: Callable[[Sequence[T]], object] | None = None,
    ) -> None:
        self.is_busy = False
        self.meter = DiskLatencyMeter()
        self.ended: asyncio.Event | None = None
        """An event that is set, and then dropped, at the end of the next round."""
        self._loop = crashed.get_loop()
        self._worker = worker
        self._clock = clock
        self._prepare = prepare
        self._work = work
        self._done = done
        self._crashed = crashed
        self._error: Exception | None = None
        self.waiting: dict[T, None] = {}
        self._add_count = 0
        """Calls of `add` for the round that is gathering."""
        self._gather_turns = gather_turns
        self._rounds_until_immediate_start = 0
        """After a round with several items, this many rounds with one item must pass before
        `start_if_single_item` starts a round at once again.
        """

    def add(self, item: T) -> None:
        self.waiting[item] = None
        if not self._add_count:
            self._loop.call_soon(self._on_loop_turn_end)  # the rest of this turn may add more
        self._add_count += 1

    def start_if_single_item(self) -> bool:
        """Begin the round at once, unless more items are likely to come in this turn."""
        if (
            self._add_count != 1
            or self._rounds_until_immediate_start
            or self.is_busy
            or not self.waiting
        ):
            return False
        self.start()
        return True

    def _on_loop_turn_end(self) -> None:
        if self._add_count > 1 or self._rounds_until_immediate_start or self.waiting:
            self._gather()
        else:  # a single item, whose round `start_if_single_item` has already begun
            self._add_count = 0

    def _gather(self, added_before: int = 0, turns: int = 0, ends_ms: int = 0) -> None:
        """Start the round, or wait one more turn if appends keep arriving (see
        APPEND_LINGER_MS_MAX).
        """
        if self._add_count > 1:
            self._rounds_until_immediate_start = SINGLE_ITEM_ROUNDS_MIN
        may_wait = self._rounds_until_immediate_start and turns < self._gather_turns
        if may_wait and self._add_count > added_before:
            now_ms = self._clock.now_ms()
            ends_ms = ends_ms if turns else now_ms + APPEND_LINGER_MS_MAX
            if now_ms < ends_ms:
                self._loop.call_soon(self._gather, self._add_count, turns + 1, ends_ms)
                return
        if self._add_count == 1 and self._rounds_until_immediate_start:
            self._rounds_until_immediate_start -= 1
        self._add_count = 0
        self.start_if_items_wait()

    def start_if_items_wait(self) -> None:
        if self.waiting and not self.is_busy:
            self.start()

    def start(self) -> None:
        """Begin a round, even an empty one."""
        if self._crashed.done():
            return
        items, self.waiting, self.is_busy = [*self.waiting], {}, True
        if self._prepare is not None:
            try:
                self._prepare(items)
            except Exception as error:
                self._crashed.set_exception(error)
                return
        self.meter.begin(self._clock)
        self._worker.start(partial(self._run, items), partial(self._finish, items))

    def _run(self, items: Sequence[T]) -> None:
        try:
            self._work(items)
        except Exception as error:
            self._error = error
        self.meter.end()

    def _finish(self, items: Sequence[T]) -> None:
        if self._crashed.done():
            return
        try:
            if self._error is not None:
                raise self._error
            self._done(items)
        except Exception as error:
            self._crashed.set_exception(error)
        self.is_busy = False
        if self.ended is not None:
            self.ended.set()
            self.ended = None
        if self.waiting:
            self._loop.call_soon(self.start_if_items_wait)


class _WriteBackScheduler:
    """Decides when written bytes move from the page cache to the disk.

    Write-back begins at once, except during a *burst*, in which large appends queue up behind each
    other. Write-back would slow those appends by a sixth. During a burst, write-backs are therefore
    deferred, up to BURST_WRITE_BACKS_MAX of them. The deferred ones run when no append has waited
    for BURST_PAUSE_MS.
    """

    def __init__(self, worker: Worker, clock: Clock, crashed: asyncio.Future[None]) -> None:
        self._rounds = _ThreadedBatchRunner(
            worker, clock, _write_back, self._on_round_finished, crashed
        )
        self._clock = clock
        self._files: dict[QueuedFile, None] = {}
        self._burst_ends_ms = clock.now_ms()
        self._timer: asyncio.TimerHandle | None = None

    def note_burst(self) -> None:
        self._burst_ends_ms = self._clock.now_ms() + BURST_PAUSE_MS

    def add(self, file: QueuedFile) -> None:
        if file not in self._files:
            self._files[file] = None
            if self._timer is None and not self._rounds.is_busy:
                self._schedule_next()

    def _on_round_finished(self, files: Sequence[QueuedFile]) -> None:
        for file in files:  # move them behind the other files
            self._files[file] = self._files.pop(file, None)
        self._schedule_next()

    def _schedule_next(self) -> None:
        """Start the write-back of the next file, or set a timer for the end of the burst."""
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
        self._files = {file: None for file in self._files if file.pending_write_back_count}
        due_count = sum(file.pending_write_back_count for file in self._files)
        left_ms = self._burst_ends_ms - self._clock.now_ms()
        # Dirty pages count against a container's limit, and cannot be freed.
        size_bytes = WRITE_BACK_BYTES * budget.log_directories
        due_max = budget.item_limit_for(BufferKind.WRITE_BACK, size_bytes, BURST_WRITE_BACKS_MAX)
        if left_ms > 0 and 0 < due_count <= due_max:
            self._timer = asyncio.get_running_loop().call_later(left_ms / 1000, self._schedule_next)
        elif due_count:
            self._rounds.add(next(iter(self._files)))


class _SyncScheduler:
    """Runs the rounds of syncs, and measures how long the logs wait for them.

    A wait lasts from the request to the end of its round. It includes the round that was running at
    the time of the request, and the syncs of all other logs in both rounds.
    """

    def __init__(
        self,
        worker: Worker,
        clock: Clock,
        plan: _RoundPlanner,
        on_unsynced: Callable[[WritableLog], object],
        counts: WorkCounts,
        round_counts: SyncCounts,
        crashed: asyncio.Future[None],
    ) -> None:
        self._rounds = _ThreadedBatchRunner(
            worker, clock, self._run, self._finish, crashed, prepare=self._begin
        )
        self._clock = clock
        self._plan = plan
        self._on_unsynced = on_unsynced
        self._counts = counts
        self._round_counts = round_counts
        self._requested_ms: deque[int] = deque()
        """When the first log asked for the running round, and for the next one."""
        self._longest_wait_ms = 0
        self._ended_ms = self._took_ns = 0
        self._round: SyncRound

    def add(self, log: WritableLog) -> None:
        if not self._rounds.waiting:
            self._requested_ms.append(self._clock.now_ms())
        self._rounds.add(log)

    def start_now(self) -> None:
        """Begin the next round without waiting for the end of the loop's turn."""
        self._rounds.start_if_items_wait()

    def take_sample(self) -> tuple[int, int]:
        """Return the longest wait since the last call, and the age of the running system call."""
        longest_ms, self._longest_wait_ms = self._longest_wait_ms, 0
        if call_ms := self._rounds.meter.current_operation_age_ms:
            longest_ms = max(longest_ms, self._clock.now_ms() - self._requested_ms[0])
        return longest_ms, call_ms

    def _begin(self, logs: Sequence[WritableLog]) -> None:
        self._round = self._plan(logs)

    def _run(self, logs: Sequence[WritableLog]) -> None:
        began_ns = time.monotonic_ns()
        self._round.run(partial(self._rounds.meter.begin, self._clock))
        self._ended_ms, self._took_ns = self._clock.now_ms(), time.monotonic_ns() - began_ns

    def _finish(self, logs: Sequence[WritableLog]) -> None:
        wait_ms = self._ended_ms - self._requested_ms.popleft()
        self._longest_wait_ms = max(self._longest_wait_ms, wait_ms)
        self._counts.note_flush(self._took_ns)
        unsynced = {*self._round.finish()}
        self._round_counts.note_round(
            self._took_ns,
            log_count=self._round.synced_log_count,
            journaled_bytes=self._round.journaled_bytes,
        )
        del self._round  # it would keep the logs' files open
        for log in logs:
            if log in unsynced:
                self._on_unsynced(log)
            else:
                log.on_written(False)


class DirectoryWriter:
    """Runs the write queues of a directory's logs. Only the event loop may call its methods."""

    def __init__(self) -> None:
        self.is_running = False
        self.append_count = 0
        self.unwritten_bytes = 0
        self.is_behind = False
        self.is_overloaded = False
        self.journal_counts, self.file_counts = SyncCounts(), SyncCounts()
        # Each directory has its own share of the memory budget, so that a disk that hangs does not
        # stop the others.
        share_bytes = budget.byte_limit_for(BufferKind.UNWRITTEN) // budget.log_directories
        self._share_bytes = max(share_bytes, 2 * BEHIND_BYTES)
        self._meters = (DiskLatencyMeter(), DiskLatencyMeter())
        self._logs_to_retry: dict[WritableLog, None] = {}
        self._progress = asyncio.Event()
        self._small: _ThreadedBatchRunner[WritableLog]
        self._large: _ThreadedBatchRunner[WritableLog]
        self._changes: _ThreadedBatchRunner[WritableLog]
        self._write_back: _WriteBackScheduler
        self._file_syncs: _SyncScheduler
        self._journal_syncs: _SyncScheduler
        self._syncs_to_retry: dict[WritableLog, None] = {}

    def _update_backlog_flags(self) -> None:
        """Update `is_behind` and `is_overloaded`.

        Call this when `unwritten_bytes` changes above BEHIND_BYTES, or crosses that limit.
        """
        self.is_behind = self.unwritten_bytes > BEHIND_BYTES
        self.is_overloaded = self.unwritten_bytes > min(UNWRITTEN_BYTES_MAX, self._share_bytes)
        if not self.is_behind:
            self._progress.set()

    @property
    def stalled_ms(self) -> int:
        """How long the disk has been busy with one round of appends."""
        return max(meter.current_operation_age_ms for meter in self._meters)

    def take_sample(self) -> tuple[int, int]:
        """Return the time of the longest round of appends since the last call, and `stalled_ms`."""
        return max(meter.take_sample()[0] for meter in self._meters), self.stalled_ms

    def take_sync_sample(self) -> tuple[int, int]:
        """Return the longest wait for a sync since the last call, and for how long one system call
        of a sync has been running.
        """
        if not self.is_running:
            return 0, 0
        wait_ms, call_ms = map(
            max, self._file_syncs.take_sample(), self._journal_syncs.take_sample()
        )
        return wait_ms, call_ms

    async def catch_up(self) -> None:
        """Return when the writer is not behind, or after BEHIND_WAIT_MS_MAX."""
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(BEHIND_WAIT_MS_MAX / 1000):
                while self.is_behind:
                    self._progress.clear()
                    await self._progress.wait()

    async def responds(self, delay_ms_max: int) -> bool:
        """Whether a small write ends within `delay_ms_max`.

        If a write is already running, the time is measured from the start of that write.
        """
        if not self.is_running:
            return True
        responded = self._small.ended = self._small.ended or asyncio.Event()
        if not self._small.is_busy:
            self._small.start()
        left_ms = delay_ms_max - self._small.meter.current_operation_age_ms
        if left_ms > 0:
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(left_ms / 1000):
                    await responded.wait()
        return responded.is_set()

    async def run(
        self,
        clock: Clock,
        workers: Callable[[str], Worker],
        *,
        probe: Callable[[], object],
        file_round: _RoundPlanner,
        journal_round: _RoundPlanner,
        counts: WorkCounts,
    ) -> None:
        """Write until cancelled. `probe` makes one small write, which measures an idle disk."""
        crashed: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        names = (SMALL_WRITES_THREAD_NAME, "log-large", "log-changes", "log-write-back")
        threads = [*map(workers, (*names, "log-sync", "log-journal"))]
        small = partial(_append_small, probe)
        self._small = _ThreadedBatchRunner(
            threads[0], clock, small, self._on_round_finished, crashed, APPEND_LINGER_LOOP_TURNS
        )
        self._large = _ThreadedBatchRunner(
            threads[1], clock, _append_large, self._on_large_round_finished, crashed
        )
        self._changes = _ThreadedBatchRunner(
            threads[2], clock, _run_slow_steps, self._on_round_finished, crashed
        )
        self._write_back = _WriteBackScheduler(threads[3], clock, crashed)
        self._file_syncs = _SyncScheduler(
            threads[4], clock, file_round, self._retry_sync_later, counts, self.file_counts, crashed
        )
        self._journal_syncs = _SyncScheduler(
            threads[5], clock, journal_round, self.submit_sync, counts, self.journal_counts, crashed
        )
        self._meters, self.is_running = (self._small.meter, self._large.meter), True
        try:
            while not (await asyncio.wait([crashed], timeout=TICK_MS / 1000))[0]:
                logs_to_retry, self._logs_to_retry = self._logs_to_retry, {}
                for log in logs_to_retry:
                    self.submit(log)
                syncs_to_retry, self._syncs_to_retry = self._syncs_to_retry, {}
                for log in syncs_to_retry:
                    self.submit_sync(log)
                if not self._small.is_busy:
                    self._small.start()
            crashed.result()
        finally:
            self.is_running = False
            self.unwritten_bytes = 0
            self._update_backlog_flags()
            crashed.cancel()
            for thread in threads:
                thread.close()

    def submit_append(self, log: WritableLog, size: int) -> None:
        """Run the queue of a log soon, to which `size` bytes were just added."""
        self.append_count += 1
        log.writes.counted_bytes += size
        self.unwritten_bytes += size
        if log.writes.counted_bytes > INLINE_WRITE_BYTES_MAX or self.unwritten_bytes > BEHIND_BYTES:
            self.submit(log)
        else:
            self._small.add(log)  # `_on_round_finished` resubmits any steps that are left

    def submit(self, log: WritableLog) -> None:
        """Run the queue of a log soon, in the thread that suits its next step."""
        writes = log.writes
        self._update_unwritten_bytes(writes)
        if writes.is_next_step_slow:
            self._changes.add(log)
        else:
            (self._small if writes.can_run_inline else self._large).add(log)

    def submit_sync(self, log: WritableLog) -> None:
        """Sync the files of a log in the next round, and then call its `on_written`."""
        if log not in self._syncs_to_retry:
            self._file_syncs.add(log)

    def submit_journal_sync(self, log: WritableLog) -> None:
        """Like `submit_sync`, but use the journal if it can take the log's unsynced batches."""
        self._journal_syncs.add(log)

    def _retry_sync_later(self, log: WritableLog) -> None:
        self._syncs_to_retry[log] = None

    def _update_unwritten_bytes(self, writes: WriteQueue) -> None:
        """Correct this queue's share of `unwritten_bytes`, which is kept in its `counted_bytes`."""
        queued_bytes = writes.appended_bytes - writes.done_bytes
        self.unwritten_bytes += queued_bytes - writes.counted_bytes
        writes.counted_bytes = queued_bytes
        if self.is_behind or self.unwritten_bytes > BEHIND_BYTES:
            self._update_backlog_flags()

    def write_now_if_single_append(self) -> bool:
        """Write a lone small append at once, instead of in the next turn of the loop.

        Returns whether there was such an append. `note_written` may be called before this returns,
        so the append must be complete.
        """
        return self.is_running and self._small.start_if_single_item()

    def _on_large_round_finished(self, logs: Sequence[WritableLog]) -> None:
        if self._large.waiting:
            self._write_back.note_burst()
        self._on_round_finished(logs)

    def _on_round_finished(self, logs: Sequence[WritableLog]) -> None:
        for log in logs:
            writes = log.writes
            # `refusal` is the error with which a full disk has rejected a write.
            if writes.steps or writes.refusal or writes.write_back_file or self.is_behind:
                self._finish_with_pending_work(log)
            else:
                self.unwritten_bytes -= writes.counted_bytes
                writes.counted_bytes = 0
                log.on_written(False)
        self._journal_syncs.start_now()  # a turn of a busy loop takes longer than the round

    def _finish_with_pending_work(self, log: WritableLog) -> None:
        """Finish a round for a log with queued steps, a refused write or a due write-back."""
        writes = log.writes
        self._update_unwritten_bytes(writes)
        log.note_written()
        if (file := writes.write_back_file) is not None:
            writes.write_back_file = None  # the reference would keep the file open
            self._write_back.add(file)
        if writes.shortage is not None:
            self._logs_to_retry[log] = None
        elif writes.steps or writes.counted_bytes:  # another thread may have run the rest just now
            self.submit(log)


def _append_small(probe: Callable[[], object], logs: Sequence[WritableLog]) -> None:
    """Run the short write queues of `logs`. An empty round only probes the disk."""
    if not logs:
        probe()
    for log in logs:
        log.writes.run_inline_if_short()


def _append_large(logs: Sequence[WritableLog]) -> None:
    for log in logs:
        log.writes.run(WRITE_ROUND_BYTES_MAX)


def _run_slow_steps(logs: Sequence[WritableLog]) -> None:
    for log in logs:
        log.writes.run()


def _write_back(files: Sequence[QueuedFile]) -> None:
    for file in files:
        file.write_back()
