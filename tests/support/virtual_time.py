"""Runs tests with short timers on a virtual clock, so a slow machine cannot reorder their events.

Time advances only when no task is ready. Such a test can use neither sockets nor threads.
"""

from __future__ import annotations

import asyncio
import functools
from collections.abc import Callable, Coroutine
from typing import Any

from tests.simulation.loop import VirtualLoop


def run_on_virtual_time[T](main: Coroutine[Any, Any, T]) -> T:
    """Like `asyncio.run`."""
    with asyncio.Runner(loop_factory=VirtualLoop) as runner:
        return runner.run(main)


def on_virtual_time(test: Callable[..., Coroutine[Any, Any, None]]) -> Callable[..., None]:
    """Like `in_loop`."""

    @functools.wraps(test)
    def run(*args: Any, **kwargs: Any) -> None:
        run_on_virtual_time(test(*args, **kwargs))

    return run
