"""The archive's head, floors and restores."""

from __future__ import annotations

import pytest

from controller.decisions import deletion_commands
from controller.generated import metadata_pb2 as pb
from controller.metadata.codec import decode_snapshot, encode_snapshot
from controller.metadata.state import TOPIC, ArchiveHead, TopicRestore
from ottla.core.errors import ErrorCode
from tests.support.controller.cluster_states import Cluster
from tests.unit.controller.archive_states import (
    ID,
    OTHER,
    SOURCE,
    commit,
    raise_floor,
    restore,
    restored_and_deleted,
)
from tests.unit.controller.topic_deletions import delete, undelete

OFFSETS = "__consumer_offsets"


def step(cluster: Cluster, kind: str) -> int:
    return cluster.do(**{kind: pb.RestoredTopics(topic_ids=[ID, ID, OTHER])}).error_code


def test_a_stale_coordinator_cannot_move_the_head() -> None:
    cluster = Cluster()
    assert [commit(cluster, 1, "a", 0), commit(cluster, 1, "a", 0)] == [0, 0]
    assert commit(cluster, 2, "b", 1) == 0
    for stale in ((2, "other", 1), (1, "a", 0), (4, "gap", 3), (2, "same", 2), (1, "back", 2)):
        assert commit(cluster, *stale) == ErrorCode.INVALID_UPDATE_VERSION
    assert commit(cluster, 3, "", 2) == ErrorCode.INVALID_REQUEST
    assert cluster.state.archive_head == ArchiveHead(2, "b")
    assert commit(cluster, 9, "found after a recovery", 2) == 0


def test_a_floor_never_falls_and_belongs_to_a_partition() -> None:
    cluster = Cluster(1)
    topic_id = cluster.topic("t", [1]).topic_id
    raise_floor(cluster, topic_id, 7, 3)
    raise_floor(cluster, topic_id, 5)
    for index in (-1, 1):
        raise_floor(cluster, topic_id, 9, index=index)
    raise_floor(cluster, OTHER, 9)
    assert cluster.state.archive_floors == {(topic_id, 0): 7}


def test_one_command_creates_a_topic_with_its_source_epoch_and_producer_ids() -> None:
    cluster = Cluster(1)
    assert not restore(cluster, {"t": ID}, validate_only=True).error_code
    assert cluster.state == Cluster(1).state
    assert not restore(cluster, {"t": ID}, is_download=True).error_code
    state = cluster.state
    assert state.restores == {ID: TopicRestore(ID, "m", SOURCE, is_download=True)}
    assert [one.leader_epoch for one in state.topics[ID].partitions] == [8, 8]
    assert state.configs[TOPIC, "t"] == {"retention.ms": "5"}
    own = pb.AllocateProducerIds(broker_id=1, broker_epoch=cluster.epoch(1))
    assert cluster.do(allocate_producer_ids=own).first_producer_id == 5000


@pytest.mark.parametrize("validate_only", [False, True])
def test_a_repeated_restore_changes_nothing(validate_only: bool) -> None:
    cluster = Cluster(1)
    restore(cluster, {"t": ID})
    step(cluster, "finish_restores")
    before = cluster.state.copy()
    result = restore(cluster, {"t": ID}, next_producer_id=1, validate_only=validate_only)
    assert not result.error_code
    assert cluster.state == before


def test_one_name_or_id_that_is_taken_refuses_all_topics() -> None:
    cluster = Cluster(1)
    restore(cluster, {"restored": OTHER}, manifest_key="another")
    plain = cluster.topic("plain", [1]).topic_id
    cluster.topic("t", [1])
    deleted = delete(cluster).topic_id
    before = cluster.state.copy()
    for taken in (
        {"plain": SOURCE},
        {"plain": plain},
        {"new": plain},
        {"new": deleted},
        {"restored": OTHER},
    ):
        assert restore(cluster, {"free": ID, **taken}).error_code == ErrorCode.TOPIC_ALREADY_EXISTS
    for wrong in ({"leader_epoch": -1}, {"leader_epoch": 2**31 - 1}, {"next_producer_id": 2**62}):
        assert restore(cluster, {"free": ID}, **wrong).error_code == ErrorCode.INVALID_REQUEST
    assert cluster.state == before


def test_only_a_whole_restore_replaces_an_internal_topic_and_only_once() -> None:
    cluster = Cluster(1)
    former = cluster.topic(OFFSETS, [1]).topic_id
    assert restore(cluster, {OFFSETS: ID}).error_code == ErrorCode.TOPIC_ALREADY_EXISTS
    assert restore(cluster, {OFFSETS: ID, "a b": OTHER}, keeps_ids=True).error_code
    assert former in cluster.state.topics
    for _ in range(2):
        assert not restore(cluster, {OFFSETS: ID}, keeps_ids=True).error_code
    assert cluster.state.topics[ID].internal
    assert [*cluster.state.deleted_partitions] == [former]
    refused = restore(cluster, {OFFSETS: OTHER}, keeps_ids=True)
    assert refused.error_code == ErrorCode.TOPIC_ALREADY_EXISTS


def test_a_restore_is_released_only_after_it_is_finished() -> None:
    cluster = Cluster(1)
    restore(cluster, {"t": ID})
    assert step(cluster, "release_restores") == ErrorCode.INVALID_REQUEST
    assert step(cluster, "finish_restores") == 0
    assert cluster.state.restores[ID].is_finished
    for kind in ("release_restores", "release_restores", "finish_restores"):
        assert step(cluster, kind) == 0
        assert cluster.state.restores == {}


def test_an_undeletion_does_not_undo_delete_records_or_end_a_restore() -> None:
    cluster = restored_and_deleted(100)
    raise_floor(cluster, ID, 9, index=1)
    before = cluster.state
    cluster.state, _ = decode_snapshot(encode_snapshot(before, 1))
    assert cluster.state == before
    undelete(cluster, ID)
    assert cluster.state.archive_floors == {(ID, 0): 7, (ID, 1): 9}
    assert ID in cluster.state.restores


@pytest.mark.parametrize("end", ["deleted", "purged", "forgotten"])
def test_floors_and_restores_end_with_their_topic(
    end: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    cluster = restored_and_deleted(0 if end == "deleted" else 100)
    if end == "purged":
        cluster.do(purge_expired_topics=pb.PurgeExpiredTopics(timestamp_ms=2000))
    elif end == "forgotten":
        monkeypatch.setattr(deletion_commands, "DELETED_TOPICS_KEPT", 1)
        monkeypatch.setattr(deletion_commands, "DELETED_TOPICS_MAX", 1)
        cluster.topic("later", [1])
        delete(cluster, "later")
    assert (cluster.state.archive_floors, cluster.state.restores) == ({}, {})


@pytest.mark.parametrize(
    "kind",
    [
        "commit_manifest",
        "raise_archive_floors",
        "restore_topics",
        "finish_restores",
        "release_restores",
    ],
)
def test_no_command_is_accepted_below_level_27(kind: str) -> None:
    result = Cluster(level=26).do(**{kind: {}})
    assert result.error_code == ErrorCode.UNSUPPORTED_VERSION
    assert "ottla upgrade finalize" in result.message
