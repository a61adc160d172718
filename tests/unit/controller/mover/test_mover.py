"""The mover's task in a controller's service, on virtual time."""

from __future__ import annotations

import asyncio
from dataclasses import replace

import pytest

from controller.generated import control_pb2
from controller.generated import metadata_pb2 as pb
from controller.mover import mover
from tests.support.controller.service_harness import Harness, running_service
from tests.support.virtual_time import on_virtual_time


@pytest.fixture(autouse=True)
def computed(monkeypatch: pytest.MonkeyPatch) -> list[object]:
    calls: list[object] = []

    async def inline(function):
        calls.append(function)
        return function()

    monkeypatch.setattr(mover, "compute_in_thread", inline)
    return calls


def enable(harness: Harness) -> None:
    task = harness.service.mover
    task._settings = replace(task._settings, healing_enable=True, healing_delay_ms=5_000)


async def configure(harness: Harness, name: str) -> control_pb2.ExecuteResponse:
    changes = [pb.ConfigChange(key=name, value="true")]
    return await harness.execute(
        alter_configs=pb.AlterConfigs(resource_type="broker", changes=changes)
    )


async def lose_a_replica(harness: Harness) -> None:
    await harness.live_broker(1)
    await harness.register(2)
    topic = pb.NewTopic(name="t", partition_count=1, replication_factor=2)
    await harness.execute(create_topics=pb.CreateTopics(topics=[topic]))


@on_virtual_time
async def test_nothing_is_computed_while_healing_is_off_or_idle(computed: list[object]) -> None:
    async with running_service() as harness:
        await harness.live_broker(1)
        await asyncio.sleep(3)
        assert (harness.service.mover.healing_status.state, computed) == ("off", [])
        await configure(harness, "ottla.healing.enable")
        await asyncio.sleep(2)
        computed.clear()
        await asyncio.sleep(3)
        assert (harness.service.mover.healing_status.state, computed) == ("idle", [])


@on_virtual_time
async def test_a_jump_of_the_clock_makes_no_broker_dead() -> None:
    async with running_service(enable) as harness:
        await lose_a_replica(harness)
        await configure(harness, "ottla.healing.paused")
        assert harness.service.mover.healing_status.state == "paused"
        await asyncio.sleep(1.5)
        harness.clock.advance(86_400_000)
        await asyncio.sleep(2)
        assert not [*harness.service.problems()]
        await asyncio.sleep(4)
        (problem,) = harness.service.problems()
        assert problem.is_warning
        assert "broker 2" in problem.cause


@on_virtual_time
async def test_an_error_of_the_planner_ends_no_controller(monkeypatch: pytest.MonkeyPatch) -> None:
    async with running_service(enable) as harness:
        with monkeypatch.context() as patch:
            patch.setattr(mover, "decide_round", None)
            await harness.live_broker(1)
            await asyncio.sleep(2)
            assert harness.service.mover.healing_status.state == "blocked"
        await asyncio.sleep(2)
        assert harness.service.mover.healing_status.state == "idle"
