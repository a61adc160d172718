"""Starts and stops all listeners and outbox relays of an app together.

A *runner* runs one listener, which calls a user's handler for each record, or one *relay*, which
publishes the events of a database's outbox table.
"""

from __future__ import annotations

import asyncio
import threading
import time
from collections.abc import Callable, Coroutine, Iterable, Iterator
from concurrent.futures import Future
from contextlib import contextmanager, suppress
from contextvars import Context, ContextVar
from typing import Any

from ottla.app.interfaces import Runner
from ottla.app.stalls import FROZEN_SECONDS, STALL_SECONDS, NeedsRestart

_current_runners: ContextVar[Runners | None] = ContextVar("ottla_runners", default=None)


class Runners:
    """The runners of an app from one start to its stop.

    Create this object on the event loop. The stop has a task of its own, so a handler can request
    the stop.
    """

    def __init__(self) -> None:
        self.loop = asyncio.get_running_loop()
        self.listeners: list[tuple[str, Runner]] = []
        self.others: list[tuple[str, Runner]] = []
        """The runners that are not listeners.

        These are the outbox relays. They stop after the listeners, so that they can still publish
        the events of the last calls.
        """
        self.has_started = False
        self.is_stopping = False
        self.stopped: Future[bool] = Future()
        """Completes at the end of the stop, with whether all calls ended and were committed."""
        self.stopped.set_running_or_notify_cancel()  # a waiter that is cancelled cannot cancel it
        self._lock = threading.RLock()
        self._start_tasks: list[asyncio.Task[None]] = []
        self._stop_task: asyncio.Task[Any] | None = None
        self._tasks: set[asyncio.Task[None]] = set()
        self._record_loop_heartbeat()

    def _record_loop_heartbeat(self) -> None:
        """Note each second that the loop runs, so that `problems` can detect a blocked loop."""
        self._loop_ran_at = time.monotonic()
        if not self.is_stopping:
            self.loop.call_later(1.0, self._record_loop_heartbeat)

    @contextmanager
    def marking_handler_tasks(self) -> Iterator[None]:
        """Mark the tasks that begin in this block, so that `is_inside_handler` is True in their
        calls.
        """
        token = _current_runners.set(self)
        try:
            yield
        finally:
            _current_runners.reset(token)

    @property
    def is_inside_handler(self) -> bool:
        """Whether the caller is a handler, or a task that a handler has created."""
        return _current_runners.get() is self

    async def start(self) -> None:
        """Start all runners. A stop during the start ends the start without an error."""
        if self.is_stopping:
            return
        with self.marking_handler_tasks():
            runners = (*self.listeners, *self.others)
            self._start_tasks = [asyncio.create_task(runner.start()) for _, runner in runners]
        for error in await asyncio.gather(*self._start_tasks, return_exceptions=True):
            if error is not None and not self.is_stopping:
                raise error
        self.has_started = True

    def begin_stop(self, timeout: float) -> bool:
        """Begin the stop.

        Returns False if it has already begun. Any thread may call this method.
        """
        with self._lock:
            if self.is_stopping:
                return False
            self.is_stopping = True
        if not self.loop.is_running():  # the loop ended without a stop
            self.loop = asyncio._get_running_loop() or self.loop
        self.spawn(lambda: self._stop(timeout))
        return True

    async def wait(self) -> bool:
        """Wait for the end of the stop, and return whether it was clean."""
        return await asyncio.wrap_future(self.stopped)

    async def abort(self) -> None:
        """Cancel the stop's wait for the calls in progress."""
        task = self._stop_task
        if task is not None and self.loop is asyncio.get_running_loop() and task.cancel():
            await asyncio.wait([task])

    def spawn(self, function: Callable[[], Coroutine[Any, Any, None]]) -> None:
        """Run a task on the loop, outside the caller's context. Any thread may call it."""

        def create() -> None:
            task = asyncio.create_task(function())
            self._tasks.add(task)
            task.add_done_callback(self._tasks.discard)

        with suppress(RuntimeError):  # the thread of an abandoned call can outlive the loop
            self.loop.call_soon_threadsafe(create, context=Context())

    def problems(self) -> list[str]:
        """Return the problems of the runners and of the loop. A problem can be a `NeedsRestart`."""
        runners = (*self.listeners, *self.others)
        # `type(text)` preserves `NeedsRestart`, the subclass of str for problems that a restart
        # solves.
        problems = [
            type(text)(f"{name}: {text}") for name, runner in runners if (text := runner.problem())
        ]
        if (seconds := time.monotonic() - self._loop_ran_at) > STALL_SECONDS:
            text = (
                f"the event loop has been blocked for {seconds:.0f} s; use 'def' for blocking code"
            )
            problems.append(NeedsRestart(text) if seconds > FROZEN_SECONDS else text)
        return problems

    async def _stop(self, timeout: float) -> None:
        self._stop_task = asyncio.current_task()
        try:
            if starting := [task for task in self._start_tasks if task.cancel()]:
                await asyncio.wait(starting)
            try:
                is_clean = await _stop_all(self.listeners, timeout)
            finally:
                are_others_clean = await _stop_all(self.others, timeout)
            self.stopped.set_result(is_clean and are_others_clean)
        except Exception as error:
            self.stopped.set_exception(error)
        finally:
            if not self.stopped.done():
                self.stopped.set_result(False)


async def _stop_all(runners: Iterable[tuple[str, Runner]], timeout: float) -> bool:
    return all(await asyncio.gather(*(runner.stop(timeout) for _, runner in runners)))
