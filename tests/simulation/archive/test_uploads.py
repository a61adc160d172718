"""What leaders upload, whatever has happened to their logs."""

from __future__ import annotations

import asyncio
from unittest import mock

import pytest

from broker.archive.uploads import early_uploads, extent_copy
from storage.checkpoints.cache import Checkpoints
from storage.log.log import Log
from storage.vfs import OpenMode
from tests.simulation.archive.settings import TIERED
from tests.simulation.archive.stories import Story, story
from tests.simulation.disk import FOLDER

without_early_uploads = mock.patch.object(early_uploads, "EARLY_UPLOAD_BYTES_MIN", 10**9)


def files(world: Story, broker_id: int, topic: str, *suffixes: str) -> list[str]:
    folder = f"{FOLDER}/{topic}-0"
    names = sorted(world.brokers[broker_id].disk.listdir(folder))
    return [f"{folder}/{name}" for name in names if name.endswith(suffixes)]


async def stop_all(world: Story) -> None:
    await asyncio.sleep(1.5)  # sealed segments are synced
    for broker_id in world.brokers:
        world.kill_broker(broker_id, power=False)


def start_all(world: Story) -> None:
    for broker_id in world.brokers:
        world.start_broker(broker_id)


@story(tiered_bytes=5_000)
async def test_failed_uploads_do_not_count_towards_retention(world: Story) -> None:
    """trap 2"""
    await world.manifests(2)
    world.store.fail("put", "/data/", times=10**6, is_applied=True)
    await asyncio.sleep(0.5)
    before = world.in_archive(TIERED)
    objects = world.store.objects.values
    await world.until(lambda: sum(map(len, objects())) > 5 * 5_000, "too few uploads failed")
    await asyncio.sleep(3)
    assert before.extents
    assert (before.start_offset, world.in_archive(TIERED).extents) == (0, before.extents)
    world.store.heal()
    await world.until(lambda: world.in_archive(TIERED).start_offset, "retention is not applied")
    assert sum(extent.records_bytes for extent in world.in_archive(TIERED).extents) >= 5_000


@story()
async def test_a_deposed_leader_cannot_overwrite_the_upload_of_its_successor(world: Story) -> None:
    """trap 3"""
    await world.manifests(2)
    deposed = world.leader(TIERED)
    assert deposed is not None
    late = world.store.hold("put", f"-{deposed}-")
    await asyncio.sleep(1)
    world.brokers[deposed].process.pause()
    await world.archived_so_far(TIERED)
    before = len(world.store.history)
    late.set()
    await asyncio.sleep(0.05)
    written = [key for operation, key in world.store.history[before:] if operation == "put"]
    keys = {key for key in written if f"-{deposed}-" in key}
    assert keys
    assert all(world.store.history.count(("put", key)) == 1 for key in keys)
    await world.until(lambda: keys.isdisjoint(world.store.objects), "the late objects stay")


@story(transactions=1)
async def test_uploads_need_no_producer_snapshot(world: Story) -> None:
    """trap 15"""
    world.store.is_down = True
    log = world.log(TIERED).replicas[1].log
    assert log is not None
    stored = world.brokers[1].disk.store
    await world.until(lambda: Checkpoints(stored).snapshot_offsets(log.key), "none is saved")
    await stop_all(world)
    for node in world.brokers.values():
        node.disk.store.values.clear()
    world.store.heal()
    start_all(world)
    assert world.in_archive(TIERED).end_offset < world.log(TIERED).committed_end
    await world.archived_so_far(TIERED)


@story(transactions=2)
async def test_a_damaged_index_does_not_reach_the_archive(world: Story) -> None:
    """trap 16: the oracle compares the batches and the aborted transactions with the log."""
    world.store.is_down = True
    await world.until(lambda: files(world, 1, TIERED, ".txnindex"), "there is no index")
    await stop_all(world)
    for broker_id, node in world.brokers.items():
        for path in files(world, broker_id, TIERED, ".index", ".timeindex", ".txnindex"):
            file = node.disk.open(path, OpenMode.WRITE)
            file.pwrite(b"\x7f" * max(file.size(), 24), 0)
            file.close()
    world.store.heal()
    start_all(world)
    await world.archived_so_far(TIERED)
    assert world.in_archive(TIERED).start_offset == 0


@story(local_bytes=10**6)
async def test_replicas_that_roll_at_other_offsets_upload_each_record_once(world: Story) -> None:
    """trap 20: the oracle checks that each extent begins where the one before it ends."""

    async def roll(log: Log) -> None:
        log.seal(log.active_segment)

    def bases(broker_id: int) -> list[int]:
        return [segment.base_offset for segment in replicas[broker_id].log.segments]

    replicas = world.log(TIERED).replicas
    for _ in range(2):
        await world.manifests(2)
        leader_id = world.leader(TIERED)
        assert leader_id is not None
        while any(bases(one) == bases(leader_id) for one in replicas if one != leader_id):
            await world.on(leader_id, roll(replicas[leader_id].log))
            await asyncio.sleep(0.1)
        world.kill_broker(leader_id, power=False)
        await asyncio.sleep(0.5)
        await world.archived_so_far(TIERED)
        world.start_broker(leader_id)
        await asyncio.sleep(1)
    assert len(world.in_archive(TIERED).epochs) >= 3


@story()
async def test_a_store_that_hangs_is_a_problem(world: Story) -> None:
    await world.manifests(2)
    archives = [node.archive for node in world.brokers.values()]
    assert not [problem for archive in archives for problem in archive.problems()]
    world.store.hold("put", "")
    await asyncio.sleep(10)
    assert "very slow" in str([problem for archive in archives for problem in archive.problems()])


@pytest.mark.parametrize("waits", ["nobody", "operator", "stopping broker"])
@story(lag_ms_max=12_000)
@without_early_uploads
async def test_an_upload_is_slow_until_somebody_waits_for_it(world: Story, waits: str) -> None:
    await world.manifests(2)
    archives = [world.node(broker_id).archive for broker_id in world.brokers]
    await world.until(lambda: any(one._uploader._is_uploading for one in archives), "no upload")
    generation, began = world.generation, asyncio.get_running_loop().time()
    await asyncio.sleep(0.1)
    if waits == "operator":
        await world.on(1, archives[0].create_point("now"))
    elif waits == "stopping broker":
        await world.on(2, archives[1].flush())
    else:
        await asyncio.sleep(0.5)
        assert world.generation == generation
        return
    assert world.generation == generation + 2
    assert asyncio.get_running_loop().time() - began < 0.5


@story(lag_ms_max=12_000)
@without_early_uploads
async def test_a_large_upload_loses_no_time_in_pauses(world: Story) -> None:
    await world.manifests(2)
    archives = [world.node(broker_id).archive for broker_id in world.brokers]
    with mock.patch.object(extent_copy, "STEP_BYTES", 1):  # each log now has thousands of steps
        await world.until(lambda: any(one._uploader._is_uploading for one in archives), "no upload")
        generation = world.generation
        await asyncio.sleep(0.6)
    assert world.generation == generation + 1
