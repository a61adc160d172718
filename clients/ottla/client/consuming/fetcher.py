"""Fetches records: keeps positions, sends one long poll per leader, and decodes records on demand.

The fetcher requests a partition only while it has no buffered records of that partition. So it
keeps the bytes of at most one response per partition. A partition's position advances with each
record that `poll` returns, never before. Records that were fetched and not returned are therefore
fetched again after a commit and a restart.

A leader that is cut off from its cluster may not know that it was replaced. It then returns no new
records, and responds with OFFSET_OUT_OF_RANGE to offsets that only its successor has. So the
fetcher checks the leader with other brokers before it resets a position, and periodically while a
partition is idle.
"""

from __future__ import annotations

from collections import defaultdict, deque
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass
from functools import partial

from ottla.client.connections.cluster import Cluster
from ottla.client.connections.connection import Connection, Pending
from ottla.client.connections.leaders import TopicPartition, partition_subject
from ottla.client.consuming.offsets import list_offsets
from ottla.client.errors import ConnectionLostError, DeadlineError, protocol_error, sentence
from ottla.client.model import IsolationLevel, OffsetSpec
from ottla.client.options import BACKOFF_MS_MAX, BACKOFF_MS_MIN, ignore
from ottla.core.backoff import Backoff
from ottla.core.errors import DecodeError, ErrorCode, OttlaError
from ottla.protocol.api import ApiKey
from ottla.protocol.messages.fetch_request import FetchPartition, FetchRequest, FetchTopic
from ottla.protocol.messages.fetch_response import FetchResponse, PartitionData
from ottla.protocol.parts import RecordsSource
from ottla.record.batch import BatchHeader, Record, crc_matches, iter_records, whole_batches
from ottla.record.control import ControlRecordType, control_record_type

FETCH_BYTES = 8 * 1024 * 1024
PARTITION_BYTES = 1024 * 1024
FETCH_WAIT_MS_MAX = 500
_RESPONSE_TIMEOUT_MARGIN_MS = 2_000
_WAIT_MS_MAX = 1_000  # interval at which overdue responses are noticed
IDLE_CHECK_MS = 15_000  # interval at which the leaders of idle partitions are checked
# The first check is early, because the first metadata comes from one broker, which may be cut off
# from its cluster.
FIRST_CHECK_MS = 2_000
HELD_BACK_WARNING_MS = 3_000
"""How long one open transaction holds a partition back before the fetcher warns."""
_SOCKET_CHECK_INTERVAL_MS = (
    10  # checking the sockets for every record would cost more than the record
)

Unpack = Callable[[memoryview, int, BatchHeader, int], Iterator["Record | ConsumerRecord"]]
"""A function that decodes one batch.

Its arguments are the data, the batch's byte position, its header, and the first wanted offset. It
may leave out records below that offset.
"""


def fetch_request(
    offsets: Mapping[TopicPartition, int],
    *,
    partition_bytes: int,
    max_bytes: int = 2**31 - 1,
    max_wait_ms: int,
    min_bytes: int = 1,
    isolation: IsolationLevel = IsolationLevel.READ_UNCOMMITTED,
    leader_epochs: Mapping[TopicPartition, int] | None = None,
) -> FetchRequest:
    """Return a Fetch request without a session.

    With `leader_epochs`, a leader of another epoch rejects the request.
    """
    topics = defaultdict(list)
    for (topic, index), offset in offsets.items():
        leader_epoch = leader_epochs[topic, index] if leader_epochs else -1
        wanted = FetchPartition(index, leader_epoch, offset, partition_max_bytes=partition_bytes)
        topics[topic].append(wanted)
    return FetchRequest(
        max_wait_ms=max_wait_ms,
        min_bytes=min_bytes,
        max_bytes=max_bytes,
        isolation_level=isolation,
        topics=[FetchTopic(topic, partitions=wanted) for topic, wanted in topics.items()],
    )


def fetched_partitions(response: FetchResponse) -> Iterator[tuple[TopicPartition, PartitionData]]:
    for topic in response.responses:
        for data in topic.partitions:
            yield (topic.topic, data.partition_index), data


def missing_offset_text(key: TopicPartition, offset: int, offsets: range) -> str:
    """Describe an offset outside of a partition's `offsets`, as the first part of a warning."""
    subject = partition_subject(*key)
    if offset < offsets.start:
        return (
            f"offsets {offset} to {offsets.start - 1} of {subject} were deleted before they "
            "were read"
        )
    return (
        f"{subject} has no offset {offset} and ends before {offsets.stop}, as when a topic is "
        "created again"
    )


class AbortedTransactions:
    """The aborted transactions that one response lists for one partition.

    Every transaction below the last stable offset is decided. For its range of offsets, a fetch
    response lists the aborted transactions as (producer id, first offset). A producer has one
    transaction at a time. The records of an aborted one are therefore the producer's transactional
    batches from its first offset to the next ABORT marker.

    Pure logic. Pass the batches in ascending order of offsets.
    """

    __slots__ = ("_open", "_waiting")

    def __init__(self, aborted: Iterable[tuple[int, int]]) -> None:
        """Begin with the `aborted` transactions as (producer id, first offset), in any order."""
        # The aborted transactions whose first offset has not been reached yet.
        self._waiting = deque(sorted(aborted, key=lambda transaction: transaction[1]))
        self._open: set[int] = set()
        """Ids of the producers whose aborted transaction has begun and not ended yet."""

    def covers(self, header: BatchHeader, marker_key: Callable[[], bytes | None]) -> bool:
        """Return whether the next batch belongs to an aborted transaction.

        Call this for every batch, markers included. `marker_key` reads the key of a control batch's
        record, and returns None if compaction has removed the record. Raises DecodeError if the key
        is not the key of a control record.
        """
        while self._waiting and self._waiting[0][1] <= header.last_offset:
            self._open.add(self._waiting.popleft()[0])
        if header.producer_id not in self._open:
            return False
        if header.is_control:
            key = marker_key()
            if key is not None and control_record_type(key) is ControlRecordType.ABORT:
                self._open.discard(header.producer_id)
            return False
        return header.is_transactional


@dataclass(slots=True)
class ConsumerRecord:
    """A record with its topic, partition and offset. `timestamp` is in ms since 1970."""

    topic: str
    partition: int
    offset: int
    timestamp: int
    key: bytes | None
    value: bytes | None
    headers: tuple[tuple[str, bytes | None], ...]


@dataclass(slots=True)
class _OpenTransaction:
    """The oldest open transaction of a partition, which begins at the last stable offset."""

    first_offset: int
    seen_ms: int
    is_reported: bool = False


class _AssignedPartition:
    """One assigned partition."""

    __slots__ = (
        "damaged_at",
        "failing_since_ms",
        "high_watermark",
        "key",
        "open_transaction",
        "position",
        "records",
        "start",
    )

    def __init__(self, key: TopicPartition, start: int) -> None:
        self.key = key
        self.start = start
        """Where to begin if there is no position yet: an offset or an `OffsetSpec`."""
        self.position: int | None = start if start >= 0 else None
        # The buffered records, which are decoded on demand, or None if a fetch is needed.
        self.records: Iterator[ConsumerRecord] | None = None
        self.failing_since_ms: int | None = None
        self.high_watermark: int | None = None
        """The high watermark in the latest response. None until the leader accepts the position."""
        self.open_transaction: _OpenTransaction | None = None
        self.damaged_at: int | None = None
        """The position at which a batch had a wrong checksum.

        The batch is fetched once more. A second failure at the same position raises DecodeError.
        """

    @property
    def subject(self) -> str:
        """The name of the partition in messages."""
        return partition_subject(*self.key)


@dataclass(slots=True)
class _InFlightFetch:
    """A Fetch request that has no response yet, with the offsets that it requested."""

    connection: Connection
    pending: Pending
    offsets: dict[TopicPartition, int]
    leaders: dict[TopicPartition, tuple[int | None, int]]
    """The id and the epoch of each partition's leader when the request was sent."""
    sent_ms: int


class Fetcher:
    """The assigned partitions and their fetches.

    `reset` is where to continue if an offset no longer exists. If it is None, that is an error.
    With READ_COMMITTED the fetcher returns no record at or above the last stable offset, and none
    of an aborted transaction. `unpack` replaces the decoding of batches. With `frugal`, the fetcher
    saves memory and does not read ahead: it returns all buffered records of one partition before
    those of the next, and fetches only when no records are buffered. `on_warning` receives a
    message for each reset, and for each open transaction that holds a partition back for long.
    """

    def __init__(
        self,
        cluster: Cluster,
        *,
        reset: OffsetSpec | None,
        isolation: IsolationLevel = IsolationLevel.READ_UNCOMMITTED,
        fetch_bytes: int = FETCH_BYTES,
        partition_bytes: int = PARTITION_BYTES,
        unpack: Unpack = lambda data, at, header, _: iter_records(data, at, header),
        frugal: bool = False,
        on_warning: Callable[[str], None] = ignore,
    ) -> None:
        self._on_warning = on_warning
        self._unpack = unpack
        self._frugal = frugal
        self._cluster = cluster
        self._reset = reset
        self._isolation = isolation
        self._fetch_bytes = fetch_bytes
        self._partition_bytes = partition_bytes
        self._partitions: dict[TopicPartition, _AssignedPartition] = {}
        # At most one request is in flight for each leader. The key is the leader's broker id.
        self._in_flight: dict[int, _InFlightFetch] = {}
        self._retry_at_ms = 0
        self._backoff = Backoff(BACKOFF_MS_MIN, BACKOFF_MS_MAX)
        self._sockets_checked_ms = 0
        self._next_leader_check_ms = cluster.now_ms() + FIRST_CHECK_MS
        self._partitions_with_records: set[TopicPartition] = set()
        """The partitions that have received records since the last check for idle partitions."""
        self._error: OttlaError | None = None
        """One partition's error, raised later so that no records of other partitions are dropped.
        """

    def assign(self, starts: Mapping[TopicPartition, int]) -> None:
        """Replace the assignment; values are offsets or `OffsetSpec`s."""
        for partition in self._partitions.values():
            # The generator of records and its partition form a reference cycle. Break it, or the
            # buffer would stay in memory until a garbage collection.
            partition.records = None
        self._partitions = {key: _AssignedPartition(key, start) for key, start in starts.items()}
        self._error = None

    def seek(self, key: TopicPartition, start: int) -> bool:
        """Continue at an offset or an `OffsetSpec`. Return False if the partition is not
        assigned."""
        if key not in self._partitions:
            return False
        self._partitions[key] = _AssignedPartition(key, start)
        self._error = None
        return True

    def assigned(self) -> list[TopicPartition]:
        return list(self._partitions)

    def positions(self) -> dict[TopicPartition, int]:
        """Return the offset of the next record of each partition whose position is known."""
        return {
            key: partition.position
            for key, partition in self._partitions.items()
            if partition.position is not None
        }

    def high_watermarks(self) -> dict[TopicPartition, int]:
        """Return the high watermark of each partition whose leader has accepted the position."""
        return {
            key: partition.high_watermark
            for key, partition in self._partitions.items()
            if partition.high_watermark is not None
        }

    def report_held_back(self, after_ms: int = 0) -> None:
        """Warn of the partitions that wait at a transaction which has been open for `after_ms`.

        Each transaction is reported once for each partition.
        """
        now_ms = self._cluster.now_ms()
        places = []
        for partition in self._partitions.values():
            transaction = partition.open_transaction
            if transaction is None or transaction.is_reported or partition.position is None:
                continue
            waits = transaction.first_offset <= partition.position < (partition.high_watermark or 0)
            if waits and now_ms - transaction.seen_ms >= after_ms:
                transaction.is_reported = True
                places.append(f"{partition.subject} at offset {partition.position}")
        if places:
            others = f", and {len(places) - 1} more" if len(places) > 1 else ""
            self._on_warning(
                f"an open transaction holds back {places[0]}{others}; 'ottla txn list' shows it, "
                "and the isolation read_uncommitted reads past it"
            )

    def check_readable(self) -> None:
        """Raise DeadlineError if the last fetch of a partition has failed."""
        for partition in self._partitions.values():
            if partition.failing_since_ms is not None:
                raise DeadlineError(
                    f"offset {partition.position} of {partition.subject} cannot be read now; "
                    "try again, or run 'ottla doctor'"
                )

    def poll(self, max_records: int, wait_ms: int) -> list[ConsumerRecord]:
        """Return up to `max_records` records as soon as there are any, or an empty list after
        `wait_ms`.

        Raises ProtocolError for an error that is not retriable, or for an offset that no longer
        exists while `reset` is None. Raises DeadlineError if a partition could not be read for the
        client's whole deadline, and DecodeError if records are damaged. No error skips a record.
        """
        now_ms = self._cluster.now_ms()
        deadline_ms = now_ms + wait_ms
        if not self._frugal and now_ms - self._sockets_checked_ms >= _SOCKET_CHECK_INTERVAL_MS:
            # Do this even if some partitions have buffered records, so that the others are fetched
            # meanwhile.
            self._send_and_receive(FETCH_WAIT_MS_MAX, 0)
        while True:
            records = self._drain_records(max_records)
            if records:
                return records
            left_ms = deadline_ms - self._cluster.now_ms()
            self._send_and_receive(max(0, min(left_ms, FETCH_WAIT_MS_MAX)), max(0, left_ms))
            if left_ms <= 0:
                return self._drain_records(max_records)

    def _send_and_receive(self, long_poll_ms: int, wait_ms: int) -> None:
        """Send the fetches that are needed, and process the responses that arrive within
        `wait_ms`."""
        self._resolve_start_offsets()
        self._fetch(long_poll_ms)
        self._check_idle_leaders()
        self._receive_responses(wait_ms)
        self._sockets_checked_ms = self._cluster.now_ms()

    def _drain_records(self, max_records: int) -> list[ConsumerRecord]:
        """Return up to `max_records` buffered records, after raising any postponed error."""
        error, self._error = self._error, None
        if error is not None:
            raise error
        records: list[ConsumerRecord] = []
        try:
            self._drain_records_into(records, max_records)
        except OttlaError as failure:
            if not records:
                raise
            # Raise the error at the next call. The positions are already past `records`, so raising
            # now would lose these records.
            self._error = failure
        return records

    def _drain_records_into(self, records: list[ConsumerRecord], max_records: int) -> None:
        for key, partition in list(self._partitions.items()):
            if partition.records is None:
                continue
            for record in partition.records:
                partition.position = record.offset + 1
                records.append(record)
                if len(records) >= max_records:
                    if not self._frugal:  # the next call begins with another partition
                        self._partitions[key] = self._partitions.pop(key)
                    return
            partition.records = None
            if self._frugal:  # the next fetch begins with another partition
                self._partitions[key] = self._partitions.pop(key)

    def _resolve_start_offsets(self) -> None:
        """Turn "earliest" and "latest" into offsets."""
        unresolved_starts = {
            p.key: p.start for p in self._partitions.values() if p.position is None
        }
        if unresolved_starts:
            for key, listed in list_offsets(
                self._cluster, unresolved_starts, self._isolation
            ).items():
                self._partitions[key].position = listed.offset or 0

    def _check_idle_leaders(self) -> None:
        """Periodically ask other brokers whether the partitions without new records have new
        leaders.
        """
        if self._cluster.now_ms() < self._next_leader_check_ms or not self._in_flight:
            return
        idle_topics = {
            topic for topic, _ in self._partitions.keys() - self._partitions_with_records
        }
        if idle_topics and len(self._cluster.brokers) > 1:
            self._cluster.check_leaders(idle_topics)
        self._next_leader_check_ms, self._partitions_with_records = (
            self._cluster.now_ms() + IDLE_CHECK_MS,
            set(),
        )

    def _fetch(self, max_wait_ms: int) -> None:
        """Send a long poll to every leader that has none in flight."""
        if self._cluster.now_ms() < self._retry_at_ms:
            return
        fetchable = [
            p for p in self._partitions.values() if p.records is None and p.position is not None
        ]
        if not fetchable:
            return
        # `stale` means that an error has cast doubt on the cached leaders.
        if self._cluster.stale:
            try:
                self._cluster.refresh({partition.key[0] for partition in fetchable})
            except OttlaError as error:
                if not self._cluster.may_retry(error):
                    raise
                self._schedule_retry(fetchable, error)
                return
        by_leader: dict[int, list[_AssignedPartition]] = defaultdict(list)
        for partition in fetchable:
            description = self._cluster.leader(*partition.key)
            if description is None:
                code = ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
                self._schedule_retry([partition], protocol_error(code, partition.subject))
            elif description.leader_id is None:
                code = ErrorCode.LEADER_NOT_AVAILABLE
                self._schedule_retry([partition], protocol_error(code, partition.subject))
            elif description.leader_id not in self._in_flight:
                by_leader[description.leader_id].append(partition)
        for leader_id, partitions in by_leader.items():
            self._send(leader_id, partitions, max_wait_ms)

    def _send(self, leader_id: int, partitions: list[_AssignedPartition], max_wait_ms: int) -> None:
        offsets, leader_epochs, leaders = {}, {}, {}
        for partition in partitions:
            key = partition.key
            if partition.position is not None and (description := self._cluster.leader(*key)):
                offsets[key] = partition.position
                leaders[key] = description.leader_id, description.leader_epoch
                leader_epochs[key] = self._cluster.fencing_epoch(description.leader_epoch)
        request = fetch_request(
            offsets,
            partition_bytes=self._partition_bytes,
            max_bytes=self._fetch_bytes,
            max_wait_ms=max_wait_ms,
            isolation=self._isolation,
            leader_epochs=leader_epochs,
        )
        try:
            connection = self._cluster.connection(leader_id)
            pending = connection.send(ApiKey.FETCH, request)
        except ConnectionLostError as error:
            self._schedule_retry(partitions, error)
            return
        self._in_flight[leader_id] = _InFlightFetch(
            connection, pending, offsets, leaders, self._cluster.now_ms()
        )

    def _receive_responses(self, wait_ms: int) -> None:
        """Process the responses that arrive within `wait_ms`, and retry the overdue requests."""
        if not self._in_flight:
            retry_ms = self._retry_at_ms - self._cluster.now_ms()
            # A member of a group may be left without partitions: it waits for the next rebalance.
            self._cluster.pause(min(wait_ms, max(1, retry_ms)) if self._partitions else wait_ms)
            return
        leader_by_connection = {
            flight.connection: leader for leader, flight in self._in_flight.items()
        }
        for connection in self._cluster.wait_responses(
            list(leader_by_connection), min(wait_ms, _WAIT_MS_MAX)
        ):
            flight = self._in_flight.pop(leader_by_connection[connection])
            try:
                response = connection.receive(flight.pending, FetchResponse)
            except ConnectionLostError as error:
                self._schedule_retry(self._requested_partitions(flight), error)
            else:
                self._on_response(response, flight)
        limit_ms = self._cluster.options.request_timeout_ms + _RESPONSE_TIMEOUT_MARGIN_MS
        for leader_id, flight in list(self._in_flight.items()):
            if self._cluster.now_ms() - flight.sent_ms > limit_ms:
                del self._in_flight[leader_id]
                self._schedule_retry(
                    self._requested_partitions(flight), self._cluster.give_up(flight.connection)
                )

    def _requested_partitions(self, flight: _InFlightFetch) -> list[_AssignedPartition]:
        return [p for key in flight.offsets if (p := self._partitions.get(key)) is not None]

    def _on_response(self, response: FetchResponse, flight: _InFlightFetch) -> None:
        if response.error_code:
            error = protocol_error(response.error_code, "a fetch")
            if not error.retriable:
                raise error
            self._schedule_retry(self._requested_partitions(flight), error)
            return
        out_of_range: list[_AssignedPartition] = []
        for key, data in fetched_partitions(response):
            partition = self._partitions.get(key)
            # A new assignment or a reset may have changed the position since the request.
            if partition is None or partition.position != flight.offsets.get(key):
                continue
            if data.error_code == ErrorCode.OFFSET_OUT_OF_RANGE:
                out_of_range.append(partition)
                continue
            if data.error_code:
                self._retry_or_raise(partition, protocol_error(data.error_code, partition.subject))
                continue
            partition.failing_since_ms = None
            self._backoff.reset()
            self._note_log_ends(partition, data)
            # The test for `RecordsSource` only narrows the type: decoded records are bytes.
            if isinstance(data.records, RecordsSource) or not data.records:
                continue
            # Without read_committed the response lists no aborted transactions, and every
            # record is read.
            aborted = AbortedTransactions(
                (transaction.producer_id, transaction.first_offset)
                for transaction in data.aborted_transactions or ()
            )
            partition.records = self._decode(partition, memoryview(data.records), aborted)
            self._partitions_with_records.add(key)
        if out_of_range:
            self._on_out_of_range(out_of_range, flight)
        if self._isolation is IsolationLevel.READ_COMMITTED:
            self.report_held_back(HELD_BACK_WARNING_MS)

    def _note_log_ends(self, partition: _AssignedPartition, data: PartitionData) -> None:
        partition.high_watermark = data.high_watermark
        known, stable_offset = partition.open_transaction, data.last_stable_offset
        is_open = 0 <= stable_offset < data.high_watermark
        if not is_open or self._isolation is not IsolationLevel.READ_COMMITTED:
            partition.open_transaction = None
        elif known is None or known.first_offset != stable_offset:
            partition.open_transaction = _OpenTransaction(stable_offset, self._cluster.now_ms())

    def _retry_or_raise(self, partition: _AssignedPartition, error: OttlaError) -> None:
        """Fetch a partition again later. An error that is not retriable is raised."""
        if not self._cluster.may_retry(error):
            raise error
        try:
            self._schedule_retry([partition], error)
        except DeadlineError as deadline_error:
            self._error, partition.failing_since_ms = deadline_error, None

    def _on_out_of_range(
        self, partitions: list[_AssignedPartition], flight: _InFlightFetch
    ) -> None:
        """Handle OFFSET_OUT_OF_RANGE, which may come from a leader that was replaced.

        A position is reset if a majority of brokers confirms that the leader is current, or if the
        position is below the log start offset. Otherwise the fetch is retried.
        """
        cluster, confirmation_error = self._cluster, None
        try:
            cluster.confirm_once({partition.key[0] for partition in partitions})
        except OttlaError as error:
            confirmation_error = error
        for partition in partitions:
            key, description = partition.key, cluster.leader(*partition.key)
            try:
                if (
                    description is None
                    or (description.leader_id, description.leader_epoch) != flight.leaders[key]
                ):
                    raise protocol_error(ErrorCode.NOT_LEADER_OR_FOLLOWER, partition.subject)
                # Too few brokers confirmed the leader. If the offset is below the log start offset,
                # its records are deleted and a newer leader would not have them either, so the
                # reset is safe. For any other offset, retry.
                if confirmation_error and flight.offsets[key] >= self._list_offset(
                    key, OffsetSpec.EARLIEST
                ):
                    raise confirmation_error
            except DeadlineError as deadline_error:
                self._error = deadline_error
            except OttlaError as error:
                self._retry_or_raise(partition, error)
            else:
                self._reset_position(partition)

    def _list_offset(self, key: TopicPartition, spec: OffsetSpec) -> int:
        return list_offsets(self._cluster, {key: spec})[key].offset or 0

    def _reset_position(self, partition: _AssignedPartition) -> None:
        """Restart a partition at `reset`. Raises OFFSET_OUT_OF_RANGE if `reset` is None."""
        # The response does not say at which offsets the partition begins and ends.
        start = self._list_offset(partition.key, OffsetSpec.EARLIEST)
        end = self._list_offset(partition.key, OffsetSpec.LATEST)
        if self._reset is None:
            raise protocol_error(
                ErrorCode.OFFSET_OUT_OF_RANGE,
                partition.subject,
                f"it has no offset {partition.position}; it begins at {start} and ends before "
                f"{end}",
            )
        problem = missing_offset_text(partition.key, partition.position or 0, range(start, end))
        place = "its oldest record" if self._reset is OffsetSpec.EARLIEST else "its end"
        self._on_warning(f"{problem}; reading continues at {place}")
        partition.start, partition.position, partition.high_watermark = self._reset, None, None

    def _schedule_retry(self, partitions: list[_AssignedPartition], error: OttlaError) -> None:
        """Try these partitions again a little later, or give up after the deadline."""
        now_ms = self._cluster.now_ms()
        timeout_ms = self._cluster.options.timeout_ms
        self._cluster.stale = True
        for partition in partitions:
            if partition.failing_since_ms is None:
                partition.failing_since_ms = now_ms
            elif now_ms - partition.failing_since_ms > timeout_ms:
                raise DeadlineError(
                    f"reading {partition.subject} did not succeed within "
                    f"{timeout_ms / 1000:g} s: {sentence(error)}"
                ) from error
            self._cluster.options.on_retry(
                f"reading {partition.subject}: {sentence(error)}; trying again"
            )
        self._retry_at_ms = now_ms + self._backoff.next_delay_ms()

    def _decode(
        self, partition: _AssignedPartition, data: memoryview, aborted: AbortedTransactions
    ) -> Iterator[ConsumerRecord]:
        """Yield the records of a response from the partition's position on.

        Control batches and aborted transactions are skipped. After a first checksum error the
        generator ends early, so that the batch is fetched again.
        """
        topic, index = partition.key
        header = None
        for at, header in whole_batches(data):
            if not crc_matches(data, at, header):
                if partition.damaged_at != partition.position:
                    partition.damaged_at = partition.position
                    return
                raise DecodeError(
                    f"the records at offset {header.base_offset} of {partition.subject} "
                    "are damaged: their checksum does not match"
                )
            is_aborted = aborted.covers(header, partial(first_key, data, at, header))
            has_readable_records = not header.is_control and not is_aborted
            if has_readable_records and header.last_offset >= (partition.position or 0):
                for record in self._unpack(data, at, header, partition.position or 0):
                    # Brokers send whole batches, even if the requested offset is inside one.
                    if record.offset >= (partition.position or 0):
                        yield ConsumerRecord(
                            topic,
                            index,
                            record.offset,
                            record.timestamp,
                            record.key,
                            record.value,
                            record.headers,
                        )
            # Continue after the batch: compaction may have removed its last records, and markers
            # and aborted records are skipped.
            partition.position = max(partition.position or 0, header.next_offset)
        if header is None:
            raise DecodeError(f"a response for {partition.subject} has no complete batch")


def first_key(data: memoryview, at: int, header: BatchHeader) -> bytes | None:
    """Return the key of a batch's first record.

    Returns None if the batch has no records or the record has no key.
    """
    record = next(iter_records(data, at, header), None)
    return None if record is None else record.key
