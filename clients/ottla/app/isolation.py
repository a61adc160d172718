"""Runs the calls of async handlers in tasks of their own, apart from the workers.

A handler may set context variables, cancel its task, or leave the task's cancellation count raised.
None of that affects the worker. A task for each record would cost more than the rest of the call,
so calls share a task until a call makes such a change.

A *handler* is the user's function for a record, and a *worker* is a long-lived task that calls it
for one record after another.
"""

from __future__ import annotations

import asyncio
from collections.abc import Coroutine
from contextvars import Context
from typing import Any


async def run_in_own_task(calls: Coroutine[Any, Any, None], context: Context) -> None:
    """Run `calls` in a new task with this context.

    If the caller is cancelled, this function cancels the calls, waits for them, and raises
    CancelledError.
    """
    task = asyncio.Task(calls, loop=asyncio.get_running_loop(), context=context, eager_start=True)
    try:
        await task
    except asyncio.CancelledError:
        if not task.done():
            raise
    if (worker := asyncio.current_task()) is not None and worker.cancelling():
        raise asyncio.CancelledError
