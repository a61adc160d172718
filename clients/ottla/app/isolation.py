"""Runs the calls of async handlers in tasks of their own, apart from the workers.

A handler may set context variables, cancel its task, or leave the task's cancellation count raised,
as a failing TaskGroup does before Python 3.13. None of that affects the worker. A task for each
record would cost more than the rest of the call, so calls share a task until a call makes such a
change.

A *handler* is the user's function for a record, and a *worker* is a long-lived task that calls it
for one record after another.
"""

from __future__ import annotations

import asyncio
import sys
from collections.abc import Callable, Coroutine
from contextvars import Context
from time import monotonic
from typing import Any


class Tasks:
    """Creates the tasks for all workers of a listener.

    Handlers may occupy the loop for `turn_seconds` at a time.
    """

    def __init__(self, turn_seconds: float) -> None:
        self._slice_seconds = turn_seconds
        self._turn_ends_at: float | None = None

    async def run(self, calls: Callable[[], Coroutine[Any, Any, None]], context: Context) -> None:
        """Run `calls` in a new task with this context.

        If the caller is cancelled, this method cancels the calls, waits for them, and raises
        CancelledError.
        """
        loop = asyncio.get_running_loop()
        if sys.version_info >= (3, 12):
            task = asyncio.Task(calls(), loop=loop, context=context, eager_start=True)
        else:
            task = loop.create_task(self._run_within_time_slice(calls), context=context)
        try:
            await task
        except asyncio.CancelledError:
            if not task.done():
                raise
        if (worker := asyncio.current_task()) is not None and worker.cancelling():
            raise asyncio.CancelledError

    async def _run_within_time_slice(self, calls: Callable[[], Coroutine[Any, Any, None]]) -> None:
        """Run `calls` in a loop iteration that has time left.

        Before Python 3.12 a new task starts only in the next iteration. Without this check, the
        tasks of all workers would run in that one iteration, and together block the loop for too
        long.
        """
        while self._turn_ends_at is not None and monotonic() > self._turn_ends_at:  # noqa: ASYNC110
            await asyncio.sleep(0)
        if self._turn_ends_at is None:
            self._turn_ends_at = monotonic() + self._slice_seconds
            asyncio.get_running_loop().call_soon(self._end_time_slice)
        await calls()

    def _end_time_slice(self) -> None:
        self._turn_ends_at = None
