"""What the metadata of a large cluster costs: the real code in this process, without I/O."""

from __future__ import annotations

import time
import tracemalloc
from collections.abc import Callable
from dataclasses import dataclass
from typing import TypeVar

from broker.api.handlers.metadata import HANDLER, partition_entry
from controller.codec import decode_snapshot, encode_snapshot, record_message
from controller.commands import apply
from controller.generated import metadata_pb2 as pb
from controller.state import ClusterState
from ottla.protocol.messages.metadata_response import MetadataResponse, MetadataResponseTopic
from tests.support.controller.cluster_states import Cluster

_PARTITIONS_PER_TOPIC = 100
_TOPICS_TRACED = 100  # tracing allocations is slow
_T = TypeVar("_T")


@dataclass(frozen=True, slots=True)
class MetadataCosts:
    """Of partitions with three replicas. Seconds are CPU time."""

    brokers: int
    partitions: int
    streams: int
    memory_bytes: int
    snapshot_bytes: int
    encode_seconds: float
    decode_seconds: float
    response_bytes: int
    response_seconds: float
    fence_bytes: int
    fence_seconds: float


def measure(brokers: int = 100, partitions: int = 100_000) -> MetadataCosts:
    cluster = Cluster(brokers)
    topics, memory_bytes = partitions // _PARTITIONS_PER_TOPIC, 0
    for number in range(1, topics + 1):
        topic = pb.NewTopic(
            name=f"topic-{number}",
            partition_count=_PARTITIONS_PER_TOPIC,
            replication_factor=3,
            topic_id=(number << 64).to_bytes(16),
        )
        cluster.do(create_topics=pb.CreateTopics(topics=[topic], placement_seed=number))
        if number == min(topics, _TOPICS_TRACED):
            memory_bytes = _memory_bytes(encode_snapshot(cluster.state, 1)) * topics // number
    state = cluster.state
    placed = [one.replicas for topic in state.topics.values() for one in topic.partitions]
    snapshot, encode_seconds = _timed(lambda: encode_snapshot(state, cluster.index))
    decode_seconds = _timed(lambda: decode_snapshot(snapshot))[1]
    response, response_seconds = _timed(lambda: _response(state))
    fence = pb.Command(
        controller_epoch=state.controller_epoch,
        fence_broker=pb.FenceBroker(broker_id=1, broker_epoch=cluster.epoch(1)),
    )
    change, fence_seconds = _timed(
        lambda: [record_message(one) for one in apply(state, cluster.index + 1, fence).records]
    )
    return MetadataCosts(
        brokers=brokers,
        partitions=len(placed),
        streams=len({(leader, other) for leader, *others in placed for other in others}),
        memory_bytes=memory_bytes,
        snapshot_bytes=len(snapshot),
        encode_seconds=encode_seconds,
        decode_seconds=decode_seconds,
        response_bytes=len(response),
        response_seconds=response_seconds,
        fence_bytes=sum(message.ByteSize() for message in change),
        fence_seconds=fence_seconds,
    )


def _timed(work: Callable[[], _T]) -> tuple[_T, float]:
    began = time.thread_time()
    return work(), time.thread_time() - began


def _response(state: ClusterState) -> bytes:
    """The topics of a Metadata response for all topics."""
    live, version = set(state.brokers), HANDLER.max_version
    topics = [
        MetadataResponseTopic(
            name=topic.name,
            topic_id=topic.topic_id,
            partitions=[partition_entry(p, live, frozenset(), version) for p in topic.partitions],
        )
        for topic in state.topics.values()
    ]
    return bytes(MetadataResponse(topics=topics).encode(version))


def _memory_bytes(snapshot: bytes) -> int:
    tracemalloc.start()
    try:
        _kept = decode_snapshot(snapshot)
        return tracemalloc.get_traced_memory()[0]
    finally:
        tracemalloc.stop()
