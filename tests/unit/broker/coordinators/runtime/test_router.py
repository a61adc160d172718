from __future__ import annotations

import asyncio
from types import SimpleNamespace
from typing import Any, cast

import pytest

from broker.coordinators.runtime import internal_topic
from broker.coordinators.runtime.router import ShardRouter
from controller.metadata.state import PartitionMetadata, TopicMetadata
from ottla.core.errors import ErrorCode, ProtocolError
from tests.support.in_loop import in_loop, turns

HERE, ELSEWHERE = 1, 2


class Broker:
    """Knows no topic at first, and coordinates nothing."""

    def __init__(self) -> None:
        self.name = "__consumer_offsets"
        self.metadata: TopicMetadata | None = None
        self.active: set[int] = set()
        self.router: ShardRouter[Any] = ShardRouter(cast(Any, self), cast(Any, self), HERE)

    def hear_of_topic(self, leader_id: int, leader_epoch: int = 0) -> None:
        partition = PartitionMetadata(bytes(16), 0, (1, 2), (1, 2), leader_id, leader_epoch, 0)
        self.metadata = TopicMetadata(self.name, bytes(16), (partition,), True)

    def is_active(self, index: int) -> bool:
        return index in self.active

    def submit(self, index: int, decide: Any) -> asyncio.Future[str]:
        future = asyncio.get_running_loop().create_future()
        if index in self.active:
            future.set_result("served")
        else:
            future.set_exception(ProtocolError(ErrorCode.NOT_COORDINATOR))
        return future

    def ask(self) -> asyncio.Future[Any]:
        return self.router.submit("g", cast(Any, SimpleNamespace()))


@in_loop
async def test_the_first_request_waits_until_the_new_topic_is_known_and_open() -> None:
    broker = Broker()
    response = broker.ask()
    await turns()
    assert not response.done()
    broker.hear_of_topic(HERE)
    second = broker.ask()
    await turns()
    assert not second.done()
    broker.active.add(0)
    assert await asyncio.gather(response, second) == ["served", "served"]
    assert broker.ask().done()


@pytest.mark.parametrize(("leader_id", "leader_epoch"), [(ELSEWHERE, 0), (HERE, 1)])
def test_only_a_new_partition_of_this_broker_is_waited_for(
    leader_id: int, leader_epoch: int
) -> None:
    @in_loop
    async def test() -> None:
        broker = Broker()
        broker.hear_of_topic(leader_id, leader_epoch)
        response = broker.ask()
        assert response.done()
        assert cast(ProtocolError, response.exception()).code is ErrorCode.NOT_COORDINATOR

    test()


@in_loop
async def test_a_topic_that_nobody_creates_is_not_waited_for_without_end() -> None:
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(internal_topic, "NEW_TOPIC_WAIT_MS_MAX", 10)
        with pytest.raises(ProtocolError, match="does not exist yet") as raised:
            await Broker().ask()
    assert raised.value.code is ErrorCode.NOT_COORDINATOR
