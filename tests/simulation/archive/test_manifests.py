"""Manifests only move forward, and the archive alone leads to the newest."""

from __future__ import annotations

import asyncio

import pytest

from ottla.core.health.problems import ProblemKind
from storage.archive import layout
from storage.archive.manifests import latest_manifest
from tests.simulation.archive.settings import BACKED_UP, TIERED
from tests.simulation.archive.stories import Story, story
from tests.simulation.broker_node import CLUSTER_ID

FOREIGN = {
    layout.cluster_member_key("other"): b"member",
    layout.data_key("other", 1, "a"): b"records",
}


@story(backup_retention_ms=60_000)
async def test_a_deposed_coordinator_cannot_move_the_manifest_back(world: Story) -> None:
    """trap 17"""
    await world.manifests(2)
    late = world.store.hold("put", f"/manifests/{world.generation + 2:012d}-1-")
    await asyncio.sleep(1)
    world.brokers[1].process.pause()
    await world.manifests(3)
    before = set(world.store.objects)
    late.set()
    await asyncio.sleep(0.05)
    (lost,) = [key for key in world.store.objects.keys() - before if "-1-" in key]
    world.brokers[1].process.resume()
    await world.until(lambda: world.coordinator_id == 1, "broker 1 does not return")
    await world.manifests(2)
    assert lost not in [point.manifest_key for point in world.archived.manifest.points]


@pytest.mark.parametrize("operation", ["get", "list"])
@story()
async def test_a_coordinator_that_cannot_read_the_manifest_writes_no_empty_one(
    world: Story, operation: str
) -> None:
    """trap 17"""
    await world.manifests(3)
    world.store.fail(operation, times=10**6)
    world.kill_broker(1, power=False)
    await world.until(lambda: world.coordinator_id == 2, "the role does not move")
    generation = world.generation
    await asyncio.sleep(2)
    assert world.generation == generation
    assert "cannot" in (world.node(2).archive.status().obstacle or "")
    world.store.heal()
    await world.manifests(1)
    assert world.in_archive(TIERED).start_offset == 0


@pytest.mark.parametrize("unwritten", ["/manifests/", "/heads/"])
@story()
async def test_an_idle_partition_is_backed_up_after_a_crash_that_followed_its_upload(
    world: Story, unwritten: str
) -> None:
    """trap 19"""

    async def published_end() -> int:
        found = await world.admin.process.spawn(latest_manifest(world.store, CLUSTER_ID))
        assert found is not None
        return next(t for t in found[1].topics if t.name == BACKED_UP).partitions[0].end_offset

    await world.manifests(2)
    paused = world.store.hold("put", "/data/")
    await asyncio.sleep(1)
    world.producing = False
    await world.wait_healthy()
    generation, end = world.generation, world.log(BACKED_UP).committed_end
    # The manifest under way has the offsets of an earlier time. The next has the last records.
    world.store.fail("put", f"{unwritten}{generation + 2:012d}", times=10**6)
    paused.set()
    await asyncio.sleep(1)
    assert await published_end() < end
    world.kill_broker(1, power=False)
    world.store.heal()
    await world.until(world.has_complete_point, "the backup stays behind")
    assert await published_end() == end


@story(before=lambda world: world.store.objects.update(FOREIGN))
async def test_a_cluster_leaves_the_archive_of_another_alone_and_keeps_its_records(
    world: Story,
) -> None:
    """trap 23"""
    await asyncio.sleep(3)
    assert world.store.objects == FOREIGN
    assert [problem.kind for problem in world.node(1).archive.problems()] == [
        ProblemKind.ARCHIVE_FOREIGN
    ]
    for topic in (BACKED_UP, TIERED):
        logs = [replica.log for replica in world.log(topic).replicas.values()]
        assert all(len(log.segments) > 2 and log.log_start_offset == 0 for log in logs)
    world.store.objects.clear()


@story()
async def test_a_routine_manifest_needs_one_proof_and_its_writer_does_not_read_it(
    world: Story,
) -> None:
    await world.manifests(3)
    node = world.node(1)
    proofs, errors = node.client.catch_up._sent_count, node.archive.counts.errors
    world.store.fail("get", "/manifests/", times=10**6)
    await world.manifests(5)
    assert node.client.catch_up._sent_count - proofs < 2 * 5  # each sweep needs one too
    assert node.archive.counts.errors == errors
