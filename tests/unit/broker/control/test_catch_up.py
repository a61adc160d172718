from __future__ import annotations

import asyncio
from types import SimpleNamespace
from typing import Any, cast

import pytest

from broker.control.metadata_cache import MetadataCache, MetadataCatchUp
from ottla.core.errors import ErrorCode, ProtocolError


class Controller:
    """Responds with the offset that it had when the command arrived."""

    def __init__(self) -> None:
        self.offset = 5
        self.commands = 0

    async def execute(self, *_: Any, **__: Any) -> Any:
        self.commands += 1
        return SimpleNamespace(offset=self.offset)


async def settle() -> None:
    for _ in range(10):
        await asyncio.sleep(0)


def test_later_callers_share_a_command_that_is_sent_after_their_calls() -> None:
    async def story() -> None:
        controller, cache = Controller(), MetadataCache()
        catch_up = MetadataCatchUp(cast(Any, controller), cache)
        first = asyncio.create_task(catch_up.wait(60_000))
        await settle()
        controller.offset = 9
        later = [asyncio.create_task(catch_up.wait(60_000)) for _ in range(20)]
        await settle()
        assert not first.done()
        cache.apply([], 5, 1)
        await settle()
        assert first.done()
        assert not any(task.done() for task in later)
        cache.apply([], 9, 1)
        await asyncio.gather(*later)
        assert controller.commands == 2

    asyncio.run(story())


def test_metadata_that_does_not_arrive_is_a_time_out() -> None:
    with pytest.raises(ProtocolError) as raised:
        asyncio.run(MetadataCatchUp(cast(Any, Controller()), MetadataCache()).wait(1))
    assert raised.value.code is ErrorCode.REQUEST_TIMED_OUT
