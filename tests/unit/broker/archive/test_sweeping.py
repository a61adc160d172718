from __future__ import annotations

import random

import pytest

from broker.archive.manifests.sweeping import DELETE_GRACE_GENERATIONS, Sweeper
from broker.archive.membership import pin
from storage.archive import layout
from storage.archive.manifests import (
    extents_of,
    read_bytes_at_location,
    read_message,
    write_message,
)
from storage.archive.packing import ObjectPacker, move_extents_to_pages
from storage.archive.store import DamagedObject, StoreError
from storage.generated.archive_pb2 import Manifest
from tests.support.archive.memory_store import MemoryStore
from tests.support.in_loop import in_loop


class History:
    """The manifests of a cluster with a topic that is backed up, and one that is only tiered."""

    def __init__(self) -> None:
        self.store, self.key = MemoryStore(), ""
        self.sweeper = Sweeper(self.store, "c")
        self.manifest = Manifest()
        for is_backed_up in (True, False):
            self.manifest.topics.add(is_backed_up=is_backed_up).partitions.add()

    async def commit(self, *, added: int = 1, dropped: int = 0, points=lambda _: False) -> None:
        manifest = self.manifest
        generation = manifest.generation = manifest.generation + 1
        manifest.deletions.settled_generation = generation
        for number, topic in enumerate(manifest.topics):
            partition = topic.partitions[0]
            packer = ObjectPacker(
                self.store, lambda n=number: layout.data_key("c", generation, f"t{n}")
            )
            del partition.extents[:dropped]
            for _ in range(added):
                partition.extents.add(end_offset=1, location=await packer.add(b"records"))
            await move_extents_to_pages(partition, packer)
            await packer.finish()
        self.key = layout.manifest_key("c", generation, "m")
        manifest.points.add(generation=generation, manifest_key=self.key)
        for number in reversed(range(len(manifest.points) - 1)):
            if not points(manifest.points[number].generation):
                del manifest.points[number]
        await write_message(self.store, self.key, manifest)
        await self.sweeper.note(self.key, manifest)

    async def sweep(self, *sources: str) -> int:
        return (await self.sweeper.sweep(self.key, self.manifest, sources)).objects

    async def read(self, key: str) -> set[str]:
        """Read all that a manifest promises, and return the keys."""
        keys = {key}
        for topic in (await read_message(self.store, Manifest, key)).topics:
            if topic.is_backed_up or key == self.key:
                keys |= {entry.location.key for entry in topic.partitions[0].extents}
                async for extent in extents_of(self.store, topic.partitions[0]):
                    await read_bytes_at_location(self.store, extent.location)
                    keys.add(extent.location.key)
        return keys


@pytest.mark.parametrize("seed", range(4))
@in_loop
async def test_a_sweep_keeps_exactly_what_the_manifest_and_its_points_name(seed: int) -> None:
    chance, history = random.Random(seed), History()
    for _ in range(80):
        await history.commit(
            added=chance.choice((0, 1, 20)),
            dropped=chance.choice((0, 0, 1, 30)),
            points=lambda _: chance.random() < 0.85,
        )
        if chance.random() < 0.1:
            history.sweeper = Sweeper(history.store, "c")
        if chance.random() < 0.3:
            await history.sweep()
            assert history.sweeper.missing == []
    for _ in range(DELETE_GRACE_GENERATIONS + 1):
        await history.commit(added=0, points=lambda _: True)
    await history.sweep()
    needed = set()
    for point in history.manifest.points:
        needed |= await history.read(point.manifest_key)
    assert set(history.store.objects) == needed


@in_loop
async def test_pins_restores_later_generations_and_strangers_files_stay() -> None:
    history, keys = History(), []
    for _ in range(10):
        await history.commit(dropped=1)
        keys.append(history.key)
    await pin(history.store, keys[1], "restored")
    others = {layout.data_key("c", 11, "under-way"), layout.data_key("d", 1, "x"), "c/notes.txt"}
    orphan = layout.data_key("c", 3, "lost-the-race")
    history.store.objects.update(dict.fromkeys({*others, orphan}, b""))
    assert await history.sweep(keys[4]) > 0
    await history.read(keys[1])
    await history.read(keys[4])
    assert others <= set(history.store.objects)
    assert {orphan, keys[2]}.isdisjoint(history.store.objects)


@in_loop
async def test_nothing_is_deleted_while_a_page_cannot_be_read() -> None:
    history = History()
    for added in (40, 1, 1, 1, 1):
        await history.commit(added=added)
    page_key = history.manifest.topics[0].partitions[0].extents[0].location.key
    history.store.objects[page_key] = b"damaged"
    before = set(history.store.objects)
    with pytest.raises(DamagedObject, match=page_key):
        await history.sweep()
    assert (set(history.store.objects), history.sweeper.missing) == (before, [page_key])


@in_loop
async def test_a_sweep_names_an_object_that_somebody_removed() -> None:
    history = History()
    await history.commit()
    del history.store.objects[key := layout.data_key("c", 1, "t0")]
    await history.sweep()
    assert history.sweeper.missing == [key]


@in_loop
async def test_records_stay_for_the_delay_and_a_lock_of_that_length_is_no_error() -> None:
    history = History()
    for _ in range(8):
        await history.commit(dropped=1)
    history.manifest.deletions.settled_generation = 3
    history.store.fail("delete", "/manifests/000000000004", times=10)
    await history.sweep()
    data = {layout.generation_of(key) for key in history.store.objects if "/data/" in key}
    assert data == {*range(3, 9)}
    history.manifest.deletions.settled_generation = 5
    with pytest.raises(StoreError):
        await history.sweep()


@in_loop
async def test_a_pin_keeps_topics_that_are_only_tiered_until_its_reader_is_retired() -> None:
    history = History()
    await history.commit()
    await pin(history.store, history.key, "c.1")
    for _ in range(5):
        await history.commit(dropped=1)
    for retired in ("c.", "c.1"):
        assert layout.data_key("c", 1, "t1") in history.store.objects
        history.manifest.retired_cluster_ids.append(retired)
        await history.sweep()
    assert [key for key in history.store.objects if "/pins/" in key or "01-" in key] == []


@pytest.mark.parametrize("lost", [layout.data_key("c", 1, "t0"), layout.manifest_key("c", 1, "m")])
@in_loop
async def test_a_loss_that_only_a_pin_names_stops_no_sweep(lost: str) -> None:
    history = History()
    await history.commit(added=40)
    await pin(history.store, history.key, "staging")
    for _ in range(6):
        await history.commit(dropped=40)
    del history.store.objects[lost]
    history.sweeper = Sweeper(history.store, "c")
    assert await history.sweep() > 0
    assert history.sweeper.missing == []
    assert layout.data_key("c", 1, "t1") in history.store.objects


@in_loop
async def test_the_manifest_of_a_rival_copy_stays_for_the_delay() -> None:
    history, rival = History(), layout.manifest_key("c", 2, "rival")
    history.store.objects[rival] = b""
    for _ in range(10):
        await history.commit()
    for settled, stays in ((2, True), (2, True), (3, False)):
        history.manifest.deletions.settled_generation = settled
        await history.sweep()
        assert (rival in history.store.objects) == stays
