"""Collects the offsets and sizes of partition logs from all brokers, for the console and API."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Mapping
from typing import Final

from broker.generated.gateway_pb2 import LogsRequest, TopicRange
from broker.http.gateway.gateway import Gateway
from broker.http.site.messages import LogOffsetsAndSizes
from ottla.core.errors import ProtocolError
from storage.process.slicing import paced

BROKER_QUERY_TIMEOUT_SECONDS: Final = 3.0


async def query_all_brokers[T](
    gateway: Gateway, ask: Callable[[int], Awaitable[T]]
) -> dict[int, T | None]:
    """Return the report of each unfenced broker, or None for a broker that fails or is late."""

    async def ask_one(broker_id: int) -> T | None:
        try:
            async with asyncio.timeout(BROKER_QUERY_TIMEOUT_SECONDS):
                return await ask(broker_id)
        except ProtocolError, TimeoutError:
            return None

    brokers = gateway.broker.services.metadata.state.brokers
    broker_ids = sorted(broker.broker_id for broker in brokers.values() if not broker.fenced)
    return dict(zip(broker_ids, await asyncio.gather(*map(ask_one, broker_ids)), strict=True))


async def collect_log_offsets_and_sizes(
    gateway: Gateway, ranges: Mapping[str, tuple[int, int]], *, details: bool, with_sizes: bool
) -> LogOffsetsAndSizes:
    """Query all brokers, and merge their reports.

    `ranges` maps each topic to (first partition index, index after the last). With `details`, the
    result has values for single partitions besides the sums by topic. Sizes in bytes are included
    only `with_sizes`.

    `paced` iterates over its argument, and lets the event loop run during a long loop.
    """
    request = LogsRequest()
    for name, (first, end) in paced(ranges.items()):
        request.topics.append(TopicRange(topic=name, first=first, end=end))
    facts = LogOffsetsAndSizes()
    reports = await query_all_brokers(gateway, lambda broker_id: gateway.logs(broker_id, request))
    for broker_id, report in reports.items():
        for name, logs in zip(ranges, report.topics if report else (), strict=False):
            topic = gateway.broker.services.metadata.state.topic_named(name)
            partitions = () if topic is None else topic.partitions
            columns = (logs.indexes, logs.log_start_offsets, logs.high_watermarks, logs.sizes_bytes)
            gap_counts = logs.gap_offset_counts or [0] * len(logs.indexes)
            for index, start, end, size, in_gaps in paced(zip(*columns, gap_counts, strict=True)):
                if details and with_sizes:
                    facts.sizes.setdefault(broker_id, {})[name, index] = size
                if index < len(partitions) and partitions[index].leader_id == broker_id:
                    facts.records[name] = facts.records.get(name, 0) + end - start - in_gaps
                    facts.counted_partitions[name] = facts.counted_partitions.get(name, 0) + 1
                    if with_sizes:
                        facts.leader_bytes[name] = facts.leader_bytes.get(name, 0) + size
                    if details:
                        facts.bounds.setdefault(name, {})[index] = start, end
    for name in paced(ranges if details else ()):
        topic = gateway.broker.services.metadata.state.topic_named(name)
        for partition in paced(() if topic is None else topic.partitions):
            if partition.is_reassigning:
                facts.moving[name, partition.index] = partition.adding_replicas
    return facts
