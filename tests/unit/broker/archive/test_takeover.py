"""A new history inherits only the records that were archived before the split."""

import itertools
import random

import pytest

from broker.archive import membership
from broker.archive.cuts import Cut, LeaderOffsets
from broker.archive.manifests import ancestry
from broker.archive.manifests.ancestry import CoordinatorTermHistory, last_shared_generation
from broker.archive.manifests.takeover import plan_inherited_tiered_records
from broker.archive.uploads import planning
from controller.metadata.state import ArchiveHead, ClusterState, TopicMetadata, TopicRestore
from ottla.core.errors import ProtocolError
from storage.archive import layout
from storage.archive.packing import ObjectPacker, move_extents_to_pages
from storage.generated.archive_pb2 import Location, Manifest
from tests.support.archive.memory_store import MemoryStore
from tests.support.in_loop import in_loop

TOPIC_ID = b"t" * 16
EMPTY = ("", Manifest())
NUMBERS = itertools.count()


def after(head, *lengths, process=None):
    """The key and the manifest after terms of these lengths."""
    key, manifest = head
    for length in lengths:
        writer = process or CoordinatorTermHistory()
        for _ in range(length):
            manifest = planning.next_manifest(manifest)
            unique = writer.extend(manifest, key, f"2147483647-{next(NUMBERS):016x}")
            key = layout.manifest_key("c", manifest.generation, unique)
    return key, manifest


def shared(own, other):
    return last_shared_generation(own[0], Manifest(), *other)


@pytest.mark.slow
def test_no_more_is_proven_than_is_true(monkeypatch):
    monkeypatch.setattr(ancestry, "TERMS_MAX", 12)
    chance = random.Random(1)
    for count in range(30):
        before, ours, theirs = (chance.choices((1, 2, 9), k=count) for _ in range(3))
        copied = after(after(EMPTY, *before), 2, process=(running := CoordinatorTermHistory()))
        own, other = after(after(copied, 3, process=running), *ours), after(copied, 1, *theirs)
        proven = {shared(own, other), shared(other, own)}
        assert max(proven) <= copied[1].generation
        assert count > 2 or proven == {copied[1].generation}
        assert len(own[1].terms) <= 12


def test_a_crash_loop_does_not_displace_a_long_term():
    copied = after(EMPTY, 100)
    assert shared(after(copied, *[1] * 50), copied) == 100


def test_a_manifest_without_terms_is_proven_only_by_its_successors():
    old, rival = ((layout.manifest_key("c", 5, one), Manifest(generation=5)) for one in "ab")
    assert (shared(old, after(old, 3)), shared(old, after(rival, 3))) == (5, 0)


def test_the_longest_pin_has_a_valid_file_name():
    key, _ = after(("", Manifest(generation=10**11)), *[1] * 20)
    pin = membership.pin_key(key, f"{'c' * 22}.12345678", membership.UNFINISHED_RESTORE_PIN_SUFFIX)
    assert len(pin.rpartition("/")[2]) <= 255


async def inherited(own, other, cut, *, repacked=(), truncated_generation=0, restore=None):
    """Each generation of `other` has added one offset."""
    store, state, (key, manifest) = MemoryStore(), ClusterState(), other
    state.archive_head, manifest.cluster_id = ArchiveHead(own[1].generation, own[0]), "c"
    state.topics[TOPIC_ID] = topic = TopicMetadata("t", TOPIC_ID, (None,), False)
    state.restores.update({TOPIC_ID: restore} if restore else {})
    last = manifest.generation
    partition = manifest.topics.add(topic_id=TOPIC_ID, is_tiered=True).partitions.add(
        end_offset=last, truncated_generation=truncated_generation
    )
    for offset in range(last):
        name = layout.data_key("c", last if offset in repacked else offset + 1, "a")
        store.objects[name], location = b"x", Location(key=name, size=1)
        partition.extents.add(base_offset=offset, end_offset=offset + 1, location=location)
    packer = ObjectPacker(store, lambda: layout.data_key("c", last, "pages"))
    await move_extents_to_pages(partition, packer, kept=0)
    await packer.finish()
    assert partition.extents[0].is_page
    found = await plan_inherited_tiered_records(
        store, state, [topic], cut, Manifest(), {key: manifest}
    )
    return [one.partitions[0].end_offset for one in found.topics], " ".join(found.sentences)


def led_from(offset):
    return Cut(0, {(TOPIC_ID, 0): LeaderOffsets(1, 0, offset, offset, 0)})


@pytest.mark.parametrize(
    ("own_count", "cut", "changes", "end_offset", "is_reported"),
    [
        (9, led_from(15), {}, 10, True),
        (9, led_from(7), {}, 7, False),
        (9, led_from(15), {"repacked": (2, 9)}, 9, True),
        (0, led_from(10), {"repacked": range(10)}, 10, False),
        (0, led_from(10), {"repacked": (8, 9), "truncated_generation": 11}, 8, True),
        (0, Cut(0, refilling={(TOPIC_ID, 0): 0}), {}, 10, True),
    ],
)
@in_loop
async def test_only_proven_records_are_inherited(own_count, cut, changes, end_offset, is_reported):
    split = after(EMPTY, 10)
    ends, text = await inherited(after(split, own_count), after(split, 60), cut, **changes)
    assert (ends, "neither served nor deleted" in text) == ([end_offset], is_reported)


@in_loop
async def test_a_partition_without_any_leader_is_not_given_up():
    with pytest.raises(ProtocolError, match="start its brokers"):
        await inherited(own := after(EMPTY, 10), after(own, 60), Cut(0))


@in_loop
async def test_a_topic_that_is_being_restored_needs_no_leader():
    own, restore = after(EMPTY, 10), TopicRestore(TOPIC_ID, "source", TOPIC_ID, False)
    assert await inherited(own, after(own, 60), Cut(0), restore=restore) == ([], "")
