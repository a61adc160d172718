import asyncio
import itertools

from broker.http.app import RequestPacer


def test_a_turnstile_spreads_tasks_over_turns_in_their_order():
    async def test():
        turnstile, passed, counts = RequestPacer(3), [], []

        async def enter(number):
            await turnstile.enter()
            passed.append(number)

        tasks = [asyncio.create_task(enter(number)) for number in range(12)]
        await asyncio.sleep(0)
        tasks[4].cancel()
        for _ in range(20):
            counts.append(len(passed))
            await asyncio.sleep(0)
        await enter(12)
        return passed, counts

    passed, counts = asyncio.run(test())
    assert passed == [0, 1, 2, 3, *range(5, 13)]
    assert max(b - a for a, b in itertools.pairwise([0, *counts])) == 3
