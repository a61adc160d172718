"""A future whose result reaches its waiter without another turn of the event loop."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Any, TypeVar

T = TypeVar("T")


class DirectFuture(asyncio.Future[T]):
    """Calls `on_done` from `finish`, `fail` and `cancel`. It can also be awaited like any future.

    `on_done` runs in the middle of its caller's work, so it must not raise, and must not start
    other work. `set_result` and `set_exception` do not call it.
    """

    __slots__ = ("on_done",)
    on_done: Callable[[asyncio.Future[T]], object] | None
    """The callback for the end of the future. The code that creates the future sets it to None.

    A constructor in Python would cost each request two calls.
    """

    def finish(self, result: T) -> None:
        """Set the result and call `on_done`. Does nothing if the future is cancelled."""
        if not self.done():
            self.set_result(result)
            self._call_on_done()

    def fail(self, error: Exception) -> None:
        """Set the exception and call `on_done`. Does nothing if the future is cancelled."""
        if not self.done():
            self.set_exception(error)
            self._call_on_done()

    def cancel(self, msg: Any = None) -> bool:
        is_cancelled = super().cancel(msg)
        if is_cancelled:
            self._call_on_done()
        return is_cancelled

    def _call_on_done(self) -> None:
        # The waiter refers to this future. In a cycle, each request would wait for the collector.
        on_done, self.on_done = self.on_done, None
        if on_done is not None:
            on_done(self)
