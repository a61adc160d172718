from __future__ import annotations

import asyncio

from broker.api.handlers.deadlines import CHECK_INTERVAL_SECONDS_MAX, RequestDeadlines
from tests.support.broker.fetching import on_still_time, settle
from tests.support.in_loop import in_loop
from tests.support.waiting import SECONDS_MAX


class Request(asyncio.Event):
    def expire(self) -> None:
        self.set()


@in_loop
async def test_requests_share_a_timer_and_only_those_that_still_wait_expire() -> None:
    deadlines, served, waiting, later = RequestDeadlines(), Request(), Request(), Request()
    deadlines.add(served, 0)
    deadlines.add(waiting, 0)
    deadlines.add(later, 3_600_000)
    assert len(deadlines) == 3
    deadlines.discard(served, 0)
    await asyncio.wait_for(waiting.wait(), SECONDS_MAX)
    assert not served.is_set()
    assert not later.is_set()
    assert 3_000_000 < deadlines.left_ms(later, 3_600_000) <= 3_600_000
    deadlines.discard(waiting, 0)
    deadlines.discard(later, 3_600_000)
    assert len(deadlines) == 0


@in_loop
async def test_deadlines_before_and_after_that_of_a_served_request_expire() -> None:
    deadlines, now_s = RequestDeadlines(), asyncio.get_running_loop().time()
    deadlines.add(Request(), 3_600_000)
    served, later = Request(), Request()
    deadlines.add(served, 0)
    deadlines.add(later, 50)
    deadlines.discard(served, 0)
    await asyncio.wait_for(later.wait(), SECONDS_MAX)
    assert asyncio.get_running_loop().time() >= now_s + 0.049
    assert not served.is_set()


@on_still_time
async def test_time_outs_for_which_nobody_waits_are_forgotten() -> None:
    deadlines, request = RequestDeadlines(), Request()
    for timeout_ms in range(3_600_000, 3_601_000):
        deadlines.add(request, timeout_ms)
        deadlines.discard(request, timeout_ms)
    asyncio.get_running_loop().now += CHECK_INTERVAL_SECONDS_MAX
    await asyncio.sleep(0)
    await settle()
    assert (deadlines._by_timeout, deadlines._timer, request.is_set()) == ({}, None, False)
