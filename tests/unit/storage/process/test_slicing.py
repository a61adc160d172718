import asyncio
from collections.abc import Coroutine
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from typing import Any, cast

import pytest

from ottla.core.clock import ManualClock
from ottla.core.errors import InvariantError
from storage.process.slicing import (
    STEPS_BEFORE_FIRST_PAUSE,
    TURN_MS,
    SharedLoopTimeBudget,
    Work,
    for_each_in_slices,
    guard,
    no_pauses,
    paced,
    pause,
    run_coroutine,
    sorted_with_pauses,
    wait,
)
from storage.process.slicing.turns import RESUMED_PER_TURN_MAX


def test_tasks_that_wake_together_share_the_time_of_each_turn() -> None:
    clock, turns, done = ManualClock(), SharedLoopTimeBudget(), []

    async def work(number: int) -> None:
        await turns.wait(clock)
        clock.advance(TURN_MS // 2)
        done.append(number)

    async def story() -> None:
        tasks = [asyncio.create_task(work(number)) for number in range(5)]
        for count in (2, 4, 5):
            await asyncio.sleep(0)
            assert done == [*range(count)]
        await asyncio.gather(*tasks)

    asyncio.run(story())


class SteppedLoop(asyncio.SelectorEventLoop):
    """Its time advances only by `spend`."""

    seconds = 0.0

    def time(self) -> float:
        return self.seconds


def spend(milliseconds: float) -> None:
    cast(SteppedLoop, asyncio.get_running_loop()).seconds += milliseconds / 1000


def longest_turn_ms(story: Coroutine[Any, Any, Any]) -> float:
    async def watch() -> float:
        loop, task, longest = asyncio.get_running_loop(), asyncio.create_task(story), 0.0
        while not task.done():
            before = loop.time()
            await asyncio.sleep(0)
            longest = max(longest, loop.time() - before)
        task.result()
        return longest * 1000

    with asyncio.Runner(loop_factory=SteppedLoop) as runner:
        return runner.run(watch())


def count_to(limit: int) -> int:
    return len([spend(0.01) for _ in paced(range(limit))])


def test_costly_items_of_a_background_task_are_spread_over_turns() -> None:
    assert longest_turn_ms(for_each_in_slices(range(50), lambda _: spend(1))) < TURN_MS + 1.1


def test_outside_of_work_nothing_pauses() -> None:
    items = [3, 1]
    pause(1_000)
    assert paced(items) is items


def test_many_pieces_of_work_share_the_turns_and_few_advance_together() -> None:
    advanced: set[int] = set()

    def work(number: int) -> None:
        for step in paced(range(4_000)):
            spend(0.01)
            if step == 3_000:
                advanced.add(number)
                assert len(advanced) <= RESUMED_PER_TURN_MAX
        advanced.remove(number)

    async def story() -> None:
        tasks = []
        for number in range(10):
            tasks.append(asyncio.ensure_future(Work(partial(work, number))))
            await asyncio.sleep(0)
        await asyncio.gather(*tasks)

    assert longest_turn_ms(story()) < 2 * TURN_MS + 1


def test_short_work_does_not_wait_for_long_work() -> None:
    async def story() -> None:
        long = [asyncio.ensure_future(Work(partial(count_to, 20_000))) for _ in range(6)]
        await asyncio.sleep(0.2)
        await Work(partial(count_to, 1_000))
        assert not any(task.done() for task in long)
        await asyncio.gather(*long)

    longest_turn_ms(story())


def test_small_work_does_not_pause_in_a_turn_that_is_used_up() -> None:
    async def story() -> None:
        large = Work(partial(count_to, 1_000))
        assert not large.advance()
        assert Work(partial(count_to, STEPS_BEFORE_FIRST_PAUSE)).advance()
        assert await large == 1_000

    longest_turn_ms(story())


def test_a_coroutine_pauses_awaits_and_gets_its_time_out_at_a_pause() -> None:
    async def coroutine() -> str:
        count_to(1_000)
        await asyncio.sleep(0)
        try:
            async with asyncio.timeout(0.005):  # noqa: ASYNC100
                count_to(100_000)
        except TimeoutError:
            return "timed out"
        return "finished"

    async def story() -> None:
        assert await run_coroutine(coroutine()) == "timed out"

    assert longest_turn_ms(story()) < 2 * TURN_MS + 0.2


def test_many_names_are_sorted_in_slices() -> None:
    names = [str(number * 7919 % 10_007) for number in range(10_000)]

    async def story() -> None:
        assert await Work(lambda: [*sorted_with_pauses(names)]) == sorted(names)

    asyncio.run(story())


@no_pauses
def mutate(change: Any) -> Any:
    return change()


@pytest.mark.parametrize("call", [pause, partial(paced, ()), partial(wait, None)])
def test_a_pause_in_a_mutator_fails_even_if_none_is_due(call: Any) -> None:
    with pytest.raises(InvariantError):
        mutate(call)
    work = Work(partial(mutate, call))
    assert work.advance()
    with pytest.raises(InvariantError, match="inside mutate"):
        work.result()


def test_a_node_skips_a_pause_in_a_mutator_and_logs_it_once(monkeypatch, caplog) -> None:
    monkeypatch.setattr(guard, "is_strict", False)
    monkeypatch.setattr(guard, "_reported", set())

    async def story() -> None:
        work = Work(partial(mutate, partial(count_to, 1_000)))
        assert work.advance()
        assert work.result() == 1_000

    longest_turn_ms(story())
    assert ["inside mutate" in line for line in caplog.messages] == [True]


def test_a_mutator_restricts_neither_the_work_that_it_starts_nor_other_threads() -> None:
    async def story() -> None:
        work = Work(partial(count_to, 1_000))
        assert not mutate(work.advance)
        assert await work == 1_000

    longest_turn_ms(story())
    with ThreadPoolExecutor(1) as threads:
        mutate(lambda: threads.submit(pause).result())
