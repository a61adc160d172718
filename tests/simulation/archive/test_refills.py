"""A leader that lacks archived records continues from the archive."""

from __future__ import annotations

import asyncio
from unittest import mock

import pytest

from broker.archive.cuts import TRANSACTION_STATE_TOPIC
from broker.archive.refill import refill_copy
from broker.archive.refill.refill_transactions import list_unfinished_producers
from broker.generated import archiving_pb2 as pb
from ottla.core.health.problems import ProblemKind
from tests.simulation.archive.lost_disks import accept_loss, disks_replaced
from tests.simulation.archive.settings import BACKED_UP, TIERED
from tests.simulation.archive.stories import Story, story


def is_led(world: Story, topic: str) -> bool:
    found = (
        one.replicas and one.replicas.maybe_partition(topic, 0) for one in world.brokers.values()
    )
    return any(partition and partition.is_leader for partition in found)


def is_stalled(world: Story) -> bool:
    problems = (problem for one in world.brokers.values() for problem in one.archive.problems())
    return any(problem.kind is ProblemKind.RESTORE_STALLED for problem in problems)


@story(transactions=2, local_bytes=10**6)
async def test_new_disks_receive_only_the_tail_of_a_tiered_topic(world: Story) -> None:
    await world.manifests(6)
    with mock.patch.object(refill_copy, "TAIL_BYTES", 1_000):
        async with disks_replaced(world, {}):
            await accept_loss(world)
    assert world.log(BACKED_UP).replicas[1].log.log_start_offset == 0
    assert world.log(TIERED).replicas[1].log.log_start_offset > 0


@story(transactions=2)
async def test_coordinators_load_no_archived_state_and_the_backup_continues(world: Story) -> None:
    await world.until(
        lambda: world.in_archive(TRANSACTION_STATE_TOPIC).extents, "nothing is archived"
    )
    async with disks_replaced(world, {}):
        await accept_loss(world)
    for one in world.brokers:
        assert not await world.on(one, world.node(one).transactions.list_transactions())
    await world.until(world.has_complete_point, "the backup is stalled")
    assert not any(point.name for point in world.archived.manifest.points)


@pytest.mark.parametrize("rolled_back", [(1, 2, 3), (2,)])
@story(local_bytes=4_000)
async def test_old_disks_continue_from_the_archive(world: Story, rolled_back: tuple) -> None:
    await world.manifests(3)
    old = {one: world.brokers[one].disk.snapshot(world.random()) for one in rolled_back}
    await world.manifests(3)
    committed_end = world.log(BACKED_UP).committed_end
    async with disks_replaced(world, old):
        await accept_loss(world)
    for replica in world.log(BACKED_UP).replicas.values():
        assert replica.end >= committed_end > 0


@pytest.mark.parametrize("end", ["kill", "power cut", "stop", "another election"])
@story(local_bytes=10**6)
async def test_an_interrupted_refill_waits_for_the_store(world: Story, end: str) -> None:
    await world.manifests(6)
    async with disks_replaced(world, {}):
        world.store.delay_seconds = 0.2
        await accept_loss(world)
        leader_id = world.leader(BACKED_UP)
        replica = world.log(BACKED_UP).replicas[leader_id]
        await world.until(lambda: replica.end, "nothing is copied")
        world.store.is_down = True
        assert replica.end < world.log(BACKED_UP).committed_end
        if end == "stop":
            world.brokers[leader_id].stop()
        else:
            world.kill_broker(leader_id, power=end == "power cut")
            await asyncio.sleep(3)
            if end == "another election":
                other = world.node(leader_id % 3 + 1)
                elect = other.client.partitions.elect_leaders(None, unclean=True, timeout_ms=5_000)
                await other.process.spawn(elect)
            world.start_broker(leader_id)
        await asyncio.sleep(6)
        assert is_stalled(world)
        assert not is_led(world, BACKED_UP)
        world.store.heal()
    assert not is_stalled(world)


@story()
async def test_new_disks_wait_for_the_manifest(world: Story) -> None:
    await world.manifests(3)
    async with disks_replaced(world, {}):
        world.store.is_down = True
        await accept_loss(world)
        await asyncio.sleep(1)
        assert is_stalled(world)
        world.store.heal()


@story(transactions=2)
async def test_coordinators_name_only_transactions_that_began_in_time(world: Story) -> None:
    async def ask(timestamp_ms: int) -> bytes:
        question = pb.UnfinishedQuestion(
            topic=TIERED, producer_ids=range(1_000, 2_000), timestamp_ms=timestamp_ms
        )
        calls = (
            world.on(n, list_unfinished_producers(world.node(n).transactions, question))
            for n in world.brokers
        )
        return b"".join(await asyncio.gather(*calls))

    await world.manifests(2)
    found = b""
    for _ in range(20):
        await asyncio.sleep(0.01)
        assert not await ask(0)
        found += await ask(2**62)
    assert pb.Unfinished.FromString(found).producer_ids


@story()
async def test_a_clean_start_does_not_wait_for_the_store(world: Story) -> None:
    await world.manifests(2)
    world.store.hold("get", "")
    with mock.patch("broker.replication.partition.Partition.suspend") as suspend:
        for node in world.brokers.values():
            node.stop()
        await asyncio.sleep(6)
    assert world.counts["clean stops"] == 3
    assert is_led(world, TIERED)
    assert not suspend.called
