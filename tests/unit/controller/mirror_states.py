"""Cluster states with a mirror link."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

from controller.generated import metadata_pb2 as pb
from controller.metadata.codec import mirror_link_message, mirrored_topic_message
from controller.metadata.mirror_state import (
    MirroredTopic,
    MirrorLink,
    MirrorSourceCredentials,
    MirrorState,
)
from tests.support.controller.cluster_states import Cluster

ID, OTHER, SOURCE = b"t" * 16, b"o" * 16, b"s" * 16
SECRET = "pass-4-the-source"
SECURITY = MirrorSourceCredentials(
    True, "ca", "certificate", SECRET, "PLAIN", "reader", SECRET, SECRET
)
LINK = MirrorLink("old", ("kafka:9092",), "source", SECURITY, topics=("t*",), notes={"a": "b"})


def change(
    cluster: Cluster, *topics: MirroredTopic, link: MirrorLink | None = None, **fields: int
) -> int:
    command = pb.ChangeMirror(
        link=link and mirror_link_message(link),
        topics=map(mirrored_topic_message, topics),
        **fields,
    )
    return cluster.do(change_mirror=command).error_code


def set_state(cluster: Cluster, state: MirrorState, **fields: int) -> None:
    assert not change(cluster, replace(cluster.state.mirrored_topics[ID], state=state), **fields)


def create(
    cluster: Cluster, name: str = "t", topic_id: bytes = ID, count: int = 2, **fields: Any
) -> int:
    command = pb.CreateMirroredTopics(link="old", timestamp_ms=500, **fields)
    command.deletion.undelete_ms = 100
    command.creation.topics.add(
        name=name,
        topic_id=topic_id,
        partition_count=count,
        replication_factor=1,
        configs={"retention.ms": "5", "flush.ms": "7"},
    )
    command.sources.add(topic_id=SOURCE, leader_epoch=8)
    result = cluster.do(create_mirrored_topics=command)
    return result.error_code or result.topics[0].error_code


def mirrored() -> Cluster:
    """One broker, with the mirrored topic `t`."""
    cluster = Cluster(1)
    assert not change(cluster, link=LINK)
    assert not create(cluster)
    return cluster
