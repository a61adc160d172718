"""Calls the handlers for the records of one poll of a share group, and accepts the records.

Each record must be finished or postponed before its acquisition lock expires.

A *handler* is the user's function for a record, and a `Job` is one delivered record. To *accept* a
record is to acknowledge it as processed (KIP-932). To *postpone* a record is to write a *copy* to a
retry topic and accept the original. An *outage* is a period in which a service that the handler
uses seems to be down. Only single calls, the *probes*, start during an outage. A *dead letter* is a
record that is given up and written to a separate topic.
"""

from __future__ import annotations

import asyncio
import contextlib
import math
import random
import time
from collections import OrderedDict, deque
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextvars import copy_context
from itertools import batched
from typing import Final

from ottla.app.admission import Admission
from ottla.app.calls import Caller, Work
from ottla.app.codecs import SchemaPending
from ottla.app.failures import report_failure
from ottla.app.interfaces import Services
from ottla.app.listener import Listener
from ottla.app.outages import PROBE_SECONDS_MAX, Breaker, FailureHistory
from ottla.app.outputs import sources_of
from ottla.app.queues.jobs import Job
from ottla.app.queues.member import Member
from ottla.app.queues.writes import QueueWriter
from ottla.core.errors import OttlaError

_WRITES_PER_LOOP_STEP_MAX: Final = 100
"""How many writes start in one step of the loop."""
_UNCONFIRMED_ACCEPTS_MAX: Final = 50_000
_FAILURE_HISTORIES_MAX: Final = 50_000
ADMISSION_SECONDS: Final = 0.02
"""How often a waiting task checks whether calls may start, which other threads can change."""


class DeliveryLimitError(OttlaError):
    """The error in the dead letter of a record that no process could finish."""


class QueueContext:
    """The state that all deliveries of a listener share."""

    def __init__(self, listener: Listener, services: Services) -> None:
        self.listener = listener
        self.services = services
        self.caller = Caller(listener, services)
        self.writer = QueueWriter(listener, services)
        self.workers = asyncio.Semaphore(listener.workers)
        self.threads = ThreadPoolExecutor(listener.workers, "ottla-worker")
        self.crash_suspect_lock = asyncio.Lock()
        """This lock is held during the calls for records that may crash the process."""
        self.unconfirmed: OrderedDict[object, None] = OrderedDict()
        """The finished records whose acceptance the broker has not confirmed.

        If the broker delivers such a record again, it is accepted without a call.
        """
        # `Admission` decides whether calls may start, and has a circuit breaker for each handler.
        self.admission = services.admission or Admission(listener, services.observers)
        self.calls = 0
        """The number of calls in progress."""
        # For each failed record, the attempt that this process expects next, and its failures.
        self._histories: OrderedDict[object, tuple[int, FailureHistory]] = OrderedDict()

    def admits(self, now: float) -> bool:
        """Whether a call of any handler may start."""
        admission = self.admission
        return admission.admits(now) and any(breaker.admits(now) for breaker in admission.breakers)

    def failure_history_of(self, job: Job) -> FailureHistory:
        """Return the failure history of a record.

        Other processes may have made some of the record's attempts.
        """
        progress = job.progress
        key = job.original.topic(), progress.partition, progress.offset
        attempt, history = self._histories.pop(key, (0, FailureHistory()))
        if attempt != progress.attempt:
            # Rebuild the count from the copy. Attempts that failed in an outage are *excused*.
            history.counted = max(0, progress.attempt - 1 - progress.excused)
        self._histories[key] = progress.attempt + 1, history
        if len(self._histories) > _FAILURE_HISTORIES_MAX:
            self._histories.popitem(last=False)
        return history


class Delivery:
    """Handles the records of one poll. Use this object only on the event loop."""

    def __init__(self, context: QueueContext, member: Member, jobs: list[Job]) -> None:
        self._context = context
        self._member = member
        self._jobs = jobs
        self._limits = member.group.limits
        self._loop = asyncio.get_running_loop()
        self._arrived_at = self._loop.time()
        self._arrived_timestamp_ms = 1000 * time.time()
        self._is_closing = False
        self._waits: set[asyncio.Timeout] = set()
        self._active_work: dict[Work, Job] = {}
        self._finished: list[Job] = []
        self._accept_lock = asyncio.Lock()

    @property
    def is_overdue(self) -> bool:
        """Whether the acquisition locks of the records have expired, or are about to."""
        return self._loop.time() > self._arrived_at + 0.8 * self._limits.lock_seconds

    def hanging(self) -> str | None:
        """Describe the oldest call that makes no progress. Any thread may call this method."""
        for work, job in self._active_work.copy().items():
            if problem := self._context.caller.hanging(work, job.original, time.monotonic()):
                return problem
        return None

    def close(self) -> None:
        """Start no further call, and postpone all waiting records, even those awaiting a schema."""
        self._is_closing = True
        for work in self._active_work:
            work.is_revoked = True
        for wait in self._waits:
            if not wait.expired():
                wait.reschedule(0)

    async def run(self) -> None:
        """Handle the records, and return when all are accepted."""
        timer = self._loop.call_later(self._limits.lock_seconds / 4, self.close)
        try:
            jobs = await self._finish_jobs_without_call()
            # From this delivery count on, a record is suspected of crashing the process.
            suspect_delivery_count = max(2, self._limits.dead_letter_delivery_count - 2)
            if any(job.delivery_count >= suspect_delivery_count for job in jobs):
                await self._run_crash_suspects(jobs)
            else:
                await self._dispatch(jobs)
        finally:
            timer.cancel()

    async def _finish_jobs_without_call(self) -> list[Job]:
        """Finish the jobs that need no call, and return the others."""
        skipped, failed, runnable = [], [], []
        start_offsets = self._context.services.start_offsets
        for job in self._jobs:
            if self._context.unconfirmed and job.identity in self._context.unconfirmed:
                del self._context.unconfirmed[job.identity]
                skipped.append(job)
            # In a test, the records of earlier tests are skipped.
            elif start_offsets is not None and job.is_from_earlier_test(start_offsets):
                skipped.append(job)
            elif (
                # `fault` is the error of a record whose headers cannot be read.
                job.fault is not None
                or job.delivery_count >= self._limits.dead_letter_delivery_count
            ):
                failed.append(job)
            else:
                runnable.append(job)
        await self._accept(skipped)
        await self._write_and_accept(failed, self._dead_letter_job)
        return runnable

    async def _run_crash_suspects(self, jobs: list[Job]) -> None:
        """Keep a record that crashes the process from using up the deliveries of other records.

        A crash raises the delivery count of all unaccepted records of a poll, so a high count makes
        all of them suspects. Suspects run one at a time, and each is accepted before the next
        starts. After another crash, the guilty record is thus the first of the next delivery. On
        the last delivery before the dead letter, only that first record runs. The others are
        postponed, since a copy starts with a new delivery count.
        """
        if self._context.crash_suspect_lock.locked():
            await self._postpone_to_retry_topic(jobs)
            return
        async with self._context.crash_suspect_lock:
            is_last_delivery = any(
                job.delivery_count + 1 >= self._limits.dead_letter_delivery_count for job in jobs
            )
            run_count = 1 if is_last_delivery else _WRITES_PER_LOOP_STEP_MAX
            await self._postpone_to_retry_topic(jobs[run_count:])
            for job in jobs[:run_count]:
                await self._dispatch([job])

    async def _dispatch(self, jobs: list[Job]) -> None:
        """Start calls for the jobs as they become ready, and postpone those that cannot start in
        time.
        """
        # Records with fewer attempts go first, so that a record that always fails is not chosen for
        # every probe.
        waiting = deque(sorted(jobs, key=lambda job: (self._ready_at(job), job.progress.attempt)))
        async with asyncio.TaskGroup() as tasks:
            while waiting and await self._wait_until_ready(waiting[0]):
                if not _is_due(waiting[0]):
                    tasks.create_task(self._postpone_to_retry_topic([waiting.popleft()]))
                elif await self._reserve_worker(waiting[0]):
                    self._start_call(self._pop_batch(waiting), tasks)
                else:
                    break
            await self._postpone_to_retry_topic(list(waiting))

    def _start_call(self, jobs: list[Job], tasks: asyncio.TaskGroup) -> None:
        """Start a call on the reserved worker, or postpone the record during an outage."""
        context, now = self._context, time.monotonic()
        handler = (
            context.caller.handler_of(jobs[0].original) if context.admission.has_outage else None
        )
        if handler is not None and not (breaker := context.admission.breakers[handler]).admits(now):
            context.workers.release()
            # With equal delays, the same record would be chosen for every probe.
            delay = min(1 + now - breaker.opened_at, PROBE_SECONDS_MAX) * random.uniform(0.5, 1)
            jobs[0].progress.due_timestamp_ms = int(1000 * (time.time() + delay))
            tasks.create_task(self._postpone_to_retry_topic(jobs))
            return
        context.admission.on_start(handler, len(jobs), now)
        context.calls += 1
        call = tasks.create_task(self._call(jobs))
        call.add_done_callback(self._release_worker)
        tasks.create_task(self._handle_call_result(jobs, call, now))

    def _ready_at(self, job: Job) -> float:
        """Return the loop time at which a job is ready.

        The times in a copy come from the clock of the process that wrote it, which may be wrong. So
        the wait is limited to `hold_seconds` on the local clock.
        """
        if not job.progress.due_timestamp_ms:
            return self._arrived_at
        wait_ms = job.ready_timestamp_ms(self._limits) - self._arrived_timestamp_ms
        return self._arrived_at + min(max(0.0, wait_ms / 1000 + 0.005), self._limits.hold_seconds)

    async def _wait_until_ready(self, job: Job) -> bool:
        """Wait until the job is ready. Returns False if the delivery is closing."""
        if not self._is_closing and (ready_at := self._ready_at(job)) > self._loop.time():
            async with self._interruptible_wait(ready_at):
                await self._loop.create_future()
        return not self._is_closing

    async def _reserve_worker(self, job: Job) -> bool:
        """Acquire a worker for the job. Returns False if no call may start in time."""
        context = self._context
        async with self._interruptible_wait(
            self._ready_at(job) + self._limits.worker_wait_seconds_max
        ):
            while not (self._is_closing or context.admission.is_halted):
                await context.workers.acquire()
                if context.admits(time.monotonic()):
                    return True
                context.workers.release()
                await asyncio.sleep(ADMISSION_SECONDS)
        return False

    def _release_worker(self, _: object) -> None:
        self._context.calls -= 1
        self._context.workers.release()

    @contextlib.asynccontextmanager
    async def _interruptible_wait(self, deadline: float) -> AsyncIterator[None]:
        """Leave the block at the deadline, or at `close`."""
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout_at(deadline) as wait:
                self._waits.add(wait)
                try:
                    yield
                finally:
                    self._waits.remove(wait)

    def _pop_batch(self, waiting: deque[Job]) -> list[Job]:
        """Remove and return the jobs for one call. A probe has only one job."""
        batch = [waiting.popleft()]
        is_probe = self._context.admission.has_outage
        while (
            waiting
            and not is_probe
            and len(batch) < (self._context.listener.batch or 1)
            and waiting[0].shares_batch_with(batch[0])
            and _is_due(waiting[0])
        ):
            batch.append(waiting.popleft())
        return batch

    async def _call(self, jobs: list[Job]) -> Work:
        """Call the handler. The returned `Work` has the call's outputs, or its error."""
        context = self._context
        work = Work([job.original for job in jobs], jobs[0].progress.attempt)
        work.is_revoked = self._is_closing
        self._active_work[work] = jobs[0]
        if context.caller.is_async:
            await context.caller.call_async(work)
        else:
            await self._loop.run_in_executor(
                context.threads, copy_context().run, context.caller.call_blocking, work
            )
        del self._active_work[work]
        if isinstance(work.error, SystemExit):
            context.admission.halt()
        return work

    async def _handle_call_result(
        self, jobs: list[Job], call: Awaitable[Work], started_at: float
    ) -> None:
        work = await call
        if work.error is None and not self._context.listener.dispatches:
            # The listener has only one handler, whose index is 0.
            work.succeeded.add(0)
        self._context.admission.on_end(work.succeeded, started_at, time.monotonic())
        if work.error is None:
            await self._handle_success(jobs, work)
        elif isinstance(work.error, SchemaPending | SystemExit):
            await self._postpone_to_retry_topic(jobs)
        elif len(jobs) > 1:
            # A batch has failed. Run its records one by one, to find the bad one.
            for job in jobs:
                job.progress.is_alone = True
            await self._dispatch(jobs)
        else:
            await self._handle_failure(jobs[0], work.error, started_at)

    async def _handle_success(self, jobs: list[Job], work: Work) -> None:
        """Write the handler's outputs, and accept the jobs.

        A job whose output is refused becomes a dead letter.
        """
        context = self._context
        for observer in context.services.observers:
            observer.handled(context.listener, len(jobs), work.seconds)
        jobs_by_record_id = {id(job.original): job for job in jobs}
        for outputs in batched(work.outputs, _WRITES_PER_LOOP_STEP_MAX):
            refusals = await asyncio.gather(*map(context.writer.answer, outputs))
            for output, refusal in zip(outputs, refusals, strict=True):
                if refusal is not None:
                    for record_id in jobs_by_record_id.keys() & set(map(id, sources_of(output))):
                        await context.writer.dead_letter(jobs_by_record_id.pop(record_id), refusal)
        await self._accept(jobs)

    async def _handle_failure(self, job: Job, error: BaseException, started_at: float) -> None:
        """Write a dead letter or a copy for the next attempt, and accept the job."""
        context = self._context
        history = context.failure_history_of(job)
        handler = context.caller.handler_of(job.original) or 0
        delay = context.admission.on_failure(
            handler, history, history, error, started_at, time.monotonic()
        )
        # The result is a retry delay, None for a dead letter, or the breaker if other calls must
        # first show who is to blame. An infinite delay means that an outage caused the failure.
        if isinstance(delay, Breaker):
            delay = None if await self._is_record_at_fault(history, delay) else math.inf
        if delay is None:
            await context.writer.dead_letter(job, error)
        else:
            report_failure(context.listener, context.services, job.original, error, delay)
            job.progress.excused = job.progress.attempt - history.counted
            job.progress.attempt += 1
            job.progress.is_alone = True
            due = time.time() + (0.0 if delay == math.inf else delay)
            job.progress.due_timestamp_ms = int(1000 * due) + 1
            await context.writer.copy(job)
        await self._accept([job])

    async def _is_record_at_fault(self, history: FailureHistory, breaker: Breaker) -> bool:
        """Return whether the record is to blame for the failure of its last attempt.

        This waits for other calls to show whether the downstream service works.
        """
        async with self._interruptible_wait(
            self._loop.time() + self._limits.worker_wait_seconds_max
        ):
            while breaker.is_at_fault(history) is None:
                await asyncio.sleep(ADMISSION_SECONDS)
                if not self._context.calls:
                    break
        return breaker.is_at_fault(history) is not False

    async def _dead_letter_job(self, job: Job) -> None:
        error = job.fault or DeliveryLimitError(
            f"{job.delivery_count - 1} deliveries ended without a result: the process died, or "
            f"needed longer than the lock of {self._limits.lock_seconds:g} s"
        )
        await self._context.writer.dead_letter(job, error)

    async def _postpone_to_retry_topic(self, jobs: list[Job]) -> None:
        await self._write_and_accept(jobs, self._context.writer.copy)

    async def _write_and_accept(
        self, jobs: list[Job], write: Callable[[Job], Awaitable[None]]
    ) -> None:
        for part in batched(jobs, _WRITES_PER_LOOP_STEP_MAX):
            await asyncio.gather(*map(write, part))
            await self._accept(part)

    async def _accept(self, jobs: Sequence[Job]) -> None:
        """Accept the jobs' records.

        Jobs that finish during one request to the broker share the next request.
        """
        unconfirmed = self._context.unconfirmed
        self._finished += jobs
        async with self._accept_lock:
            finished, self._finished = self._finished, []
            for job in await self._member.accept(finished) if finished else ():
                unconfirmed[job.identity] = None
                if len(unconfirmed) > _UNCONFIRMED_ACCEPTS_MAX:
                    unconfirmed.popitem(last=False)


def _is_due(job: Job) -> bool:
    """Return whether the job's retry delay has passed."""
    return job.progress.due_timestamp_ms <= 1000 * time.time()
