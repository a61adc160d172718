"""Runs the threads of storage one at a time, in an order that the test chooses.

Each job of a worker or an executor gets a real thread, which runs only while the test waits for it.
A job returns control when it ends, when it waits for a lock, and at the chosen *step*. The steps of
a job are its start, each operation on the disk, each acquisition of a lock, and its end. With
`traces_lines`, each line of storage/ is a step too.
"""

import asyncio
import contextlib
import os
import sys
import threading
from collections import deque
from functools import cache
from queue import SimpleQueue
from types import SimpleNamespace
from unittest.mock import patch

import storage
from tests.support.waiting import SECONDS_MAX

_STORAGE_FOLDER = os.path.dirname(storage.__file__)
LOOP = "loop"
"""The name of the event loop's thread."""


class Job:
    def __init__(self, work, done):
        self.done = done
        self.blocker = None
        self.has_ended = False
        self.error = None
        self.has_thread = False
        self._work = work
        self._turn, self._return = SimpleQueue(), SimpleQueue()

    def run(self):
        try:
            self._work()
        except BaseException as error:
            self.error = error
        self.has_ended = True
        self._return.put(None)

    def proceed(self):
        """Run the job in its thread, until it returns control."""
        if self.has_thread:
            self._turn.put(None)
        else:
            self.has_thread = True
            threading.Thread(target=self.run, daemon=True).start()
        self._return.get(timeout=SECONDS_MAX)

    def return_control(self):
        self._return.put(None)
        self._turn.get()


class Lock:
    """A lock whose waiting thread returns control."""

    def __init__(self, threads, *, is_reentrant):
        self._threads = threads
        self._is_reentrant = is_reentrant
        self._owner = None
        self._depth = 0

    def locked(self):
        return self._depth > 0

    def acquire(self, blocking=True):
        self._threads.step("lock")
        thread = threading.current_thread()
        while self.locked() and not (self._is_reentrant and self._owner is thread):
            if not blocking:
                return False
            self._threads.wait_for(self)
        self._owner, self._depth = thread, self._depth + 1
        return True

    def release(self, *_):
        self._depth -= 1

    __enter__, __exit__ = acquire, release


class Threads:
    """The jobs of all threads, by the thread's name."""

    def __init__(self, *, traces_lines=False):
        self.steps = []
        """The name of the thread and the description of each step since `pause`."""
        self.paused = None
        self.has_paused = False
        self._traces_lines = traces_lines
        self._pauses_at = None
        self._queues = {}
        self._current = None
        self._current_name = LOOP
        self._is_loop_traced = False

    # What storage uses

    def worker(self, name):
        queue = self._queues.setdefault((name, len(self._queues)), deque())

        def start(work, done):
            queue.append(Job(lambda: self._run_steps(work), done))

        return SimpleNamespace(start=start, close=lambda: None)

    def new_loop(self):
        loop = asyncio.SelectorEventLoop()
        workers = {}

        def run_in_executor(executor, function, *arguments):
            if executor is None:
                worker = self.worker("pool")
            elif (worker := workers.get(executor)) is None:
                worker = workers[executor] = self.worker(executor._thread_name_prefix)
            future, outcome = loop.create_future(), []

            def work():
                try:
                    outcome.extend((future.set_result, function(*arguments)))
                except Exception as error:
                    outcome.extend((future.set_exception, error))

            worker.start(work, lambda: future.done() or outcome[0](outcome[1]))
            return future

        loop.run_in_executor = run_in_executor
        loop.now = 0.0
        loop.time = lambda: loop.now
        return loop

    @contextlib.contextmanager
    def replacing_locks(self):
        """Give the objects of storage that are created meanwhile this class's locks."""
        locks = SimpleNamespace(
            Lock=lambda: Lock(self, is_reentrant=False),
            RLock=lambda: Lock(self, is_reentrant=True),
        )
        with contextlib.ExitStack() as stack:
            for module in _modules_with_locks():
                if "Lock" in vars(module):
                    stack.enter_context(patch.object(module, "Lock", locks.Lock))
                    continue
                replacement = SimpleNamespace(**vars(threading) | vars(locks))
                stack.enter_context(patch.object(module, "threading", replacement))
                if "_lock" in vars(module):
                    stack.enter_context(patch.object(module, "_lock", locks.Lock()))
            yield

    def step(self, description):
        """Note a step of the running thread, and pause there if it is the chosen one."""
        is_loop = self._current is None
        if self._pauses_at is None or (is_loop and not self._is_loop_traced):
            return
        self.steps.append((self._current_name, description))
        if self._pauses_at(self.steps):
            self._pauses_at, self.has_paused = None, True
            if is_loop:
                self._run_jobs()
            else:
                self.paused = self._current
                self.paused.return_control()

    def wait_for(self, lock):
        if (job := self._current) is None:  # the event loop waits, so the paused job continues
            self.paused = None
            assert self._run_jobs() or not lock.locked(), "a deadlock"
        else:
            job.blocker = lock
            job.return_control()
            job.blocker = None

    # What the test uses

    def pause(self, is_chosen):
        """Pause the first step for which `is_chosen(steps)` is true."""
        self.steps, self._pauses_at = [], is_chosen

    def resume(self):
        self.paused = self._pauses_at = None

    @contextlib.contextmanager
    def tracing_loop(self):
        """Make the event loop's lines steps. At the chosen one, all jobs run that can."""
        self._is_loop_traced, previous = True, sys.gettrace()
        sys.settrace(self._trace)
        try:
            yield
        finally:
            sys.settrace(previous)
            self._is_loop_traced = False

    async def run(self):
        """Run the event loop and all jobs, until each has ended, is paused or waits for a lock."""
        loop = asyncio.get_running_loop()
        while True:
            await asyncio.sleep(0)
            if not (loop._ready or self._run_jobs() | self._report_ended_jobs()):
                break
        assert self.paused or not any(self._queues.values()), "a deadlock"

    def _run_jobs(self):
        has_run = False
        for (name, _), queue in [*self._queues.items()]:
            job = queue[0] if queue else None
            if job is None or job is self.paused or job.has_ended:
                continue
            if job.blocker is None or not job.blocker.locked():
                self._current, self._current_name, has_run = job, name, True
                if self._may_interrupt_a_job():
                    job.proceed()
                else:
                    job.run()  # faster
                self._current, self._current_name = None, LOOP
        return has_run

    def _may_interrupt_a_job(self):
        jobs = [queue[0] for queue in self._queues.values() if queue]
        is_any_waiting = any(job.has_thread and not job.has_ended for job in jobs)
        return is_any_waiting or self._pauses_at is not None or self._is_loop_traced

    def _report_ended_jobs(self):
        ended = [queue.popleft() for queue in self._queues.values() if queue and queue[0].has_ended]
        for job in ended:
            if job.error is not None:
                raise job.error
            job.done()
        return bool(ended)

    def _run_steps(self, work):
        self.step("start")
        if self._traces_lines and self._pauses_at is not None:
            sys.settrace(self._trace)  # ends with the job's thread
        work()
        self.step("end")

    def _trace(self, frame, event, _):
        code = frame.f_code
        if self._pauses_at is None or not code.co_filename.startswith(_STORAGE_FOLDER):
            return None
        if event == "line":
            self.step(f"{code.co_qualname}:{frame.f_lineno}")
        return self._trace


@cache
def _modules_with_locks():
    return [
        module
        for name, module in sys.modules.items()
        if name.startswith("storage.")
        and not name.startswith("storage.process")
        and {"threading", "Lock"} & vars(module).keys()
    ]
