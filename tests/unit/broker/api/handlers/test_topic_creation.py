from __future__ import annotations

import asyncio
from collections.abc import Coroutine
from types import SimpleNamespace
from typing import Any, cast

import pytest

from broker.control import topic_creation
from broker.control.topic_creation import AutoTopicCreator
from ottla.core.errors import ErrorCode, ProtocolError
from tests.support.broker.fake_broker import FakeBroker


def run(test: Coroutine[Any, Any, None]) -> None:
    asyncio.run(test)


def created(topics: Any) -> Any:
    return [SimpleNamespace(name=t.name, code=ErrorCode.NONE, message=None) for t in topics]


def test_clients_that_want_the_same_topic_share_one_creation(fake_broker: FakeBroker) -> None:
    async def test() -> None:
        fake_broker.controller.respond = created
        fake_broker.controller.gate = asyncio.Event()
        creation = AutoTopicCreator()
        controller = cast(Any, fake_broker.controller)
        async with asyncio.TaskGroup() as tasks:
            waiting = [tasks.create_task(creation.create(controller, ["t"])) for _ in range(5)]
            await asyncio.sleep(0)
            await asyncio.sleep(0)
            assert not any(task.done() for task in waiting)
            fake_broker.controller.gate.set()
        assert [task.result() for task in waiting] == [{}] * 5
        assert len(fake_broker.controller.calls) == 1
        assert fake_broker.controller.calls[0][1][0].partition_count == -1
        await creation.create(controller, ["t"])
        assert len(fake_broker.controller.calls) == 2

    run(test())


def test_a_failed_creation_is_told_and_does_not_stay(fake_broker: FakeBroker) -> None:
    async def test() -> None:
        creation = AutoTopicCreator()
        fake_broker.controller.error = ProtocolError(ErrorCode.NOT_CONTROLLER)
        codes = await creation.create(cast(Any, fake_broker.controller), ["t", "a/b"])
        assert codes == {
            "t": ErrorCode.LEADER_NOT_AVAILABLE,
            "a/b": ErrorCode.INVALID_TOPIC_EXCEPTION,
        }
        fake_broker.controller.error = None
        fake_broker.controller.respond = created
        assert await creation.create(cast(Any, fake_broker.controller), ["t"]) == {}

    run(test())


def test_creations_at_once_are_bounded(
    fake_broker: FakeBroker, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(topic_creation, "CONCURRENT_CREATIONS_MAX", 2)
    fake_broker.controller.respond = created

    async def test() -> None:
        codes = await AutoTopicCreator().create(cast(Any, fake_broker.controller), ["a", "b", "c"])
        assert codes == {"c": ErrorCode.LEADER_NOT_AVAILABLE}

    run(test())
