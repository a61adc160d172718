"""`verify`, `list_restore_points` and `ottla log dump --archive`, on an archive that the test
writes.
"""

from __future__ import annotations

import asyncio
import json
from collections import Counter

import pytest

from ottla.cli.main import run
from storage.archive import layout
from storage.archive.manifests import write_message
from storage.archive.packing import PAGE_EXTENTS, ExtentScanner, ObjectPacker, move_extents_to_pages
from storage.archive.store import ArchiveError, StoreError
from storage.archive.stores import open_store
from storage.archive.verifying import LATEST_MANIFEST_NAME, list_restore_points, verify
from storage.generated.archive_pb2 import Head, Manifest, Member, Partition
from tests.support.archive.memory_store import MemoryStore
from tests.support.client.command_line import run_in_process
from tests.support.in_loop import in_loop
from tests.support.storage.disk import batch, replicated

ID = "cluster"


def data(generation: int, kind: str = "records") -> str:
    return layout.data_key(ID, generation, kind)


class Writer:
    """Writes the topic `orders`. Each extent has one batch of two records."""

    def __init__(self, store=None) -> None:
        self.store = store or MemoryStore()
        self.manifest = Manifest(cluster_id=ID)
        self.topic = self.manifest.topics.add(topic_id=b"1", name="orders", is_backed_up=True)
        self.partition: Partition = self.topic.partitions.add()

    async def upload(self, extents: int = 1, change=bytes) -> None:
        generation = self.manifest.generation + 1
        packer = ObjectPacker(self.store, lambda: data(generation))
        for _ in range(extents):
            offset = self.partition.end_offset
            batches = bytes(replicated(batch(2), base_offset=offset))
            extent = ExtentScanner(offset).add(batches, 0)
            extent.location.CopyFrom(await packer.add(change(batches)))
            self.partition.extents.append(extent)
            self.partition.end_offset = extent.end_offset
        await packer.finish()
        pages = ObjectPacker(self.store, lambda: data(generation, "pages"))
        await move_extents_to_pages(self.partition, pages)
        await pages.finish()

    async def commit(self, name: str = "", *, is_point: bool = True) -> None:
        generation = self.manifest.generation = self.manifest.generation + 1
        key = layout.manifest_key(ID, generation, "x")
        if is_point:
            self.manifest.points.add(generation=generation, name=name, manifest_key=key)
        await write_message(self.store, layout.cluster_member_key(ID), Member(cluster_id=ID))
        await write_message(self.store, key, self.manifest)
        await write_message(self.store, layout.head_key(ID, generation), Head(manifest_key=key))


async def five_points(store=None) -> Writer:
    """The fourth point has a name, and moves the older extents into a page."""
    writer = Writer(store)
    for extents, name in ((2, ""), (2, ""), (2, ""), (PAGE_EXTENTS, "named"), (1, "")):
        await writer.upload(extents)
        await writer.commit(name)
    return writer


async def faults(writer: Writer, **options) -> dict[str, tuple[str, ...]]:
    return {fault.key: fault.points for fault in (await verify(writer.store, **options)).faults}


@in_loop
async def test_each_extent_and_page_is_read_once_and_nothing_is_written(monkeypatch):
    store = (await five_points()).store
    reads, progress, get, written = Counter(), [], store.get, len(store.history)

    async def counted(key, *place):
        reads[key, *place] += 1
        return await get(key, *place)

    monkeypatch.setattr(store, "get", counted)
    found = await verify(store, on_progress=lambda *both: progress.append(both))
    size = sum(len(content) for key, content in store.objects.items() if "/data/" in key)
    assert (found.point_count, found.size, found.faults) == (5, size, ())
    assert {count for (key, *_), count in reads.items() if "/data/" in key} == {1}
    assert len(store.history) == written
    assert progress == sorted(progress)
    assert progress[-1] == (size - len(store.objects[data(4, "pages")]),) * 2


@pytest.mark.parametrize(
    ("damage", "words"),
    [
        (lambda content: None, "is missing"),
        (lambda content: content[:-1], "ends before"),
        (lambda content: content[:-1] + bytes([content[-1] ^ 1]), "wrong CRC"),
    ],
)
@pytest.mark.parametrize(
    ("key", "points"),
    [
        (data(2), ("2 to 3", "named", "5")),
        (data(5), ("5",)),
        (data(4, "pages"), ("named", "5")),
    ],
)
@in_loop
async def test_a_damaged_object_is_named_with_the_points_that_need_it(key, points, damage, words):
    store = (await five_points()).store
    if (content := damage(store.objects.pop(key))) is not None:
        store.objects[key] = content
    (fault,) = (await verify(store)).faults
    assert (fault.key, fault.points) == (key, points)
    assert all(part in fault.sentence() for part in (key, words, "orders-0", points[0]))


@in_loop
async def test_a_lost_manifest_or_head_does_not_hide_other_faults():
    writer = await five_points()
    second, head = layout.manifest_key(ID, 2, "x"), layout.head_key(ID, 5)
    del writer.store.objects[second], writer.store.objects[data(3)]
    writer.store.objects[head] = b"junk"
    assert await faults(writer) == {
        head: (LATEST_MANIFEST_NAME,),
        second: ("2",),
        data(3): ("3", "named"),
    }


@pytest.mark.parametrize(
    ("added", "expected"),
    [
        ("clusters/new", ["clusters/new"]),
        (layout.head_key("new", 1), ["clusters/new"]),
        (layout.head_key("retired", 1), []),
        (layout.manifest_key(ID, 2, "x"), []),
        (layout.manifest_key(ID, 4, "x"), [layout.head_key(ID, 3)]),
    ],
)
@in_loop
async def test_a_half_made_copy_is_a_fault_and_work_under_way_is_none(added, expected):
    writer = Writer()
    writer.manifest.retired_cluster_ids.append("retired")
    await writer.commit()
    writer.store.objects[added] = b""
    assert [*await faults(writer)] == expected


def test_the_command_shows_the_cluster_and_the_time_of_its_newest_point(tmp_path, capsys):
    writer = asyncio.run(five_points(open_store(str(tmp_path))))
    writer.manifest.points[-1].timestamp_ms = 86_400_000
    asyncio.run(writer.commit(is_point=False))
    assert run(["backup", "verify", "--archive", str(tmp_path)]) == 0
    assert f"Cluster {ID}: 5 restore points, up to 1970-01-02T" in capsys.readouterr().out


@in_loop
async def test_the_settings_are_checked():
    writer = Writer()
    packer = ObjectPacker(writer.store, lambda: data(1, "settings"))
    writer.manifest.cluster_settings.CopyFrom(await packer.add(b"never stored"))
    await writer.commit()
    assert await faults(writer) == {data(1, "settings"): ("1",)}


@pytest.mark.parametrize(
    "change",
    [
        lambda batches: batches[:-1] + bytes([batches[-1] ^ 1]),
        lambda batches: (7).to_bytes(8) + batches[8:],
    ],
    ids=["CRC", "offset"],
)
@in_loop
async def test_a_batch_that_was_wrong_before_its_upload_is_found(change):
    writer = Writer()
    await writer.upload(change=change)
    await writer.commit()
    assert await faults(writer) == {data(1): ("1",)}


@pytest.mark.parametrize("lost", [0, 1, 2])
@in_loop
async def test_a_gap_between_extents_is_found(lost):
    writer = Writer()
    await writer.upload(3)
    del writer.partition.extents[lost]
    await writer.commit()
    (fault,) = (await verify(writer.store)).faults
    assert f"gap in orders-0 at offset {2 * lost}" in fault.message


@in_loop
async def test_an_expired_extent_of_a_page_affects_only_the_points_that_have_it():
    writer = await five_points()
    writer.partition.start_offset = 4
    await writer.commit("trimmed")
    del writer.store.objects[data(1)]
    assert await faults(writer) == {data(1): ("1 to 3", "named", "5")}
    assert await faults(writer, point="trimmed") == {}
    assert await faults(writer, point="2") == {data(1): ("2",)}


@in_loop
async def test_a_topic_that_is_only_tiered_is_checked_in_the_latest_manifest_alone():
    writer = Writer()
    writer.topic.is_backed_up = False
    await writer.upload()
    await writer.commit()
    del writer.partition.extents[:], writer.store.objects[data(1)]
    writer.partition.start_offset = 2
    await writer.upload()
    await writer.commit()
    assert await faults(writer) == {}
    del writer.store.objects[data(2)]
    assert await faults(writer) == {data(2): (LATEST_MANIFEST_NAME,)}


@pytest.mark.parametrize("is_point", [True, False])
@in_loop
async def test_what_expires_during_the_check_is_no_fault_and_what_stays_is(is_point):
    writer = Writer()
    for _ in range(2):
        await writer.upload()
        await writer.commit(is_point=is_point)
    del writer.store.objects[data(2)]
    released = writer.store.hold("get", "/data/")
    checking = asyncio.create_task(faults(writer))
    planned = 6 + 2 * is_point  # the heads, the manifests, and an extent
    while writer.store.requests["get"] < planned:  # noqa: ASYNC110
        await asyncio.sleep(0)
    del writer.partition.extents[0], writer.manifest.points[:1], writer.store.objects[data(1)]
    writer.partition.start_offset = 2
    await writer.commit(is_point=is_point)
    released.set()
    expected = (
        {data(1): ("2",), data(2): ("2",)} if is_point else {data(2): (LATEST_MANIFEST_NAME,)}
    )
    assert await checking == expected


@in_loop
async def test_a_store_that_fails_is_no_verdict_on_the_archive():
    store = (await five_points()).store
    store.fail("get", data(3))
    with pytest.raises(StoreError):
        await verify(store)


@in_loop
async def test_nothing_to_check_is_an_error():
    for call in (verify, list_restore_points):
        with pytest.raises(ArchiveError, match="no cluster has written"):
            await call(MemoryStore())
    store = (await five_points()).store
    with pytest.raises(ArchiveError, match="no restore point 'other'"):
        await verify(store, point="other")
    with pytest.raises(ArchiveError, match=f"no cluster other; it has {ID}"):
        await verify(store, cluster_id="other")


@in_loop
async def test_the_points_are_listed_from_the_archive_alone():
    ((cluster_id, points),) = await list_restore_points((await five_points()).store)
    assert (cluster_id, [one.name for one in points]) == (ID, ["", "", "", "named", ""])


@pytest.fixture
def dump(tmp_path):
    asyncio.run(five_points(open_store(str(tmp_path))))

    def call(*arguments: str, code: int = 0) -> str:
        shown = run_in_process("log", "dump", "--archive", str(tmp_path), *arguments, code=code)
        return shown.errors if code else shown.text

    return call


def offsets(text: str, kind: str = "record", name: str = "offset") -> list[int]:
    return [row[name] for row in map(json.loads, text.splitlines()) if row["type"] == kind]


def test_a_topic_is_dumped_through_its_pages(dump):
    assert offsets(dump("--json", "--records", "orders")) == list(range(2 * (PAGE_EXTENTS + 7)))
    assert offsets(dump("--json", "--records", "--from=5", "-n", "2", "orders-0")) == [5, 6]
    assert offsets(dump("--json", "--records", "--point=1", "orders")) == [0, 1, 2, 3]
    assert dump("--point=named", "orders").splitlines()[:2] == [
        f"orders-0: start offset 0, end offset {2 * (PAGE_EXTENTS + 6)}",
        f"offsets 0 to 1 in {data(1)}",
    ]


def test_an_object_is_dumped_by_its_key(dump):
    assert offsets(dump("--json", data(2)), "batch", "base_offset") == [4, 6]
    assert json.loads(dump(layout.manifest_key(ID, 1, "x")))["topics"][0]["name"] == "orders"
    assert json.loads(dump(layout.cluster_member_key(ID))) == {"cluster_id": ID}


def test_what_cannot_be_dumped_gets_a_sentence(dump, tmp_path):
    assert "no topic or partition 'orders-1'" in dump("orders-1", code=1)
    assert "no restore point '9'" in dump("--point=9", "orders", code=1)
    assert "no batch begins here" in dump(data(4, "pages"), code=1)
    assert "no checkpoints" in dump("--checkpoints", "orders", code=2)
    (tmp_path / data(3)).write_bytes(b"short")
    assert data(3) in dump("orders", code=1)
