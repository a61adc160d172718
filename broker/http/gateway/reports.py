"""Builds this broker's reports for the console, with pauses for the event loop.

A *pulse* is the periodic report of a broker's traffic counters, group lags, disks and problems.

Reports include all topics and groups. site/views.py later removes what the user has no right to
see. The calls of `pause()` mark where a long loop may let the event loop run.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections import Counter
from collections.abc import Iterator
from functools import partial
from itertools import islice
from typing import Final

from broker.api.network.dispatch import Dispatcher
from broker.coordinators.groups.positions import (
    group_topics,
    partition_lag,
    start_offset_and_watermark,
)
from broker.generated.gateway_pb2 import Logs, LogsRequest, Pulse
from broker.server.broker import Broker
from ottla.core.health.problems import encode_problems
from ottla.protocol.api import ApiKey
from storage.process.slicing import pause

REPORTED_LAGS_MAX: Final = 20_000
"""The most pairs of group and topic in one pulse."""
DISK_QUERY_TIMEOUT_SECONDS: Final = 0.3


async def build_broker_stats_report(broker: Broker, dispatcher: Dispatcher) -> Pulse:
    state = broker.services.metadata.state
    report = Pulse(
        broker_epoch=broker.client.broker_epoch or 0,
        brokers_seen=[
            registration.broker_id
            for registration in state.brokers.values()
            if not registration.fenced
        ],
        problems=encode_problems(broker.services.problems()),
    )
    for problem in (
        *(broker.archive.problems() if broker.archive else ()),
        *broker.mirror.problems(),
    ):
        report.archive_problems.add(cause=problem.cause, remedy=problem.remedy)
    for key, durations in dispatcher.router.durations():
        if key is ApiKey.PRODUCE:
            report.produce_buckets.extend(durations.buckets)
            report.produce_total_ns = durations.total_ns
    for topic_id, traffic in [*broker.replicas.traffic.items()]:
        topic = state.topics.get(topic_id)
        if topic is not None and not topic.internal:
            report.records_in += traffic.records_in
            report.records_out += traffic.records_out
            report.bytes_in += traffic.bytes_in
            report.bytes_out += traffic.bytes_out
        pause()
    lags: Counter[tuple[str, str]] = Counter()
    unknown_lag_counts: Counter[tuple[str, str]] = Counter()
    for group_and_topic, lag in _partition_lags(broker):
        if group_and_topic is not None:
            lags[group_and_topic] += lag or 0
            unknown_lag_counts[group_and_topic] += lag is None
        pause()
    # `remote_ends` caches the offsets of partitions on other brokers. This call requests the
    # offsets that were missing.
    broker.remote_ends.on_scrape_finished()
    report.has_more_lags = len(lags) > REPORTED_LAGS_MAX
    for group_and_topic, lag in islice(lags.items(), REPORTED_LAGS_MAX):
        group_id, topic_name = group_and_topic
        report.lags.add(
            group_id=group_id,
            topic=topic_name,
            lag=lag,
            unknown_partitions=unknown_lag_counts[group_and_topic],
        )
        pause()
    await _add_disks(broker, report)
    return report


def _partition_lags(broker: Broker) -> Iterator[tuple[tuple[str, str] | None, int | None]]:
    """Yield ((group, topic), lag) for each partition of each group.

    The lag is None if it is unknown. An item (None, None) only lets the caller pause.
    """
    bounds_of = partial(start_offset_and_watermark, broker.replicas, broker.remote_ends)
    for pair in group_topics(broker.groups, broker.services.clock.timestamp_ms()):
        if pair is None:
            yield None, None
            continue
        group_id, topic_name = pair.group_id, pair.topic.name
        for index, offset in pair.offsets():
            lag = partition_lag(broker.replicas, broker.remote_ends, topic_name, index, offset)
            yield (group_id, topic_name), lag
    for machine in broker.share_coordinator.runtime.machines():
        for key in [*machine.states]:
            share_state = machine.states.get(key)
            topic = broker.services.metadata.state.topics.get(key.topic_id)
            if (
                share_state is not None
                and topic is not None
                and share_state.start_offset is not None
            ):
                bounds = bounds_of(topic.name, key.index)
                yield (
                    (key.group_id, topic.name),
                    None if bounds is None else share_state.lag(*bounds),
                )


async def _add_disks(broker: Broker, report: Pulse) -> None:
    """Add each log directory to the report. Its sizes are -1 if they cannot be read."""
    manager = broker.replicas.log_manager
    for directory in manager.directories:
        disk = report.disks.add(
            path=directory.path, offline=directory.offline, total_bytes=-1, free_bytes=-1
        )
        if not directory.offline:
            with contextlib.suppress(OSError):  # TimeoutError is an OSError too
                async with asyncio.timeout(DISK_QUERY_TIMEOUT_SECONDS):
                    space = await asyncio.to_thread(manager.disk_space, directory)
                disk.total_bytes, disk.free_bytes = space


def describe_logs(broker: Broker, request: LogsRequest) -> Logs:
    """Return the offsets and sizes of this broker's replicas of the requested partitions."""
    report = Logs()
    for topic_range in request.topics:
        topic_logs = report.topics.add()
        topic = broker.services.metadata.state.topic_named(topic_range.topic)
        if topic is None:
            continue
        for index in range(max(topic_range.first, 0), min(topic_range.end, len(topic.partitions))):
            partition = broker.replicas.maybe_partition(topic.name, index)
            if partition is not None and partition.log is not None:
                topic_logs.indexes.append(index)
                topic_logs.log_start_offsets.append(partition.consumer_view.start_offset)
                topic_logs.high_watermarks.append(partition.high_watermark)
                topic_logs.sizes_bytes.append(partition.log.size_bytes)
            pause()
    return report
