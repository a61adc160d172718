"""Exchanges partition offsets between brokers, so that coordinators can compute consumer lag."""

from __future__ import annotations

import asyncio
import logging
from collections import defaultdict
from collections.abc import Iterator, Sequence
from itertools import groupby, islice
from typing import TYPE_CHECKING, Final, NamedTuple, Protocol, TypeAlias

import grpc
import grpc.aio

from broker.generated.high_watermarks_pb2 import Gap, TellRequest, TellResponse, TopicPartitions
from broker.generated.high_watermarks_pb2_grpc import (
    HighWatermarksServicer,
    HighWatermarksStub,
    add_HighWatermarksServicer_to_server,
)
from broker.rpc.channels import ClusterStateSource, InternalChannels
from ottla.core.health.gaps import Gaps
lazy from broker.replication.replica.consumer_view import ConsumerView

if TYPE_CHECKING:  # only type checkers know this name
    from broker.generated.high_watermarks_pb2_grpc import HighWatermarksAsyncStub

logger = logging.getLogger(__name__)

QUERIED_PARTITIONS_MAX: Final = 20_000
"""The most partitions whose offsets are queried at a time. Further partitions report no lag."""
PARTITIONS_PER_CALL: Final = 1_000
CALL_TIMEOUT_SECONDS: Final = 2.0
_PARTITIONS_PER_LOOP_YIELD: Final = 500

TopicPartition: TypeAlias = tuple[str, int]
NOT_LEADER_OFFSET: Final = -1


class OffsetReport(NamedTuple):
    """What the lag needs of a log. The fields are in the order of the arguments of `lag_of`."""

    start_offset: int
    high_watermark: int
    skipped: int = 0
    """A bit mask of the recent offsets that are transaction markers or aborted records."""
    gaps: Gaps = ()


class RemoteOffsetCache:
    """Caches the log start offsets and high watermarks of partitions on other brokers.

    A group coordinator needs them for its lag metrics. After each metrics scrape, the cache queries
    the leaders of the partitions that the scrape looked up. Values are therefore one scrape old. If
    a leader does not respond, the cache keeps the old values. If a partition has no leader, its
    values are dropped.
    """

    def __init__(
        self,
        node_id: int,
        cluster_id: str,
        metadata: ClusterStateSource,
        channels: InternalChannels,
    ) -> None:
        self._node_id = node_id
        self._cluster_id = cluster_id
        self._metadata = metadata
        self._channels = channels
        self._cache: dict[TopicPartition, OffsetReport] = {}
        self._looked_up: dict[TopicPartition, None] = {}
        self._wake = asyncio.Event()

    def report(self, topic: str, index: int) -> OffsetReport | None:
        """Return a partition's cached offsets, or None if there are none yet.

        The partition's leader is queried for new values after the current metrics scrape.
        """
        if len(self._looked_up) < QUERIED_PARTITIONS_MAX:
            self._looked_up[topic, index] = None
        return self._cache.get((topic, index))

    def on_scrape_finished(self) -> None:
        """Start a refresh, because a metrics scrape has finished."""
        if self._looked_up or self._cache:
            self._wake.set()

    async def run(self) -> None:
        while True:
            await self._wake.wait()
            self._wake.clear()
            looked_up, self._looked_up = self._looked_up, {}
            await self._refresh(list(looked_up))

    async def ask(self, partitions: Sequence[TopicPartition]) -> dict[TopicPartition, OffsetReport]:
        """Query the leaders, bypassing the cache. Partitions without a response are omitted."""
        by_leader: dict[int, list[TopicPartition]] = {}
        for partition in partitions[:QUERIED_PARTITIONS_MAX]:
            leader_id = self._remote_leader_id(*partition)
            if leader_id is not None:
                by_leader.setdefault(leader_id, []).append(partition)
        reports: dict[TopicPartition, OffsetReport] = {}
        await asyncio.gather(
            *(
                self._query_leader(*leader_and_partitions, reports)
                for leader_and_partitions in by_leader.items()
            )
        )
        return reports

    async def _refresh(self, partitions: Sequence[TopicPartition]) -> None:
        by_leader: dict[int, list[TopicPartition]] = {}
        new_cache: dict[TopicPartition, OffsetReport] = {}
        for number, partition in enumerate(partitions, 1):
            leader_id = self._remote_leader_id(*partition)
            if leader_id is not None:
                by_leader.setdefault(leader_id, []).append(partition)
            if partition in self._cache:
                new_cache[partition] = self._cache[partition]
            if number % _PARTITIONS_PER_LOOP_YIELD == 0:
                await asyncio.sleep(0)
        self._cache = new_cache
        await asyncio.gather(
            *(
                self._query_leader(*leader_and_partitions, new_cache)
                for leader_and_partitions in by_leader.items()
            )
        )

    def _remote_leader_id(self, topic: str, index: int) -> int | None:
        topic_metadata = self._metadata.state.topic_named(topic)
        if topic_metadata is None or not 0 <= index < len(topic_metadata.partitions):
            self._cache.pop((topic, index), None)  # the topic was deleted
            return None
        leader_id = topic_metadata.partitions[index].leader_id
        if leader_id is None:
            self._cache.pop((topic, index), None)  # without a leader, the lag is unknown
        return None if leader_id == self._node_id else leader_id

    async def _query_leader(
        self,
        leader_id: int,
        partitions: Sequence[TopicPartition],
        reports: dict[TopicPartition, OffsetReport],
    ) -> None:
        channel = await self._channels.maybe_channel_to(leader_id)
        if channel is None:
            return
        stub: HighWatermarksAsyncStub = HighWatermarksStub(channel)
        for chunk in _chunks(partitions):
            request = TellRequest(
                cluster_id=self._cluster_id,
                receiver_id=leader_id,
                topics=[
                    TopicPartitions(topic=topic, partitions=[index for _, index in of_topic])
                    for topic, of_topic in groupby(chunk, lambda partition: partition[0])
                ],
            )
            try:
                response = await stub.Tell(request, timeout=CALL_TIMEOUT_SECONDS)
            except (grpc.RpcError, grpc.aio.BaseError, grpc.aio.UsageError) as error:
                logger.debug("broker %d tells no high watermarks: %s", leader_id, error)
                return
            starts, ends = response.log_start_offsets, response.high_watermarks
            if not len(starts) == len(ends) == len(chunk):
                logger.debug("the answer of broker %d does not fit the question", leader_id)
                return
            gaps: dict[int, Gaps] = defaultdict(tuple)
            for gap in response.gaps:
                gaps[gap.position] += (range(gap.start_offset, gap.end_offset),)
            for position, partition in enumerate(chunk):
                if ends[position] >= 0:
                    skipped = int.from_bytes(response.skipped_offsets.get(position, b""), "little")
                    reports[partition] = OffsetReport(
                        starts[position], ends[position], skipped, gaps[position]
                    )


def _chunks(partitions: Sequence[TopicPartition]) -> Iterator[list[TopicPartition]]:
    rest = iter(partitions)
    while chunk := list(islice(rest, PARTITIONS_PER_CALL)):
        yield chunk


class LocalPartition(Protocol):
    """The part of Partition that HighWatermarkService reads."""

    @property
    def is_leader(self) -> bool: ...

    @property
    def high_watermark(self) -> int: ...

    @property
    def consumer_view(self) -> ConsumerView: ...


class LocalPartitions(Protocol):
    """The part of ReplicaManager that finds a replica."""

    def maybe_partition(self, topic: str, index: int) -> LocalPartition | None: ...


def report_of(replica: LocalPartition) -> OffsetReport:
    """Return what the lag needs of a replica on this broker."""
    view = replica.consumer_view
    return OffsetReport(view.start_offset, replica.high_watermark, view.skipped_offsets, view.gaps)


class HighWatermarkService(HighWatermarksServicer):
    """Reports to other brokers the offsets of the partitions that this broker leads."""

    def __init__(self, node_id: int, cluster_id: str, partitions: LocalPartitions) -> None:
        self._node_id = node_id
        self._cluster_id = cluster_id
        self._partitions = partitions

    def add_to_server(self, server: grpc.aio.Server) -> None:
        add_HighWatermarksServicer_to_server(self, server)

    async def Tell(  # noqa: N802
        self, request: TellRequest, context: grpc.aio.ServicerContext[TellRequest, TellResponse]
    ) -> TellResponse:
        if request.cluster_id != self._cluster_id or request.receiver_id != self._node_id:
            await context.abort(grpc.StatusCode.PERMISSION_DENIED, "this is not that broker")
        if sum(len(requested.partitions) for requested in request.topics) > PARTITIONS_PER_CALL:
            await context.abort(
                grpc.StatusCode.INVALID_ARGUMENT, f"more than {PARTITIONS_PER_CALL} partitions"
            )
        reports = [
            self._report(requested.topic, index)
            for requested in request.topics
            for index in requested.partitions
        ]
        return TellResponse(
            high_watermarks=[report.high_watermark for report in reports],
            log_start_offsets=[report.start_offset for report in reports],
            skipped_offsets={
                position: skipped.to_bytes((skipped.bit_length() + 7) // 8, "little")
                for position, report in enumerate(reports)
                if (skipped := report.skipped)
            },
            gaps=[
                Gap(position=position, start_offset=gap.start, end_offset=gap.stop)
                for position, report in enumerate(reports)
                for gap in report.gaps
            ],
        )

    def _report(self, topic: str, index: int) -> OffsetReport:
        partition = self._partitions.maybe_partition(topic, index)
        if partition is None or not partition.is_leader:
            return OffsetReport(NOT_LEADER_OFFSET, NOT_LEADER_OFFSET)
        return report_of(partition)
