"""Turns the exception of a handler's coroutine into a result, so that other tasks continue."""

from __future__ import annotations

from collections.abc import Coroutine
from typing import Any


class CapturedException:
    """An exception as a task's result.

    If the task raised it, it would cancel the whole task group.
    """

    __slots__ = ("error",)

    def __init__(self, error: Exception) -> None:
        self.error = error


async def result_or_captured_exception[T](reply: Coroutine[Any, Any, T]) -> T | CapturedException:
    """Return the result of a handler's coroutine, or its exception as a `CapturedException`."""
    try:
        return await reply
    except Exception as error:
        return CapturedException(error)
