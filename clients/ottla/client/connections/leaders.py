"""Sends requests about partitions to their leaders, until every partition has a result."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Mapping
from typing import Any, TypeAlias

from ottla.client.connections.cluster import Cluster
from ottla.client.errors import protocol_error
from ottla.client.model import PartitionDescription
from ottla.core.errors import ErrorCode, ProtocolError

TopicPartition: TypeAlias = tuple[str, int]
"""A topic's name and a partition's index."""

ByTopic: TypeAlias = Mapping[str, list[PartitionDescription]]


def ask_leaders(
    cluster: Cluster,
    what: str,
    wanted: Collection[TopicPartition],
    results: Mapping[TopicPartition, Any],
    ask: Callable[[int, ByTopic], None],
) -> None:
    """Call `ask` with the id of each leader and its partitions that are not in `results` yet.

    `ask` adds to `results`. If it raises a retriable error, it is called again with up-to-date
    leaders. `what` describes the operation in messages, for example "deleting records". Raises
    ProtocolError UNKNOWN_TOPIC_OR_PARTITION if a topic or a partition does not exist.
    """
    for topic in {topic for topic, _ in wanted}:
        # Load the topic's metadata, and raise at once if the topic does not exist.
        cluster.topic(topic, wait_ms=0)

    def attempt() -> ProtocolError | None:
        if cluster.stale:
            cluster.refresh({topic for topic, _ in wanted})
        by_leader: dict[int, dict[str, list[PartitionDescription]]] = defaultdict(
            lambda: defaultdict(list)
        )
        for topic, index in wanted:
            if (topic, index) in results:
                continue
            subject = partition_subject(topic, index)
            partition = cluster.leader(topic, index)
            if partition is None:
                # Return the error instead of raising it, since `retry` would treat it as retriable.
                return protocol_error(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, subject)
            if partition.leader_id is None:
                cluster.stale = True
                raise protocol_error(ErrorCode.LEADER_NOT_AVAILABLE, subject)
            by_leader[partition.leader_id][topic].append(partition)
        cluster.stale = True  # if `ask` fails, a leader may have moved
        cluster.for_brokers(by_leader, lambda leader_id: ask(leader_id, by_leader[leader_id]))
        cluster.stale = False
        return None

    failure = cluster.retry(what, attempt)
    if failure is not None:
        raise failure


def indexes_by_topic(partitions: Iterable[TopicPartition]) -> dict[str, list[int]]:
    """Return the partition indexes of each topic, in the given order."""
    topics: dict[str, list[int]] = {}
    for topic, index in partitions:
        topics.setdefault(topic, []).append(index)
    return topics


def partition_subject(topic: str, index: int) -> str:
    """Return the name of a partition for error messages."""
    return f"partition {index} of topic '{topic}'"
