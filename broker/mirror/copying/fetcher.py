"""Fetches mirrored partitions from one broker of the source cluster, one request at a time.

A copy is *complete* if it has all records that the source last reported.

A *full request* lists all partitions. When all copies are complete and no records arrive, the full
request also opens a fetch session (KIP-227). The following requests list no partition, and only
wait for a change. After a change, a full request closes the session. Records are thus copied only
from the responses to full requests.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field, replace
from itertools import groupby, islice
from typing import Final, NamedTuple

from broker.mirror.copying.cursor import OffsetRange
from broker.mirror.copying.follow_ups import add_diverging_epochs, add_log_start_offsets
from broker.mirror.copying.partition_copy import (
    COMPARISON_READ_BYTES,
    IDLE_FETCH_WAIT_MS_MAX,
    UNEXPECTED_RETRY_MS,
    FetchedPartition,
    IdlePeriod,
    PartitionCopy,
    log_and_describe_error,
)
from broker.mirror.source import Source, SourceError, missing_permission_text
from broker.replication.throttle import UNLIMITED_RATE, Throttle
from ottla.client.errors import ConnectionLostError, check_code, protocol_error, sentence
from ottla.core.errors import ErrorCode
from ottla.protocol.api import ApiKey
from ottla.protocol.messages.fetch_request import FetchPartition, FetchRequest, FetchTopic
from ottla.protocol.messages.fetch_response import FetchResponse, PartitionData
from ottla.record.batch import LENGTH_OVERHEAD
from storage.process.slicing import for_each_in_slices
lazy from ottla.client.connections.cluster import Cluster
lazy from ottla.client.connections.connection import Connection
lazy from ottla.client.connections.leaders import TopicPartition
lazy from ottla.core.clock import Clock

RESPONSE_BYTES_MAX: Final = 8 << 20
LINK_BUFFERED_BYTES_MAX: Final = 24 << 20
"""The byte limit that the fetchers of one link share on one broker.

It applies to their responses, and separately to their recent appends that are not committed yet.
"""
APPEND_COUNTS_AS_BUFFERED_MS: Final = 2_000
"""How long an uncommitted append counts against LINK_BUFFERED_BYTES_MAX. After that, it delays only
its own partition.
"""
WAIT_MS_MAX: Final = 500
TIERED_FETCH_WAIT_MS: Final = 8_000
"""Kafka 3.6 and 3.7 cancel a read from tiered storage when the request's wait ends (KAFKA-15776). A
short wait could thus prevent such reads. A request that must return at once therefore uses this
long wait, with a `min_bytes` of 0.
"""
STEADY_INTERVAL_MS: Final = 50
"""The time between the starts of requests while the copies keep up. Fewer and larger appends cost
less.
"""
BACKLOG_PARTITIONS_MAX: Final = 64
"""The most partitions with a backlog in one request, since a few of them fill a response.

The other partitions are then fetched every WAIT_MS_MAX.
"""
IDLE_PERIOD_MS_MAX: Final = 60_000
"""After this time a full request follows, even if the session has reported nothing."""
_IDLE_WAIT_MS: Final = 100
_INITIAL_SESSION_EPOCH: Final = 0
_SESSIONLESS_EPOCH: Final = -1
_QUOTA_WAIT_MS_MAX: Final = 30_000
_LAST_FETCHED_EPOCH_VERSION_MIN: Final = 12
_TOPIC_ID_VERSION: Final = 13
_PARTITIONS_PER_LOOP_YIELD: Final = 100
"""How many partitions of a response are applied before other tasks may run."""


class Route(NamedTuple):
    """A partition's leader and topic id at the source. Before Kafka 2.8, `topic_id` is nil."""

    leader_id: int
    leader_epoch: int
    topic_id: bytes


@dataclass(slots=True)
class LinkLimits:
    """The limits that the fetchers of one link share on one broker."""

    throttle: Throttle = field(default_factory=lambda: Throttle(UNLIMITED_RATE))
    fetcher_count: int = 1

    @property
    def bytes_per_fetcher(self) -> int:
        return LINK_BUFFERED_BYTES_MAX // self.fetcher_count

    @property
    def response_bytes(self) -> int:
        """The size limit of one response.

        It is at most a quarter of a second of the fetcher's rate.
        """
        by_rate = self.throttle.bytes_per_second // (4 * self.fetcher_count)
        return max(1, min(RESPONSE_BYTES_MAX, self.bytes_per_fetcher, by_rate))


class _PartitionFetch(NamedTuple):
    """One partition of a Fetch request to the source."""

    copy: PartitionCopy
    topic: tuple[str, bytes]
    """The topic's name, and its id at the source."""
    request: FetchPartition

    @property
    def is_time_critical(self) -> bool:
        """Whether the partition must be fetched again soon: it has a backlog or short-lived
        records.

        Kafka Streams deletes the records of a repartition topic as soon as it has read them.
        """
        return self.copy.has_backlog or self.topic[0].endswith("-repartition")


def describe_source_error(code: int, topic: str) -> str:
    """Return the sentence that the link's status shows for an error code of the source."""
    if code == ErrorCode.TOPIC_AUTHORIZATION_FAILED:
        return missing_permission_text("Read", f"topic '{topic}'")
    return "at the source, " + sentence(protocol_error(code, f"topic '{topic}'"))


class Fetcher:
    """Fetches the partitions in `routes` from one broker of the source.

    After an error of the source, the partition leaves `routes` and `on_failure` is called.
    """

    def __init__(
        self,
        source: Source,
        broker_id: int,
        limits: LinkLimits,
        clock: Clock,
        on_failure: Callable[[], None],
    ) -> None:
        self.routes: dict[PartitionCopy, Route] = {}
        """The partitions, in the order of the next request.

        Only the first batch of a response may exceed the size limits (KIP-74). A partition that has
        received a batch moves to the end, so that a partition with a large batch eventually comes
        first.
        """
        self._source = source
        self._broker_id = broker_id
        self._limits = limits
        self._clock = clock
        self._on_failure = on_failure
        self._next_all_partitions_fetch_ms = 0
        self._connection: Connection | None = None  # only the source's thread uses it
        self._session_id = 0
        self._was_idle = False
        """Whether the last full response had nothing new."""
        self._idle_period = IdlePeriod(0)

    def wake(self) -> None:
        """Make the next request a full one, because `routes` or the local metadata have changed."""
        self._idle_period.is_over = True

    async def run(self) -> None:
        """Fetch until cancelled."""
        try:
            while True:
                try:
                    wait_ms = await self._fetch()
                except SourceError as error:
                    self._fail_all(error.message)
                    wait_ms = _IDLE_WAIT_MS
                except Exception as error:  # the error must not stop other fetchers and links
                    self._fail_all(log_and_describe_error(error))
                    wait_ms = UNEXPECTED_RETRY_MS
                await asyncio.sleep(wait_ms / 1000)
        finally:
            self._source.close()

    async def _fetch(self) -> float:
        """Fetch and apply one response. Return the time until the next request, in ms."""
        began_ms, limits = self._clock.now_ms(), self._limits
        if wait_ms := limits.throttle.wait_ms(began_ms):
            return min(wait_ms, WAIT_MS_MAX)
        # A request costs both sides time for each partition, so small responses are spaced out.
        interval_ms = min(5 + len(self.routes) // 5, WAIT_MS_MAX)
        uncommitted_bytes = sum(
            copy.uncommitted_bytes(began_ms - APPEND_COUNTS_AS_BUFFERED_MS) for copy in self.routes
        )
        if uncommitted_bytes >= limits.bytes_per_fetcher:
            return interval_ms / 4
        self._idle_period = IdlePeriod(began_ms)
        fetches, is_urgent = await self._select_partitions(began_ms)
        if not fetches:
            return interval_ms if is_urgent else _IDLE_WAIT_MS
        poll_ms = min(max(WAIT_MS_MAX, 2 * len(fetches)), IDLE_FETCH_WAIT_MS_MAX)
        bytes_max = min(limits.response_bytes, self._source.response_bytes)
        request = FetchRequest(max_wait_ms=poll_ms, min_bytes=1, max_bytes=bytes_max)
        if is_urgent or self._session_id:
            request.max_wait_ms, request.min_bytes = TIERED_FETCH_WAIT_MS, 0
        elif any(fetch.copy.may_need_tiered_read for fetch in fetches):
            request.max_wait_ms = TIERED_FETCH_WAIT_MS
        responses, quota_ms = await self._source.call(self._send_full_fetch, fetches, request)
        self._idle_period.confirmed_ms = self._clock.now_ms()
        received_bytes = await self._apply_response(
            fetches, responses, bytes_max, is_throttled=quota_ms > 0
        )
        self._was_idle = (
            not (received_bytes or quota_ms or is_urgent)
            and len(responses) == len(self.routes)
            and all(copy.is_complete for copy in self.routes)
        )
        if self._was_idle and self._session_id and not self._idle_period.is_over:
            quota_ms = await self._wait_for_change(poll_ms)
        remaining_interval_ms = 0
        if received_bytes < COMPARISON_READ_BYTES:
            if not (is_urgent or any(fetch.is_time_critical for fetch in fetches)):
                interval_ms = max(interval_ms, STEADY_INTERVAL_MS)
            remaining_interval_ms, self._next_all_partitions_fetch_ms = (
                began_ms + interval_ms - self._clock.now_ms(),
                began_ms,
            )
        elif self._next_all_partitions_fetch_ms == began_ms:  # this request named all partitions
            self._next_all_partitions_fetch_ms = self._clock.now_ms() + WAIT_MS_MAX
        return max(0, remaining_interval_ms, min(quota_ms, _QUOTA_WAIT_MS_MAX))

    async def _wait_for_change(self, poll_ms: int) -> int:
        """Poll the session until something changes.

        Return the delay that a quota demands, in ms.
        """
        period, session_epoch = self._idle_period, 0
        until_ms = period.confirmed_ms + IDLE_PERIOD_MS_MAX
        for copy in self.routes:
            copy.join_idle_period(period)
        while not period.is_over and (began_ms := self._clock.now_ms()) < until_ms:
            session_epoch += 1
            response = await self._source.call(self._poll_session, session_epoch, poll_ms)
            if response.responses or response.error_code or response.throttle_time_ms:
                self._was_idle = False
                return response.throttle_time_ms
            period.confirmed_ms = now_ms = self._clock.now_ms()
            await asyncio.sleep(max(0, began_ms + STEADY_INTERVAL_MS - now_ms) / 1000)
        return 0

    async def _select_partitions(self, now_ms: int) -> tuple[list[_PartitionFetch], bool]:
        """Return the partitions to fetch, and whether one of them needs another request soon."""
        fetches: list[_PartitionFetch] = []
        is_urgent = False

        def add(copy: PartitionCopy) -> None:
            nonlocal is_urgent
            if (route := self.routes.get(copy)) is None or not copy.is_due(now_ms):
                return
            is_busy = copy.is_busy
            is_urgent |= is_busy or not copy.is_verified
            if not is_busy:
                topic = copy.partition.topic, route.topic_id
                fetches.append(_PartitionFetch(copy, topic, copy.request(route.leader_epoch)))

        if (
            now_ms < self._next_all_partitions_fetch_ms
            and len(self.routes) > BACKLOG_PARTITIONS_MAX
        ):
            backlogged = (copy for copy in self.routes if copy.has_backlog)
            await for_each_in_slices(islice(backlogged, BACKLOG_PARTITIONS_MAX), add)
        if not fetches:
            self._next_all_partitions_fetch_ms = now_ms
            await for_each_in_slices(self.routes, add)
        return fetches, is_urgent

    async def _apply_response(
        self,
        fetches: Sequence[_PartitionFetch],
        responses: dict[TopicPartition, PartitionData],
        bytes_max: int,
        *,
        is_throttled: bool,
    ) -> int:
        """Pass each partition's data to its copy.

        Return the size of all received batches, in bytes.
        """
        size = 0
        for number, (copy, (name, _), request) in enumerate(fetches, 1):
            if number % _PARTITIONS_PER_LOOP_YIELD == 0:
                await asyncio.sleep(0)
            if (data := responses.get((name, request.partition))) is None:
                if not (responses or is_throttled):
                    self._fail(copy, "the source's response to a fetch has no partitions")
                continue
            if data.error_code not in (ErrorCode.NONE, ErrorCode.OFFSET_OUT_OF_RANGE):
                self._fail(copy, describe_source_error(data.error_code, name))
                continue
            fetched = _to_fetched_partition(
                data,
                had_room=not (size or is_throttled),
                is_crowded_out=size + request.partition_max_bytes > bytes_max,
            )
            if records := fetched.data:
                size += len(records)
                self._limits.throttle.take(len(records), self._clock.now_ms())
                first_batch_bytes = LENGTH_OVERHEAD + int.from_bytes(records[8:LENGTH_OVERHEAD])
                # A partition that has received a whole batch moves to the end of `routes`.
                if first_batch_bytes <= len(records) and copy in self.routes:
                    self.routes[copy] = self.routes.pop(copy)
            await copy.apply(request, fetched)
        return size

    def _fail_all(self, problem: str) -> None:
        for copy in [*self.routes]:
            self._fail(copy, problem)

    def _fail(self, copy: PartitionCopy, problem: str) -> None:
        if self.routes.pop(copy, None) is not None:
            copy.interrupt(problem)
            self._on_failure()

    def _check_out_connection(self, cluster: Cluster) -> Connection:
        """Take the connection out of `_connection`, and return it.

        The caller stores it again after a successful exchange.
        """
        previous, self._connection = self._connection, None
        connection = cluster.connection(self._broker_id)
        # The source may have restarted. The error makes every partition compare its log with the
        # source again.
        if previous is not None and previous is not connection:
            raise ConnectionLostError(f"the connection to {connection.address} was lost")
        return connection

    def _poll_session(self, cluster: Cluster, session_epoch: int, wait_ms: int) -> FetchResponse:
        """Poll the fetch session, in the source's thread. The response has at most one batch."""
        connection = self._check_out_connection(cluster)
        request = FetchRequest(max_wait_ms=wait_ms, min_bytes=1, max_bytes=1)
        request.session_id, request.session_epoch = self._session_id, session_epoch
        sent = connection.send(ApiKey.FETCH, request, version=_TOPIC_ID_VERSION)
        response = connection.receive(sent, FetchResponse)
        self._connection = connection
        return response

    def _send_full_fetch(
        self, cluster: Cluster, fetches: Sequence[_PartitionFetch], request: FetchRequest
    ) -> tuple[dict[TopicPartition, PartitionData], int]:
        """Send a full request, in the source's thread.

        Returns the data of each partition, and the delay in ms that the source's quota demands.
        """
        connection = self._check_out_connection(cluster)
        topics = [
            FetchTopic(name, topic_id, [fetch.request for fetch in run])
            for (name, topic_id), run in groupby(fetches, lambda fetch: fetch.topic)
        ]
        names = {topic.topic_id: topic.topic for topic in topics}
        # With ids, no response can come from a topic that was recreated under the same name.
        has_ids = all(map(any, names)) and connection.serves(ApiKey.FETCH, _TOPIC_ID_VERSION)
        has_last_epochs = connection.serves(ApiKey.FETCH, _LAST_FETCHED_EPOCH_VERSION_MIN)
        for fetch in fetches:
            fetch.request.current_leader_epoch = cluster.fencing_epoch(
                fetch.request.current_leader_epoch
            )
        request.topics = topics if has_last_epochs else [*map(_without_last_fetched_epochs, topics)]
        request.session_id, self._session_id = self._session_id, 0  # this closes the session
        request.session_epoch = (
            _INITIAL_SESSION_EPOCH if self._was_idle and has_ids else _SESSIONLESS_EPOCH
        )
        sent = connection.send(
            ApiKey.FETCH, request, version=_TOPIC_ID_VERSION if has_ids else None
        )
        response = connection.receive(sent, FetchResponse)
        check_code(response.error_code, "a fetch")
        self._session_id = response.session_id
        responses = {
            (topic.topic or names.get(topic.topic_id, ""), data.partition_index): data
            for topic in response.responses
            for data in topic.partitions
        }
        add_log_start_offsets(connection, topics, responses)
        if not has_last_epochs:
            add_diverging_epochs(connection, topics, responses)
        self._connection = connection
        return responses, response.throttle_time_ms


def _without_last_fetched_epochs(topic: FetchTopic) -> FetchTopic:
    partitions = [
        partition if partition.last_fetched_epoch < 0 else replace(partition, last_fetched_epoch=-1)
        for partition in topic.partitions
    ]
    return replace(topic, partitions=partitions)


def _to_fetched_partition(
    data: PartitionData, *, had_room: bool, is_crowded_out: bool
) -> FetchedPartition:
    records, diverging = data.records, data.diverging_epoch
    return FetchedPartition(
        OffsetRange(max(data.log_start_offset, 0), data.high_watermark),
        memoryview(records if isinstance(records, (memoryview, bytes, bytearray)) else b""),
        had_room=had_room,
        is_crowded_out=is_crowded_out,
        is_out_of_range=bool(data.error_code),
        diverging_offset=diverging.end_offset if diverging and diverging.end_offset >= 0 else None,
    )
