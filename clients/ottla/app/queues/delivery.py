"""Calls the handlers for the records of one poll of a share group, and accepts the records.

Each record must be finished or postponed before its acquisition lock expires.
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
from typing import Final

from ottla.app.admission import Admission
from ottla.app.calls import Caller, Work
from ottla.app.codecs import SchemaPending
from ottla.app.failures import report_failure
from ottla.app.interfaces import Services
from ottla.app.listener import Listener
from ottla.app.outages import PROBE_SECONDS_MAX, Breaker, Case
from ottla.app.outputs import sources_of
from ottla.app.queues.jobs import Job
from ottla.app.queues.member import Member
from ottla.app.queues.writes import Writes
from ottla.core.errors import OttlaError

_WRITES_MAX: Final = 100
"""How many writes start in one step of the loop."""
_UNCONFIRMED_MAX: Final = 50_000
_CASES_MAX: Final = 50_000
ADMISSION_SECONDS: Final = 0.02
"""How often a waiting task checks whether calls may start, which other threads can change."""


class DeliveryLimitError(OttlaError):
    """The error in the dead letter of a record that no process could finish."""


class Workplace:
    """The state that all deliveries of a listener share."""

    def __init__(self, listener: Listener, services: Services) -> None:
        self.listener = listener
        self.services = services
        self.caller = Caller(listener, services)
        self.writes = Writes(listener, services)
        self.workers = asyncio.Semaphore(listener.workers)
        self.threads = ThreadPoolExecutor(listener.workers, "ottla-worker")
        self.trial = asyncio.Lock()
        """This lock is held during the calls for records that may crash the process."""
        self.unconfirmed: OrderedDict[object, None] = OrderedDict()
        """Finished records that the broker may deliver again."""
        self.admission = services.admission or Admission(listener, services.observers)
        self.calls = 0
        """The number of calls in progress."""
        self._cases: OrderedDict[object, tuple[int, Case]] = OrderedDict()

    def admits(self, now: float) -> bool:
        """Whether a call of any handler may start."""
        admission = self.admission
        return admission.admits(now) and any(breaker.admits(now) for breaker in admission.breakers)

    def case_of(self, job: Job) -> Case:
        """Return the failure history of a record.

        Other processes may have made some of the record's attempts.
        """
        progress = job.progress
        key = job.original.topic(), progress.partition, progress.offset
        attempt, case = self._cases.pop(key, (0, Case()))
        if attempt != progress.attempt:
            case.counted = max(0, progress.attempt - 1 - progress.excused)
        self._cases[key] = progress.attempt + 1, case
        if len(self._cases) > _CASES_MAX:
            self._cases.popitem(last=False)
        return case


class Delivery:
    """Handles the records of one poll. Use this object only on the event loop."""

    def __init__(self, place: Workplace, member: Member, jobs: list[Job]) -> None:
        self._place = place
        self._member = member
        self._jobs = jobs
        self._limits = member.group.limits
        self._loop = asyncio.get_running_loop()
        self._arrived_at = self._loop.time()
        self._arrived_timestamp_ms = 1000 * time.time()
        self._is_closing = False
        self._waits: set[asyncio.Timeout] = set()
        self._works: dict[Work, Job] = {}
        self._finished: list[Job] = []
        self._accepting = asyncio.Lock()

    @property
    def is_overdue(self) -> bool:
        """Whether the acquisition locks of the records have expired, or are about to."""
        return self._loop.time() > self._arrived_at + 0.8 * self._limits.lock_seconds

    def hanging(self) -> str | None:
        """Describe the oldest call if it has lasted too long. Any thread may call this method."""
        for work, job in self._works.copy().items():
            return self._place.caller.hanging(work, job.original, time.monotonic())
        return None

    def close(self) -> None:
        """Start no further call, and postpone all waiting records, even those awaiting a schema."""
        self._is_closing = True
        for work in self._works:
            work.is_revoked = True
        for wait in self._waits:
            if not wait.expired():
                wait.reschedule(0)

    async def run(self) -> None:
        """Handle the records, and return when all are accepted."""
        timer = self._loop.call_later(self._limits.lock_seconds / 4, self.close)
        try:
            jobs = await self._sort_out()
            suspect_count = max(2, self._limits.spent_count - 2)
            if any(job.delivery_count >= suspect_count for job in jobs):
                await self._try_suspects(jobs)
            else:
                await self._dispatch(jobs)
        finally:
            timer.cancel()

    async def _sort_out(self) -> list[Job]:
        """Finish the jobs that need no call, and return the others."""
        skipped, failed, runnable = [], [], []
        starts = self._place.services.start_offsets
        for job in self._jobs:
            if self._place.unconfirmed and job.identity in self._place.unconfirmed:
                del self._place.unconfirmed[job.identity]
                skipped.append(job)
            elif starts is not None and job.is_before(starts):
                skipped.append(job)
            elif job.fault is not None or job.delivery_count >= self._limits.spent_count:
                failed.append(job)
            else:
                runnable.append(job)
        await self._accept(skipped)
        await self._finish(failed, self._give_up)
        return runnable

    async def _try_suspects(self, jobs: list[Job]) -> None:
        """Keep a record that crashes the process from using up the deliveries of other records.

        Suspect records run one at a time, so the crashing record is the first of its next delivery.
        Before the last attempt, the other records are postponed, since a copy has a new delivery
        count.
        """
        if self._place.trial.locked():
            await self._postpone(jobs)
            return
        async with self._place.trial:
            is_last = any(job.delivery_count + 1 >= self._limits.spent_count for job in jobs)
            tried = 1 if is_last else _WRITES_MAX
            await self._postpone(jobs[tried:])
            for job in jobs[:tried]:
                await self._dispatch([job])

    async def _dispatch(self, jobs: list[Job]) -> None:
        # A record that always fails must not be chosen for every probe.
        waiting = deque(sorted(jobs, key=lambda job: (self._ready_at(job), job.progress.attempt)))
        async with asyncio.TaskGroup() as tasks:
            while waiting and await self._wait_until_ready(waiting[0]):
                if not _is_due(waiting[0]):
                    tasks.create_task(self._postpone([waiting.popleft()]))
                elif await self._reserve_worker(waiting[0]):
                    self._start(self._take_batch(waiting), tasks)
                else:
                    break
            await self._postpone(list(waiting))

    def _start(self, jobs: list[Job], tasks: asyncio.TaskGroup) -> None:
        """Start a call on the reserved worker, or postpone the record during an outage."""
        place, now = self._place, time.monotonic()
        handler = place.caller.handler_of(jobs[0].original) if place.admission.has_outage else None
        if handler is not None and not (breaker := place.admission.breakers[handler]).admits(now):
            place.workers.release()
            # With equal delays, the same record would be chosen for every probe.
            delay = min(1 + now - breaker.opened_at, PROBE_SECONDS_MAX) * random.uniform(0.5, 1)
            jobs[0].progress.due_timestamp_ms = int(1000 * (time.time() + delay))
            tasks.create_task(self._postpone(jobs))
            return
        place.admission.on_start(handler, len(jobs), now)
        place.calls += 1
        call = tasks.create_task(self._call(jobs))
        call.add_done_callback(self._release_worker)
        tasks.create_task(self._conclude(jobs, call, now))

    def _ready_at(self, job: Job) -> float:
        """Return the loop time at which a job is ready.

        The wait has its own bound, since the clock of the process that wrote a copy may differ.
        """
        if not job.progress.due_timestamp_ms:
            return self._arrived_at
        wait_ms = job.ready_timestamp_ms(self._limits) - self._arrived_timestamp_ms
        return self._arrived_at + min(max(0.0, wait_ms / 1000 + 0.005), self._limits.hold_seconds)

    async def _wait_until_ready(self, job: Job) -> bool:
        if not self._is_closing and (ready_at := self._ready_at(job)) > self._loop.time():
            async with self._until(ready_at):
                await self._loop.create_future()
        return not self._is_closing

    async def _reserve_worker(self, job: Job) -> bool:
        place = self._place
        async with self._until(self._ready_at(job) + self._limits.start_seconds):
            while not (self._is_closing or place.admission.is_halted):
                await place.workers.acquire()
                if place.admits(time.monotonic()):
                    return True
                place.workers.release()
                await asyncio.sleep(ADMISSION_SECONDS)
        return False

    def _release_worker(self, _: object) -> None:
        self._place.calls -= 1
        self._place.workers.release()

    @contextlib.asynccontextmanager
    async def _until(self, deadline: float) -> AsyncIterator[None]:
        """Leave the block at the deadline, or at `close`."""
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout_at(deadline) as wait:
                self._waits.add(wait)
                try:
                    yield
                finally:
                    self._waits.remove(wait)

    def _take_batch(self, waiting: deque[Job]) -> list[Job]:
        batch = [waiting.popleft()]
        is_probe = self._place.admission.has_outage
        while (
            waiting
            and not is_probe
            and len(batch) < (self._place.listener.batch or 1)
            and waiting[0].shares_batch_with(batch[0])
            and _is_due(waiting[0])
        ):
            batch.append(waiting.popleft())
        return batch

    async def _call(self, jobs: list[Job]) -> Work:
        place = self._place
        work = Work([job.original for job in jobs], jobs[0].progress.attempt)
        work.is_revoked = self._is_closing
        self._works[work] = jobs[0]
        if place.caller.is_async:
            await place.caller.call_async(work)
        else:
            await self._loop.run_in_executor(
                place.threads, copy_context().run, place.caller.call_blocking, work
            )
        del self._works[work]
        if isinstance(work.error, SystemExit):
            place.admission.halt()
        return work

    async def _conclude(self, jobs: list[Job], call: Awaitable[Work], started_at: float) -> None:
        work = await call
        if work.error is None and not self._place.listener.dispatches:
            work.succeeded.add(0)
        self._place.admission.on_end(work.succeeded, started_at, time.monotonic())
        if work.error is None:
            await self._succeed(jobs, work)
        elif isinstance(work.error, SchemaPending | SystemExit):
            await self._postpone(jobs)
        elif len(jobs) > 1:
            for job in jobs:
                job.progress.is_alone = True
            await self._dispatch(jobs)
        else:
            await self._fail(jobs[0], work.error, started_at)

    async def _succeed(self, jobs: list[Job], work: Work) -> None:
        place = self._place
        for observer in place.services.observers:
            observer.handled(place.listener, len(jobs), work.seconds)
        unrefused = {id(job.original): job for job in jobs}
        for start in range(0, len(work.outputs), _WRITES_MAX):
            outputs = work.outputs[start : start + _WRITES_MAX]
            refusals = await asyncio.gather(*map(place.writes.answer, outputs))
            for output, refusal in zip(outputs, refusals, strict=True):
                if refusal is not None:
                    for key in unrefused.keys() & set(map(id, sources_of(output))):
                        await place.writes.dead_letter(unrefused.pop(key), refusal)
        await self._accept(jobs)

    async def _fail(self, job: Job, error: BaseException, started_at: float) -> None:
        place = self._place
        case = place.case_of(job)
        handler = place.caller.handler_of(job.original) or 0
        delay = place.admission.on_failure(handler, case, case, error, started_at, time.monotonic())
        if isinstance(delay, Breaker):
            delay = None if await self._is_at_fault(case, delay) else math.inf
        if delay is None:
            await place.writes.dead_letter(job, error)
        else:
            report_failure(place.listener, place.services, job.original, error, delay)
            job.progress.excused = job.progress.attempt - case.counted
            job.progress.attempt += 1
            job.progress.is_alone = True
            due = time.time() + (0.0 if delay == math.inf else delay)
            job.progress.due_timestamp_ms = int(1000 * due) + 1
            await place.writes.copy(job)
        await self._accept([job])

    async def _is_at_fault(self, case: Case, breaker: Breaker) -> bool:
        """Return whether the record is to blame for the failure of its last attempt.

        This waits for other calls to show whether the downstream service works.
        """
        async with self._until(self._loop.time() + self._limits.start_seconds):
            while breaker.is_at_fault(case) is None:
                await asyncio.sleep(ADMISSION_SECONDS)
                if not self._place.calls:
                    break
        return breaker.is_at_fault(case) is not False

    async def _give_up(self, job: Job) -> None:
        error = job.fault or DeliveryLimitError(
            f"{job.delivery_count - 1} deliveries ended without a result: the process died, or "
            f"needed longer than the lock of {self._limits.lock_seconds:g} s"
        )
        await self._place.writes.dead_letter(job, error)

    async def _postpone(self, jobs: list[Job]) -> None:
        await self._finish(jobs, self._place.writes.copy)

    async def _finish(self, jobs: list[Job], write: Callable[[Job], Awaitable[None]]) -> None:
        for start in range(0, len(jobs), _WRITES_MAX):
            part = jobs[start : start + _WRITES_MAX]
            await asyncio.gather(*map(write, part))
            await self._accept(part)

    async def _accept(self, jobs: Sequence[Job]) -> None:
        """Accept the jobs' records.

        Jobs that finish during one request to the broker share the next request.
        """
        unconfirmed = self._place.unconfirmed
        self._finished += jobs
        async with self._accepting:
            finished, self._finished = self._finished, []
            for job in await self._member.accept(finished) if finished else ():
                unconfirmed[job.identity] = None
                if len(unconfirmed) > _UNCONFIRMED_MAX:
                    unconfirmed.popitem(last=False)


def _is_due(job: Job) -> bool:
    return job.progress.due_timestamp_ms <= 1000 * time.time()
