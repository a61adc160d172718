import asyncio

from broker.replication.stream.sender import next_tick
from tests.support.virtual_time import on_virtual_time


@on_virtual_time
async def test_streams_that_began_apart_tick_together():
    loop, woken = asyncio.get_running_loop(), set()

    async def stream(delay_s):
        await asyncio.sleep(delay_s)
        for _ in range(3):
            await next_tick(100)
            woken.add(round((loop.time() - began) * 1000))

    await next_tick(100)
    began = loop.time()
    await asyncio.gather(*map(stream, (0, 0.013, 0.08)))
    assert woken == {100, 200, 300}
