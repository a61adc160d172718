"""The send loop and the periodic timer that both ends of a replication stream use."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence
from typing import NoReturn, TypeAlias

from broker.replication.stream.frames import Buffer
from broker.replication.stream.transport import ReplicaStream

NextMessage: TypeAlias = Callable[[], Sequence[Buffer] | None]

_EARLY_MS = 2
"""A timer of uvloop may fire this early."""


class Sender:
    """Writes the messages of a LeaderSession or FollowerSession to its stream, in order.

    `flush` writes directly, since waking a task costs more than a small write. If the write would
    block, the `run` task completes the write, and no new message is built until then.
    """

    __slots__ = ("_is_due", "_loop", "_next_message", "_stream", "_unsent")

    def __init__(self, stream: ReplicaStream) -> None:
        self._next_message: NextMessage = lambda: None
        self._stream = stream
        self._loop = asyncio.get_running_loop()
        self._is_due = False
        self._unsent: asyncio.Future[Sequence[Buffer]] | None = None
        """The future through which `flush` hands `run` a message whose write would block. While
        `run` writes that message, the future is done and `flush` sends nothing."""

    def wake(self) -> None:
        """Schedule a send for the end of this event loop turn, so that more data can be batched."""
        if not self._is_due:
            self._is_due = True
            self._loop.call_soon(self._flush_if_due)

    def _flush_if_due(self) -> None:
        if self._is_due:
            self.flush()

    def flush(self) -> None:
        """Send pending messages now. If sending fails, `run` raises the error, not this method."""
        unsent = self._unsent
        if unsent is None or unsent.done():
            return
        self._is_due = False
        try:
            while (parts := self._next_message()) is not None:
                if not self._stream.try_write(parts):
                    unsent.set_result(parts)
                    return
        except Exception as error:
            unsent.set_exception(error)

    async def run(self, next_message: NextMessage) -> NoReturn:
        """Send what `next_message` returns, until cancelled. Raises StreamClosed, or any error from
        `next_message`."""
        self._next_message = next_message
        while True:
            self._unsent = self._loop.create_future()
            self.flush()
            await self._stream.write(*await self._unsent)


async def next_tick(period_ms: int) -> None:
    """Sleep until the clock reaches the next multiple of `period_ms`.

    Streams with the same period then share one wake-up of the event loop.
    """
    now_ms = asyncio.get_running_loop().time() * 1000
    await asyncio.sleep((period_ms - (now_ms + _EARLY_MS) % period_ms + _EARLY_MS) / 1000)
