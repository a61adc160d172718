"""Controllers whose disk, quorum thread or event loop is stuck (SAFETY.md, rule 25).

Real voters and services run in one process, each on a disk in memory that a test can make hang.
"""

from __future__ import annotations

import asyncio
import contextlib
import threading
from collections.abc import AsyncIterator
from typing import Any

import pytest

from controller import timeouts
from controller.active import voter_watch
from controller.active.sessions import BrokerSession
from controller.generated import metadata_pb2
from controller.quorum import disk_probe, peers, raft_metadata_log
from controller.quorum.bootstrap import format_initial_voter
from controller.quorum.metadata_log import NotLeader, ProposalOutcomeUnknown
from controller.quorum.raft_metadata_log import RaftMetadataLog
from controller.service import ControllerService
from controller.settings import ControllerSettings
from controller.state_machine import EventBridge, MetadataStateMachine
from ottla.core.addresses import Address
from ottla.core.clock import SystemClock
from ottla.core.errors import ErrorCode
from ottla.core.health.problems import Problem, ProblemKind
from ottla.tools.local.ports import free_ports
from tests.support.in_loop import in_loop
from tests.support.storage.memory_vfs import MemoryVfs
from tests.support.waiting import SECONDS_MAX, async_wait_until

CLUSTER_ID = "a" * 22


@pytest.fixture(autouse=True)
def _short_limits(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(timeouts, "STUCK_MS_MIN", 800)
    monkeypatch.setattr(timeouts, "STUCK_MS_MAX", 800)
    monkeypatch.setattr(disk_probe, "PROBE_SECONDS", 0.05)


class HangingVfs(MemoryVfs):
    def __init__(self) -> None:
        super().__init__()
        self.responds = threading.Event()
        self.responds.set()

    def guard(self, operation: str, path: str) -> Any:
        self.responds.wait()
        return super().guard(operation, path)


class Controller:
    def __init__(self, node_id: int, voters: dict[int, Address]) -> None:
        loop = asyncio.get_running_loop()
        self.node_id = node_id
        self.disk = HangingVfs()
        format_initial_voter("/q", CLUSTER_ID, node_id, voters, vfs=self.disk)
        crossing = EventBridge(loop)
        machine = MetadataStateMachine(crossing)
        self.log = RaftMetadataLog(node_id, voters, voters[node_id], "/q", machine, loop, self.disk)
        settings = ControllerSettings(node_id, CLUSTER_ID)
        self.service = ControllerService(self.log, crossing, settings, SystemClock())
        self.log.start()
        self.task = asyncio.create_task(self.service.run())

    @property
    def is_active(self) -> bool:
        return self.service.active.controller_epoch is not None

    @property
    def problems(self) -> list[Problem]:
        return list(self.service.problems())

    def begin_session(self) -> BrokerSession:
        session = BrokerSession(7, 1, 0)
        self.service.sessions.begin(session, self.service.active.not_controller_error())
        return session

    async def write(self, timeout_ms: int = 60_000) -> None:
        command = metadata_pb2.Command(
            controller_epoch=self.log.term,
            elect_preferred_leaders=metadata_pb2.ElectPreferredLeaders(),
        )
        await self.log.propose(command.SerializeToString(), timeout_ms)

    async def stop(self) -> None:
        self.task.cancel()
        await asyncio.wait([self.task])
        await self.log.stop()


@contextlib.asynccontextmanager
async def quorum_of(count: int) -> AsyncIterator[list[Controller]]:
    """The controllers, with the active one first."""
    voters = {one: Address("127.0.0.1", port) for one, port in enumerate(free_ports(count), 1)}
    controllers = [Controller(one, voters) for one in voters]
    try:
        await (await active_of(controllers)).write()
        await async_wait_until(lambda: len({one.log.last_applied for one in controllers}) == 1)
        yield sorted(controllers, key=lambda one: not one.is_active)
    finally:
        for one in controllers:
            one.disk.responds.set()
        await asyncio.gather(*(one.stop() for one in controllers))


async def active_of(controllers: list[Controller]) -> Controller:
    await async_wait_until(lambda: any(one.is_active for one in controllers))
    return next(one for one in controllers if one.is_active)


async def stuck_problem(controller: Controller) -> Problem:
    await async_wait_until(lambda: bool(controller.problems))
    (problem,) = controller.problems
    assert problem.kind is ProblemKind.CONTROLLER_STUCK
    return problem


@in_loop
async def test_a_replaced_controller_resigns_without_waiting_for_the_limit(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(timeouts, "STUCK_MS_MIN", 600_000)
    monkeypatch.setattr(timeouts, "STUCK_MS_MAX", 600_000)
    async with quorum_of(3) as (stuck, *others):
        session = stuck.begin_session()
        stuck.disk.responds.clear()
        with contextlib.suppress(ProposalOutcomeUnknown):
            await stuck.write(timeout_ms=1)
        await async_wait_until(lambda: session.ended is not None)
        assert session.ended is not None
        assert session.ended.code is ErrorCode.NOT_CONTROLLER
        assert not stuck.is_active
        successor = await active_of(others)
        stuck.disk.responds.set()
        await async_wait_until(lambda: stuck.service.active.leader_id == successor.node_id)


@in_loop
async def test_an_idle_controller_notices_its_disk_and_returns_with_it() -> None:
    async with quorum_of(3) as (stuck, *others):
        session = stuck.begin_session()
        stuck.disk.responds.clear()
        assert "metadata.log.dir" in (await stuck_problem(stuck)).cause
        assert session.ended is not None
        successor = await active_of(others)
        await successor.write()
        stuck.disk.responds.set()
        await async_wait_until(lambda: not stuck.problems and stuck.log.has_caught_up)


@in_loop
async def test_the_only_voter_reports_its_disk_and_is_active_again_without_an_election() -> None:
    async with quorum_of(1) as (only,):
        term = only.log.term
        only.disk.responds.clear()
        assert "no other controller exists" in (await stuck_problem(only)).cause
        assert not only.is_active
        only.disk.responds.set()
        await async_wait_until(lambda: only.is_active)
        await only.write()
        assert (only.problems, only.log.term) == ([], term)


@in_loop
async def test_a_follower_reports_its_disk_and_the_others_continue() -> None:
    async with quorum_of(3) as (active, follower, _):
        follower.disk.responds.clear()
        await active.write()
        await stuck_problem(follower)
        await active.write()
        assert active.problems == []
        follower.disk.responds.set()
        await async_wait_until(lambda: follower.log.last_applied == active.log.last_applied)
        await async_wait_until(lambda: not follower.problems)


@in_loop
async def test_a_quorum_thread_that_is_stuck_on_a_healthy_disk_is_named(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    async with quorum_of(1) as (only,):
        released = threading.Event()
        monkeypatch.setattr(MetadataStateMachine, "_check_level", lambda _: released.wait(60))
        with contextlib.suppress(ProposalOutcomeUnknown):
            await only.write(timeout_ms=1)
        await async_wait_until(lambda: any("quorum thread" in p.cause for p in only.problems))
        assert not only.is_active
        released.set()


@in_loop
async def test_a_voter_whose_event_loop_is_stuck_hands_leadership_over() -> None:
    async with quorum_of(3) as (stuck, *others):
        await asyncio.sleep(2 * voter_watch.CHECK_INTERVAL_MS / 1000)
        stuck.task.cancel()  # the voter hears no more from its loop
        await active_of(others)


@in_loop
async def test_a_stop_does_not_wait_for_the_disk(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(raft_metadata_log, "STOP_SECONDS_MAX", 0.2)
    async with quorum_of(3) as (stuck, *others):
        stuck.disk.responds.clear()
        with contextlib.suppress(ProposalOutcomeUnknown):
            await stuck.write(timeout_ms=1)
        async with asyncio.timeout(SECONDS_MAX):
            await stuck.stop()
            await stuck.log.run()
        with pytest.raises(NotLeader):
            await stuck.write()
        await active_of(others)


@in_loop
async def test_a_voter_without_a_leader_names_the_voters_that_do_not_respond(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(voter_watch, "NO_LEADER_MS", 500)
    monkeypatch.setattr(peers, "SILENT_SECONDS", 0.3)
    async with quorum_of(3) as (last, *others):
        for one in others:
            await one.stop()
        await async_wait_until(lambda: any(p.kind is ProblemKind.NO_QUORUM for p in last.problems))
        (problem,) = last.problems
        assert problem.cause.endswith(f"do not respond: {others[0].node_id}, {others[1].node_id}")
        assert "ottla recover controller" in problem.remedy
