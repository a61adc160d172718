from __future__ import annotations

import asyncio

import pytest

from broker.control.partition_admin import PartitionAdmin
from ottla.core.errors import ErrorCode, ProtocolError
from tests.support.broker.deciding_controller import DecidingController
from tests.support.controller.cluster_states import Cluster


class Controller(DecidingController):
    """Four brokers and a topic. Every command must wait for the brokers."""

    def __init__(self, *, repeat: bool) -> None:
        cluster = Cluster(4)
        cluster.topic("t", [1, 2, 3], [2, 3, 1])
        super().__init__(cluster)
        self.repeat = repeat

    async def execute(self, command, timeout_ms, **options):
        assert options["wait_for_brokers"]
        return await super().execute(command, timeout_ms, **options)

    @property
    def admin(self) -> PartitionAdmin:
        return PartitionAdmin(self, self.cache)  # type: ignore[arg-type]


@pytest.mark.parametrize("repeat", [False, True])
def test_a_reassignment_and_its_end_bear_a_lost_answer(repeat: bool) -> None:
    async def test() -> None:
        controller = Controller(repeat=repeat)
        done = await controller.admin.reassign(
            {("t", 0): [4, 1, 2], ("u", 0): [1]},
            replication_factor_may_change=True,
            timeout_ms=60_000,
        )
        assert [(r.topic, r.index, r.code) for r in done] == [
            ("t", 0, ErrorCode.NONE),
            ("u", 0, ErrorCode.UNKNOWN_TOPIC_OR_PARTITION),
        ]
        assert done[0].message is None
        assert done[1].message
        assert controller.cluster.partition().adding_replicas == (4,)
        for step in (controller.cluster.verify, controller.tell):  # the response waits for them
            asyncio.get_running_loop().call_soon(step)
        (called_off,) = await controller.admin.reassign(
            {("t", 0): None}, replication_factor_may_change=True, timeout_ms=60_000
        )
        assert called_off.code is ErrorCode.NONE
        assert not controller.cluster.partition().is_reassigning

    asyncio.run(test())


@pytest.mark.parametrize("repeat", [False, True])
def test_an_election_bears_a_lost_answer(repeat: bool) -> None:
    async def test() -> None:
        controller = Controller(repeat=repeat)
        controller.cluster.start(1)
        controller.cluster.set_isr(2, 3, 1)
        (done,) = await controller.admin.elect_leaders([("t", 0)], unclean=False, timeout_ms=60_000)
        assert done.code is ErrorCode.NONE
        assert controller.cluster.partition().leader_id == 1

    asyncio.run(test())


def test_of_all_partitions_those_are_told_that_need_it() -> None:
    async def test() -> None:
        controller = Controller(repeat=False)
        assert await controller.admin.elect_leaders(None, unclean=False, timeout_ms=60_000) == []

    asyncio.run(test())


@pytest.mark.parametrize("repeat", [False, True])
def test_a_broker_is_unregistered(repeat: bool) -> None:
    async def test() -> None:
        controller = Controller(repeat=repeat)
        with pytest.raises(ProtocolError) as refused:
            await controller.admin.unregister_broker(4, 60_000)
        assert refused.value.code is ErrorCode.INVALID_REQUEST
        controller.cluster.fence(4)
        await controller.admin.unregister_broker(4, 60_000)
        assert 4 not in controller.cache.state.brokers
        with pytest.raises(ProtocolError) as refused:
            await controller.admin.unregister_broker(4, 60_000)
        assert refused.value.code is ErrorCode.BROKER_ID_NOT_REGISTERED

    asyncio.run(test())
