"""The commands behind a test's helpers for records and groups (ottla/testing/helpers.py)."""

from __future__ import annotations

import asyncio
import contextlib
from typing import Final

from broker.node.testing.controlled import ControlledNode
from broker.node.testing.settling import bounded, until, until_completed
from ottla.core.identifiers import uuid_text

_REPLICATION_SECONDS_MAX: Final = 2.0


def end_offsets(node: ControlledNode) -> list[tuple[str, str, int, int]]:
    """The topic, topic id, index and end offset of each replica. It needs no leader."""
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


def recent_fetches(node: ControlledNode, age_ms_max: int) -> list[tuple[str, str, int]]:
    """The client id, topic and index of each partition of each recently used fetch session."""
    if node.running is None:
        return []
    services = node.running.broker.services
    since_ms = services.clock.now_ms() - age_ms_max
    names = {topic_id: name for name, topic_id in services.metadata.state.topic_ids.items()}
    return [
        (client_id, topic if isinstance(topic, str) else names.get(topic, ""), index)
        for (client_id, _), sessions in services.fetch_sessions.by_fetcher().items()
        for session in sessions
        if session.used_ms >= since_ms
        for topic, index in session.partitions
    ]


async def complete_transactions(node: ControlledNode) -> None:
    """A producer's commit returns before the markers are written. Wait for them."""
    if node.running is not None:
        async with bounded("write the markers of transactions"):
            await until_completed(node.running.broker)


async def wait_replicated(node: ControlledNode) -> None:
    """A send with acks=1 returns before consumers can read its record. Wait for that, briefly."""
    if node.running is None:
        return
    led = [one for one in node.running.broker.replicas.partitions if one.is_leader]
    ends = [(one, one.log_end_offset) for one in led if one.log is not None]
    with contextlib.suppress(TimeoutError):  # the test may have stopped the followers
        async with asyncio.timeout(_REPLICATION_SECONDS_MAX):
            await until(lambda: all(one.high_watermark >= end for one, end in ends))
