"""The workers of a listener: they take runs from the scheduler, and report how the runs ended.

A *run* is a list of records for one worker. It is sized to last a few milliseconds, so fast
handlers pay for scheduling and for the switch to a thread once in hundreds of records. If a run
lasts longer, `tick` withdraws its unstarted records, so that a slow record delays only its key.

A *listener* calls a user's function, the *handler*, for each record. A `Work` tracks the calls of
one run: the records that have not started, the outputs and the error. To *withdraw* records is to
remove them from a `Work` before their calls start. A *turn* is one iteration of the event loop.
"""

from __future__ import annotations

import asyncio
import logging
import threading
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextvars import copy_context
from typing import Final

from confluent_kafka import Message

from ottla.app.admission import Admission
from ottla.app.calls import RUN_SECONDS, Caller, Work
from ottla.app.codecs import SchemaPending
from ottla.app.engine.commit_buffer import CommitBuffer
from ottla.app.engine.partition_queue import PartitionQueue, Run
from ottla.app.engine.scheduler import Scheduler
from ottla.app.engine.triage import Triage
from ottla.app.failures import dead_letter, report_failure
from ottla.app.interfaces import Services
from ottla.app.listener import Listener

logger = logging.getLogger("ottla.app")

RUN_RECORDS_MAX: Final = 4_000
_CPU_BOUND_RUN_SECONDS: Final = 0.012
"""The target duration of a run if the handler is CPU-bound and runs on a thread.

Such a run may be longer than usual because it does not occupy the loop, and it should be longer
because switching threads is costly.
"""
_RUN_OVERDUE_AFTER_SECONDS: Final = 0.05
_IO_BOUND_RECORD_SECONDS: Final = 0.000_2
"""A handler that needs longer than this per record probably waits for I/O.

Long runs would then lock keys that other workers could serve.
"""
_CPU_BOUND_RECORD_SECONDS: Final = 0.000_04
"""A handler that needs less than this per record only computes.

More threads would then only compete for the interpreter.
"""
_CPU_BOUND_RECORDS_MIN: Final = 100
"""The smallest run that can show that a handler only computes.

A few fast calls prove nothing, since the handler may wait for every tenth record.
"""


class Workers:
    """The workers of one listener, which run on the event loop.

    `on_progress` receives the number of records that a run finished.
    """

    def __init__(
        self,
        listener: Listener,
        services: Services,
        caller: Caller,
        scheduler: Scheduler[Message],
        buffer: CommitBuffer,
        on_progress: Callable[[int], None],
    ) -> None:
        self.hanging: str | None = None
        """The description of a call that has lasted too long, or None."""
        self._listener = listener
        self._services = services
        self._caller = caller
        self._scheduler = scheduler
        self._buffer = buffer
        self._on_progress = on_progress
        self._threads = (
            None if listener.is_async else ThreadPoolExecutor(listener.workers, "ottla-worker")
        )
        self._active: dict[Run[Message], Work] = {}
        self._idle: list[asyncio.Event] = []
        self._run_ended = asyncio.Event()
        self._run_size = listener.batch or 1
        self._is_cpu_bound = False
        self._turn_ends_at: float | None = None
        """After this time, no run starts in the current loop iteration.

        The limit is needed because a handler may never suspend.
        """
        self._withdrawn: dict[Work, int] = {}
        """How many records `_end_runs_after_current_call` has withdrawn from each `Work`."""
        self._withdraw_lock = threading.RLock()
        # `Admission` decides whether calls may start. They may not while the listener is paused.
        self._admission = services.admission or Admission(listener, services.observers)
        self._admission.interrupt = self._end_runs_after_current_call
        # `Triage` picks the next run, and decides between a retry and a dead letter after a
        # failure.
        self._triage = Triage(self._admission, scheduler, caller.handler_of, self._report_failure)
        scheduler.configure(
            is_serial=listener.order == "partition",
            batch=listener.batch,
            batch_wait_ms=1000 * listener.batch_wait,
        )

    async def work(self) -> None:
        """Run one worker until the task is cancelled."""
        loop = asyncio.get_running_loop()
        woken = asyncio.Event()
        while True:
            if (run := self._next_run()) is None:
                woken.clear()
                self._idle.append(woken)
                await woken.wait()
                continue
            work = self._active[run] = Work(run.records, run.attempt)
            if self._admission.is_paused:  # another thread paused the listener just now
                self._end_runs_after_current_call()
            self.wake()
            if self._threads is None:
                await self._caller.call_async(work)
            else:
                await loop.run_in_executor(
                    self._threads, copy_context().run, self._caller.call_blocking, work
                )
            del self._active[run]
            self._finish_run(run, work)
            self._run_ended.set()

    def wake(self) -> None:
        """Let one idle worker look for a run. A worker that finds a run wakes the next worker."""
        if self._idle:
            self._idle.pop().set()

    def tick(self) -> None:
        """Shorten the runs that are overdue, and start the retries that are due."""
        now, hanging = time.monotonic(), None
        for run, work in self._active.items():
            if now - work.started_at > _RUN_OVERDUE_AFTER_SECONDS:
                self._trim_run_to_current_record(run, work)
            if run.records and not hanging:
                hanging = self._caller.hanging(work, run.records[0], now)
        if hanging and not self.hanging:
            logger.warning("listener %s: %s", self._listener.name, hanging)
        self.hanging = hanging
        self._scheduler.start_batch_waits(1000 * now)
        self._triage.tick(now)
        self.wake()

    def queues_with_running_calls(self) -> set[PartitionQueue[Message]]:
        """Return the queues of the partitions that have a call in progress."""
        return {run.queue for run in self._active}

    async def wait_for_revoked_calls(self) -> None:
        """Wait for the calls in progress whose partitions the scheduler has revoked."""
        self._triage.on_revoked(time.monotonic())
        while revoked := [run for run in self._active if not self._scheduler.owns(run)]:
            for run in revoked:
                self._active[run].is_revoked = True
                self._trim_run_to_current_record(run, self._active[run])
            self._run_ended.clear()
            await self._run_ended.wait()

    def close(self) -> None:
        self._admission.end_outages(time.monotonic())
        for work in self._active.values():
            work.is_revoked = True
            if self._listener.batch is None:
                work.withdraw()
        if self._threads is not None:
            self._threads.shutdown(wait=False, cancel_futures=True)

    def _next_run(self) -> Run[Message] | None:
        """Return the next run, or None if no run may start at present."""
        now = time.monotonic()
        if self._turn_ends_at is None:
            self._turn_ends_at = now + RUN_SECONDS
            asyncio.get_running_loop().call_soon(self._end_time_slice)
        elif now > self._turn_ends_at:
            return None
        if not self._buffer.has_capacity:
            return None
        # A CPU-bound handler gets another thread only if its newest run is overdue.
        if self._is_cpu_bound and self._active:
            newest = next(reversed(self._active.values()))
            if now - newest.started_at < _RUN_OVERDUE_AFTER_SECONDS:
                return None
        run = self._triage.take(self._run_size, now, is_busy=bool(self._active))
        if run is None and not self._active:
            self._on_progress(0)
        return run

    def _end_time_slice(self) -> None:
        """Begin a new turn, and wake a worker if the last turn used up its time."""
        if time.monotonic() > (self._turn_ends_at or 0.0):
            self.wake()
        self._turn_ends_at = None

    def _end_runs_after_current_call(self) -> None:
        """End each run after its current call. Any thread may call this, including a handler's."""
        if self._listener.batch is None:
            with self._withdraw_lock:
                for work in self._active.copy().values():
                    if count := work.withdraw():
                        self._withdrawn[work] = count

    def _prevent_further_calls(self, run: Run[Message], work: Work) -> int:
        """Let the work start no further call, and return how many records it has started."""
        with self._withdraw_lock:
            return len(run.records) - work.withdraw() - self._withdrawn.pop(work, 0)

    def _trim_run_to_current_record(self, run: Run[Message], work: Work) -> None:
        """Shorten the run to the one record whose call may be in progress.

        The earlier records are reported as finished, and the unstarted records return to the
        scheduler.
        """
        if self._listener.batch is not None or len(run.records) < 2:
            return
        self._run_size, self._is_cpu_bound = 1, False
        started = self._prevent_further_calls(run, work)
        if started:
            outputs = work.outputs.take_before(run.records[started - 1])
            self._buffer.add_answers(outputs, run.records[:started])
            work.settled = started - 1
        self._scheduler.settle(run, work.settled, min(started, 1))

    def _finish_run(self, run: Run[Message], work: Work) -> None:
        """Pass the outputs of an ended run to the commit buffer, and report its successes and its
        failure.
        """
        started, now = self._prevent_further_calls(run, work), time.monotonic()
        # An error fails all records of a batch, but otherwise only the last started record.
        failed = 0 if work.error is None else started if self._listener.batch else 1
        self._buffer.add_answers(work.outputs, run.records)
        self._scheduler.settle(run, started - failed, failed)
        # `work.settled` counts the records that `_trim_run_to_current_record` has already reported
        # as finished.
        if handled := work.settled + started - failed:
            self._adapt_run_size(handled + failed, work.seconds)
            for observer in self._services.observers:
                observer.handled(self._listener, handled, work.seconds)
            self._on_progress(handled)
            if not self._listener.dispatches:
                # The listener has only one handler, whose index is 0.
                work.succeeded.add(0)
        self._triage.on_end(run, work.succeeded, now)
        if isinstance(work.error, SystemExit):
            self._admission.halt()
        elif failed > 1:
            self._scheduler.split(run)
        elif work.error is not None and not (
            work.is_revoked and isinstance(work.error, SchemaPending)
        ):
            self._triage.on_failure(run, work.error, now)

    def _report_failure(self, message: Message, error: BaseException, delay: float | None) -> None:
        """Report a failed call. A `delay` of None means that the record becomes a dead letter."""
        report_failure(self._listener, self._services, message, error, delay)
        if delay is None:
            self._buffer.add_dead_letter(dead_letter(self._listener, message, error))

    def _adapt_run_size(self, records: int, seconds: float) -> None:
        """Choose the size of the next runs from the duration of a finished run."""
        if self._listener.batch is not None:
            return
        record_seconds = seconds / records
        if record_seconds > _CPU_BOUND_RECORD_SECONDS:
            self._is_cpu_bound = False
        elif self._threads is not None and records >= _CPU_BOUND_RECORDS_MIN:
            self._is_cpu_bound = True
        if record_seconds > _IO_BOUND_RECORD_SECONDS and self._listener.workers > 1:
            self._run_size = 1
        else:
            run_seconds = _CPU_BOUND_RUN_SECONDS if self._is_cpu_bound else RUN_SECONDS
            records_per_run = int(run_seconds / max(record_seconds, 1e-9))
            self._run_size = max(1, min(records_per_run, 4 * self._run_size, RUN_RECORDS_MAX))
