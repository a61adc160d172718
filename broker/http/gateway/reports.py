"""Builds this broker's reports for the console, with pauses for the event loop.

A *pulse* is the periodic report of a broker's traffic counters, group lags, disks and problems.

Reports include all topics and groups. site/views.py later removes what the user has no right to
see. The calls of `pause()` mark where a long loop may let the event loop run.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Iterator
from functools import partial
from itertools import chain
from typing import Final

from broker.api.network.dispatch import Dispatcher
from broker.coordinators.groups.lag_cache import PARTITIONS_PER_PAUSE, LagCache, LagPass
from broker.coordinators.groups.log_reports import read_log
from broker.coordinators.groups.positions import (
    group_topics,
)
from broker.generated.gateway_pb2 import GroupLag, Logs, LogsRequest, Pulse
from broker.server.broker import Broker
from broker.shares.lag import share_positions
from ottla.core.health.gaps import count_offsets
from ottla.core.health.problems import encode_problems
from ottla.core.identifiers import AUDIT_TOPIC
from ottla.protocol.api import ApiKey
from storage.process.slicing import Work, pause

REPORTED_LAGS_MAX: Final = 20_000
"""The most pairs of group and topic in one pulse."""
PAIRS_PER_SECOND_MAX: Final = 2_000
"""Limits the CPU time of lags. With more pairs, successive pulses repeat the same lags."""
LAG_CACHE_SECONDS: Final = 30.0
"""How long the lags are remembered after the last pulse."""
DISK_QUERY_TIMEOUT_SECONDS: Final = 0.3


class LagReporter:
    """Computes the lags for this broker's pulses. Pulses that overlap share one computation."""

    def __init__(self, broker: Broker) -> None:
        self._broker = broker
        self._cache = LagCache()
        self._task: asyncio.Task[Pulse] | None = None
        self._expiry: asyncio.TimerHandle | None = None
        self._latest: Pulse | None = None
        self._due_seconds = 0.0
        """The loop's time until which `_latest` is repeated."""

    async def report(self) -> Pulse:
        """Return a pulse that has only the lags.

        The computation continues if the caller times out. Otherwise a first computation that takes
        too long would never fill the cache, and every later one would take as long.
        """
        if self._latest is not None and asyncio.get_running_loop().time() < self._due_seconds:
            return self._latest
        if self._task is None:
            self._task = asyncio.create_task(self._compute())
        return await asyncio.shield(self._task)

    async def _compute(self) -> Pulse:
        if self._expiry is not None:
            self._expiry.cancel()
        loop = asyncio.get_running_loop()
        try:
            report = await Work(partial(build_lag_report, self._broker, self._cache))
        finally:
            self._task = None
            self._expiry = loop.call_later(LAG_CACHE_SECONDS, self._forget)
        if self._latest is not None:  # the first report lacks the logs of other brokers
            self._due_seconds = loop.time() + len(report.lags) / PAIRS_PER_SECOND_MAX
        self._latest = report
        return report

    def _forget(self) -> None:
        self._cache.clear()
        self._latest = None


async def build_broker_stats_report(
    broker: Broker, dispatcher: Dispatcher, lags: LagReporter
) -> Pulse:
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
        if topic is not None and not topic.internal and topic.name != AUDIT_TOPIC:
            report.records_in += traffic.records_in
            report.records_out += traffic.records_out
            report.bytes_in += traffic.bytes_in
            report.bytes_out += traffic.bytes_out
        pause()
    report.MergeFrom(await lags.report())
    await _add_disks(broker, report)
    return report


def build_lag_report(broker: Broker, lag_cache: LagCache) -> Pulse:
    """Return a pulse with the lags of up to REPORTED_LAGS_MAX pairs, active groups first."""
    report = Pulse()
    lag_pass = LagPass(lag_cache, partial(read_log, broker.replicas, broker.remote_ends))
    for _ in chain(_add_group_lags(broker, lag_pass, report), _add_share_lags(broker, report)):
        pause(PARTITIONS_PER_PAUSE)
    lag_pass.finish()
    # `remote_ends` caches the offsets of partitions on other brokers. This call requests the
    # offsets that were missing.
    broker.remote_ends.on_scrape_finished()
    return report


def _add_group_lags(broker: Broker, lag_pass: LagPass, report: Pulse) -> Iterator[None]:
    """Add the lags of groups that commit offsets. Yields where the caller may pause."""
    lags = report.lags
    for pair in group_topics(broker.groups, broker.services.clock.timestamp_ms()):
        if pair is not None:
            found = yield from lag_pass.lag(pair)
            if found.indexes:
                if len(lags) >= REPORTED_LAGS_MAX:
                    report.has_more_lags = True
                    return
                lags.add(
                    group_id=pair.group_id,
                    topic=pair.topic.name,
                    lag=found.lag,
                    unknown_partitions=found.unknown_count,
                )
        yield None


def _add_share_lags(broker: Broker, report: Pulse) -> Iterator[None]:
    """Add the lags of share groups. Yields where the caller may pause."""
    entries: dict[tuple[str, str], GroupLag] = {}
    for position in share_positions(
        broker.share_coordinator.runtime.machines(),
        broker.groups.runtime.machines(),
        broker.services.metadata.state,
    ):
        if position is None:
            yield None
            continue
        group_id, topic, index, state = position
        log = read_log(broker.replicas, broker.remote_ends, topic, index)
        if state.start_offset is None and log and log.start_offset == log.high_watermark:
            continue  # no record waits, wherever the group begins
        if (entry := entries.get((group_id, topic))) is None:
            if len(report.lags) >= REPORTED_LAGS_MAX:
                report.has_more_lags = True
                continue
            entry = entries[group_id, topic] = report.lags.add(group_id=group_id, topic=topic)
        if (lag := position.lag(log)) is None:
            entry.unknown_partitions += 1
        else:
            entry.lag += lag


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
                start, end = partition.consumer_view.start_offset, partition.high_watermark
                topic_logs.log_start_offsets.append(start)
                topic_logs.high_watermarks.append(end)
                count = count_offsets(start, end, partition.consumer_view.gaps)
                topic_logs.gap_offset_counts.append(end - start - count)
                topic_logs.sizes_bytes.append(partition.log.size_bytes)
            pause()
    return report
