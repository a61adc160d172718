from __future__ import annotations

import asyncio

from broker.api.handlers.deadlines import Deadlines
from tests.support.in_loop import in_loop
from tests.support.waiting import SECONDS_MAX


class Request(asyncio.Event):
    def expire(self) -> None:
        self.set()


@in_loop
async def test_requests_share_a_timer_and_only_those_that_still_wait_expire() -> None:
    deadlines, now_s = Deadlines(), asyncio.get_running_loop().time()
    served, waiting, later = Request(), Request(), Request()
    deadlines.add(served, now_s)
    deadlines.add(waiting, now_s)
    deadlines.add(later, now_s + 3_600)
    assert len(deadlines) == 2
    deadlines.discard(served, now_s)
    await asyncio.wait_for(waiting.wait(), SECONDS_MAX)
    assert not served.is_set()
    assert not later.is_set()
    deadlines.discard(waiting, now_s)
    deadlines.discard(later, now_s + 3_600)
    assert len(deadlines) == 0


@in_loop
async def test_deadlines_before_and_after_that_of_a_served_request_expire() -> None:
    deadlines, now_s = Deadlines(), asyncio.get_running_loop().time()
    deadlines.add(Request(), now_s + 3_600)
    served, later = Request(), Request()
    deadlines.add(served, now_s)
    deadlines.add(later, now_s + 0.05)
    deadlines.discard(served, now_s)
    await asyncio.wait_for(later.wait(), SECONDS_MAX)
    assert asyncio.get_running_loop().time() >= now_s + 0.049
    assert not served.is_set()
