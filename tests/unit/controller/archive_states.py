"""Cluster states with a topic that is restored from the archive."""

from __future__ import annotations

from typing import Any

from controller.generated import metadata_pb2 as pb
from tests.support.controller.cluster_states import Cluster
from tests.unit.controller.topic_deletions import delete

ID, OTHER, SOURCE = b"t" * 16, b"o" * 16, b"s" * 16


def commit(cluster: Cluster, generation: int, key: str, follows: int) -> int:
    head = pb.ArchiveHead(generation=generation, manifest_key=key)
    return cluster.do(
        commit_manifest=pb.CommitManifest(head=head, previous_generation=follows)
    ).error_code


def raise_floor(cluster: Cluster, topic_id: bytes, *offsets: int, index: int = 0) -> None:
    floors = [pb.ArchiveFloor(topic_id=topic_id, index=index, offset=one) for one in offsets]
    assert not cluster.do(raise_archive_floors=pb.RaiseArchiveFloors(floors=floors)).error_code


def restore(
    cluster: Cluster,
    topics: dict[str, bytes],
    *,
    next_producer_id: int = 5000,
    validate_only: bool = False,
    keeps_ids: bool = False,
    **source: Any,
) -> pb.Result:
    command = pb.RestoreTopics(next_producer_id=next_producer_id)
    command.creation.validate_only = validate_only
    command.deletion.undelete_ms = 100
    for name, topic_id in topics.items():
        command.creation.topics.add(
            name=name,
            topic_id=topic_id,
            partition_count=2,
            replication_factor=1,
            configs={"retention.ms": "5"},
        )
        command.sources.add(
            source_topic_id=topic_id if keeps_ids else SOURCE,
            **{"manifest_key": "m", "leader_epoch": 8, **source},
        )
    return cluster.do(restore_topics=command)


def restored_and_deleted(undelete_ms: int) -> Cluster:
    cluster = Cluster(1)
    commit(cluster, 1, "a", 0)
    restore(cluster, {"t": ID})
    raise_floor(cluster, ID, 7)
    delete(cluster, undelete_ms=undelete_ms)
    return cluster
