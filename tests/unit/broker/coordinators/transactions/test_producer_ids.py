from __future__ import annotations

import asyncio
import contextlib

import pytest

from broker.coordinators.transactions.transaction_coordinator import (
    PRODUCER_IDS_PREFETCH_THRESHOLD,
    ProducerIdBlock,
)
from ottla.core.errors import ErrorCode, ProtocolError


def test_ids_of_a_block_are_handed_out_once_each_and_then_a_new_block_is_asked_for() -> None:
    async def test() -> None:
        blocks = [(100, 3), (500, 3)]

        async def allocate() -> tuple[int, int]:
            await asyncio.sleep(0)
            return blocks.pop(0)

        ids = ProducerIdBlock()
        assert ids.maybe_take() is None
        taken = await asyncio.gather(*(ids.take(allocate) for _ in range(4)))
        assert sorted(taken) == [100, 101, 102, 500]
        assert ids.maybe_take() == 501
        assert await ids.take(allocate) == 502
        assert ids.maybe_take() is None

    asyncio.run(test())


def test_an_error_of_the_controller_passes_and_the_next_one_tries_again() -> None:
    async def test() -> None:
        async def fail() -> tuple[int, int]:
            raise ProtocolError(ErrorCode.NOT_CONTROLLER)

        async def allocate() -> tuple[int, int]:
            return 7, 1

        ids = ProducerIdBlock()
        with pytest.raises(ProtocolError):
            await ids.take(fail)
        assert await ids.take(allocate) == 7

    asyncio.run(test())


class Controller:
    """Allocates consecutive blocks of 1,000 ids while `is_up` is set."""

    def __init__(self) -> None:
        self.is_up = asyncio.Event()
        self.is_up.set()
        self.has_drawn = True
        self.blocks = 0

    async def allocate(self) -> tuple[int, int]:
        self.has_drawn = True
        await self.is_up.wait()
        self.blocks += 1
        return 1_000 * self.blocks, 1_000


async def settle() -> None:
    for _ in range(5):
        await asyncio.sleep(0)


@contextlib.asynccontextmanager
async def keeping(controller, is_wanted=lambda: True):
    ids = ProducerIdBlock(lambda: not controller.has_drawn)
    task = asyncio.create_task(ids.prefetch_blocks(controller.allocate, is_wanted))
    await settle()
    yield ids
    assert task.cancel()


def test_one_block_is_allocated_in_advance_once_it_is_wanted() -> None:
    async def test() -> None:
        controller, topics = Controller(), []
        async with keeping(controller, lambda: bool(topics)) as ids:
            assert controller.blocks == 0
            for topic in "abc":
                topics.append(topic)
                ids.wake()
                await settle()
            assert (controller.blocks, ids.maybe_take()) == (1, 1_000)

    asyncio.run(test())


def test_a_low_block_serves_until_the_controller_has_replaced_it() -> None:
    async def test() -> None:
        controller = Controller()
        async with keeping(controller) as ids, asyncio.timeout(10):
            controller.is_up.clear()
            for _ in range(1_001 - PRODUCER_IDS_PREFETCH_THRESHOLD):
                last = ids.maybe_take()
            await settle()
            assert await ids.take(controller.allocate) == last + 1
            controller.is_up.set()
            await settle()
            assert ids.maybe_take() == 2_000

    asyncio.run(test())


def test_an_outdated_block_is_not_used_while_it_is_replaced_in_advance() -> None:
    async def test() -> None:
        controller = Controller()
        async with keeping(controller) as ids:
            controller.is_up.clear()
            controller.has_drawn = False
            ids.wake()
            await settle()
            assert controller.has_drawn
            assert ids.maybe_take() is None

    asyncio.run(test())


def test_a_refused_allocation_in_advance_is_retried() -> None:
    async def test() -> None:
        controller = Controller()
        allocate = controller.allocate
        errors = [ProtocolError(ErrorCode.REQUEST_TIMED_OUT)]

        async def fail_once() -> tuple[int, int]:
            if errors:
                raise errors.pop()
            allocated.set()
            return await allocate()

        controller.allocate, allocated = fail_once, asyncio.Event()
        async with keeping(controller) as ids, asyncio.timeout(10):
            await allocated.wait()
            assert ids.maybe_take() == 1_000

    asyncio.run(test())
