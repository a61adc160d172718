"""The send loop and the periodic timer that both ends of a replication stream use.

A *stream* is the connection on which a leader pushes batches to a follower. Each end has a
*session*, which builds the messages but does no I/O.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence
from typing import NoReturn, TypeAlias

from broker.replication.stream.frames import Buffer
from broker.replication.stream.transport import ReplicaStream

NextMessage: TypeAlias = Callable[[], Sequence[Buffer] | None]

_TIMER_TOLERANCE_MS = 2
"""A timer of uvloop may fire this early."""


class Sender:
    """Writes the messages of a LeaderSession or FollowerSession to its stream, in order.

    A session calls `wake` whenever it has something to send. That includes data that did not fit
    into the message that it is building.

    The sender writes in a callback, since waking a task costs more than a small write. If the write
    would block, the `run` task completes the write, and no new message is built until then.
    """

    __slots__ = ("_is_due", "_loop", "_next_message", "_stream", "_timer", "_unsent")

    def __init__(self, stream: ReplicaStream) -> None:
        self._next_message: NextMessage = lambda: None
        self._stream = stream
        self._loop = asyncio.get_running_loop()
        self._is_due = True  # keeps `wake` from scheduling a send before `run` starts
        self._timer: asyncio.TimerHandle | None = None
        self._unsent: asyncio.Future[Sequence[Buffer]] = self._loop.create_future()
        """The future through which `_flush` hands `run` a message whose write would block. While
        `run` writes that message, the future is done and `_flush` sends nothing."""

    def wake(self) -> None:
        """Send at the end of this turn of the event loop, so that all its data shares one
        message."""
        if not self._is_due:
            self._is_due = True
            self._loop.call_soon(self._flush)

    def wake_within(self, delay_ms: int) -> None:
        """Call `wake` after `delay_ms`, or earlier if such a call is already planned."""
        if self._timer is None:
            self._timer = self._loop.call_later(delay_ms / 1000, self._on_timer)

    def _on_timer(self) -> None:
        self._timer = None
        self.wake()

    def _flush(self) -> None:
        try:
            while self._is_due and not self._unsent.done():
                self._is_due = False
                if (parts := self._next_message()) and not self._stream.try_write(parts):
                    self._unsent.set_result(parts)
        except Exception as error:
            self._unsent.set_exception(error)

    async def run(self, next_message: NextMessage) -> NoReturn:
        """Send what `next_message` returns, until cancelled. Raises StreamClosed, or any error from
        `next_message`."""
        self._next_message = next_message
        while True:
            self._flush()
            await self._stream.write(*await self._unsent)
            self._unsent = self._loop.create_future()


async def run_ticks(tick: Callable[[], int], period_ms: int) -> None:
    """Call `tick` until it raises or the task is cancelled. `tick` returns the next period in ms.

    Each call comes when the clock reaches a multiple of the period, so streams with the same period
    share one wake-up of the event loop. A timer costs a fraction of a task that sleeps.
    """
    loop = asyncio.get_running_loop()
    failed: asyncio.Future[None] = loop.create_future()
    timer: asyncio.TimerHandle

    def plan(period_ms: int) -> asyncio.TimerHandle:
        delay_ms = (
            period_ms - (loop.time() * 1000 + _TIMER_TOLERANCE_MS) % period_ms + _TIMER_TOLERANCE_MS
        )
        return loop.call_later(delay_ms / 1000, on_timer)

    def on_timer() -> None:
        nonlocal timer
        try:
            if not failed.cancelled():
                timer = plan(tick())
        except Exception as error:
            failed.set_exception(error)

    timer = plan(period_ms)
    try:
        await failed
    finally:
        timer.cancel()
