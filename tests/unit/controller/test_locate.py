"""Locate during an election."""

from __future__ import annotations

import asyncio

import pytest

from controller.generated import control_pb2 as pb
from controller.service import ControllerService
from controller.settings import ControllerSettings
from controller.state_machine import EventBridge, MetadataStateMachine
from ottla.core.clock import ManualClock
from tests.support.controller.memory_metadata_log import MemoryQuorum, MemoryVoter
from tests.support.in_loop import in_loop


@pytest.mark.parametrize(("winner", "wait_ms"), [(1, 60_000), (2, 1), (None, 1)])
@in_loop
async def test_locate_waits_for_the_election_for_a_limited_time(
    winner: int | None, wait_ms: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("controller.service.ELECTION_WAIT_MS_MAX", wait_ms)
    quorum, crossing = MemoryQuorum(), EventBridge(asyncio.get_running_loop())
    log = MemoryVoter(quorum, 1, MetadataStateMachine(crossing))
    service = ControllerService(log, crossing, ControllerSettings(1, "a" * 22), ManualClock())
    async with asyncio.timeout(30), asyncio.TaskGroup() as group:
        running = group.create_task(service.run())
        located = group.create_task(service.Locate(pb.LocateRequest(), None))
        await asyncio.sleep(0)
        quorum.elect(winner)
        assert (await located).active == (winner == 1)
        running.cancel()
