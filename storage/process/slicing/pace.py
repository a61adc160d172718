"""Lets the caller of a long computation choose how it shares the event loop.

Code that processes record batches is called in appends, in request handlers and in threads. Only
its caller knows whether other tasks may run in the middle of it. Such code therefore receives a
`Pace`, and reports its progress to it. There are three kinds:

- `NEVER_PAUSING_PACE` runs the computation to its end without interruption.
- `PAUSING_PACE` *pauses* it about every 2 ms, so that other tasks of the event loop run. This works
  only inside a `Work` (work.py), which runs synchronous code that can be suspended.
- `BriefPace` aborts it with `WorkTooLong` as soon as it turns out to be long. The caller can then
  start it again with `PAUSING_PACE`.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from concurrent.futures import Executor
from typing import Final

from storage.process.slicing.work import pause, wait

BRIEF_PACE_STEPS_MAX: Final = 512
"""The most steps that a `BriefPace` allows.

A step is the processing of one record or header, and takes about a microsecond.
"""


class WorkTooLong(Exception):
    """A computation that had to be brief would take long.

    The caller must restart it with `PAUSING_PACE`.
    """


class Pace:
    """Decides whether long work pauses. This base class never pauses, and uses no other thread."""

    def step(self, count: int) -> None:
        """Report that `count` more steps were done.

        A subclass may pause or raise WorkTooLong here.
        """

    def in_thread[T](self, threads: Executor, function: Callable[[], T]) -> T:
        """Call a slow function that releases the GIL for most of its time.

        This base class calls it directly. `PAUSING_PACE` runs it in `threads`, and `BriefPace`
        raises WorkTooLong.
        """
        return function()


class BriefPace(Pace):
    """A `Pace` that raises WorkTooLong instead of taking long. Each attempt needs a new object."""

    def __init__(self) -> None:
        self._steps = 0

    def step(self, count: int) -> None:
        self._steps += count
        if self._steps > BRIEF_PACE_STEPS_MAX:
            raise WorkTooLong

    def in_thread[T](self, threads: Executor, function: Callable[[], T]) -> T:
        raise WorkTooLong


class _SlicedPace(Pace):
    """A `Pace` that lets other tasks run between steps. Use it only inside a `Work`."""

    def step(self, count: int) -> None:
        pause(count)

    def in_thread[T](self, threads: Executor, function: Callable[[], T]) -> T:
        return wait(asyncio.get_running_loop().run_in_executor(threads, function))


NEVER_PAUSING_PACE: Final = Pace()
PAUSING_PACE: Final[Pace] = _SlicedPace()
