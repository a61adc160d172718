"""Chooses the partitions of records, and keeps them in batches until they are delivered or fail.

    send() → added to the partition's last batch while that is open
           → batch closed, by its size, its linger time or a flush
           → in flight, one batch per partition at a time
           → delivered, failed, or back at the front of the partition for a retry

Only one batch per partition is in flight, so retries keep the order of the records. Pure logic: the
caller passes the time in.
"""

from __future__ import annotations

import random
from collections import deque
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from typing import TypeAlias

from ottla.client.connections.leaders import TopicPartition, partition_subject
from ottla.client.model import TopicDescription
from ottla.client.options import BACKOFF_MS_MAX, BACKOFF_MS_MIN
from ottla.core.backoff import Backoff
from ottla.core.errors import OttlaError
from ottla.core.hashing import KeyPartitioner, partition_for_key
from ottla.protocol.messages.produce_request import (
    PartitionProduceData,
    ProduceRequest,
    TopicProduceData,
)
from ottla.record.batch import NO_PRODUCER_ID, NO_SEQUENCE, iter_records, read_header
from ottla.record.build import RECORD_OVERHEAD_MAX, BatchBuilder, Headers
from ottla.record.compression import Compression

REQUEST_BYTES = 4 * 1024 * 1024
"""The size limit of a Produce request, which only a single large batch may exceed.

Brokers reject requests that are much larger.
"""


@dataclass(frozen=True, slots=True)
class Delivery:
    """The outcome of one record. `offset` is None if it is unknown (acks=0) or if the record
    failed."""

    topic: str
    partition: int
    offset: int | None
    error: OttlaError | None


OnDelivery: TypeAlias = Callable[[Delivery], None]


class Batch:
    """Records of one partition that are sent and confirmed together."""

    __slots__ = (
        "backoff",
        "base_sequence",
        "builder",
        "closed",
        "created_ms",
        "data",
        "error",
        "fallbacks",
        "first_try_ms",
        "in_flight",
        "key",
        "on_delivery",
        "producer_epoch",
        "producer_id",
        "retry_at_ms",
    )

    def __init__(self, key: TopicPartition, created_ms: int) -> None:
        # The topic and the partition, not the key of a record.
        self.key = key
        self.builder = BatchBuilder()
        self.on_delivery: list[OnDelivery | None] = []
        self.created_ms = created_ms
        # A closed batch accepts no more records.
        self.closed = False
        self.in_flight = False
        self.data: bytearray | None = None
        """The encoded batch. A retry sends the same bytes, so that the broker recognises the
        duplicate."""
        self.fallbacks: tuple[Compression, ...] = ()
        """The codecs that were chosen because the batch was too large. The last one is in use."""
        self.producer_id = NO_PRODUCER_ID
        self.producer_epoch = -1
        self.base_sequence = NO_SEQUENCE
        self.retry_at_ms = created_ms
        self.backoff = Backoff(BACKOFF_MS_MIN, BACKOFF_MS_MAX)
        self.first_try_ms: int | None = None
        self.error: OttlaError | None = None
        """Why the last try failed."""

    @property
    def subject(self) -> str:
        """The name of the partition in messages."""
        return partition_subject(*self.key)

    @property
    def size(self) -> int:
        return self.builder.size

    @property
    def count(self) -> int:
        return self.builder.count

    def encode(self, compression: Compression, *, transactional: bool = False) -> bytearray:
        """Return the bytes to send. They are encoded once, with the sequence number that the batch
        has then.
        """
        if self.data is None:
            self.closed = True
            self.data = self.builder.build(
                compression=self.fallbacks[-1] if self.fallbacks else compression,
                producer_id=self.producer_id,
                producer_epoch=self.producer_epoch,
                base_sequence=self.base_sequence,
                transactional=transactional,
            )
        return self.data

    def try_next_compression(self, choices: Iterable[Compression]) -> bool:
        """Encode the next attempt with the first untried codec. Returns False if there is none."""
        for compression in choices:
            if compression not in self.fallbacks:
                self.fallbacks += (compression,)
                self.data = None
                return True
        return False

    def halves(self) -> tuple[Batch, Batch]:
        """Split a batch that was refused into two, each with half of the records and not yet
        encoded.

        The halves reuse the sequence numbers, since the broker has appended nothing of this batch.
        """
        data = self.builder.build()
        records = list(iter_records(data, 0, read_header(data)))
        middle = len(records) // 2
        parts: list[Batch] = []
        for start, end in ((0, middle), (middle, len(records))):
            part = Batch(self.key, self.created_ms)
            part.closed = True
            for record in records[start:end]:
                part.builder.append(record.key, record.value, record.headers, record.timestamp)
            part.on_delivery = self.on_delivery[start:end]
            part.producer_id, part.producer_epoch = self.producer_id, self.producer_epoch
            if self.base_sequence != NO_SEQUENCE:
                part.base_sequence = (self.base_sequence + start) & 0x7FFFFFFF
            parts.append(part)
        return parts[0], parts[1]


class Accumulator:
    """The batches of all partitions.

    `batch_bytes` limits the size of a batch before compression. A larger record gets a batch of its
    own.
    """

    def __init__(self, batch_bytes: int, linger_ms: int) -> None:
        self._batch_bytes = batch_bytes
        self._linger_ms = linger_ms
        self._queues: dict[TopicPartition, deque[Batch]] = {}
        self.bytes = 0
        """Total size, before compression, of all batches that are neither delivered nor failed."""

    def append(
        self,
        key: TopicPartition,
        record_key: bytes | None,
        value: bytes | None,
        headers: Headers,
        timestamp_ms: int,
        on_delivery: OnDelivery | None,
        now_ms: int,
    ) -> bool:
        """Add a record to the partition `key`. Return True if this closed a batch."""
        queue = self._queues.setdefault(key, deque())
        size = RECORD_OVERHEAD_MAX + len(record_key or b"") + len(value or b"")
        for name, header in headers:
            # An upper bound: two varints of up to 5 bytes, and up to 4 bytes for each character.
            size += 10 + 4 * len(name) + len(header or b"")
        closed = False
        if queue and not queue[-1].closed and queue[-1].size + size > self._batch_bytes:
            queue[-1].closed = closed = True
        if not queue or queue[-1].closed:
            batch = Batch(key, now_ms)
            self.bytes += batch.size
            queue.append(batch)
        batch = queue[-1]
        size_before = batch.size
        batch.builder.append(record_key, value, headers, timestamp_ms)
        batch.on_delivery.append(on_delivery)
        self.bytes += batch.size - size_before
        if batch.size >= self._batch_bytes:
            batch.closed = closed = True
        return closed

    def __len__(self) -> int:
        return sum(len(queue) for queue in self._queues.values())

    def heads(self) -> Iterator[Batch]:
        """Yield the first batch of each partition."""
        for queue in list(self._queues.values()):
            yield queue[0]

    def ready(self, now_ms: int, *, flushing: bool) -> list[Batch]:
        """Return the batches that may be sent now, at most one per partition."""
        return [
            batch
            for batch in self.heads()
            if not batch.in_flight
            and batch.retry_at_ms <= now_ms
            and (flushing or batch.closed or now_ms - batch.created_ms >= self._linger_ms)
        ]

    def next_event_ms(self, now_ms: int, *, flushing: bool) -> int | None:
        """Return the ms until the next batch becomes ready by time alone, or None if none will."""
        waits = [
            max(
                batch.retry_at_ms - now_ms,
                0 if flushing or batch.closed else batch.created_ms + self._linger_ms - now_ms,
            )
            for batch in self.heads()
            if not batch.in_flight
        ]
        return max(0, min(waits)) if waits else None

    def done(self, batch: Batch) -> None:
        """Remove a batch, which must be the first of its partition."""
        queue = self._queues[batch.key]
        queue.popleft()
        self.bytes -= batch.size
        if not queue:
            del self._queues[batch.key]

    def failed(self, batch: Batch) -> None:
        """Remove a failed batch, which must be the first of its partition.

        The later batches of the partition were never sent. Their producer ids and sequence numbers
        are cleared, so that the producer assigns new ones.
        """
        for later in list(self._queues[batch.key])[1:]:
            later.producer_id, later.producer_epoch = NO_PRODUCER_ID, -1
            later.base_sequence = NO_SEQUENCE
            later.data = None
        self.done(batch)

    def split(self, batch: Batch) -> None:
        """Replace a batch, which must be the first of its partition, by its two halves."""
        queue = self._queues[batch.key]
        queue.popleft()
        first, second = batch.halves()
        queue.extendleft((second, first))
        self.bytes += first.size + second.size - batch.size


def produce_request(
    batches: Iterable[Batch],
    acks: int,
    timeout_ms: int,
    compression: Compression,
    transactional_id: str | None = None,
) -> tuple[ProduceRequest, dict[TopicPartition, Batch]]:
    """Put as many of `batches` as fit into one request. Return it with the batches that it
    contains.

    `batches` has at most one batch per partition.
    """
    included: dict[TopicPartition, Batch] = {}
    topics: dict[str, TopicProduceData] = {}
    size = 0
    for batch in batches:
        data = batch.encode(compression, transactional=transactional_id is not None)
        if included and size + len(data) > REQUEST_BYTES:
            break
        size += len(data)
        included[batch.key] = batch
        topic = topics.setdefault(batch.key[0], TopicProduceData(name=batch.key[0]))
        topic.partition_data.append(PartitionProduceData(batch.key[1], data))
    request = ProduceRequest(
        transactional_id=transactional_id,
        acks=acks,
        timeout_ms=timeout_ms,
        topic_data=list(topics.values()),
    )
    return request, included


class Partitioner:
    """Chooses the partition of a record, like Kafka's default partitioner (KIP-480).

    If a record has a key, `for_key` selects one of all partitions by a hash. So all records with
    one key go to one partition. Records without a key go to a random partition until its batch is
    closed, and then to another. This random choice skips partitions without a leader.
    """

    def __init__(self, source: random.Random, for_key: KeyPartitioner = partition_for_key) -> None:
        self._source = source
        self._for_key = for_key
        # For each topic, the partition that receives the records without a key.
        self._current: dict[str, int] = {}

    def choose(self, topic: TopicDescription, key: bytes | None) -> int:
        """Return the index of the partition for a record. `topic` has at least one partition."""
        count = len(topic.partitions)
        if key is not None and (chosen := self._for_key(key, count)) is not None:
            return chosen
        current = self._current.get(topic.name)
        if current is None or current >= count:
            current = self._pick(topic, None)
            self._current[topic.name] = current
        return current

    def batch_done(self, topic: TopicDescription, partition: int) -> None:
        """Call this when a batch for `partition` is closed: the next records without a key go
        elsewhere."""
        if self._current.get(topic.name) == partition:
            self._current[topic.name] = self._pick(topic, partition)

    def _pick(self, topic: TopicDescription, current: int | None) -> int:
        """Return a random partition, preferably one that has a leader and is not `current`."""
        with_leader = [
            partition.index for partition in topic.partitions if partition.leader_id is not None
        ]
        candidates = with_leader or [partition.index for partition in topic.partitions]
        others = [index for index in candidates if index != current]
        return self._source.choice(others or candidates)
