"""Ownership, retirement and the choice of a point, in archives that are shared or incomplete."""

import asyncio

import pytest

from broker.archive import membership
from broker.archive.manifests import retiring
from broker.archive.manifests.repacking import Repacker
from broker.archive.points.point_choice import choose_point
from broker.archive.view import CommittedManifestCache
from controller.metadata.state import ArchiveHead, ClusterState
from ottla.core.errors import ProtocolError
from ottla.protocol.calls.backup import RestoreRequest
from storage.archive import layout
from storage.archive.points import list_restore_points
from storage.archive.store import DamagedObject
from storage.generated.archive_pb2 import Deletions, Head, Location, Manifest, Policy
from tests.support.archive.memory_store import MemoryStore
from tests.support.in_loop import in_loop


def key_of(generation, unique="a"):
    return layout.manifest_key("c", generation, unique)


def archive(count, **fields):
    """Each manifest is a point, and adds an object."""
    store, manifest = MemoryStore(), Manifest(cluster_id="c", **fields)
    store.objects[layout.cluster_member_key("c")] = b""
    partition = manifest.topics.add(name="t", is_backed_up=True).partitions.add()
    for number in range(1, count + 1):
        manifest.generation, manifest.previous_key = number, key_of(number - 1)
        manifest.points.add(generation=number, manifest_key=key_of(number))
        store.objects[data := layout.data_key("c", number, "a")] = b"batches"
        partition.extents.add(location=Location(key=data, size=7))
        store.objects[key_of(number)] = layout.encode(manifest)
        head = Head(manifest_key=key_of(number))
        store.objects[layout.head_key("c", number)] = layout.encode(head)
    return store


def lose(store, part):
    for key in [key for key in store.objects if part in key]:
        del store.objects[key]


def chosen(store, **fields):
    return choose_point(CommittedManifestCache(store, lambda: None), "", RestoreRequest(**fields))


@pytest.mark.parametrize(
    ("head", "lost", "error"),
    [
        (None, "nothing", membership.SharedClusterId),
        (None, "/heads/", membership.SharedClusterId),
        (ArchiveHead(2, key_of(2)), "nothing", membership.DivergedHistory),
        (ArchiveHead(3, key_of(3, "b")), "nothing", membership.DivergedHistory),
        (ArchiveHead(9, key_of(9)), "nothing", membership.ArchiveBehindCluster),
    ],
)
@in_loop
async def test_a_cluster_whose_head_is_not_the_archives_may_not_write(head, lost, error):
    lose(store := archive(3), lost)
    assert head is None or not await membership.is_highest_head(store, head)
    with pytest.raises(error):
        await membership.check_owner(store, "c", head)


@in_loop
async def test_an_unpublished_manifest_must_follow_the_highest_head():
    store, head = archive(3), ArchiveHead(3, key_of(3))
    assert await membership.check_owner(store, "c", head)
    lose(store, layout.head_key("c", 3))
    assert not await membership.check_owner(store, "c", head)
    store.objects[layout.head_key("c", 2)] = layout.encode(Head(manifest_key=key_of(2, "b")))
    with pytest.raises(membership.DivergedHistory):
        await membership.check_owner(store, "c", head)


@in_loop
async def test_a_retirement_uses_the_owners_settings_and_notices_its_return():
    policy = Policy(lag_ms_max=900, delete_delay_ms=5_000)
    store = archive(2, deletions=Deletions(policy=policy), retired_cluster_ids=["older"])
    state, own = ClusterState(), Manifest(cluster_id="new")
    with pytest.raises(ProtocolError, match="has just written"):
        await retiring.plan_retirement(store, state, own, "c", lambda _: 1_799)
    planned = await retiring.plan_retirement(store, state, own, "c", lambda _: 1_800)
    assert (planned.cluster_ids, planned.due_ms) == (["c", "older"], 5_000)
    assert "written" in await retiring.reason_still_in_use(archive(3), state, own, planned)
    await membership.pin(store, key_of(1), "new.1")
    assert "still reads" in await retiring.reason_still_in_use(store, state, own, planned)
    assert await membership.is_history_id_used(store, "older")


@pytest.mark.parametrize(("lost", "newest"), [(key_of(3), 2), ("/heads/", 3)])
@in_loop
async def test_older_points_are_found_without_the_newest_manifest_or_the_heads(lost, newest):
    lose(store := archive(3), lost)
    ((_, points),) = await list_restore_points(store)
    source = await chosen(store)
    assert source.point.generation == len(points) == newest
    assert "is missing" in source.notes[0]


@pytest.mark.parametrize("topic", [None, "t"])
@in_loop
async def test_a_point_that_lacks_objects_is_refused_and_a_whole_one_is_named(topic):
    lose(store := archive(4), layout.data_key("c", 4, "a"))
    store.objects[layout.data_key("c", 3, "a")] = b"short"
    with pytest.raises(ProtocolError, match=r"lacks 2 objects.*--point 2 "):
        await chosen(store, topic=topic)
    assert (await chosen(store, topic=topic, point_name="2")).notes == ()
    assert "lacks 2 objects" in (await chosen(store, topic=topic, allows_partial=True)).notes[0]


@in_loop
async def test_a_deleted_topic_comes_from_its_last_point_even_if_that_is_partial():
    store = archive(3)
    latest = layout.decode(Manifest, "", store.objects[key_of(3)])
    latest.points[1].lacks, latest.topics[0].name = "no leader of other-0", "other"
    store.objects[key_of(3)] = layout.encode(latest)
    assert (await chosen(store, topic="t")).point.generation == 2


@in_loop
async def test_an_object_that_cannot_be_read_stops_only_its_repacking():
    store = archive(1)
    store.objects[layout.data_key("c", 1, "a")] += b"deleted"
    manifest, repacker = layout.decode(Manifest, "", store.objects[key_of(1)]), Repacker(store)
    manifest.topics[0].partitions[0].extents[0].end_offset = 1
    await repacker.survey(manifest)
    store.fail("get", "/data/", times=10)
    assert await repacker.repack(manifest, lambda: "c/data/new", lambda: True) == manifest
    assert "cannot get" in repacker.error
    assert not repacker.has_work


@in_loop
async def test_a_check_that_began_before_the_metadata_arrived_proves_no_ownership():
    keys = [None]
    view = CommittedManifestCache(archive(3), lambda: keys[-1])
    view.is_owned = False

    async def check_owner():
        keys.append(key_of(2))

    watching = asyncio.create_task(view.watch(check_owner, 60_000))
    await asyncio.sleep(0)
    watching.cancel()
    assert keys[-1]
    assert not view.is_owned


def with_minutes(*minutes):
    store = archive(len(minutes))
    latest = layout.decode(Manifest, "", store.objects[key := key_of(len(minutes))])
    for point, minute in zip(latest.points, minutes, strict=True):
        point.timestamp_ms = minute * 60_000
    store.objects[key] = layout.encode(latest)
    return store


@pytest.mark.parametrize(("minute", "generation"), [(50, 1), (52, 2), (54, 5)])
@in_loop
async def test_a_time_never_chooses_a_point_of_a_clock_that_was_behind(minute, generation):
    source = await chosen(with_minutes(50, 51, 2, 3, 54), timestamp_ms=minute * 60_000)
    assert source.point.generation == generation
    assert ("--point 4 " in "".join(source.notes)) == (generation < 4)


@pytest.mark.parametrize(
    ("minutes", "words"), [((1, 999, 3, 5), "--point 3 .*--point 1 "), ((50, 2, 52), "--point 2 ")]
)
@in_loop
async def test_a_time_that_a_wrong_clock_makes_ambiguous_is_refused(minutes, words):
    with pytest.raises(ProtocolError, match=words):
        await chosen(with_minutes(*minutes), timestamp_ms=4 * 60_000)


@pytest.mark.parametrize("key", ["clusters/new", layout.head_key("new", 1), key_of(9)])
@in_loop
async def test_a_restore_from_a_half_made_copy_warns(key):
    (store := archive(3)).objects[key] = b""
    assert "Newer restore points may be lost" in (await chosen(store)).notes[0]


@pytest.mark.parametrize("call", [chosen, list_restore_points])
@in_loop
async def test_a_copy_without_its_members_is_not_called_empty(call):
    lose(store := archive(3), "clusters/")
    with pytest.raises(DamagedObject, match="copy clusters/ too"):
        await call(store)


@in_loop
async def test_a_retired_cluster_learns_that_it_was_retired():
    head = ArchiveHead(1, layout.manifest_key("old", 1, "a"))
    with pytest.raises(membership.RetiredHistory, match=r"was retired.*cluster c "):
        await membership.check_owner(archive(1, retired_cluster_ids=["old"]), "old", head)
