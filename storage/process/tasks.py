"""Helpers for asyncio: periodic calls, tasks in a closing TaskGroup, and exception groups."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine, Iterator
from contextlib import contextmanager
from typing import Any, TypeVar

T = TypeVar("T")


@contextmanager
def unwrap_single_error() -> Iterator[None]:
    """Replace an exception group that has only one exception with that exception.

    Use this around a TaskGroup.
    """
    try:
        yield
    except BaseExceptionGroup as group:
        # If a failed task was also awaited inside the group, the group contains its error twice.
        errors = list({id(error): error for error in _leaf_exceptions(group)}.values())
        if len(errors) == 1:
            raise errors[0] from None
        raise


def _leaf_exceptions(group: BaseExceptionGroup[BaseException]) -> Iterator[BaseException]:
    for error in group.exceptions:
        if isinstance(error, BaseExceptionGroup):
            yield from _leaf_exceptions(error)
        else:
            yield error


def start_in_group(
    group: asyncio.TaskGroup | None, work: Coroutine[Any, Any, T]
) -> asyncio.Task[T] | None:
    """Start `work` in `group`. If the group accepts no more tasks, close `work` and return None.

    A group raises RuntimeError as soon as one of its tasks has failed or the group was cancelled.
    At that moment the group's owner still refers to the group, so a check for None is not enough.
    """
    if group is not None:
        try:
            return group.create_task(work)
        except RuntimeError:
            pass
    work.close()
    return None


async def repeat(seconds: float, tick: Callable[[], None]) -> None:
    """Call `tick` every `seconds`, until it raises or the task is cancelled.

    Use this for frequent ticks: a timer costs a fraction of a task that sleeps and wakes up.
    """
    loop = asyncio.get_running_loop()
    failed = loop.create_future()
    timer: asyncio.TimerHandle

    def on_timer() -> None:
        nonlocal timer
        if failed.cancelled():
            return
        try:
            tick()
        except Exception as error:
            failed.set_exception(error)
        else:
            timer = loop.call_later(seconds, on_timer)

    timer = loop.call_later(seconds, on_timer)
    try:
        await failed
    finally:
        timer.cancel()
