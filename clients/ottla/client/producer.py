"""Sends records.

There is no background thread. The producer sends a batch when it is full, at the next call after
its linger time, and in `flush`. While a request is in flight, the next batches fill up.

With acks=all, the default, the producer is idempotent (KIP-98). If it sends a batch again after a
lost response, the broker recognises the sequence number and appends the batch only once. With acks
1 or 0 a retry may duplicate records, and confirmed records may be lost with their leader.
"""

from __future__ import annotations

import random
import ssl
from collections import defaultdict
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from typing import Literal

from ottla.client.connections.cluster import ClientContext, Cluster
from ottla.client.connections.connection import Connection, Pending
from ottla.client.connections.leaders import TopicPartition, partition_subject
from ottla.client.errors import (
    ClientError,
    ConnectionLostError,
    DeadlineError,
    DeliveryError,
    NotSentError,
    check_code,
    protocol_error,
    sentence,
)
from ottla.client.options import DEFAULT_BOOTSTRAP, ClientOptions, ignore
from ottla.client.producing.accumulator import (
    Accumulator,
    Batch,
    Delivery,
    OnDelivery,
    Partitioner,
    produce_request,
)
from ottla.client.producing.tombstones import TombstoneCheck, refusal_text
from ottla.client.security import Security
from ottla.core.errors import ErrorCode, OttlaError, ProtocolError
from ottla.core.hashing import KeyPartitioner, partition_for_key, partitioner_named
from ottla.protocol.api import ApiKey
from ottla.protocol.messages.init_producer_id_request import InitProducerIdRequest
from ottla.protocol.messages.init_producer_id_response import InitProducerIdResponse
from ottla.protocol.messages.produce_response import (
    PartitionProduceResponse,
    ProduceResponse,
)
from ottla.record.batch import NO_PRODUCER_ID, NO_SEQUENCE
from ottla.record.build import Headers
from ottla.record.compression import Compression

Acks = Literal["all", 1, 0]

BATCH_BYTES = 512 * 1024
BUFFER_BYTES = 32 * 1024 * 1024
LINGER_MS = 5
TOPIC_WAIT_MS = 5_000
"""How long `send` waits for a topic that does not exist: the cluster may be creating it."""
WAIT_MS_MAX = 1_000
"""The longest single wait for responses."""

_WIRE_VALUE_BY_ACKS: dict[Acks, int] = {"all": -1, 1: 1, 0: 0}
# The wait beyond the request's time-out, since the broker normally reports that time-out itself.
_RESPONSE_TIMEOUT_MARGIN_MS = 2_000
_SIZE_ERRORS = (ErrorCode.MESSAGE_TOO_LARGE, ErrorCode.RECORD_LIST_TOO_LARGE)
_RECORD_ERRORS = (ErrorCode.INVALID_RECORD, ErrorCode.INVALID_TIMESTAMP)


@dataclass(slots=True)
class _InFlightProduce:
    """A request that has no response yet."""

    connection: Connection
    pending: Pending
    batches: dict[TopicPartition, Batch]
    sent_ms: int


class Producer(ClientContext):
    """A producer, which is a context manager that flushes at the end. Only one thread may use it.

    - `compression`: a `Compression` or its name.
    - `batch_bytes`, `linger_ms`: a batch is sent at that size or age, whichever comes first.
    - `buffer_bytes`: `send` waits while undelivered records take up more than this.
    - `delivery_seconds`: the longest time from a batch's first attempt to its acknowledgement, all
      retries included.

    `source` is the random generator that chooses partitions for records without a key.
    `partitioner` maps a key to a partition. It is a function, or the name of a hash:
    "murmur2_random" (Java), "consistent_random" (librdkafka) or "fnv1a_random" (Sarama). Without
    it, Java's hash applies, and `send` refuses a tombstone if the keys of its compacted topic
    follow one of the other hashes.
    """

    transactional_id: str | None = None

    def __init__(
        self,
        bootstrap: str = DEFAULT_BOOTSTRAP,
        *,
        acks: Acks = "all",
        compression: Compression | str = Compression.NONE,
        batch_bytes: int = BATCH_BYTES,
        linger_ms: int = LINGER_MS,
        buffer_bytes: int = BUFFER_BYTES,
        delivery_seconds: float = 120.0,
        timeout_seconds: float = 30.0,
        ssl_context: ssl.SSLContext | None = None,
        security: Security | None = None,
        on_retry: Callable[[str], None] = ignore,
        options: ClientOptions | None = None,
        source: random.Random | None = None,
        partitioner: KeyPartitioner | str | None = None,
    ) -> None:
        self._options = options or ClientOptions.make(
            timeout_seconds, ssl_context, on_retry, security
        )
        self._cluster = Cluster(bootstrap, self._options)
        self._acks = _WIRE_VALUE_BY_ACKS[acks]
        self._compression = (
            Compression.named(compression) if isinstance(compression, str) else compression
        )
        self._buffer_bytes = buffer_bytes
        self._delivery_ms = round(delivery_seconds * 1000)
        self._accumulator = Accumulator(batch_bytes, linger_ms)
        if isinstance(partitioner, str):
            partitioner = partitioner_named(partitioner)
        self._partitioner = Partitioner(source or random.Random(), partitioner or partition_for_key)
        self._tombstones: TombstoneCheck | None = None
        if partitioner is None:
            connect = partial(_connect_again, bootstrap, self._cluster)
            self._tombstones = TombstoneCheck(connect, self._options.clock)
        # At most one request is in flight for each leader. The key is the leader's broker id.
        self._in_flight: dict[int, _InFlightProduce] = {}
        self._producer: tuple[int, int] | None = None  # producer id, producer epoch
        # The next sequence number of each partition.
        self._sequences: dict[TopicPartition, int] = {}
        # The last error and the number of failed records without `on_delivery`, for `flush` to
        # raise.
        self._failure: OttlaError | None = None
        self._failed_unreported = 0
        self.sent = 0
        """Number of records that were passed to `send`."""
        self.delivered = 0
        self.failed = 0
        self.before_requests: Callable[[], None] = lambda: None
        """Runs before each attempt to send batches. If it raises, the batches stay unsent."""
        self.stops_at_failure = False
        """Whether a failed record ends its partition: all later records for that partition fail.

        The records before a refused record are still delivered, even from the same batch.
        """
        self.fallback_compressions: Sequence[Compression] = ()
        """The codecs to try for a record that the broker refuses as too large."""
        self._stopped: set[TopicPartition] = set()
        # Whether a batch was split to find its refused record, and `send` has not waited for that.
        self._is_seeking_refusal = False

    def _finish(self, *, has_failed: bool) -> None:
        try:
            if not has_failed:
                self.flush()
        finally:
            self._cluster.close()

    def send(
        self,
        topic: str,
        value: bytes | None,
        key: bytes | None = None,
        *,
        partition: int | None = None,
        headers: Headers = (),
        timestamp_ms: int | None = None,
        on_delivery: OnDelivery | None = None,
    ) -> None:
        """Add a record to a batch. The record is in the cluster only after it has been delivered.

        The producer calls `on_delivery` with the outcome, during this or a later call. If a record
        without `on_delivery` fails, the next `flush` raises DeliveryError.

        Raises ProtocolError if the topic does not exist, DeadlineError or NoClusterError. Raises
        ClientError for a tombstone that could miss its key.
        """
        metadata = self._cluster.topic(topic, create=True, wait_ms=TOPIC_WAIT_MS)
        if partition is None:
            if value is None and key is not None:
                self._check_tombstone(topic, key)
            partition = self._partitioner.choose(metadata, key)
        elif not 0 <= partition < len(metadata.partitions):
            raise protocol_error(
                ErrorCode.UNKNOWN_TOPIC_OR_PARTITION,
                f"topic '{topic}'",
                f"it has partitions 0–{len(metadata.partitions) - 1}, not {partition}",
            )
        if timestamp_ms is None:
            timestamp_ms = self._options.clock.timestamp_ms()
        has_closed_batch = self._accumulator.append(
            (topic, partition),
            key,
            value,
            headers,
            timestamp_ms,
            on_delivery,
            self._cluster.now_ms(),
        )
        self.sent += 1
        if has_closed_batch:
            if not key:
                self._partitioner.batch_done(metadata, partition)
            self.poll()
        while self._accumulator.bytes > (0 if self._is_seeking_refusal else self._buffer_bytes):
            self._send_and_wait(flushing=True, wait_ms=WAIT_MS_MAX)
        self._is_seeking_refusal = False

    def partition_count(self, topic: str, *, at_least: int = 1) -> int:
        """Return the number of partitions of a topic, which is created as by `send`.

        If fewer than `at_least` are known, wait for new partitions. Raises DeadlineError if they do
        not appear.
        """

        def attempt() -> int:
            count = len(self._cluster.topic(topic).partitions)
            if count < at_least:
                self._cluster.refresh([topic])
                raise protocol_error(
                    ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, partition_subject(topic, at_least - 1)
                )
            return count

        self._cluster.topic(topic, create=True, wait_ms=TOPIC_WAIT_MS)
        return self._cluster.retry("waiting for partitions", attempt)

    def poll(self) -> None:
        """Send the batches that are ready and process the responses that have arrived, without
        waiting."""
        self._send_and_wait(flushing=False, wait_ms=0)

    def flush(self) -> None:
        """Wait until every record is delivered or has failed.

        Raises DeliveryError if records without `on_delivery` have failed since the last flush.
        """
        while len(self._accumulator):
            self._send_and_wait(flushing=True, wait_ms=WAIT_MS_MAX)
        if self._failure is not None:
            failure, count = self._failure, self._failed_unreported
            self._failure, self._failed_unreported = None, 0
            records = "1 record was" if count == 1 else f"{count} records were"
            raise DeliveryError(f"{records} not delivered: {sentence(failure)}") from failure

    def close(self) -> None:
        """Flush and close the connections."""
        self.__exit__(None, None, None)

    def _check_tombstone(self, topic: str, key: bytes) -> None:
        if self._tombstones is None:
            return
        if (other_hash := self._tombstones.verdict(topic).hash_missed_by(key)) is not None:
            raise ClientError(
                f"{refusal_text(topic, other_hash)}; create the producer with partitioner="
                f"'{other_hash.setting}', or send with partition="
            )

    def _send_and_wait(self, *, flushing: bool, wait_ms: int) -> None:
        """Send the batches that can be sent, then wait for responses or for the next retry."""
        # First process the responses that have arrived. The application may not have called the
        # producer for a long time, and `_expire` would treat unread responses as overdue.
        self._collect(0)
        self._expire()
        self._dispatch(flushing=flushing)
        if self._in_flight:
            self._collect(wait_ms)
        elif wait_ms:
            now_ms = self._cluster.now_ms()
            pause_ms = self._accumulator.next_event_ms(now_ms, flushing=flushing)
            if pause_ms:
                self._cluster.pause(min(pause_ms, wait_ms))

    def _dispatch(self, *, flushing: bool) -> None:
        """Send the batches that are ready, in one request to every leader that has none in
        flight."""
        while stopped := [
            batch for batch in self._accumulator.heads() if batch.key in self._stopped
        ]:
            for batch in stopped:
                self._fail(batch, NotSentError(f"an earlier record for {batch.subject} has failed"))
        now_ms = self._cluster.now_ms()
        ready = self._accumulator.ready(now_ms, flushing=flushing)
        if not ready:
            return
        for batch in ready:
            if batch.first_try_ms is None:
                batch.first_try_ms = now_ms
        try:
            topic_errors: Mapping[str, ProtocolError] = {}
            # `stale` means that an error has cast doubt on the cached leaders.
            if self._cluster.stale:
                topic_errors = self._cluster.refresh({batch.key[0] for batch in ready})
            self.before_requests()
            self._prepare(ready)
        except OttlaError as error:
            if not self._cluster.may_retry(error):
                raise
            for batch in ready:
                self._schedule_retry(batch, error)
            return
        by_leader: dict[int, list[Batch]] = defaultdict(list)
        for batch in ready:
            description = self._cluster.leader(*batch.key)
            if description is None or description.leader_id is None:
                self._retry_or_fail(
                    batch,
                    topic_errors.get(batch.key[0])
                    or protocol_error(ErrorCode.LEADER_NOT_AVAILABLE, batch.subject),
                )
            elif description.leader_id not in self._in_flight:
                by_leader[description.leader_id].append(batch)
        for leader_id, batches in by_leader.items():
            self._send(leader_id, batches)

    def _send(self, leader_id: int, batches: list[Batch]) -> None:
        for batch in batches:
            self._assign_sequence(batch)
        request, included = produce_request(
            batches,
            self._acks,
            self._options.request_timeout_ms,
            self._compression,
            self.transactional_id,
        )
        try:
            connection = self._cluster.connection(leader_id)
            pending = connection.send(
                ApiKey.PRODUCE,
                request,
                version=self._produce_version(connection),
                expects_response=self._acks != 0,
            )
        except ConnectionLostError as error:
            for batch in included.values():
                self._schedule_retry(batch, error)
            return
        if self._acks == 0:
            for batch in included.values():
                self._complete_batch(batch, None)
            return
        for batch in included.values():
            batch.in_flight = True
        self._in_flight[leader_id] = _InFlightProduce(
            connection, pending, included, self._cluster.now_ms()
        )

    def _assign_sequence(self, batch: Batch) -> None:
        """Assign the producer id and the sequence number to a batch, once."""
        if self._producer is None or batch.producer_id != NO_PRODUCER_ID:
            return
        batch.producer_id, batch.producer_epoch = self._producer
        batch.base_sequence = self._sequences.get(batch.key, 0)
        # Sequence numbers wrap around from 2^31 - 1 to 0.
        self._sequences[batch.key] = (batch.base_sequence + batch.count) & 0x7FFFFFFF

    def _prepare(self, ready: list[Batch]) -> None:
        """Get a producer id before `ready` is sent, if the producer is idempotent and has none.

        If this raises a retriable error, `_dispatch` schedules the batches for a retry.
        """
        if self._acks == -1 and self._producer is None:
            self._producer = self._request_producer_id()

    def _produce_version(self, connection: Connection) -> int | None:
        """Return the version of Produce requests, or None for the highest that both sides
        support.
        """
        return None

    def _request_producer_id(self) -> tuple[int, int]:
        """Return a new producer id and epoch, and restart all sequence numbers."""
        response = self._cluster.ask(
            ApiKey.INIT_PRODUCER_ID,
            InitProducerIdRequest(transactional_id=None, transaction_timeout_ms=60_000),
            InitProducerIdResponse,
        )
        check_code(response.error_code, "a producer id")
        self._sequences.clear()
        return response.producer_id, response.producer_epoch

    def _collect(self, wait_ms: int) -> None:
        """Process the responses that arrive within `wait_ms`."""
        if not self._in_flight:
            return
        leader_by_connection = {
            flight.connection: leader for leader, flight in self._in_flight.items()
        }
        ready = self._cluster.wait_responses(list(leader_by_connection), wait_ms)
        for connection in ready:
            leader_id = leader_by_connection[connection]
            flight = self._in_flight.pop(leader_id)
            for batch in flight.batches.values():
                batch.in_flight = False
            try:
                response = connection.receive(flight.pending, ProduceResponse)
            except ConnectionLostError as error:
                for batch in flight.batches.values():
                    self._schedule_retry(batch, error)
                continue
            self._on_response(response, flight.batches)

    def _on_response(self, response: ProduceResponse, batches: dict[TopicPartition, Batch]) -> None:
        results = {
            (topic.name, partition.index): partition
            for topic in response.responses
            for partition in topic.partition_responses
        }
        for key, batch in batches.items():
            partition = results.get(key)
            if partition is None:
                self._schedule_retry(
                    batch, ConnectionLostError("the broker's response lacks a partition")
                )
            else:
                self._on_partition_response(batch, partition)

    def _on_partition_response(self, batch: Batch, response: PartitionProduceResponse) -> None:
        code = response.error_code
        if code in (ErrorCode.NONE, ErrorCode.DUPLICATE_SEQUENCE_NUMBER):
            self._complete_batch(batch, response.base_offset if response.base_offset >= 0 else None)
            return
        seeks_refusal = self.stops_at_failure and code in _RECORD_ERRORS
        if batch.count > 1 and (code in _SIZE_ERRORS or seeks_refusal):
            self._is_seeking_refusal |= seeks_refusal
            self._accumulator.split(batch)
            return
        subject = batch.subject
        if code in _SIZE_ERRORS:
            if batch.try_next_compression(self.fallback_compressions):
                return
            subject = f"a record of {len(batch.data or b'')} bytes for {subject}"
        self._retry_or_fail(batch, protocol_error(code, subject, response.error_message))

    def _retry_or_fail(self, batch: Batch, error: ProtocolError) -> None:
        if error.retriable:
            self._schedule_retry(batch, error)
        else:
            self._fail(batch, error)

    def _schedule_retry(self, batch: Batch, error: OttlaError) -> None:
        """Retry a batch a little later."""
        self._cluster.stale = True
        batch.error = error
        batch.retry_at_ms = self._cluster.now_ms() + batch.backoff.next_delay_ms()
        self._options.on_retry(f"sending to {batch.subject}: {sentence(error)}; trying again")

    def _expire(self) -> None:
        """Retry the requests whose response is overdue, and fail the expired batches."""
        now_ms = self._cluster.now_ms()
        limit_ms = min(
            self._options.request_timeout_ms + _RESPONSE_TIMEOUT_MARGIN_MS, self._delivery_ms
        )
        for leader_id, flight in list(self._in_flight.items()):
            if now_ms - flight.sent_ms <= limit_ms:
                continue
            del self._in_flight[leader_id]
            # `give_up` closes the connection, and returns the error to report.
            error = self._cluster.give_up(flight.connection)
            for batch in flight.batches.values():
                batch.in_flight = False
                self._schedule_retry(batch, error)
        for batch in self._accumulator.heads():
            if batch.in_flight or batch.first_try_ms is None:
                continue
            if now_ms - batch.first_try_ms <= self._delivery_ms:
                continue
            reason = sentence(batch.error) if batch.error else "the broker does not answer"
            seconds = self._delivery_ms / 1000
            self._fail(
                batch,
                DeadlineError(
                    f"{batch.subject} confirmed no record within {seconds:g} s: {reason}"
                ),
            )

    def _complete_batch(self, batch: Batch, base_offset: int | None) -> None:
        """Remove a delivered batch, and call the `on_delivery` of its records."""
        self._accumulator.done(batch)
        self.delivered += batch.count
        for position, on_delivery in enumerate(batch.on_delivery):
            if on_delivery is not None:
                offset = None if base_offset is None else base_offset + position
                on_delivery(Delivery(*batch.key, offset, None))

    def _fail(self, batch: Batch, error: OttlaError) -> None:
        """Remove a batch that has failed for good, and report the error for each of its records."""
        self._accumulator.failed(batch)
        self.failed += batch.count
        if self.stops_at_failure:
            self._stopped.add(batch.key)
        self._after_failure(batch, error)
        for on_delivery in batch.on_delivery:
            if on_delivery is None:
                self._failed_unreported += 1
                self._failure = error
            else:
                on_delivery(Delivery(*batch.key, None, error))

    def _after_failure(self, batch: Batch, error: OttlaError) -> None:
        """Update the producer's state after a batch has failed for good."""
        if batch.base_sequence != NO_SEQUENCE:
            # The broker may or may not have appended the failed batch, so the next sequence number
            # is unknown. Start again with a new producer id.
            self._producer = None


def _connect_again(bootstrap: str, cluster: Cluster) -> Cluster:
    """Return new connections to a cluster, which work even if the bootstrap brokers are down."""
    other = Cluster(bootstrap, cluster.options)
    other.brokers = dict(cluster.brokers)
    return other
