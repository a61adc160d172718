from __future__ import annotations

import asyncio
import warnings
from itertools import pairwise

import pytest

from storage.process.tasks import (
    align_ticks,
    next_tick,
    repeat,
    start_in_group,
    unwrap_single_error,
)
from tests.support.virtual_time import on_virtual_time


async def fail(error: Exception) -> None:
    raise error


def test_one_cause_stays_itself_however_deep() -> None:
    async def test() -> None:
        with unwrap_single_error():
            async with asyncio.TaskGroup() as outer:

                async def inner() -> None:
                    async with asyncio.TaskGroup() as group:
                        group.create_task(fail(KeyError("x")))

                outer.create_task(inner())

    with pytest.raises(KeyError):
        asyncio.run(test())


def test_an_error_that_was_also_awaited_counts_once() -> None:
    async def test() -> None:
        with unwrap_single_error():
            async with asyncio.TaskGroup() as group:
                await group.create_task(fail(KeyError("x")))

    with pytest.raises(KeyError):
        asyncio.run(test())


def test_several_causes_stay_a_group() -> None:
    with pytest.raises(ExceptionGroup), unwrap_single_error():
        raise ExceptionGroup("two", [KeyError("x"), ValueError("y")])


async def answer() -> int:
    return 42


def test_a_group_that_runs_takes_work() -> None:
    async def story() -> None:
        async with asyncio.TaskGroup() as group:
            task = start_in_group(group, answer())
            assert task is not None
            assert await task == 42

    asyncio.run(story())


def test_a_group_that_ends_takes_none_and_nothing_is_left_unawaited() -> None:
    """Seen when a node stops: a message of a peer comes between the cancel and the group's end."""
    started: list[object] = []

    async def story() -> None:
        async def late(group: asyncio.TaskGroup) -> None:
            try:
                await asyncio.sleep(60)
            finally:
                started.append(start_in_group(group, answer()))

        async with asyncio.TaskGroup() as group:
            group.create_task(late(group))
            await asyncio.sleep(0)
            raise OSError("the disk is gone")

    with warnings.catch_warnings():
        warnings.simplefilter("error")
        with pytest.raises(ExceptionGroup):
            asyncio.run(story())
    assert started == [None]


def test_without_a_group_work_is_closed() -> None:
    work = answer()
    assert start_in_group(None, work) is None
    with pytest.raises(RuntimeError, match="cannot reuse"):
        work.send(None)


@on_virtual_time
async def test_ticks_end_with_a_cancellation_or_an_error() -> None:
    left = [1, 2, 3]
    with pytest.raises(TimeoutError):
        await asyncio.wait_for(repeat(1, left.pop), 2.5)
    await asyncio.sleep(5)
    assert left == [1]
    with pytest.raises(IndexError):
        await repeat(1, left.pop)


async def tick_times(period: float, *, delay: float, work: float = 0.0) -> list[float]:
    """Return the times of ten ticks that begin after `delay`. Each tick takes the time `work`."""
    await asyncio.sleep(delay)
    times = []
    for _ in range(10):
        await next_tick(period)
        times.append(asyncio.get_running_loop().time())
        await asyncio.sleep(work)
    return times


@on_virtual_time
async def test_aligned_ticks_share_their_wake_ups_whenever_they_began() -> None:
    align_ticks()
    runs = await asyncio.gather(*(tick_times(1, delay=tenths / 10) for tenths in range(10)))
    assert {round(time, 3) % 1 for times in runs for time in times[5:]} == {0}


@pytest.mark.parametrize("work", [0.0, 0.05, 0.45, 0.55, 0.95, 7.3])
@on_virtual_time
async def test_aligning_changes_no_pause_by_more_than_a_tenth(work: float) -> None:
    align_ticks()
    times = await tick_times(1, delay=0.37, work=work)
    assert all(0.899 < later - earlier - work < 1.101 for earlier, later in pairwise(times))


@on_virtual_time
async def test_ticks_keep_their_phase_unless_they_are_aligned() -> None:
    began = asyncio.get_running_loop().time()
    assert (await tick_times(1, delay=0.37))[-1] - began == pytest.approx(10.37)
