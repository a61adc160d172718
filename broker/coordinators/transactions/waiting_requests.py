"""Requests that begin a transaction while the markers of the previous one are being written."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Any, Final, TypeAlias

WAIT_MS_MAX: Final = 500
REQUESTS_MAX: Final = 10_000

_Submit: TypeAlias = Callable[[], asyncio.Future[Any]]
_Request: TypeAlias = tuple[_Submit, asyncio.Future[asyncio.Future[Any]]]


class WaitingRequests:
    """Delays a request that would get CONCURRENT_TRANSACTIONS, which a client retries only after a
    pause of 20 to 300 ms. A waiting request has changed nothing, as if the network had delayed it.
    """

    def __init__(self) -> None:
        self._waiting: dict[str, tuple[asyncio.TimerHandle, list[_Request]]] = {}
        self._count = 0

    def add(self, transactional_id: str, submit: _Submit) -> asyncio.Future[Any]:
        """Call `submit` at `release`, or when a limit is reached. Returns its outcome."""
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
        """Submit the requests in order before returning, so that no EndTxn overtakes them."""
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
