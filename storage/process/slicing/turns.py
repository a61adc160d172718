"""Schedules long computations on the event loop, so that they do not delay small requests.

A *turn* is one iteration of the event loop. *Work* is a computation that runs in *slices* of at
most TURN_MS, and pauses between them (work.py). In each turn, all newly started work shares one
slice, and all work that resumes after a pause shares another. The length of a turn therefore does
not grow with the number of large requests.
"""

from __future__ import annotations

import asyncio
import time
from collections import deque
from collections.abc import Callable
from typing import Final

from ottla.core.clock import Clock

TURN_MS: Final = 2
"""The length of a slice. Work lets other tasks run after this long."""
RESUMED_SLICE_MS_MIN: Final = 0.25
"""The shortest slice for work that has paused.

The slice of such work is as long as the time that all other tasks took in the last turn, but at
least this long and at most TURN_MS. The slice is kept short on a quiet loop because a small request
needs about ten turns on three brokers, and each of those turns is delayed by one slice.
"""
RESUMED_PER_TURN_MAX: Final = 4
"""How many short computations, and how many long ones, are resumed in one turn."""
SHORT_WORK_THRESHOLD_MS: Final = 20
"""Work is *short* until it has been granted this much time, and *long* afterwards.

Short work is resumed round-robin. At most RESUMED_PER_TURN_MAX long computations proceed at a time,
and the others wait until one ends. That limits the memory that they use.
"""

on_paused_work: Callable[[bool], None] | None = None
"""Called with True when work begins to wait for a slice, and with False when none waits."""


class SharedLoopTimeBudget:
    """Limits a group of tasks that wake together to a total of TURN_MS in each turn."""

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


class TimeSliceScheduler:
    """Divides the turns of one event loop among its work."""

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self.loop = loop
        self.now = precise_timer(loop)
        self._new_work_ends: float | None = None
        self._short_work: deque[asyncio.Future[float]] = deque()
        self._long_work: deque[asyncio.Future[float]] = deque()
        self._is_scheduled = False
        self._cpu_clock = self.now if isinstance(loop, asyncio.BaseEventLoop) else time.thread_time
        """A clock that excludes the time in which other processes use the core."""
        self._slice_ends = 0.0

    def new_work_deadline(self) -> float:
        """Return the end of the slice that all newly started work shares in this turn."""
        if self._new_work_ends is None:
            self._new_work_ends = self.now() + TURN_MS / 1000
            self.loop.call_soon(setattr, self, "_new_work_ends", None)
        return self._new_work_ends

    def next_slice(self, is_long: bool, *, has_begun: bool) -> asyncio.Future[float]:
        """Return a future that completes when the work may continue.

        `has_begun` means that the work has already run a slice as long work, so it keeps its place
        at the front of the queue. The future's result is the length of the work's slice in
        milliseconds.
        """
        future: asyncio.Future[float] = self.loop.create_future()
        if has_begun:
            self._long_work.appendleft(future)
        else:
            (self._long_work if is_long else self._short_work).append(future)
        if not self._is_scheduled:
            self._is_scheduled = True
            if on_paused_work is not None:
                on_paused_work(True)
            self.loop.call_soon(self._resume)
        return future

    def _resume(self) -> None:
        """Grant this turn's slice to the waiting work, and repeat in each turn while any waits."""
        queues = [queue for queue in (self._short_work, self._long_work) if queue]
        if not queues:
            self._is_scheduled = False
            if on_paused_work is not None:
                on_paused_work(False)
            return
        now = self._cpu_clock()
        others_ms = (now - self._slice_ends) * 1000
        slice_ms = min(max(others_ms, RESUMED_SLICE_MS_MIN), TURN_MS)
        self._slice_ends = now + slice_ms / 1000
        for queue in queues:
            count = min(len(queue), RESUMED_PER_TURN_MAX)
            for _ in range(count):
                if not (future := queue.popleft()).done():
                    future.set_result(slice_ms / len(queues) / count)
        self.loop.call_soon(self._resume)  # after the tasks that have just been woken


def precise_timer(loop: asyncio.AbstractEventLoop) -> Callable[[], float]:
    """Return a clock that advances within a turn of the loop.

    The time of asyncio's own loops is exact, or simulated in tests. uvloop's time does not change
    within a turn.
    """
    return loop.time if isinstance(loop, asyncio.BaseEventLoop) else time.perf_counter
