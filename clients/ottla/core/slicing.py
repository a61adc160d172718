"""Spreads long work over several turns of the event loop, so that heartbeats are not delayed."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable
from typing import Final, TypeVar

T = TypeVar("T")

ITEMS_PER_TURN: Final = 250


async def for_each(items: Iterable[T], work: Callable[[T], object]) -> None:
    """Call `work` with each item, and let other tasks run after every ITEMS_PER_TURN items.

    The items are those of the moment of the call: `work` must expect that one is out of date.
    """
    for number, item in enumerate([*items], 1):
        work(item)
        if number % ITEMS_PER_TURN == 0:
            await asyncio.sleep(0)
