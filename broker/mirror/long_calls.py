"""Lets a mirror command outlast its request, since a slow source cluster may delay it indefinitely.

The command's handler runs as a background task. After CALLER_WAIT_SECONDS the caller receives
CallPendingError, and repeats its call to wait for the same task. The task is cancelled when no
caller has waited for ABANDONED_SECONDS_MAX. If the source does not respond at all, the timeouts of
`Source` end the task.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Hashable
from dataclasses import dataclass
from functools import partial
from typing import Final

from broker.mirror.calls import AdminCall, AdminHandler
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.protocol.calls.call import CallPendingError
from ottla.protocol.calls.mirror import STILL_WORKING

CALLER_WAIT_SECONDS: Final = 45.0
ABANDONED_SECONDS_MAX: Final = 10.0
"""How long work continues without a caller."""
RUNNING_CALLS_MAX: Final = 32


@dataclass(slots=True)
class _Call:
    """A running action, the number of its waiting callers, and the timer that cancels it if
    abandoned.
    """

    work: asyncio.Future[object]
    callers: int = 0
    expiry: asyncio.TimerHandle | None = None


class LongCalls:
    """Runs long actions by key, so that a repeated call waits for the same work."""

    def __init__(self) -> None:
        self._calls: dict[Hashable, _Call] = {}

    async def result(self, key: Hashable, begin: Callable[[], Awaitable[object]]) -> object:
        """Begin the work with this key, or join it. Raises its error, or REQUEST_TIMED_OUT."""
        if key not in self._calls:
            if len(self._calls) >= RUNNING_CALLS_MAX:
                raise ProtocolError(ErrorCode.REQUEST_TIMED_OUT, "too many mirror commands run")
            self._calls[key] = _Call(asyncio.ensure_future(begin()))
        call = self._calls[key]
        if call.expiry is not None:
            call.expiry.cancel()
        call.callers += 1
        try:
            await asyncio.wait([call.work], timeout=CALLER_WAIT_SECONDS)
        finally:
            call.callers -= 1
            if call.work.done():
                self._end(key, call)
            elif not call.callers:
                loop = asyncio.get_running_loop()
                call.expiry = loop.call_later(ABANDONED_SECONDS_MAX, self._end, key, call)
        if not call.work.done():
            raise CallPendingError(STILL_WORKING)
        return call.work.result()

    def _end(self, key: Hashable, call: _Call) -> None:
        call.work.cancel()
        if self._calls.get(key) is call:
            del self._calls[key]


def as_long_running_action(handler: AdminHandler, kind: type) -> AdminHandler:
    """Wrap an action so that it may outlast its request.

    `kind` is the class of the action's arguments. Calls with equal arguments share one result, so
    the result must not depend on the user.
    """
    calls = LongCalls()

    async def respond(call: AdminCall) -> object:
        return await calls.result((call.arguments(kind), call.is_trial), partial(handler, call))

    return respond
