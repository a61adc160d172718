"""A broker is empty only if its disks have no record that the cluster lacks (rule 60).

A controller and a broker's client run the product's code. The check looks at the broker's disks.
"""

import asyncio
import contextlib
import json
import os
from dataclasses import replace

import pytest

from broker.control import replica_reports, set_aside_reports
from broker.control.client import ControllerClient
from controller.decisions import broker_commands, goal_commands
from controller.generated import control_pb2
from controller.mover import operator_goals
from ottla.core.clock import ManualClock
from ottla.core.errors import ProtocolError
from ottla.core.health.problems import ProblemKind
from ottla.core.text.typed_json import as_json, from_json
from ottla.protocol.calls.moves import Action, Arguments, Assignment, Goal, MoveStatus
from storage.checkpoints.cache import Checkpoints, MemoryStore
from storage.config import LogConfig
from storage.manager.manager import LogManager
from storage.names import DIVERGED_FOLDER_SUFFIX
from tests.support.controller.control_plane import control_plane
from tests.support.in_loop import in_loop
from tests.support.storage.disk import TOPIC_ID, fill
from tests.support.storage.memory_vfs import MemoryVfs
from tests.support.waiting import SECONDS_MAX, async_wait_until

DISK = "/disk{1}"


class Story:
    """Broker 1 passes on the operator's calls. Broker 2 has no replicas, and is to be removed."""

    def __init__(self, plane):
        self.plane, self.vfs, self.logs = plane, MemoryVfs(), None
        self.open(DISK, "/other")

    def open(self, *paths):
        if self.logs is not None:
            self.logs.close()
        self.logs = LogManager.open(
            paths,
            cluster_id="c",
            node_id=2,
            clock=ManualClock(),
            vfs=self.vfs,
            checkpoints=Checkpoints(MemoryStore()),
        )
        self.logs.mark_running(1)

    def diverge(self, index=0):
        fill(self.logs.open_log("t", index, TOPIC_ID, LogConfig()), 3)
        return self.logs.set_log_aside("t", index, TOPIC_ID, DIVERGED_FOLDER_SUFFIX)

    async def start(self, broker_id=2):
        async def measure():
            return control_pb2.DiskReport()

        diverged = self.logs.diverged if broker_id == 2 else None
        node = await self.plane.start_broker(broker_id, diverged=diverged)
        node.client.measure_disks = measure
        await async_wait_until(node.client.unfenced.is_set)

    async def stop(self):
        await self.plane.brokers[2].kill()
        await async_wait_until(lambda: self.plane.brokers_of_image()[2].fenced)

    async def call(self, action, *, is_trial=False, **arguments):
        text = json.dumps(Arguments(**arguments), default=as_json)
        voters = self.plane.brokers[1].client.voters
        result = await voters.call_replica_mover(
            action, text, validate_only=is_trial, timeout_ms=30_000
        )
        return json.loads(result)

    async def outcome(self, kind):
        """State the goal, and return its obstacle. None once the broker is reported as empty."""
        await self.call(Action.SET_GOALS, goals=(Goal(kind, 2),))
        async with asyncio.timeout(SECONDS_MAX):
            while True:  # a goal has no progress until a round has examined it
                (goal,) = from_json(MoveStatus, await self.call(Action.STATUS)).goals
                if goal.state == "reached" or goal.progress is not None:
                    break
        if goal.state == "reached" or not goal.progress.is_blocked:
            return None
        return str(goal.progress.obstacles[0])

    async def check(self, kind):
        folders = [name for name in self.vfs.listdir(DISK) if name.endswith(DIVERGED_FOLDER_SUFFIX)]
        named = await self.outcome(kind) or ""
        assert all(name in named for name in folders), "the broker is called empty"

    async def until_listed(self, count):
        await async_wait_until(lambda: len(self.plane.brokers_of_image()[2].set_aside) == count)


@contextlib.asynccontextmanager
async def story_of():
    async with control_plane(healing_round_ms=10) as plane:
        story = Story(plane)
        await story.start(1)
        yield story


async def a_running_broker_sets_a_log_aside(story):
    await story.start()
    story.diverge()
    await story.until_listed(1)


async def the_broker_stops_as_soon_as_it_serves(story):
    story.diverge()
    story.open(DISK, "/other")
    await story.start()
    await story.stop()


async def the_broker_returns_without_that_disk(story):
    await a_running_broker_sets_a_log_aside(story)
    await story.stop()
    story.open("/other")
    await story.start()


STORIES = (
    a_running_broker_sets_a_log_aside,
    the_broker_stops_as_soon_as_it_serves,
    the_broker_returns_without_that_disk,
)


@pytest.fixture(autouse=True)
def _quick_looks(monkeypatch):
    monkeypatch.setattr(replica_reports, "CHECK_INTERVAL_MS", 10)
    monkeypatch.setattr(set_aside_reports, "CHECK_INTERVAL_MS", 10)


@pytest.mark.parametrize("kind", ["drain", "remove"])
@pytest.mark.parametrize("events", STORIES)
@in_loop
async def test_a_broker_with_a_folder_of_committed_records_is_not_called_empty(events, kind):
    async with story_of() as story:
        await events(story)
        await story.check(kind)
        problems = story.plane.controllers[1].service.problems()
        assert any(one.kind is ProblemKind.MOVE_BLOCKED and DISK in one.cause for one in problems)


def goals_ignore_folders(monkeypatch):
    monkeypatch.setattr(operator_goals, "set_aside_folder_obstacle", lambda *_: None)
    monkeypatch.setattr(goal_commands, "folders_with_unaccepted_loss", lambda *_: [])


def a_broker_serves_before_it_reports(monkeypatch):
    monkeypatch.setattr(replica_reports, "CHECK_INTERVAL_MS", 600_000)
    monkeypatch.setattr(ControllerClient, "_is_ready", lambda _: True)


def a_registration_forgets_folders(monkeypatch):
    real = broker_commands.BrokerRegistration
    monkeypatch.setattr(
        broker_commands, "BrokerRegistration", lambda *a, **k: replace(real(*a, **k), set_aside=())
    )


@pytest.mark.parametrize(
    ("plant", "events"),
    [
        (goals_ignore_folders, a_running_broker_sets_a_log_aside),
        (a_broker_serves_before_it_reports, the_broker_stops_as_soon_as_it_serves),
        (a_registration_forgets_folders, the_broker_returns_without_that_disk),
    ],
)
@in_loop
async def test_a_planted_fault_is_found(plant, events, monkeypatch):
    plant(monkeypatch)
    async with story_of() as story:
        await events(story)
        with pytest.raises(AssertionError, match="is called empty"):
            await story.check("drain")


@in_loop
async def test_a_drain_ends_once_the_folder_is_deleted():
    async with story_of() as story:
        await story.start()
        path = story.diverge()
        await story.until_listed(1)
        assert path in await story.outcome("drain")
        story.vfs.rmtree(path)
        await story.until_listed(0)
        assert await story.outcome("drain") is None


@in_loop
async def test_consent_covers_the_named_folders_and_outlasts_a_restart():
    async with story_of() as story:
        first, second = story.diverge(0), story.diverge(1)
        await story.start()
        losses = await story.call(Action.GIVE_UP, is_trial=True, broker_id=2)
        assert {one["folder"] for one in losses} == {first, second}
        await story.call(Action.GIVE_UP, broker_id=2, partitions=(Assignment("t", 0),))
        await story.stop()
        await story.start()
        await story.stop()
        unregister = story.plane.brokers[1].client.partitions.unregister_broker
        with pytest.raises(ProtocolError) as refusal:
            await unregister(2, 30_000)
        assert (first in refusal.value.message, second in refusal.value.message) == (False, True)
        await story.call(Action.GIVE_UP, broker_id=2, partitions=(Assignment("t", 1),))
        await unregister(2, 30_000)
        assert story.vfs.is_dir(first)


@in_loop
async def test_a_long_list_is_bounded_and_counts_the_rest(monkeypatch):
    monkeypatch.setattr(set_aside_reports, "FOLDERS_MAX", 2)
    async with story_of() as story:
        story.open(DISK)
        for index in range(5):
            story.diverge(index)
        await story.start()
        assert "and 3 unlisted" in await story.outcome("drain")


def test_an_unmounted_disk_proves_no_removal():
    story = Story(None)
    path = story.diverge()
    story.vfs.rmtree(DISK)
    story.vfs.mkdirs(DISK)
    story.logs.diverged.forget_removed()
    assert [os.path.basename(path)] in story.logs.diverged.by_directory().values()
