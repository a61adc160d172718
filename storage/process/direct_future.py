"""A future that calls its callback at once, instead of in the event loop's next iteration."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Any


class DirectFuture[T](asyncio.Future[T]):
    """Calls `on_done` from `finish`, `fail` and `cancel`. It can also be awaited like any future.

    `on_done` runs in the middle of its caller's work, so it must not raise, and must not start
    other work. `set_result` and `set_exception` do not call it.
    """

    __slots__ = ("on_done",)
    on_done: Callable[[asyncio.Future[T]], object] | None
    """The callback for the end of the future.

    The code that creates the future must set this to None. The class has no `__init__` that does
    it, because that would cost each request two more calls.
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
        # Clear the callback, whose owner refers to this future. With that reference cycle, each
        # request would be freed only by the garbage collector.
        on_done, self.on_done = self.on_done, None
        if on_done is not None:
            on_done(self)
