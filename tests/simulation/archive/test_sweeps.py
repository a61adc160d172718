"""A sweep deletes all that nothing needs, and nothing else. The oracle checks each deletion."""

from __future__ import annotations

import asyncio

from storage.archive.manifests import extents_of, read_bytes_at_location, read_message
from storage.generated.archive_pb2 import Manifest
from tests.simulation.archive.settings import TIERED
from tests.simulation.archive.stories import Story, story
from tests.simulation.records import batches_in


@story(tiered_bytes=3_000, backup_retention_ms=0)
async def test_a_slow_sweep_deletes_nothing_that_later_manifests_name(world: Story) -> None:
    """trap 18"""
    await world.manifests(2)
    world.store.repeat_rate = 1.0
    for operation in ("list", "delete"):
        slow = world.store.hold(operation, "")
        await world.manifests(7)
        deleted = world.counts["archive: objects deleted"]
        slow.set()
        await world.manifests(2)
        assert world.counts["archive: objects deleted"] > deleted


@story(tiered_bytes=3_000, backup_retention_ms=0)
async def test_retention_deletes_no_object_before_its_manifest_is_committed(world: Story) -> None:
    """trap 18"""
    await world.until(lambda: world.in_archive(TIERED).start_offset, "retention is not applied")
    world.store.fail("put", "/manifests/", times=10**6)
    await asyncio.sleep(3)
    async for extent in extents_of(world.store, world.in_archive(TIERED)):
        await read_bytes_at_location(world.store, extent.location)
    assert world.in_archive(TIERED).end_offset < world.log(TIERED).committed_end - 50


@story(backup_retention_ms=60_000)
async def test_what_a_crash_has_left_is_removed(world: Story) -> None:
    """trap 22: an object is stored with one request, so no part of one can stay."""
    await world.manifests(2)
    world.store.fail("put", "/manifests/", times=10**6, is_applied=True)
    await asyncio.sleep(0.5)
    before = set(world.store.objects)
    await asyncio.sleep(2)
    for broker_id in world.brokers:
        world.kill_broker(broker_id, power=False)
    orphans = world.store.objects.keys() - before
    assert {key.split("/")[1] for key in orphans} == {"data", "manifests"}
    world.store.heal()
    for broker_id in world.brokers:
        world.start_broker(broker_id)
    await world.until(lambda: orphans.isdisjoint(world.store.objects), "orphans stay")


@story(tiered_bytes=3_000, backup_retention_ms=0)
async def test_a_restore_point_keeps_what_retention_and_merging_have_dropped(world: Story) -> None:
    """trap 24"""
    await asyncio.sleep(1)
    point = await world.on(1, world.node(1).archive.create_point("kept"))
    manifest = await read_message(world.store, Manifest, point.manifest_key)
    (kept,) = next(topic for topic in manifest.topics if topic.name == TIERED).partitions
    await world.until(lambda: world.in_archive(TIERED).start_offset > kept.end_offset, "it stays")
    world.kill_broker(1, power=False)  # its successor has never seen the point's manifest
    await world.manifests(2)
    await world.on(2, world.node(2).archive.maintenance.prune())
    extents = [extent async for extent in extents_of(world.store, kept)]
    data = b"".join(
        [await read_bytes_at_location(world.store, extent.location) for extent in extents]
    )
    offsets = range(extents[0].base_offset, kept.end_offset)
    assert [*batches_in(data)] == [b for b in world.log(TIERED).committed if b.base in offsets]
    await world.on(2, world.node(2).archive.maintenance.forget_point("kept"))
    await world.until(lambda: point.manifest_key not in world.store.objects, "the point stays")


@story(backup_retention_ms=0)
async def test_prune_counts_what_a_routine_sweep_deletes_meanwhile(world: Story) -> None:
    """The manifests of `prune` itself can make that sweep due."""
    await world.manifests(2)
    archive = world.node(1).archive
    sweep, deleted = archive.coordinator.sweeper.sweep, []

    async def counted_sweep(*arguments):
        deleted.append(await sweep(*arguments))
        return deleted[-1]

    async def prune():
        deleted.clear()
        return await archive.maintenance.prune(is_hurried=True), [*deleted]

    archive.coordinator.sweeper.sweep = counted_sweep
    routine_objects = 0
    for _ in range(5):
        pruned, sweeps = await world.on(1, prune())
        assert pruned.objects == sum(one.objects for one in sweeps)
        assert pruned.size == sum(one.size for one in sweeps)
        routine_objects += sum(one.objects for one in sweeps[:-1])
    assert routine_objects > 0
