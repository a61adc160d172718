"""Helpers that split a long loop into slices, with a visible `await` or `yield` between them.

A *slice* lasts about TURN_MS, and other tasks run after it. A *turn* is one iteration of the event
loop. For code that must pause deep inside ordinary functions, see work.py.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Generator, Iterable
from typing import Final, TypeAlias, TypeVar

from storage.process.slicing.turns import TURN_MS, precise_timer

T = TypeVar("T")
Steps: TypeAlias = Generator[None, None, T]
"""A generator that yields after about TURN_MS of work. Small work never yields."""

ITEMS_PER_TURN: Final = 250
"""`for_each_in_slices` also ends a slice after this many items.

In tests with a simulated clock, time does not advance during a slice, so the time limit would never
end it.
"""


async def for_each_in_slices[T](items: Iterable[T], work: Callable[[T], object]) -> None:
    """Call `work` with each item, and let other tasks run after each slice.

    The items are copied at the call, so `work` must expect an item to be out of date.
    """
    now = precise_timer(asyncio.get_running_loop())
    slice_end = now() + TURN_MS / 1000
    for number, item in enumerate([*items], 1):
        work(item)
        if number % ITEMS_PER_TURN == 0 or now() >= slice_end:
            await asyncio.sleep(0)
            slice_end = now() + TURN_MS / 1000


def run_steps_without_pausing[T](steps: Steps[T]) -> T:
    """Run all steps at once, and return their result."""
    while True:
        try:
            next(steps)
        except StopIteration as end:
            result: T = end.value
            return result


async def run_one_step_per_loop_turn[T](steps: Steps[T]) -> T:
    """Run one step in each turn of the event loop, and return the result."""
    while True:
        try:
            next(steps)
        except StopIteration as end:
            result: T = end.value
            return result
        await asyncio.sleep(0)


def steps_for_each[T](
    items: Iterable[T], work: Callable[[T], object], per_step: int
) -> Steps[None]:
    """Call `work` with each item, and yield after every `per_step` items.

    `items` must not change until the last step.
    """
    for number, item in enumerate(items):
        if number and not number % per_step:
            yield
        work(item)
