import asyncio

import pytest

from broker.replication.stream.sender import run_ticks
from tests.support.virtual_time import on_virtual_time


@on_virtual_time
async def test_streams_that_began_apart_tick_together():
    loop, woken = asyncio.get_running_loop(), set()

    def tick():
        woken.add(round(loop.time() * 1000))
        return 100

    async def stream(delay_s):
        await asyncio.sleep(delay_s)
        await run_ticks(tick, 100)

    with pytest.raises(TimeoutError):
        await asyncio.wait_for(asyncio.gather(*map(stream, (0, 0.013, 0.08))), 0.5)
    assert len(woken) >= 4
    assert {at_ms % 100 for at_ms in woken} == {0}


@on_virtual_time
async def test_a_tick_that_raises_ends_the_ticks():
    with pytest.raises(ZeroDivisionError):
        await run_ticks(lambda: 1 // 0, 100)
