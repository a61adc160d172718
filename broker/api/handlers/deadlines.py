"""Expires waiting requests, such as Produce, with one timer for all of them.

Nearly every request is served long before its deadline, so a timer for each request would be
wasted. The shared timer keeps running when a request is removed. It is restarted only if a new
request is due earlier.

Requests are queued by the length of their time-out, and clients use few different lengths. The
requests of one queue expire in the order of their arrival. When the timer fires, it therefore looks
only at the front of each queue.
"""

from __future__ import annotations

import asyncio
import math
from collections import OrderedDict, defaultdict
from typing import Final, Protocol

CHECK_INTERVAL_SECONDS_MIN: Final = 0.01
"""The shortest time between two checks for expired requests. A request expires at most so late."""
CHECK_INTERVAL_SECONDS_MAX: Final = 5.0
"""The longest time between two checks. A check also removes the queues that are empty."""


class ExpirableRequest(Protocol):
    def expire(self) -> None:
        """Handle the end of the request's time-out. Must not raise."""
        ...


class RequestDeadlines:
    """The deadlines of waiting requests.

    The deadlines use the time of the running event loop, which counts whole milliseconds in uvloop.
    """

    __slots__ = ("_by_timeout", "_due_s", "_timer")

    def __init__(self) -> None:
        self._by_timeout: defaultdict[int, OrderedDict[ExpirableRequest, float]] = defaultdict(
            OrderedDict
        )
        self._timer: asyncio.TimerHandle | None = None
        # The loop's time at which the timer fires, or infinity if there is no timer.
        self._due_s = math.inf

    def __len__(self) -> int:
        return sum(map(len, self._by_timeout.values()))

    def add(self, request: ExpirableRequest, timeout_ms: int) -> None:
        """Call the request's `expire` after `timeout_ms`, unless it is discarded before."""
        deadline_s = asyncio.get_running_loop().time() + timeout_ms / 1000
        self._by_timeout[timeout_ms][request] = deadline_s
        if deadline_s + CHECK_INTERVAL_SECONDS_MIN < self._due_s:
            self._start_timer(deadline_s)

    def discard(self, request: ExpirableRequest, timeout_ms: int) -> None:
        """Undo `add`, if the request still waits."""
        if timeout_ms in self._by_timeout:
            self._by_timeout[timeout_ms].pop(request, None)

    def left_ms(self, request: ExpirableRequest, timeout_ms: int) -> int:
        """Return the time until the request expires, or `timeout_ms` if it is not queued."""
        if request not in self._by_timeout.get(timeout_ms, ()):
            return timeout_ms
        deadline_s = self._by_timeout[timeout_ms][request]
        return round((deadline_s - asyncio.get_running_loop().time()) * 1000)

    def _start_timer(self, due_s: float) -> None:
        if self._timer is not None:
            self._timer.cancel()
        loop = asyncio.get_running_loop()
        self._due_s = min(due_s, loop.time() + CHECK_INTERVAL_SECONDS_MAX)
        self._timer = loop.call_at(self._due_s, self._expire)

    def _expire(self) -> None:
        now_s = max(self._due_s, asyncio.get_running_loop().time())
        expired, next_s = [], math.inf
        for timeout_ms, waiting in [*self._by_timeout.items()]:
            while waiting and next(iter(waiting.values())) <= now_s:
                expired.append(waiting.popitem(last=False)[0])
            if waiting:
                next_s = min(next_s, next(iter(waiting.values())))
            else:
                del self._by_timeout[timeout_ms]
        self._timer, self._due_s = None, math.inf
        if self._by_timeout:
            self._start_timer(max(next_s, now_s + CHECK_INTERVAL_SECONDS_MIN))
        for request in expired:
            request.expire()
