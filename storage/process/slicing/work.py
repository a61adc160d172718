"""Runs an ordinary function in a greenlet, so that it can pause at any depth.

A `Work` runs a long synchronous function on the event loop in *slices* of about 2 ms. The function
calls `pause`, or iterates over `paced(items)`. If its slice is used up, it is suspended there and
other tasks run. A *step* is one item that the function has processed.

A pause is like an await: shared state may change during it. Outside `Work`, `pause` and `paced` do
nothing, so the same function serves small requests at full speed.
"""

from __future__ import annotations

import asyncio
import contextvars
import heapq
import threading
import time
from collections.abc import Awaitable, Callable, Coroutine, Generator, Iterable, Iterator
from typing import Any, Final, cast

lazy from greenlet import greenlet

from ottla.core.errors import InvariantError
from storage.process.slicing import guard
from storage.process.slicing.turns import SHORT_WORK_THRESHOLD_MS, TimeSliceScheduler

STEPS_BEFORE_FIRST_PAUSE: Final = 64
"""Work pauses only after this many steps, so that a small request runs to its end even if the event
loop is busy.
"""
_IDLE_GREENLETS_MAX: Final = 8
_detached_tasks: Final[set[asyncio.Task[None]]] = set()  # the loop refers to tasks only weakly
_SORT_RUN_ITEMS: Final = 4_000


def pause(steps: int = 1) -> None:
    """Let other tasks run if the slice is over. `steps` counts the items since the last call."""
    if guard.is_strict:
        guard.may_pause()
    work = _thread_state.work
    if work is not None:
        work.step(steps)


def paced[T](items: Iterable[T]) -> Iterable[T]:
    """Return the items with a `pause` before each.

    Copy a collection first if other tasks change it. An empty collection also calls `pause` once.
    In nested loops, it is therefore enough to use `paced` in the innermost loop, even if that loop
    is often empty.
    """
    if guard.is_strict:
        guard.may_pause()
    work = _thread_state.work
    return items if work is None else _iter_with_pauses(items, work)


def wait[T](awaitable: Awaitable[T]) -> T:
    """Wait for `awaitable` inside a `Work`, and return its result."""
    if _thread_state.work is None or not guard.may_pause():
        raise InvariantError("a function waits where it cannot pause")
    return cast(T, _thread_state.work.wait(awaitable))


def sorted_with_pauses(items: Iterable[str]) -> Iterable[str]:
    """Return a sorted copy of the items, with pauses."""
    copied = [*items]
    if _thread_state.work is None or len(copied) <= _SORT_RUN_ITEMS:
        return paced(sorted(copied))
    runs = []
    for first in range(0, len(copied), _SORT_RUN_ITEMS):
        runs.append(sorted(copied[first : first + _SORT_RUN_ITEMS]))
        pause(_SORT_RUN_ITEMS)
    return paced(heapq.merge(*runs))


def register_check_after_pauses[T](check: Callable[[set[T]], None], item: T) -> None:
    """Register `check` to run after each later pause of the current work.

    `check` receives the set of all items that were registered with it. It must raise an exception
    if a fact that the work relies on has changed during the pause. The exception ends the work.
    """
    if _thread_state.work is not None:
        _thread_state.work.checks.setdefault(check, set()).add(item)


def current_work() -> Work[Any] | None:
    """Return the `Work` that runs at this moment, or None."""
    return _thread_state.work


def start[T](function: Callable[[], T]) -> T | Coroutine[Any, Any, T]:
    """Call a function that may pause.

    Returns its result if it ends without a pause. Otherwise returns a coroutine that runs the rest.
    If the caller already runs inside a `Work`, the function is called directly, and its pauses
    suspend that `Work`.
    """
    if current_work() is not None:
        return function()
    work = Work(function)
    return work.result() if work.advance() else _finish(work)


def detach(function: Callable[[], None]) -> None:
    """Call a function that may pause, from a callback. A task does the rest if it pauses."""
    work = Work(function)
    if work.advance():
        work.result()
    else:
        task = asyncio.create_task(_finish(work))
        _detached_tasks.add(task)
        task.add_done_callback(_detached_tasks.discard)


async def run_coroutine[T](coroutine: Coroutine[Any, Any, T]) -> T:
    """Run `coroutine`, which may both pause and await, and return its result."""
    return await Work(lambda: _drive_coroutine(coroutine))


class Work[T]:
    """A function that runs in slices. Await it once, for its result.

    `advance` runs the first slice without a task. If the awaiting task is cancelled, CancelledError
    is raised inside the function, at the point where it paused.
    """

    __slots__ = (
        "_function",
        "_granted_ms",
        "_greenlet",
        "_has_run_as_long_work",
        "_outcome",
        "_slice_deadline",
        "_steps",
        "_turns",
        "checks",
        "used_seconds",
    )

    def __init__(self, function: Callable[[], T]) -> None:
        self._function = function
        self._greenlet: greenlet | None = None
        self._outcome: tuple[Any, BaseException | None] | None = None
        self._steps = 0
        self._granted_ms = 0.0
        self._has_run_as_long_work = False  # whether it has run a slice as long work (turns.py)
        self._turns: TimeSliceScheduler | None = None
        self._slice_deadline: float | None = None
        """The end of the current slice, or None if the work uses the slice that all newly started
        work shares.
        """
        self.checks: dict[Callable[[set[Any]], None], set[Any]] = {}
        self.used_seconds = 0.0
        """For how long the work has occupied the loop."""

    def step(self, steps: int) -> None:
        """Count `steps`, and pause if the current slice is used up."""
        self._steps += steps
        if self._steps > STEPS_BEFORE_FIRST_PAUSE:
            turns = self._turns = self._turns or _get_turn_scheduler()
            is_over = turns.now() >= (self._slice_deadline or turns.new_work_deadline())
            if is_over and _thread_state.work is self and guard.may_pause():
                is_long = self._granted_ms >= SHORT_WORK_THRESHOLD_MS
                slice_ms = self.wait(
                    turns.next_slice(is_long, has_begun=self._has_run_as_long_work)
                )
                self._slice_deadline = turns.now() + slice_ms / 1000
                self._granted_ms += slice_ms
                self._has_run_as_long_work = is_long

    def wait(self, awaitable: Awaitable[Any]) -> Any:
        """Wait for `awaitable` from inside the work's function, and return its result."""
        self._slice_deadline = None
        result = cast(Any, self._greenlet).parent.switch(awaitable)
        for check, items in self.checks.items():
            check(items)
        return result

    def advance(self) -> bool:
        """Run the first slice. Return whether the function has ended."""
        worker = self._greenlet = (
            _thread_state.idle.pop() if _thread_state.idle else _new_worker_greenlet()
        )
        worker.gr_context = contextvars.copy_context()
        self._enter(worker.switch, None)
        return self._outcome is not None

    def result(self) -> T:
        """Return the result of the ended function, or raise its exception. Call this only once."""
        (value, error), self._outcome = cast(Any, self._outcome), None
        try:
            if error is not None:
                raise error
            return cast(T, value)
        finally:
            error = None  # else its traceback and this frame form a cycle

    def __await__(self) -> Generator[Any, None, T]:
        if self._greenlet is None:
            self.advance()
        worker = cast(Any, self._greenlet)
        while self._outcome is None:
            try:
                value = yield from worker.awaited.__await__()
            except BaseException as error:
                self._enter(worker.throw, error)
            else:
                self._enter(worker.switch, value)
        return self.result()

    def _enter(self, switch: Callable[[Any], Any], argument: Any) -> None:
        """Switch to the work's greenlet, until the function pauses or ends.

        `worker.awaited` is then what the paused function waits for.
        """
        worker = cast(Any, self._greenlet)
        outer, _thread_state.work = _thread_state.work, self
        worker.parent = worker.getcurrent()
        begun = time.perf_counter()
        try:
            worker.awaited = switch(argument)
        finally:
            _thread_state.work = outer
            self.used_seconds += time.perf_counter() - begun
        if self._outcome is not None and len(_thread_state.idle) < _IDLE_GREENLETS_MAX:
            _thread_state.idle.append(worker)

    def call(self) -> None:
        """Run the function in the current greenlet, and store its result or exception."""
        try:
            self._outcome = self._function(), None
        except BaseException as error:
            self._outcome = None, error
        del self._function


class _ThreadState(threading.local):
    work: Work[Any] | None = None
    """The work that runs at this moment."""
    turns: TimeSliceScheduler | None = None

    def __init__(self) -> None:
        self.idle: list[greenlet] = []
        """Greenlets for the next work. A new one costs two system calls."""


_thread_state = _ThreadState()


def _get_turn_scheduler() -> TimeSliceScheduler:
    loop = asyncio.get_running_loop()
    if _thread_state.turns is None or _thread_state.turns.loop is not loop:
        _thread_state.turns = TimeSliceScheduler(loop)
    return _thread_state.turns


def _new_worker_greenlet() -> greenlet:
    def serve(_: None) -> None:
        while True:
            cast(Any, _thread_state.work).call()
            cast(Any, greenlet.getcurrent()).parent.switch(None)

    return greenlet(serve)


def _iter_with_pauses[T](items: Iterable[T], work: Work[Any]) -> Iterator[T]:
    step = work.step
    if not items:
        step(1)
    for item in items:
        step(1)
        yield item


class _ForwardingAwaitable:
    """An awaitable that forwards one value, which a nested coroutine has yielded, to the asyncio
    task.
    """

    def __init__(self, value: Any) -> None:
        self._value = value

    def __await__(self) -> Generator[Any]:
        yield self._value


def _drive_coroutine[T](coroutine: Coroutine[Any, Any, T]) -> T:
    """Run a coroutine inside the current `Work`, and turn each of its awaits into a wait of that
    work.
    """
    work = cast(Work[T], _thread_state.work)
    try:
        yielded = coroutine.send(None)
        while True:
            try:
                work.wait(_ForwardingAwaitable(yielded))
            except BaseException as error:
                yielded = coroutine.throw(error)
            else:
                yielded = coroutine.send(None)
    except StopIteration as end:
        return cast(T, end.value)


async def _finish[T](work: Work[T]) -> T:
    return await work
