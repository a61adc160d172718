"""Fetch (key 1), versions 0–18, for consumers.

    3   a size limit for the whole response (KIP-74)
    4   isolation level; record batches as they are in the log (older versions get the formats of
        fetching/message_sets.py)
    7   sessions (KIP-227)
    9   fencing by leader epoch (KIP-320)
    11  the replica that a consumer should read from, by its rack (KIP-392)
    12  compact encoding, the current leader of a partition, diverging epochs (KIP-595)
    13  topic ids instead of names (KIP-516)
    16  addresses of new leaders (KIP-951)

The first partition with records returns at least one whole batch, even if that exceeds all limits
(KIP-74). Further batches are returned as far as the limits allow. An offset between the high
watermark and the log end has no records yet. OFFSET_OUT_OF_RANGE is returned only for an offset
outside the log. That error makes the consumer reset its position. For an offset beyond the log end,
the broker therefore first confirms with the cluster that no other broker has become the leader. A
follower outside the ISR sends its consumers to the leader. A consumer never receives a high
watermark that an election or a restart has set back (`ConsumerView.reported_ends`).

A fetch reads only the partitions of its session that changed (fetching/fetched_partitions.py). Most
fetches take a fast path that bypasses `handle` (network/direct_fetch.py).

A response with fewer than `min_bytes` waits up to `max_wait_ms` (fetching/poll.py). An error ends
the wait at once, and so can the connection's next request (network/order.py). As in Kafka,
`min_bytes` is compared with the bytes available in the log, up to the limits of the request. The
response may be smaller, because it holds only whole batches. A fetch also does not wait if one of
its partitions has unread records in an older segment, or if every partition has more records than
fit.

Batches without records at the fetch offset are skipped, and do not end the wait
(fetching/empty_batches.py).

Tiered records that exist only in the *archive*, the remote storage, are downloaded in the
background. Until they arrive, their partition is treated as having no new records, so it never
delays the other partitions. If the archive is slow or fails, the partition has the error
REPLICA_NOT_AVAILABLE, which does not end the wait. The same holds for a damaged batch until it is
repaired. Old records are checked for damage just before the response is created.

A `Work` runs a long function in slices, and lets other tasks run at each `pause`. A fetch begins
without one. Code that would have to pause then raises `WorkTooLong`, and the fetch is repeated
inside a `Work`.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable, Coroutine, Iterator
from functools import partial
from typing import Any, Final, cast

from broker.api.discovery.endpoints import leader_hint
from broker.api.fetching.empty_batches import (
    GAP_SCAN_BYTES,
    GAP_SCANS_MAX,
    KAFKA_GO_EXTRA_WAIT_MS,
    KAFKA_GO_FETCH_VERSIONS,
    Gap,
    GapOrigin,
    GapScanned,
    begins_with_empty_batch,
    cut_before_two_empty_batches,
    last_leading_empty_batch,
)
from broker.api.fetching.fetched_partitions import FetchedPartition
from broker.api.fetching.message_sets import MESSAGE_SET_FETCH_VERSION_MAX, MessageSet, message_set
from broker.api.fetching.poll import DelayedFetch
from broker.api.fetching.read import PartitionRead, diverging_epoch
from broker.api.fetching.sessions import FetchContext
from broker.api.fetching.wire import TopicKey
from broker.api.handlers.fetch_reader import READ_TOPIC_ACCESS, FetchReader
from broker.api.handlers.spec import HandlerSpec, Reply, RequestContext
from broker.coordinators.runtime.responses import respond_when_done
from broker.ports.fair_share import fair_share_owner
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.core.health.gaps import count_offsets
from ottla.protocol.api import ApiKey
from ottla.protocol.messages.fetch_request import FetchRequest
from ottla.protocol.messages.fetch_response import (
    AbortedTransaction,
    FetchableTopicResponse,
    FetchResponse,
    LeaderIdAndEpoch,
    NodeEndpoint,
    PartitionData,
)
from storage.lookups import DataNotAvailableYet, run_lookup_or_pause, run_lookup_without_waiting
from storage.process.memory import budget
from storage.process.slicing import (
    STEPS_BEFORE_FIRST_PAUSE,
    WorkTooLong,
    current_work,
    paced,
    pause,
    start,
    wait,
)
from storage.segments.checking import PIECE_BYTES, check_slice, needs_crc_check
from storage.segments.slices import LogSlice, MemorySlice
lazy from broker.api.fetching.wire import Options
lazy from broker.api.handlers.services import BrokerServices
lazy from broker.replication.partition import Partition

_PARTITIONS_PER_READ: Final = 32
"""The number of partitions that are read together, between two chances to pause."""
_SMALL_SESSION_PARTITIONS_MAX: Final = 256
"""The most partitions of a session that are read outside a `Work`."""
_TIERED_RESPONSE_BYTES_MAX: Final = 8 << 20
"""The size limit of a response that contains records from the archive.

Such records are copied into the response in memory.
"""
_DAMAGE_CHECK_MS_MAX: Final = 250
_CHECKED_BYTES_MIN: Final = 8 << 20
"""The bytes of old records that a fetch may check for damage, however long that takes.

Once a check has reached both this size and `_DAMAGE_CHECK_MS_MAX`, the old records of further
partitions wait for the next fetch.
"""
_IN_MEMORY_RECORD_TYPES: Final = (MessageSet, MemorySlice)
_LEADER_CHANGED_ERROR_CODES = frozenset(
    {ErrorCode.NOT_LEADER_OR_FOLLOWER, ErrorCode.FENCED_LEADER_EPOCH}
)


def handle(
    services: BrokerServices, context: RequestContext, request: FetchRequest
) -> Reply[FetchResponse]:
    by_id = context.api_version >= 13
    try:
        fetched = services.fetch_sessions.context(
            session_id=request.session_id,
            session_epoch=request.session_epoch,
            by_topic_id=by_id,
            partitions=_requested_partitions(request, by_id),
            forgotten=[
                (topic.topic_id if by_id else topic.topic, index)
                for topic in request.forgotten_topics_data
                for index in topic.partitions
            ],
            now_ms=services.clock.now_ms(),
            owner=fair_share_owner(context.session.principal, context.session.host),
            fetcher=(context.client_id or "", context.session.host),
        )
    except ProtocolError as error:
        return FetchResponse(error_code=int(error.code))
    return serve(services, context, request, fetched)


def serve(
    services: BrokerServices,
    context: RequestContext,
    request: FetchRequest | Options,
    fetched: FetchContext,
    finish: Callable[[FetchResponse], FetchResponse] = lambda response: response,
) -> FetchResponse | asyncio.Future[FetchResponse]:
    """Serve a request whose partitions have already been applied to its fetch session.

    `finish` receives the complete response, and returns the response to send. It may pause if the
    response is large.
    """
    poll = DelayedFetch(
        Fetch(services, context, request, fetched, finish), fetched.session, context.session
    )
    if (
        context.api_version > MESSAGE_SET_FETCH_VERSION_MAX
    ):  # the usual fetch needs no `Work` of its own
        try:
            return poll.begin()
        except WorkTooLong:
            pass
    # Run `begin` inside a `Work`. The result is a coroutine if the work has paused.
    reply = start(poll.begin)
    if not isinstance(reply, Coroutine):
        return reply
    # When the connection is lost, a returned future is cancelled. A returned coroutine would keep
    # waiting for `max_wait_ms`, so it is wrapped in a task.
    task = asyncio.create_task(_await_response(reply))
    task.add_done_callback(lambda _: fetched.session.leave(poll))  # even if the task never ran
    request_for_errors = request if isinstance(request, FetchRequest) else FetchRequest()
    return respond_when_done(
        task, lambda response: response, partial(fail, request_for_errors, context.api_version)
    )


async def _await_response(reading: Coroutine[Any, Any, Any]) -> FetchResponse:
    reply: FetchResponse | asyncio.Future[FetchResponse] = await reading
    return await reply if isinstance(reply, asyncio.Future) else reply


def fail(
    request: FetchRequest, version: int, code: ErrorCode, message: str | None
) -> FetchResponse:
    """Return the error for the whole request and, below version 7, for each partition too."""
    response = FetchResponse(error_code=int(code))
    if version < 7:
        response.responses = [
            FetchableTopicResponse(
                topic=topic.topic,
                partitions=[
                    PartitionData(
                        partition_index=p.partition, error_code=int(code), high_watermark=-1
                    )
                    for p in paced(topic.partitions)
                ],
            )
            for topic in request.topics
        ]
    return response


class Fetch:
    """Reads the partitions of one request, and creates its response.

    `fetched` is the request's fetch session, with whether the response must list all its partitions
    (`is_full`). A `FetchReader` is the client's rights and limits. A *read* is the result for one
    partition.
    """

    __slots__ = (
        "_client_session",
        "_finish",
        "_gaps",
        "_key",
        "_reader",
        "_services",
        "_version",
        "fetched",
        "is_cut_short",
        "max_wait_ms",
        "min_bytes",
    )

    def __init__(
        self,
        services: BrokerServices,
        context: RequestContext,
        request: FetchRequest | Options,
        fetched: FetchContext,
        finish: Callable[[FetchResponse], FetchResponse],
    ) -> None:
        self._finish = finish
        self._gaps: dict[FetchedPartition, Gap] = {}
        self._reader = FetchReader(services, context, request)
        self._key = self._reader.key
        self._services = services
        self._version = context.api_version
        self._client_session = context.session
        self.fetched = fetched
        self.is_cut_short = False
        extra_ms = KAFKA_GO_EXTRA_WAIT_MS if self._version in KAFKA_GO_FETCH_VERSIONS else 0
        self.max_wait_ms = self._reader.wait_ms(services.clock.now_ms(), extra_ms)
        self.min_bytes = self._reader.min_bytes

    def read(
        self, requested: FetchedPartition, bytes_max: int, at_least_one: bool
    ) -> PartitionRead:
        """Read up to `bytes_max` bytes of one partition. Other tasks may run before the read."""
        while True:  # at most GAP_SCANS_MAX repetitions
            try:
                return run_lookup_or_pause(partial(self._read, requested, bytes_max, at_least_one))
            except GapScanned:
                if current_work() is None:
                    raise WorkTooLong from None
            pause(STEPS_BEFORE_FIRST_PAUSE)

    def _read(
        self, requested: FetchedPartition, bytes_max: int, at_least_one: bool
    ) -> PartitionRead:
        """Read one partition.

        An error is stored in the result. With `at_least_one`, the first batch is returned even if
        it exceeds the limits. Raises GapScanned.
        """
        read = PartitionRead(requested)
        may_follow = self._reader.may_follow
        try:
            partition = self._reader.authorized_replica(requested)
            partition.serving.check_leader(requested.current_leader_epoch, may_follow=may_follow)
            offset = requested.fetch_offset
            partition.serving.check_can_serve(offset)
            if offset > partition.log_end_offset:
                read.out_of_range_replica = partition, partition.leader_epoch
            read.preferred_replica = self._reader.preferred_replica(partition, offset)
            if read.preferred_replica is None:
                read.diverging = diverging_epoch(partition, requested, may_follow=may_follow)
            read.offsets = (
                *self._reader.reported_ends(partition, requested),
                partition.consumer_view.proven_start_offset,
            )
            if read.preferred_replica is not None or read.diverging is not None:
                read.partition = partition
                return read
            read.records = self._read_records(partition, read, bytes_max, at_least_one)
            if self.min_bytes > 1:
                read.backlog_bytes = self._backlog_bytes(partition, read, bytes_max, at_least_one)
            if self._reader.committed_only and read.records is not None and not read.is_gap:
                read.aborted = [
                    AbortedTransaction(aborted.producer_id, aborted.first_offset)
                    for aborted in partition.consumer_view.aborted_transactions(
                        read.start_offset, read.records.end_offset
                    )
                ]
            read.partition = partition
        # The records are temporarily unavailable. That is an error only if `wait_ms` is 0.
        except DataNotAvailableYet as missing:
            read.partition, read.records, read.backlog_bytes = partition, None, None
            read.error = None if missing.wait_ms else missing
        except ProtocolError as error:
            read.error = error
        return read

    def _backlog_bytes(
        self, partition: Partition, read: PartitionRead, bytes_max: int, at_least_one: bool
    ) -> int | None:
        """Return the value of `PartitionRead.backlog_bytes` for this read."""
        if (read.records is None or read.is_gap) and at_least_one:
            return None
        offset = read.start_offset
        readable_end_offset = (
            partition.consumer_view.last_stable_offset
            if self._reader.committed_only
            else partition.high_watermark
        )
        if (offset if read.records is None else read.records.end_offset) >= readable_end_offset:
            return None
        if offset < partition.usable_log.active_segment.base_offset:
            return self.min_bytes  # a read stops at the end of its segment, so waiting adds nothing
        return max(read.size, min(read.requested.bytes_max, bytes_max))

    def _read_records(
        self, partition: Partition, read: PartitionRead, bytes_max: int, at_least_one: bool
    ) -> LogSlice | MessageSet | None:
        """Return the records from the fetch offset on, in the format of the request's version.

        Sets `read.start_offset` and `read.is_gap`. Raises GapScanned.
        """
        requested = read.requested

        def read_slice(offset: int) -> LogSlice | None:
            return partition.read(
                offset,
                min(requested.bytes_max, max(bytes_max, 0)),
                committed_only=self._reader.committed_only,
                at_least_one=at_least_one,
                may_follow=self._reader.may_follow,
            )

        gap = self._gaps.get(requested)
        if gap is not None and gap.origin != _gap_origin(partition, requested):
            gap = None
        if gap is not None:
            read.start_offset = gap.last_batch.end_offset
        if (log_slice := read_slice(read.start_offset)) is not None:
            try:
                has_records = not begins_with_empty_batch(log_slice) or self._scan_gap(
                    partition, read, gap
                )
                if has_records and self._version <= MESSAGE_SET_FETCH_VERSION_MAX:
                    return message_set(log_slice, read.start_offset, self._version, read_slice)
            except OSError as error:
                partition.fail_reading(log_slice, error)
            if has_records:
                return log_slice
        if gap is None or self._version <= MESSAGE_SET_FETCH_VERSION_MAX:
            return None
        read.is_gap = True
        return gap.last_batch

    def _scan_gap(self, partition: Partition, read: PartitionRead, gap: Gap | None) -> bool:
        """Verify the empty batches at `read.start_offset`, add them to `gap`, and raise GapScanned.

        Returns False if the fetch has no scan left, and True if the batch proves to have records.
        Raises DamagedBatch and OSError.
        """
        scan_count = 0 if gap is None else gap.scan_count
        if scan_count >= GAP_SCANS_MAX:
            return False
        # The client's limits do not apply, since they may admit only one batch.
        log_slice = partition.read(
            read.start_offset,
            GAP_SCAN_BYTES,
            committed_only=self._reader.committed_only,
            at_least_one=True,
            may_follow=self._reader.may_follow,
        )
        if log_slice is None or (last_batch := last_leading_empty_batch(log_slice)) is None:
            return True
        origin = _gap_origin(partition, read.requested)
        self._gaps[read.requested] = Gap(origin, last_batch, scan_count + 1)
        raise GapScanned

    def read_changed(self) -> list[PartitionRead]:
        """Read the changed partitions of the session. Omit those that become idle."""
        session, is_full = self.fetched
        self._key = self._reader.current_cache_key()  # rights may have changed during the wait
        # A different reader key means other rights or options, so all partitions are read again.
        candidates = (
            session.partitions if is_full or session.reader != self._key else session.changed
        )
        if len(candidates) > _SMALL_SESSION_PARTITIONS_MAX and current_work() is None:
            raise WorkTooLong
        changed, reads, read_count, bytes_left = (
            session.partitions_to_read(self._key),
            [],
            0,
            self._reader.bytes_max,
        )
        count = (
            1 if self._version <= MESSAGE_SET_FETCH_VERSION_MAX else _PARTITIONS_PER_READ
        )  # converting records to the old formats takes longer
        while group := changed[read_count : read_count + count]:
            pause(_PARTITIONS_PER_READ)
            try:
                group_reads = run_lookup_without_waiting(
                    partial(self._read_partitions, group, bytes_left)
                )
            except WorkTooLong, GapScanned:
                # Some read of the group has to wait. Read only the first partition, which may
                # pause.
                group_reads = [
                    self.read(group[0], bytes_left, bytes_left == self._reader.bytes_max)
                ]
            read_count += len(group_reads)
            for read in group_reads:
                if read.records is not None and not read.is_gap:
                    bytes_left = _bytes_left_after(read.records, bytes_left)
                is_idle = self._is_idle(read)
                if read.partition is not None:
                    session.note_read(
                        read.requested, read.partition, read.offsets if is_idle else None
                    )
                if not is_idle:
                    reads.append(read)
        return reads

    def _is_idle(self, read: PartitionRead) -> bool:
        """Whether the partition has nothing to report until it changes again.

        A partition is not idle if it has a backlog that did not fit or that waits for a download,
        because its fetch offset is then below the readable end.

        `read.offsets[committed_only]` is that end: the high watermark, or the last stable offset
        for read_committed. `known` has the offsets that the client received last.
        """
        session, is_full = self.fetched
        return (
            read.error is None
            and not read.needs_immediate_response
            and read.records is None
            and read.requested.fetch_offset >= read.offsets[self._reader.committed_only] >= 0
            and (is_full or read.offsets == read.requested.known)
            and session.reader == self._key
        )

    def _read_partitions(
        self, group: list[FetchedPartition], bytes_left: int
    ) -> list[PartitionRead]:
        reads = []
        for requested in group:
            reads.append(
                read := self._read(requested, bytes_left, bytes_left == self._reader.bytes_max)
            )
            # A gap must not take away the next partition's right to one batch of any size.
            if read.records is not None and not read.is_gap:
                bytes_left = _bytes_left_after(read.records, bytes_left)
        return reads

    def is_satisfied(self, reads: list[PartitionRead]) -> bool:
        """Whether the response can be sent without waiting for more records."""
        count = len(self.fetched.session.partitions)
        if self.max_wait_ms <= 0 or self.min_bytes <= 0 or not count:
            return True
        total = 0
        # Whether every partition has more records than fit, so that waiting would add nothing.
        all_have_backlog = len(reads) == count
        for read in paced(reads):
            total += read.counted_bytes
            if total >= self.min_bytes or read.needs_immediate_response:
                return True
            all_have_backlog &= read.backlog_bytes is not None
        return all_have_backlog

    def check(self, reads: list[PartitionRead]) -> bool:
        """Check old records for damage. Return False if a partition's records became an error."""
        self._confirm_log_ends(reads)
        if self._version not in KAFKA_GO_FETCH_VERSIONS:
            return self._verify_old_records(reads)
        if current_work() is None and sum(read.size for read in reads) > PIECE_BYTES:
            raise WorkTooLong
        are_intact = self._verify_old_records(reads)  # this also fills the page cache
        for read in paced(reads):
            if read.is_gap and self.is_cut_short:
                read.records = None  # kafka-go would rewind
            elif isinstance(read.records, LogSlice):
                with contextlib.suppress(OSError):  # the sender meets the same error
                    read.records = cut_before_two_empty_batches(read.records)
        return are_intact

    def _verify_old_records(self, reads: list[PartitionRead]) -> bool:
        unchecked = [
            read for read in paced(reads) if read.records and needs_crc_check(read.records)
        ]
        if not unchecked:
            return True
        if current_work() is None and sum(read.size for read in unchecked) > PIECE_BYTES // 4:
            raise WorkTooLong
        clock, checked_bytes, are_intact = self._services.clock, 0, True
        deadline_ms = clock.now_ms() + _DAMAGE_CHECK_MS_MAX
        for read in paced(unchecked):
            log_slice, partition = cast("LogSlice", read.records), cast("Partition", read.partition)
            if checked_bytes >= _CHECKED_BYTES_MIN and clock.now_ms() >= deadline_ms:
                read.records, read.aborted = None, []
                continue
            checked_bytes += log_slice.size
            try:
                read.records = _verify_slice_checksums(partition, log_slice)
            except ProtocolError as error:
                read.records, read.aborted, read.error, are_intact = None, [], error, False
        return are_intact

    def _confirm_log_ends(self, reads: list[PartitionRead]) -> None:
        """Withdraw each OFFSET_OUT_OF_RANGE beyond the log end, unless this broker surely still
        leads.

        A newer leader may have the offset, and the consumer would reset its position needlessly
        (SAFETY.md, rule 56). If no controller confirms this broker, the responses of the other
        brokers (the *verdict*) decide. A withdrawn error becomes NOT_LEADER_OR_FOLLOWER.
        """
        out_of_range_reads = [
            (read, *read.out_of_range_replica) for read in reads if read.out_of_range_replica
        ]
        if not out_of_range_reads or (confirmation := self._services.confirmation) is None:
            return
        verdict = None
        if not confirmation.is_confirmed():
            if current_work() is None:
                raise WorkTooLong
            verdict = wait(confirmation.wait(is_read=True))
        state = self._services.metadata.state
        for read, replica, leader_epoch in paced(out_of_range_reads):
            partition_metadata = state.partition(replica.topic_id, replica.index)
            if (
                partition_metadata is None
                or partition_metadata.leader_epoch != leader_epoch
                or (
                    verdict is not None
                    and not verdict.covers(state, partition_metadata, is_read=True)
                )
            ):
                read.partition, read.error = None, ProtocolError(ErrorCode.NOT_LEADER_OR_FOLLOWER)

    def response(self, reads: list[PartitionRead]) -> FetchResponse:
        """Create the response, without the partitions that have nothing new for the session.

        This empties `reads`, so that the reads are freed one by one.
        """
        throttle_ms = self._reader.charge(sum(read.size for read in reads))
        if throttle_ms:
            return self._throttled_response(throttle_ms)
        response = FetchResponse()
        topics: dict[TopicKey, FetchableTopicResponse] = {}
        endpoints: dict[int, NodeEndpoint] = {}
        for key, data in self._response_partitions(reads, endpoints):
            topic = topics.get(key)
            if topic is None:
                if self.fetched.is_full:
                    topics.clear()  # keep the request's order, also if it names a topic twice
                topic = topics[key] = FetchableTopicResponse()
                if isinstance(key, str):
                    topic.topic = key
                else:
                    topic.topic_id = key
                response.responses.append(topic)
            topic.partitions.append(data)
        if self._version >= 7:
            response.session_id = self.fetched.session_id
        if self._version >= 16:
            response.node_endpoints = list(endpoints.values())
        return self._finish(response)

    def _response_partitions(
        self, reads: list[PartitionRead], endpoints: dict[int, NodeEndpoint]
    ) -> Iterator[tuple[TopicKey, PartitionData]]:
        """Yield the response's partitions with their topics.

        New leaders are added to `endpoints`.
        """
        fetched, by_partition = self.fetched, {read.requested: read for read in paced(reads)}
        reads.clear()
        for partition in paced(fetched.session.listed() if fetched.is_full else [*by_partition]):
            if (read := by_partition.pop(partition, None)) is not None:
                offsets = (
                    None
                    if read.needs_immediate_response or read.error is not None
                    else read.offsets
                )
                if fetched.note_response(partition, offsets, read.size):
                    yield partition.topic, self._partition_data(read, endpoints)
            elif partition.known is not None:
                # The partition is idle, so a full response repeats its last known offsets.
                data = PartitionData(partition.index, 0, *partition.known, records=b"")
                data.aborted_transactions = [] if self._reader.committed_only else None
                yield partition.topic, data

    def _throttled_response(self, throttle_ms: int) -> FetchResponse:
        """Return an empty response with the throttle time (KIP-219), and begin no session."""
        if self.fetched.is_full:
            self._services.fetch_sessions.close(self.fetched.session_id)
        response = FetchResponse(throttle_time_ms=throttle_ms)
        if self._version >= 7:
            response.session_id = self.fetched.session_id
        return response

    def _partition_data(
        self, read: PartitionRead, endpoints: dict[int, NodeEndpoint]
    ) -> PartitionData:
        """Return the response entry of one read, and count it in the metrics."""
        data = PartitionData(partition_index=read.requested.index, high_watermark=-1)
        # Never null: some clients of versions with nullable records still expect bytes.
        records = (
            read.records.data if isinstance(read.records, _IN_MEMORY_RECORD_TYPES) else read.records
        )
        data.records = b"" if records is None else records
        data.aborted_transactions = read.aborted if self._reader.committed_only else None
        partition = read.partition
        if partition is not None and read.error is None:
            if read.records is not None:
                traffic = partition.traffic
                traffic.bytes_out += read.records.size
                traffic.records_out += count_offsets(
                    read.start_offset, read.records.end_offset, partition.consumer_view.gaps
                )
            data.high_watermark, data.last_stable_offset, data.log_start_offset = read.offsets
            if read.preferred_replica is not None:
                data.preferred_read_replica = read.preferred_replica
            data.diverging_epoch = read.diverging
        elif read.error is not None:
            data.error_code = int(read.error.code)
            subject = (read.requested.topic, read.requested.index)
            self._services.errors.note(ApiKey.FETCH, read.error.code, subject)
            self._client_session.errors += 1
            # Versions below 16 cannot carry the new leader's address. If kafka-python receives a
            # leader without its address, it stops fetching from that leader.
            if read.error.code in _LEADER_CHANGED_ERROR_CODES and self._version >= 16:
                self._add_leader_hint(read.requested, data, endpoints)
        return data

    def _add_leader_hint(
        self, requested: FetchedPartition, data: PartitionData, endpoints: dict[int, NodeEndpoint]
    ) -> None:
        """Name the partition's current leader in `data`, and add its address to `endpoints`
        (KIP-951).
        """
        hint = leader_hint(
            self._services.metadata.state,
            self._client_session.listener_name,
            requested.topic,
            requested.index,
        )
        is_refusal = data.error_code == ErrorCode.NOT_LEADER_OR_FOLLOWER
        if hint is None or (is_refusal and hint.leader_id == self._services.node_id):
            return  # a hint that names this broker would keep the client from asking for metadata
        data.current_leader = LeaderIdAndEpoch(hint.leader_id, hint.leader_epoch)
        if is_refusal and hint.leader_epoch == requested.current_leader_epoch:
            # The client was reading from this broker as a follower, and already knows the leader.
            # franz-go ignores such a hint, so the leader is also named as the preferred read
            # replica.
            data.preferred_read_replica = hint.leader_id
        if hint.endpoint is not None:
            endpoints[hint.leader_id] = NodeEndpoint(
                hint.leader_id, hint.endpoint.host, hint.endpoint.port, hint.rack
            )


def _gap_origin(partition: Partition, requested: FetchedPartition) -> GapOrigin:
    return GapOrigin(partition, partition.leader_epoch, requested.fetch_offset)


def _verify_slice_checksums(partition: Partition, log_slice: LogSlice) -> LogSlice:
    """Check the slice against its checksums. Raises ProtocolError if it cannot be read."""
    try:
        return check_slice(log_slice)
    except OSError as error:
        partition.fail_reading(log_slice, error)


def _bytes_left_after(records: LogSlice | MessageSet, bytes_left: int) -> int:
    """Return the bytes that a response has left after these records."""
    if type(records) is MemorySlice:
        bytes_left = min(bytes_left, _TIERED_RESPONSE_BYTES_MAX, budget.response_bytes_max)
    return bytes_left - records.size


def _requested_partitions(request: FetchRequest, by_id: bool) -> list[FetchedPartition]:
    return [
        FetchedPartition(
            topic.topic_id if by_id else topic.topic,
            p.partition,
            p.fetch_offset,
            p.partition_max_bytes,
            p.current_leader_epoch,
            p.last_fetched_epoch,
        )
        for topic in request.topics
        for p in paced(topic.partitions)
    ]


def _has_large_session(services: BrokerServices, request: FetchRequest) -> bool:
    return services.fetch_sessions.size(request.session_id) > _SMALL_SESSION_PARTITIONS_MAX


HANDLER = HandlerSpec(
    ApiKey.FETCH,
    0,
    18,
    handle,
    fail,
    access=(READ_TOPIC_ACCESS,),
    sends_file_ranges=True,
    throttles_in_response=True,
    runs_in_time_slices_if=_has_large_session,
)
