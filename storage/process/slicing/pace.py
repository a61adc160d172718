"""Lets a caller choose whether a function pauses: never, in slices, or by giving up.

Code on record batches runs in appends, in requests and in threads. Only its caller knows whether
other tasks may run in the middle, so it receives a `Pace` and does not call `pause`.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from concurrent.futures import Executor
from typing import Final, TypeVar

from storage.process.slicing.work import pause, wait

T = TypeVar("T")

BRIEF_STEPS_MAX: Final = 512
"""The most steps of brief work. A step is a record or a header, and takes about a microsecond."""


class TooLong(Exception):
    """Work that had to be brief would take long. The caller must start it again, in slices."""


class Pace:
    """Decides whether long work pauses. This base class never pauses, and uses no other thread."""

    def step(self, count: int) -> None:
        """Report `count` steps."""

    def in_thread(self, threads: Executor, function: Callable[[], T]) -> T:
        """Call a slow function that releases the GIL for most of its time."""
        return function()


class BriefPace(Pace):
    """A `Pace` that raises TooLong instead of taking long. Each attempt needs a new object."""

    def __init__(self) -> None:
        self._steps = 0

    def step(self, count: int) -> None:
        self._steps += count
        if self._steps > BRIEF_STEPS_MAX:
            raise TooLong

    def in_thread(self, threads: Executor, function: Callable[[], T]) -> T:
        raise TooLong


class _SlicedPace(Pace):
    """A `Pace` that lets other tasks run between steps. Use it only inside a `Work`."""

    def step(self, count: int) -> None:
        pause(count)

    def in_thread(self, threads: Executor, function: Callable[[], T]) -> T:
        return wait(asyncio.get_running_loop().run_in_executor(threads, function))


AT_ONCE: Final = Pace()
SLICED: Final[Pace] = _SlicedPace()
