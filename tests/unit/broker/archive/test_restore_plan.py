"""Which point a restore takes, and how it fits topics and settings to the cluster."""

from __future__ import annotations

import asyncio
import re
from collections.abc import Container
from functools import partial
from typing import Any

import pytest

from broker.archive.notes import OperatorNotes
from broker.archive.points import cluster_settings
from broker.archive.points.point_choice import SEARCHED_POINTS_MAX, choose_point
from broker.archive.restore.restore_plan import plan_topic
from broker.archive.view import CommittedManifestCache
from controller.metadata.state import (
    BROKER,
    GROUP,
    TOPIC,
    AclAdded,
    ClusterState,
    ConfigsChanged,
    DelegationToken,
    QuotasChanged,
    Record,
    ScramCredentialChanged,
)
from ottla.core.errors import ProtocolError
from ottla.core.security.acls import (
    CLUSTER_NAME,
    Acl,
    AclPermission,
    Operation,
    PatternType,
    ResourceType,
)
from ottla.core.security.authorization import AccessRules
from ottla.core.security.scram import ScramCredential, ScramMechanism
from ottla.protocol.calls.backup import RestoreRequest
from storage.archive import layout
from storage.archive.store import DamagedObject
from storage.generated.archive_pb2 import Extent, Head, Manifest, Partition, Topic
from tests.support.archive.memory_store import MemoryStore

SHA_256, SHA_512 = ScramMechanism


def state_of(*records: Record) -> ClusterState:
    state = ClusterState()
    for record in records:
        state.replay(record)
    return state


def user(name: str, password: bytes, mechanism: ScramMechanism = SHA_256) -> Record:
    return ScramCredentialChanged(name, mechanism, ScramCredential(b"salt", password, b"key", 4096))


def may_alter(principal: str, permission: AclPermission = AclPermission.ALLOW) -> Acl:
    resource = ResourceType.CLUSTER, PatternType.LITERAL, CLUSTER_NAME
    return Acl(*resource, principal, "*", Operation.ALTER, permission)


def test_a_snapshot_has_what_belongs_to_no_single_cluster_whatever_the_order() -> None:
    kept = [
        user("alice", b"\xff"),
        AclAdded(may_alter("User:alice")),
        QuotasChanged((("user", None),), {"producer_byte_rate": 5.0, "consumer_byte_rate": 6.0}),
        ConfigsChanged(BROKER, "", {"log.retention.ms": "5", "min.insync.replicas": "2"}),
        ConfigsChanged(GROUP, "g", {"share.isolation.level": "read_committed"}),
    ]
    data = cluster_settings.encode_current_settings(
        state_of(
            *kept,
            ConfigsChanged(BROKER, "1", {"ottla.broker.demoted": "true"}),
            ConfigsChanged(TOPIC, "t", {"retention.ms": "5"}),
            DelegationToken("id", "User:alice", "User:alice", (), 1, 2, 3),
        )
    )
    assert cluster_settings.decode("key", data) == state_of(*kept)
    assert cluster_settings.encode_current_settings(state_of(*reversed(kept))) == data
    with pytest.raises(DamagedObject, match="key"):
        cluster_settings.decode("key", data[:-1])


def test_restored_settings_replace_nothing_and_fit_the_brokers() -> None:
    of_all = {"min.insync.replicas": "3", "log.retention.ms": "5", "max.connections.per.ip": "0"}
    old = state_of(
        user("admin", b"old"),
        user("admin", b"old", SHA_512),
        user("alice", b"a"),
        user("alice", b"a", SHA_512),
        ConfigsChanged(BROKER, "", of_all),
    )
    own = state_of(
        user("admin", b"new"),
        user("alice", b"a"),  # from an attempt that was interrupted
        ConfigsChanged(BROKER, "", {"log.retention.ms": "9"}),
    )
    notes = OperatorNotes()
    assert cluster_settings.missing_settings(old, own, 2, notes) == state_of(
        user("alice", b"a", SHA_512), ConfigsChanged(BROKER, "", {"min.insync.replicas": "2"})
    )
    assert len(notes.sentences()) == 6


def test_rights_that_would_lock_the_operator_out_are_refused() -> None:
    rules = partial(AccessRules, super_users=frozenset({"User:root"}), allow_if_no_acl=True)
    check = partial(cluster_settings.check_no_operator_lockout, rules=rules)
    others, own = [may_alter("User:old")], [may_alter("User:me")]
    check([], others, "User:root")
    check(own, others, "User:me")
    for before, new in (([], others), (own, [may_alter("User:*", AclPermission.DENY)])):
        with pytest.raises(ProtocolError, match="would not let User:me alter"):
            check(before, new, "User:me")


def planned(settings: dict[str, str], **fields: Any) -> tuple[Any, str]:
    partitions = [Partition(extents=[Extent()])]
    source = Topic(settings=settings, partitions=partitions, replication_factor=3, **fields)
    notes = OperatorNotes()
    topic = plan_topic(
        source,
        name="t",
        topic_id=bytes(16),
        manifest_key="key",
        is_download=False,
        broker_count=2,
        defaults={},
        notes=notes,
    )
    return topic, " ".join(notes.sentences())


def test_a_topic_keeps_its_retention_and_loses_what_names_the_old_brokers() -> None:
    topic, notes = planned(
        {
            "retention.ms": "-1",
            "min.insync.replicas": "3",
            "leader.replication.throttled.replicas": "0:7",
            "remote.log.delete.on.disable": "true",
        },
        leader_epoch_max=8,
    )
    wanted = {"retention.ms": "-1", "min.insync.replicas": "2", "remote.storage.enable": "true"}
    assert (topic.configs, topic.replication_factor, topic.is_download) == (wanted, 2, False)
    assert topic.leader_epoch > 8
    assert all(text in notes for text in ("throttles", "factor is", "replicas is", "tiered"))


def test_a_topic_that_was_compacted_by_default_stays_so_and_is_downloaded() -> None:
    topic, _ = planned({}, is_compacted=True)
    assert (topic.configs, topic.is_download) == ({"cleanup.policy": "compact"}, True)


def add_cluster(store: MemoryStore, cluster_id: str, count: int, has_t: Container[int]) -> None:
    """Point n has the time n, and point 2 has a name."""
    store.objects[layout.cluster_member_key(cluster_id)] = b""
    manifest = Manifest(cluster_id=cluster_id)
    for number in range(1, count + 1):
        key = layout.manifest_key(cluster_id, number, "x")
        name = "two" if number == 2 else ""
        manifest.points.add(generation=number, timestamp_ms=number, manifest_key=key, name=name)
        del manifest.topics[:]
        if number in has_t:
            manifest.topics.add(name="t")
        store.objects[key] = layout.encode(manifest)
    store.objects[layout.head_key(cluster_id, count)] = layout.encode(Head(manifest_key=key))


def chosen(store: MemoryStore, **fields: Any) -> tuple[str, int]:
    source = asyncio.run(
        choose_point(CommittedManifestCache(store, lambda: None), "own", RestoreRequest(**fields))
    )
    return source.manifest.cluster_id, source.point.generation


def test_a_request_chooses_by_cluster_name_and_time() -> None:
    store = MemoryStore()
    add_cluster(store, "old", 5, {5})
    add_cluster(store, "own", 3, {3})
    assert chosen(store) == ("old", 5)
    assert chosen(store, timestamp_ms=4) == ("old", 4)
    assert chosen(store, point_name="two") == ("old", 2)
    assert chosen(store, topic="t") == ("own", 3)
    add_cluster(store, "third", 1, ())
    assert chosen(store, cluster_id="third") == ("third", 1)
    with pytest.raises(ProtocolError, match=r"old \(would restore 1970.*, third .*--cluster-id"):
        chosen(store)
    with pytest.raises(ProtocolError, match="has no topic 't'"):
        chosen(store, topic="t", point_name="two")


@pytest.mark.parametrize("last", [1, 2, 37, 99])
def test_a_deleted_topic_comes_from_the_last_point_that_has_it(last: int) -> None:
    store = MemoryStore()
    add_cluster(store, "own", 100, range(last + 1))
    assert chosen(store, topic="t") == ("own", last)
    assert store.requests["get"] < SEARCHED_POINTS_MAX + 20


def test_a_topic_that_existed_briefly_is_found_among_the_recent_points() -> None:
    store = MemoryStore()
    add_cluster(store, "own", 100, range(75, 76))
    assert chosen(store, topic="t") == ("own", 75)


def archive_of_one_name(topics: str, flagged: Container[int]) -> MemoryStore:
    """Point n has the topic "t" whose id is letter n of `topics`. A blank means no topic."""
    store, manifest = MemoryStore(), Manifest(cluster_id="own")
    store.objects[layout.cluster_member_key("own")] = b""
    for number, letter in enumerate(topics, 1):
        key = layout.manifest_key("own", number, "x")
        manifest.points.add(
            generation=number,
            timestamp_ms=number,
            manifest_key=key,
            precedes_deletion=number in flagged,
        )
        del manifest.topics[:]
        if letter != " ":
            manifest.topics.add(name="t", topic_id=letter.encode() * 16)
        store.objects[key] = layout.encode(manifest)
    store.objects[layout.head_key("own", len(topics))] = layout.encode(Head(manifest_key=key))
    return store


@pytest.mark.parametrize(
    ("topics", "flagged", "listed"),
    [
        (" aabb", {3}, [3, 5]),
        (" a bb  ", {2, 5}, [2, 5]),
        ("aabcc", {2, 3}, [2, 3, 5]),
        ("aaaaabbb", (), [5, 8]),
        ("abcdefghijkl", range(12), [1, 2, 3, 4, 5, 8, 9, 10, 11, 12]),
    ],
)
def test_a_name_that_several_topics_had_needs_a_point_or_a_time(
    topics: str, flagged: Container[int], listed: list[int]
) -> None:
    store = archive_of_one_name(topics, flagged)
    with pytest.raises(ProtocolError, match="topics have had the name 't'") as refusal:
        chosen(store, topic="t")
    assert [*map(int, re.findall(r"--point (\d+)", str(refusal.value)))] == listed
    assert chosen(store, topic="t", point_name=str(listed[0])) == ("own", listed[0])
    assert chosen(store, topic="t", timestamp_ms=listed[0]) == ("own", listed[0])


def test_a_topic_that_was_deleted_and_undeleted_counts_once() -> None:
    assert chosen(archive_of_one_name("aa aa", {2}), topic="t") == ("own", 5)


def test_the_plan_names_the_users_and_rights_that_return() -> None:
    old = state_of(user("ann", b"a"), user("bob", b"b"), AclAdded(may_alter("User:eve")))
    notes = OperatorNotes()
    cluster_settings.missing_settings(old, state_of(user("ann", b"a")), 1, notes)
    warning, users, rights = notes.sentences()
    assert "also if they were revoked since" in warning
    assert (users.endswith(": bob."), rights.endswith(": User:eve.")) == (True, True)
    notes = OperatorNotes()
    cluster_settings.missing_settings(old, old, 1, notes)
    assert notes.sentences() == ()


def test_a_restored_policy_asks_for_no_more_replicas_than_there_are_brokers() -> None:
    name, notes = "ottla.topic.policy.min.replication.factor", OperatorNotes()
    old = state_of(ConfigsChanged(BROKER, "", {name: "3"}))
    new = cluster_settings.missing_settings(old, ClusterState(), 2, notes)
    assert new.configs[BROKER, ""] == {name: "2"}
    assert notes.sentences() == (f"{name} is lowered to 2.",)


def test_a_topic_with_fewer_replicas_than_the_policy_asks_for_is_restored_and_named() -> None:
    notes = OperatorNotes()
    topic = plan_topic(
        Topic(name="t", replication_factor=1),
        name="t",
        topic_id=b"t" * 16,
        manifest_key="key",
        is_download=True,
        broker_count=3,
        defaults={},
        notes=notes,
        factor_min=3,
    )
    assert topic.replication_factor == 1
    assert "The topic policy asks for 3 replicas. These have fewer: t." in notes.sentences()
