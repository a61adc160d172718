"""Spreads long work over several turns of the event loop, so that it delays nobody for long.

`for_each` serves background tasks. Requests use `Work`, which calls ordinary code in a
greenlet. That code calls `pause`, or iterates over `paced(items)`, wherever other tasks may run. A
pause is like an await: shared state may change during it. Outside `Work`, both do
nothing, so the same function serves small requests at full speed.

Work that has just started shares one slice of each turn, and work that has paused shares another.
The length of a turn therefore does not grow with the number of large requests.
"""

from __future__ import annotations

import asyncio
import contextvars
import gc
import heapq
import threading
import time
from collections import deque
from collections.abc import Awaitable, Callable, Coroutine, Generator, Iterable, Iterator
from typing import TYPE_CHECKING, Any, Final, Generic, TypeVar, cast

from ottla.core.clock import Clock

if TYPE_CHECKING:
    from greenlet import greenlet

T = TypeVar("T")

TURN_MS: Final = 2
"""The length of a slice. Work lets other tasks run after this long."""
ITEMS_PER_TURN: Final = 250
"""`for_each` also ends a slice after this many items. Virtual time ends none."""
FREE_STEPS: Final = 64
"""Work pauses only after this many steps, so that a busy loop never delays a small request."""
RESUMED_MAX: Final = 4
"""How many pieces of short work, and of long work, continue in one turn."""
SHORT_MS: Final = 20
"""Work is short until it has had this much time. Short work takes turns with all other short work.
Long work waits until fewer than RESUMED_MAX others have begun, which limits its memory."""
_IDLE_MAX: Final = 8
_SORTED_AT_ONCE: Final = 4_000
GC_THRESHOLDS: Final = (10_000, 0, 10)
"""Of a node. Waiting requests have about 20 objects each. Python's own thresholds would visit them
again and again, for 4 % of the CPU time with 1,000 busy connections (tests/benchmark/costs.py)."""
_PAUSED_GC_THRESHOLDS: Final = (2_500, 0, 1_200)
"""While work is paused. Its objects survive, so a young collection of the usual size would take
10 ms. A full collection would visit all of them, although they are freed when the work ends."""
_PAUSED_GC_SECONDS: Final = 2.0
"""They apply this long after the last pause, since work also waits for the controller."""


async def for_each(items: Iterable[T], work: Callable[[T], object]) -> None:
    """Call `work` with each item, and let other tasks run after each slice.

    The items are those of the moment of the call: `work` must expect that one is out of date.
    """
    now = _timer(asyncio.get_running_loop())
    ends = now() + TURN_MS / 1000
    for number, item in enumerate([*items], 1):
        work(item)
        if number % ITEMS_PER_TURN == 0 or now() >= ends:
            await asyncio.sleep(0)
            ends = now() + TURN_MS / 1000


def pause(steps: int = 1) -> None:
    """Let other tasks run if the slice is over. `steps` counts the items since the last call."""
    work = _thread.work
    if work is not None:
        work.step(steps)


def paced(items: Iterable[T]) -> Iterable[T]:
    """The items, with a `pause` before each. Copy a collection first if other tasks change it.

    An empty collection pauses once, so only the innermost of nested loops needs `paced`.
    """
    work = _thread.work
    return items if work is None else _paced(items, work)


def paced_sorted(items: Iterable[str]) -> Iterable[str]:
    """The items of the moment of the call in order, with pauses."""
    copied = [*items]
    if _thread.work is None or len(copied) <= _SORTED_AT_ONCE:
        return paced(sorted(copied))
    runs = []
    for first in range(0, len(copied), _SORTED_AT_ONCE):
        runs.append(sorted(copied[first : first + _SORTED_AT_ONCE]))
        pause(_SORTED_AT_ONCE)
    return paced(heapq.merge(*runs))


def check_after_pauses(check: Callable[[set[T]], None], item: T) -> None:
    """After each later pause of the current work, call `check` with the items given for it.

    It raises an exception, which ends the work, if a fact that the work relies on has changed.
    """
    if _thread.work is not None:
        _thread.work.checks.setdefault(check, set()).add(item)


def current_work() -> Work[Any] | None:
    """The work that runs at this moment."""
    return _thread.work


async def run_coroutine(coroutine: Coroutine[Any, Any, T]) -> T:
    """The result of `coroutine`, which may both pause and await."""
    return await Work(lambda: _drive(coroutine))


class Work(Generic[T]):
    """A function that runs in slices. Await it once, for its result.

    `advance` runs the first slice without a task. A cancellation is raised at the function's pause.
    """

    __slots__ = (
        "_ends",
        "_function",
        "_granted_ms",
        "_greenlet",
        "_has_begun",
        "_outcome",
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
        self._has_begun = False  # as long work
        self._turns: _Turns | None = None
        self._ends: float | None = None
        """The end of the current slice. None: the work shares the slice of new work."""
        self.checks: dict[Callable[[set[Any]], None], set[Any]] = {}
        self.used_seconds = 0.0
        """For how long the work has occupied the loop."""

    def step(self, steps: int) -> None:
        self._steps += steps
        if self._steps > FREE_STEPS:
            turns = self._turns = self._turns or _turns()
            if turns.now() >= (self._ends or turns.end_for_new_work()) and _thread.work is self:
                is_long = self._granted_ms >= SHORT_MS
                slice_ms = self.wait(turns.next_slice(is_long, has_begun=self._has_begun))
                self._ends = turns.now() + slice_ms / 1000
                self._granted_ms += slice_ms
                self._has_begun = is_long

    def wait(self, awaitable: Awaitable[Any]) -> Any:
        """`await`, from inside the function."""
        self._ends = None
        result = cast(Any, self._greenlet).parent.switch(awaitable)
        for check, items in self.checks.items():
            check(items)
        return result

    def advance(self) -> bool:
        """Run the first slice. Return whether the function has ended."""
        worker = self._greenlet = _thread.idle.pop() if _thread.idle else _new_worker()
        worker.gr_context = contextvars.copy_context()
        self._enter(worker.switch, None)
        return self._outcome is not None

    def result(self) -> T:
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
        worker = cast(Any, self._greenlet)
        outer, _thread.work = _thread.work, self
        worker.parent = worker.getcurrent()
        begun = time.perf_counter()
        try:
            worker.awaited = switch(argument)
        finally:
            _thread.work = outer
            self.used_seconds += time.perf_counter() - begun
        if self._outcome is not None and len(_thread.idle) < _IDLE_MAX:
            _thread.idle.append(worker)

    def call(self) -> None:
        try:
            self._outcome = self._function(), None
        except BaseException as error:
            self._outcome = None, error
        del self._function


class SharedTurns:
    """Lets tasks that wake together share TURN_MS of each turn."""

    def __init__(self) -> None:
        self._ends_ms: int | None = None

    async def wait(self, clock: Clock) -> None:
        """Return in the first turn that has time left. This is usually the current one."""
        while self._ends_ms is not None and clock.now_ms() >= self._ends_ms:  # noqa: ASYNC110
            await asyncio.sleep(0)
        if self._ends_ms is None:
            self._ends_ms = clock.now_ms() + TURN_MS
            asyncio.get_running_loop().call_soon(self._end_turn)

    def _end_turn(self) -> None:
        self._ends_ms = None


class _Turns:
    """Divides the turns of one event loop among its work."""

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self.loop = loop
        self.now = _timer(loop)
        self._new_work_ends: float | None = None
        self._short: deque[asyncio.Future[float]] = deque()
        self._long: deque[asyncio.Future[float]] = deque()
        self._is_scheduled = False
        self._usual_collections: asyncio.TimerHandle | None = None

    def end_for_new_work(self) -> float:
        if self._new_work_ends is None:
            self._new_work_ends = self.now() + TURN_MS / 1000
            self.loop.call_soon(setattr, self, "_new_work_ends", None)
        return self._new_work_ends

    def next_slice(self, is_long: bool, *, has_begun: bool) -> asyncio.Future[float]:
        """Completes when work may continue, with the length of its slice in milliseconds."""
        future: asyncio.Future[float] = self.loop.create_future()
        if has_begun:
            self._long.appendleft(future)
        else:
            (self._long if is_long else self._short).append(future)
        if not self._is_scheduled:
            self._is_scheduled = True
            if self._usual_collections is not None:
                self._usual_collections.cancel()
            gc.set_threshold(*_PAUSED_GC_THRESHOLDS)
            self.loop.call_soon(self._resume)
        return future

    def _resume(self) -> None:
        queues = [queue for queue in (self._short, self._long) if queue]
        if not queues:
            self._is_scheduled = False
            self._usual_collections = self.loop.call_later(
                _PAUSED_GC_SECONDS, gc.set_threshold, *GC_THRESHOLDS
            )
            return
        for queue in queues:
            count = min(len(queue), RESUMED_MAX)
            for _ in range(count):
                if not (future := queue.popleft()).done():
                    future.set_result(TURN_MS / len(queues) / count)
        self.loop.call_soon(self._resume)  # after the tasks that have just been woken


class _Thread(threading.local):
    work: Work[Any] | None = None
    """The work that runs at this moment."""
    turns: _Turns | None = None

    def __init__(self) -> None:
        self.idle: list[greenlet] = []
        """Greenlets for the next work. A new one costs two system calls."""


_thread = _Thread()


def _turns() -> _Turns:
    loop = asyncio.get_running_loop()
    if _thread.turns is None or _thread.turns.loop is not loop:
        _thread.turns = _Turns(loop)
    return _thread.turns


def _timer(loop: asyncio.AbstractEventLoop) -> Callable[[], float]:
    """The time of asyncio's own loops is exact, or virtual. uvloop's stands still in a turn."""
    return loop.time if isinstance(loop, asyncio.BaseEventLoop) else time.perf_counter


def _new_worker() -> greenlet:
    from greenlet import greenlet

    def serve(_: None) -> None:
        while True:
            cast(Any, _thread.work).call()
            cast(Any, greenlet.getcurrent()).parent.switch(None)

    return greenlet(serve)


def _paced(items: Iterable[T], work: Work[Any]) -> Iterator[T]:
    step = work.step
    if not items:
        step(1)
    for item in items:
        step(1)
        yield item


class _Yielded:
    """Passes what a coroutine has yielded on to its task."""

    def __init__(self, value: Any) -> None:
        self._value = value

    def __await__(self) -> Generator[Any, None, None]:
        yield self._value


def _drive(coroutine: Coroutine[Any, Any, T]) -> T:
    work = cast(Work[T], _thread.work)
    try:
        yielded = coroutine.send(None)
        while True:
            try:
                work.wait(_Yielded(yielded))
            except BaseException as error:
                yielded = coroutine.throw(error)
            else:
                yielded = coroutine.send(None)
    except StopIteration as end:
        return cast(T, end.value)
