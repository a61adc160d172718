"""The pause of a client that exceeds a quota (KIP-219)."""

from __future__ import annotations

import asyncio
from collections.abc import Callable


class ThrottlePause:
    """The pause of one connection. `on_end` is called when it ends."""

    __slots__ = ("_loop", "_on_end", "_paused_s", "_timer", "_until_s", "is_on")

    def __init__(self, loop: asyncio.AbstractEventLoop, on_end: Callable[[], None]) -> None:
        self._loop = loop
        self._on_end = on_end
        self._until_s = 0.0  # in the loop's time
        self._paused_s = 0.0  # until `_until_s`, less what `take_paused_ms` has returned
        self._timer: asyncio.TimerHandle | None = None
        self.is_on = False

    def extend(self, throttle_ms: int) -> None:
        """Pause for `throttle_ms` from now on, unless the current pause lasts longer."""
        now_s = self._loop.time()
        until_s = max(self._until_s, now_s + throttle_ms / 1000)
        self._paused_s += until_s - max(self._until_s, now_s)
        self._until_s = until_s
        if not self.is_on:
            self.is_on = True
            self._timer = self._loop.call_at(self._until_s, self._maybe_end)

    def take_paused_ms(self) -> float:
        """Return how long the connection was paused since the last call."""
        if not self._paused_s:
            return 0.0
        remaining_s = max(self._until_s - self._loop.time(), 0.0)
        elapsed_s, self._paused_s = self._paused_s - remaining_s, remaining_s
        return max(elapsed_s, 0.0) * 1000

    def cancel(self) -> None:
        if self._timer is not None:
            self._timer.cancel()

    def _maybe_end(self) -> None:
        self._timer = None
        if self._loop.time() < self._until_s:  # it was extended
            self._timer = self._loop.call_at(self._until_s, self._maybe_end)
        else:
            self.is_on = False
            self._on_end()
