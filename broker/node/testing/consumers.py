"""The commands with which a test inspects a node's records, consumers and group members.

The helpers in ottla/testing/helpers.py send them through the control channel (channel.py).
"""

from __future__ import annotations

import asyncio
import contextlib
from collections import Counter
from collections.abc import Iterator
from typing import Final

from broker.api.fetching.fetched_partitions import FetchedPartition, FetchSession
from broker.api.security.session import Session
from broker.node.testing.controlled import ControlledNode
from broker.node.testing.settling import poll_until, time_limited, wait_for_txn_markers
from broker.server.broker import Broker
from ottla.core.identifiers import uuid_text
from ottla.protocol.api import ApiKey

_REPLICATION_SECONDS_MAX: Final = 2.0


def end_offsets(node: ControlledNode) -> list[tuple[str, str, int, int]]:
    """Return the topic, topic id, index and high watermark of each replica. Needs no leader."""
    if node.running is None:
        return []
    broker = node.running.broker
    return [
        (topic.name, uuid_text(topic.topic_id), index, replica.high_watermark)
        for topic in broker.services.metadata.state.topics.values()
        if not topic.internal
        for index in range(len(topic.partitions))
        if (replica := broker.replicas.maybe_partition(topic.name, index)) is not None
    ]


def fingerprint(node: ControlledNode) -> list[int]:
    """Return numbers by which a test can tell whether anything has happened on this broker.

    They change when the metadata changes, a record is appended or committed, or a group member
    disconnects.
    """
    if node.running is None:
        return []
    broker = node.running.broker
    replicas = [replica for replica in broker.replicas.partitions if replica.log is not None]
    return [
        broker.services.metadata.offset,
        sum(replica.log_end_offset + replica.high_watermark for replica in replicas),
        len(node.members),
        sum(1 for _ in node.members.members_using_sessions(node.running.server.sessions())),
    ]


def recent_fetches(node: ControlledNode, age_ms_max: int) -> list[tuple[str, str, int]]:
    """Return (client id, topic, index) for each partition of each recently used fetch session.

    A fetch beyond the end of a log is left out, because its consumer has yet to find its position.
    """
    if node.running is None:
        return []
    broker = node.running.broker
    since_ms = broker.services.clock.now_ms() - age_ms_max
    return [
        (session.fetcher[0], topic, partition.index)
        for session, topic, partition in _fetched_partitions(broker)
        if session.used_ms >= since_ms
        and (replica := broker.replicas.maybe_partition(topic, partition.index)) is not None
        and partition.fetch_offset <= replica.log_end_offset
    ]


def fetching_clients(node: ControlledNode) -> list[str]:
    """Return the client id of each open connection that has sent a fetch."""
    return [session.client_id or "" for session in _consumer_connections(node)]


def connected_members(node: ControlledNode) -> dict[str, int]:
    """Return, for each group, how many connections its members use."""
    sessions = [] if node.running is None else node.running.server.sessions()
    used = {
        (group_id, session.connection_id)
        for group_id, _, session in node.members.members_using_sessions(sessions)
    }
    return Counter(group_id for group_id, _ in used)


def topics_in_use(node: ControlledNode) -> list[str]:
    """Return the topics in which a connected consumer may have a position."""
    if node.running is None:
        return []
    # A client may leave its fetch session open when it ends.
    client_ids = set(fetching_clients(node))
    fetched = {
        topic
        for session, topic, _ in _fetched_partitions(node.running.broker)
        if not session.is_closed and session.fetcher[0] in client_ids
    }
    return [*fetched.union(*map(node.looked_up_topics.of, _consumer_connections(node)))]


def _consumer_connections(node: ControlledNode) -> list[Session]:
    """Return the open client connections that have sent a Fetch request."""
    return [
        session
        for session in ([] if node.running is None else node.running.server.sessions())
        if any(route.api_entry.spec.api_key is ApiKey.FETCH for route in session.routes.values())
    ]


def _fetched_partitions(broker: Broker) -> Iterator[tuple[FetchSession, str, FetchedPartition]]:
    """Yield each partition of each fetch session, with the name of its topic."""
    names = {topic_id: name for name, topic_id in broker.services.metadata.state.topic_ids.items()}
    for sessions in broker.services.fetch_sessions.sessions_by_fetcher().values():
        for session in sessions:
            for (topic, _), partition in session.partitions.items():
                yield session, topic if isinstance(topic, str) else names.get(topic, ""), partition


async def complete_transactions(node: ControlledNode) -> None:
    """Wait until transaction markers are written. A producer's commit returns before that."""
    if node.running is not None:
        async with time_limited("write the markers of transactions"):
            await wait_for_txn_markers(node.running.broker)


async def wait_replicated(node: ControlledNode) -> None:
    """Wait briefly until consumers can read all records. A send with acks=1 returns earlier."""
    if node.running is None:
        return
    led = [replica for replica in node.running.broker.replicas.partitions if replica.is_leader]
    ends = [(replica, replica.log_end_offset) for replica in led if replica.log is not None]
    with contextlib.suppress(TimeoutError):  # the test may have stopped the followers
        async with asyncio.timeout(_REPLICATION_SECONDS_MAX):
            await poll_until(lambda: all(replica.high_watermark >= end for replica, end in ends))
