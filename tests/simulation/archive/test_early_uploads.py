"""A busy leader uploads before the cut. Each story also compares every manifest with the logs."""

from __future__ import annotations

import asyncio
from unittest import mock

import pytest

from broker.archive.uploads import early_uploads
from broker.generated.archiving_pb2 import Range
from storage.archive.layout import generation_of
from storage.archive.manifests import extents_of
from storage.generated.archive_pb2 import Extent, Partition
from tests.simulation.archive.settings import TIERED
from tests.simulation.archive.stories import Story, story

LAG_MS = 8_000


def early_keys(world: Story) -> set[str]:
    """The objects that the leader of the tiered topic has stored for the next manifest."""
    found = world.node(world.leader(TIERED)).archive._early_uploads._uploaded.get(world.key(TIERED))
    return {extent.location.key for extent in found.partition.extents} if found else set()


async def uploaded_early(world: Story) -> set[str]:
    await world.manifests(2)
    await asyncio.sleep(0.3)
    await world.until(lambda: len(early_keys(world)) > 1, "nothing is uploaded early")
    keys = early_keys(world)
    assert {*map(generation_of, keys)} == {world.generation + 1}
    return keys


async def archived_keys(world: Story) -> set[str]:
    broker_id, partition = world.leader(TIERED), world.in_archive(TIERED)

    async def read() -> set[str]:
        store = world.node(broker_id).archive.store
        return {extent.location.key async for extent in extents_of(store, partition)}

    return await world.on(broker_id, read())


@story(lag_ms_max=LAG_MS, transactions=1, tiered_bytes=10**9)
async def test_the_next_manifest_names_what_was_uploaded_early(world: Story) -> None:
    keys = await uploaded_early(world)
    await world.manifests(1)
    assert keys <= await archived_keys(world)


@story(lag_ms_max=LAG_MS, tiered_bytes=10**9)
async def test_a_new_leader_uploads_again_and_the_early_objects_are_swept(world: Story) -> None:
    keys = await uploaded_early(world)
    world.kill_broker(world.leader(TIERED), power=False)
    await world.archived_so_far(TIERED)
    assert keys.isdisjoint(await archived_keys(world))
    await world.until(lambda: keys.isdisjoint(world.store.objects), "the early objects stay")


@story(lag_ms_max=LAG_MS, tiered_bytes=10**9)
async def test_a_failed_early_upload_leaves_the_rest_to_the_coordinator(world: Story) -> None:
    keys = await uploaded_early(world)
    early = world.node(world.leader(TIERED)).archive._early_uploads
    world.store.fail("put", "/data/", times=10**6)
    await world.until(lambda: early._ends_ms is None, "the early uploads continue")
    world.store.heal()
    await world.archived_so_far(TIERED)
    assert keys <= await archived_keys(world)


@pytest.mark.parametrize("fault", ["missing", "cut short"])
@story(lag_ms_max=LAG_MS, tiered_bytes=10**9)
async def test_an_early_object_that_is_lost_is_uploaded_again(world: Story, fault: str) -> None:
    lost = min(await uploaded_early(world))
    data = world.store.objects.pop(lost)
    if fault == "cut short":
        world.store.objects[lost] = data[:-1]
    await world.archived_so_far(TIERED)
    assert lost not in await archived_keys(world)


@story(lag_ms_max=LAG_MS)
async def test_a_quiet_leader_makes_no_request_between_manifests(world: Story) -> None:
    with mock.patch.object(early_uploads, "EARLY_UPLOAD_BYTES_MIN", 10**6):
        await world.manifests(2)
        await asyncio.sleep(0.3)
        before = len(world.store.history)
        await asyncio.sleep(2)
        assert "put" not in {operation for operation, _ in world.store.history[before:]}


@pytest.mark.parametrize(
    "change",
    [
        {"leader_epoch": 4},
        {"archived_offset": 11},
        {"to_offset": 19},
        {"is_whole": True},
        {"archived_leader_epoch": 0},
        {"open_transactions": b"other"},
    ],
    ids=lambda change: next(iter(change)),
)
def test_a_request_that_differs_from_the_prediction_is_served_whole(change) -> None:
    predicted = {"leader_epoch": 3, "from_offset": 10, "archived_offset": 10, "to_offset": 20}
    partition = Partition(end_offset=20, extents=[Extent(base_offset=10, end_offset=20)])
    uploaded = {(b"", 0): early_uploads._UploadedPrefix(Range(**predicted), partition)}
    same, other = Range(**predicted), Range(**predicted | change)
    assert early_uploads._skip_uploaded_prefix(same, uploaded) is not None
    assert same.from_offset == 20
    assert early_uploads._skip_uploaded_prefix(other, uploaded) is None
    assert other == Range(**predicted | change)
