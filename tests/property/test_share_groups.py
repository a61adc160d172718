"""A share group under random members, tools, failovers and failures of the share coordinator."""

from __future__ import annotations

import asyncio
import random
from contextlib import suppress
from typing import Any

import pytest

from broker.coordinators.groups.machine import GroupStateMachine
from broker.coordinators.groups.settings import GroupSettings
from broker.shares.groups.requests import ListShareGroupTopics
from broker.shares.state.operations import complete_future
from ottla.core.errors import ErrorCode, ProtocolError
from tests.support.examples import examples
from tests.support.in_loop import in_loop, turns
from tests.support.shares.share_group_cluster import GROUP, ShareGroupCluster, T, U

IN_THE_LOG = (
    "group_epoch",
    "stored",
    "assignment_epoch",
    "members",
    "targets",
    "current_assignments",
    "topics",
)
EXPECTED = {
    ErrorCode.COORDINATOR_LOAD_IN_PROGRESS,
    ErrorCode.COORDINATOR_NOT_AVAILABLE,
    ErrorCode.GROUP_ID_NOT_FOUND,
    ErrorCode.NON_EMPTY_GROUP,
    ErrorCode.NOT_COORDINATOR,
}


async def tool(cluster: ShareGroupCluster, rng: random.Random) -> None:
    topic_id = rng.choice([T, U])
    match rng.randrange(3):
        case 0:
            start_offset = rng.randrange(1_000)
            await cluster.reset(topic_id, 0, start_offset)
            assert cluster.starts()[topic_id, 0] == start_offset
        case 1:
            await cluster.share_groups.open().delete_offsets(GROUP, frozenset({topic_id}))
            assert topic_id not in dict(cluster.starts().keys())
        case 2:
            await cluster.groups.delete(GROUP)
            assert not cluster.starts()


def serve(cluster: ShareGroupCluster, rng: random.Random) -> None:
    """Serve the waiting operations. A few fail, before or after they take effect."""
    waiting, cluster.states.waiting = cluster.states.waiting, []
    for operation, future in waiting:
        if not future.done():
            failure, luck = ProtocolError(ErrorCode.COORDINATOR_NOT_AVAILABLE), rng.random()
            outcome = failure if luck < 0.04 else cluster.states.execute(operation)[0]
            complete_future(future, failure if luck < 0.08 else outcome)


def stored(machine: GroupStateMachine) -> list[Any]:
    return [getattr(group, name) for group in machine.groups.values() for name in IN_THE_LOG]


def check_compacted_log(cluster: ShareGroupCluster) -> None:
    loaded = GroupStateMachine(GroupSettings())
    latest = {key: (at, key, value) for at, (key, value) in enumerate(cluster.log.records())}
    for _, key, value in sorted(latest.values()):
        record = loaded.decode(key, value)
        assert record is not None
        loaded.replay(record)
    assert stored(loaded) == stored(cluster.groups.runtime.machines()[0])


@pytest.mark.parametrize("seed", range(examples(20, long=20)))
@in_loop
async def test_assigned_partitions_have_a_state_and_no_state_is_orphaned(seed: int) -> None:
    rng = random.Random(seed)
    async with ShareGroupCluster() as cluster:
        cluster.states.is_delayed = True
        tools = []
        for _ in range(120):
            member = rng.choice("ab")
            match rng.choices(
                ["beat", "leave", "serve", "tool", "grow", "move"], [8, 3, 10, 4, 1, 1]
            ):
                case ["beat"]:
                    with suppress(ProtocolError):
                        await cluster.beat(member, *rng.sample("tu", rng.randint(0, 2)))
                case ["leave"]:
                    for member in list(cluster.epochs):
                        await cluster.leave(member)
                case ["serve"]:
                    serve(cluster, rng)
                case ["tool"]:
                    tools.append(asyncio.create_task(tool(cluster, rng)))
                case ["grow"]:
                    cluster.add_partition(rng.choice([T, U]))
                case ["move"]:
                    check_compacted_log(cluster)
                    await cluster.fail_over()
            await turns()
            cluster.advance(50)
            assert set().union(*cluster.assigned.values()) <= cluster.starts().keys()
            topics = await cluster.groups.ask(ListShareGroupTopics(GROUP))
            assert all(index < topics[t].planned_partition_count for t, index in cluster.starts())
        while not all(task.done() for task in tools):
            serve(cluster, rng)
            await turns()
        for error in filter(None, (task.exception() for task in tools)):
            if not isinstance(error, ProtocolError) or error.code not in EXPECTED:
                raise error
        cluster.states.release()
        for member in "abab":
            await cluster.settled(member, "t", "u")
        counts = {t: len(cluster.metadata.state.topics[t].partitions) for t in (T, U)}
        assert cluster.assigned["a"] | cluster.assigned["b"] == {
            (t, i) for t in counts for i in range(counts[t])
        }
