"""Parks requests that begin a transaction while the previous one's markers are being written."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Any, Final, TypeAlias

WAIT_MS_MAX: Final = 500
REQUESTS_MAX: Final = 10_000

_Submit: TypeAlias = Callable[[], asyncio.Future[Any]]
_Request: TypeAlias = tuple[_Submit, asyncio.Future[asyncio.Future[Any]]]


class ConcurrentTxnRequestQueue:
    """Delays requests that would otherwise fail with CONCURRENT_TRANSACTIONS.

    A client retries that error only after 20 to 300 ms, so waiting here is faster. A waiting
    request has not changed any state, so the delay is as harmless as a delay in the network.
    """

    def __init__(self) -> None:
        self._waiting: dict[str, tuple[asyncio.TimerHandle, list[_Request]]] = {}
        self._count = 0

    def add(self, transactional_id: str, submit: _Submit) -> asyncio.Future[Any]:
        """Delay `submit` until `release` is called for the id, and return a future of its result.

        The delay ends after `WAIT_MS_MAX` at the latest. If `REQUESTS_MAX` requests are already
        waiting, `submit` is called at once.
        """
        if self._count >= REQUESTS_MAX:
            return submit()
        loop = asyncio.get_running_loop()
        if transactional_id not in self._waiting:
            timer = loop.call_later(WAIT_MS_MAX / 1000, self.release, transactional_id)
            self._waiting[transactional_id] = timer, []
        submitted = loop.create_future()
        self._waiting[transactional_id][1].append((submit, submitted))
        self._count += 1
        return loop.create_task(_await_response(submitted))

    def release(self, transactional_id: str) -> None:
        """Submit the id's waiting requests, in order.

        They are submitted before this returns, so that no EndTxn can overtake them.
        """
        if transactional_id not in self._waiting:
            return
        timer, requests = self._waiting.pop(transactional_id)
        timer.cancel()
        self._count -= len(requests)
        for submit, submitted in requests:
            if not submitted.cancelled():
                submitted.set_result(submit())


async def _await_response(submitted: asyncio.Future[asyncio.Future[Any]]) -> Any:
    response = await submitted
    return await response
