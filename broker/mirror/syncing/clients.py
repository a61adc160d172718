"""Finds the clients that still use the topics of a mirrored cluster.

An operator needs this list to move all applications before promoting the mirror.

Kafka's protocol lists no connections. It reports the members of groups and, from 2.8 on, idempotent
producers. Other clients are detected only because end offsets or committed offsets change. A
consumer that neither joins a group nor commits is not found.
"""

from __future__ import annotations

import contextlib
from collections import defaultdict
from collections.abc import Collection, Hashable, Mapping
from typing import Final

from broker.mirror.source import SourceError, read_topics
from broker.mirror.syncing.source_groups import query_coordinators
from broker.mirror.syncing.source_members import read_active_groups
from ottla.client.connections.cluster import Cluster
from ottla.client.connections.leaders import TopicPartition
from ottla.client.errors import ClientError
from ottla.client.transactions import ActiveProducer, describe_producers, list_transactions
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.protocol.calls.mirror import SourceClient

RECENT_ACTIVITY_WINDOW_MS: Final = 60_000
"""A client that is not a group member is listed for this long after its last change."""
LISTED_CLIENTS_MAX: Final = 500
"""The most groups that are listed, and also the most producers."""
MEMBERS_MAX: Final = 20


class ChangeTracker[Key: Hashable]:
    """Remembers when each value was seen to change."""

    def __init__(self) -> None:
        self._seen: dict[Key, tuple[int, int | None]] = {}

    def note(self, values: Mapping[Key, int], now_ms: int) -> None:
        """Record the current values, and forget the keys that are missing from them."""
        seen = {}
        for key, value in values.items():
            before = self._seen.get(key, (value, None))
            seen[key] = before if before[0] == value else (value, now_ms)
        self._seen = seen

    def recent(self, now_ms: int) -> dict[Key, int]:
        """Return the time since each recent change, in ms."""
        return {
            key: now_ms - moved_ms
            for key, (_, moved_ms) in self._seen.items()
            if moved_ms is not None and now_ms - moved_ms < RECENT_ACTIVITY_WINDOW_MS
        }


def find_clients(
    cluster: Cluster,
    topics: Collection[str],
    *,
    grown: Mapping[TopicPartition, int],
    committed: Mapping[tuple[str, str], int],
    timestamp_ms: int,
) -> tuple[SourceClient, ...]:
    """Return the groups and producers that use `topics` at the source.

    `grown` and `committed` come from `ChangeTracker.recent`. The keys of `committed` are (group,
    topic).
    """
    groups = {group.name: group for group in find_consuming_groups(cluster, topics)}
    idle: dict[str, dict[str, int]] = defaultdict(dict)
    for (group_id, topic), idle_ms in committed.items():
        if topic in topics and group_id not in groups:
            idle[group_id][topic] = idle_ms
    groups |= {name: _client("group", name, used) for name, used in idle.items()}
    producers = _find_producers(cluster, topics, grown, timestamp_ms)
    return (
        *[groups[name] for name in sorted(groups)][:LISTED_CLIENTS_MAX],
        *producers[:LISTED_CLIENTS_MAX],
    )


def find_consuming_groups(cluster: Cluster, topics: Collection[str]) -> list[SourceClient]:
    """Return the groups whose members read one of `topics`, or may do so after their rebalance."""
    faults: list[str] = []
    by_broker = query_coordinators(cluster, read_active_groups, faults)
    if faults:  # a partial list would look complete
        raise SourceError(ErrorCode.COORDINATOR_NOT_AVAILABLE, faults[0])
    clients = []
    for group in (group for groups in by_broker for group in groups):
        used = tuple(sorted(name for name in group.topics if name in topics))
        if used or not (group.topics or group.is_stable):
            members = tuple(sorted(group.members)[:MEMBERS_MAX])
            clients.append(
                SourceClient(kind="group", name=group.group_id, topics=used, members=members)
            )
    return sorted(clients, key=lambda client: client.name)


def _find_producers(
    cluster: Cluster,
    topics: Collection[str],
    grown: Mapping[TopicPartition, int],
    timestamp_ms: int,
) -> list[SourceClient]:
    """Return the recent producers.

    A log that grew without a known producer yields a nameless one.
    """
    partitions = [
        (name, partition.index)
        for name, topic in read_topics(cluster, topics).found.items()
        for partition in topic.partitions
        if partition.leader_id is not None
    ]
    producers: list[ActiveProducer] = []
    names: dict[int, str] = {}
    # The growth of the logs still reveals producers.
    with contextlib.suppress(ClientError, ProtocolError):
        producers = [
            producer
            for producer in describe_producers(cluster, partitions)
            if producer.transaction_start_offset is not None
            or abs(timestamp_ms - producer.last_timestamp_ms) < RECENT_ACTIVITY_WINDOW_MS
        ]
        if producers:
            names = {
                listing.producer_id: listing.transactional_id
                for listing in list_transactions(cluster)
            }
    writes = [
        (
            names.get(producer.producer_id, str(producer.producer_id)),
            producer.topic,
            max(0, timestamp_ms - producer.last_timestamp_ms),
        )
        for producer in producers
    ]
    explained = {(producer.topic, producer.partition) for producer in producers}
    writes += [("", key[0], grown[key]) for key in grown.keys() - explained if key[0] in topics]
    idle: dict[str, dict[str, int]] = defaultdict(dict)
    for name, topic, idle_ms in sorted(writes):
        idle[name].setdefault(topic, idle_ms)
    return [_client("producer", name, used) for name, used in idle.items()]


def _client(kind: str, name: str, idle: Mapping[str, int]) -> SourceClient:
    return SourceClient(
        kind=kind, name=name, topics=tuple(sorted(idle)), idle_ms=min(idle.values())
    )
