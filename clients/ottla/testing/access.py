"""The client with which `ottla.testing.Cluster` reads and writes the topics of its test cluster.

Helpers such as `Cluster.send` and `Cluster.wait_for_record` use this client. The request faults
that a test injects do not affect it.
"""

from __future__ import annotations

import heapq
import json
from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from datetime import UTC, datetime
from operator import attrgetter
from typing import Any

from ottla.client.admin import Admin
from ottla.client.consuming.offsets import TopicPartition, list_offsets
from ottla.client.consuming.open_transactions import (
    describe_hidden,
    high_watermarks,
)
from ottla.client.errors import DeadlineError
from ottla.client.model import IsolationLevel, OffsetSpec
from ottla.client.network import SocketNetwork, SocketTransport, Transport
from ottla.client.options import ClientOptions, ignore
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.schemas.wire import unframe
from ottla.testing.records import Record, decode_json, decode_text
from ottla.testing.waiting import CLOCK, POLL_SECONDS, NotYet
from ottla.tools.local.control import Control
from ottla.tools.local.unpatched import connect, monotonic, sleep
lazy from ottla.client.consumer import Consumer
lazy from ottla.client.consuming.fetcher import ConsumerRecord
lazy from ottla.client.producer import Producer
lazy from ottla.client.producing.accumulator import Delivery
lazy from ottla.client.transactional_producer import TransactionalProducer
lazy from ottla.record.batch import read_header
lazy from ottla.tools.search import Decoder, Shown
lazy from ottla.tools.search.scan import WINDOW_BYTES_MAX
lazy from ottla.tools.search.topic_log import TopicLog


class _Transport(SocketTransport):
    __slots__ = ()

    def _monotonic(self) -> float:
        return monotonic()


class UnpatchedNetwork(SocketNetwork):
    """A network that reaches the test cluster even if a test forbids sockets or mocks the time."""

    def connect(self, host: str, port: int, timeout_ms: int) -> SocketTransport:
        return _Transport(self._prepared(connect((host, port), timeout_ms / 1000), host))

    def wait(self, transports: Sequence[Transport], timeout_ms: int) -> list[Transport]:
        if transports:
            return super().wait(transports, timeout_ms)
        sleep(timeout_ms / 1000)
        return []


class HelperClient(Admin):
    """An admin client that also reads and writes records, and can send commands to the nodes.

    It imports the consumer and the producer at their first use: a cluster starts without them.
    """

    def __init__(self, bootstrap: str, options: ClientOptions, control: Control) -> None:
        super().__init__(bootstrap, options=options)
        self.control = control
        self._bootstrap = bootstrap
        self._decoders: dict[str, Decoder] = {}

    def partitions(self, topics: Iterable[str]) -> list[TopicPartition]:
        """Return the partitions of these topics. A topic that does not exist has no partitions."""
        names = list(topics)
        for failure in self.cluster.refresh(names).values():
            if not failure.retriable:
                raise failure
        existing_topics = [
            self.cluster.topics[name] for name in names if name in self.cluster.topics
        ]
        return [
            (topic.name, partition.index)
            for topic in existing_topics
            for partition in topic.partitions
        ]

    def last_stable_offsets(
        self, partitions: Collection[TopicPartition]
    ) -> dict[TopicPartition, int]:
        """Return the last stable offset of each partition, above every transaction whose commit has
        returned.

        A commit returns before its markers are written. If a last stable offset is below the end of
        its log, the nodes are therefore told to complete such transactions, and the offsets are
        read again.
        """
        wanted = dict.fromkeys(partitions, OffsetSpec.LATEST)
        stable = list_offsets(self.cluster, wanted, IsolationLevel.READ_COMMITTED)
        if stable != self.list_offsets(wanted):
            self.control.call_all("complete_transactions")
            stable = list_offsets(self.cluster, wanted, IsolationLevel.READ_COMMITTED)
        return {partition: end.offset or 0 for partition, end in stable.items()}

    def check_nothing_hidden(self, topics: Iterable[str]) -> None:
        """Raise NotYet if an open transaction hides records that are not part of an open one.

        The records of open transactions alone do not count. A test may hold a transaction open to
        check that its records are not visible.
        """
        ends = high_watermarks(self.cluster, self.partitions(topics))
        for key, stable_offset in self.last_stable_offsets(ends).items():
            offsets = range(stable_offset, ends[key])
            if offsets and self._has_decided_batch(key, offsets):
                raise NotYet(describe_hidden({key: offsets}))

    def _has_decided_batch(self, key: TopicPartition, offsets: range) -> bool:
        """Return whether `offsets` has a batch that does not belong to an open transaction."""
        open_from = {
            producer.producer_id: producer.transaction_start_offset
            for producer in self.describe_producers([key])
        }
        topic, index = key
        log = TopicLog(self.cluster, topic, IsolationLevel.READ_UNCOMMITTED)
        while offsets:
            fetched = log.fetch(index, offsets, WINDOW_BYTES_MAX)
            for header in map(read_header, fetched.batches):
                first_offset = open_from.get(header.producer_id)
                if first_offset is None or header.base_offset < first_offset:
                    return True
            offsets = range(fetched.offsets.stop, offsets.stop)
        return False

    def read(self, ranges: Mapping[TopicPartition, range]) -> Iterator[ConsumerRecord]:
        """Yield the committed records at these offsets, which must be below the last stable
        offsets.
        """
        ranges = {partition: offsets for partition, offsets in ranges.items() if offsets}
        consumer = Consumer(
            self._bootstrap,
            offset_reset="earliest",
            on_warning=ignore,
            options=self._options,
        )
        with consumer:
            consumer.assign({partition: offsets.start for partition, offsets in ranges.items()})
            last_record_ms = CLOCK.now_ms()
            while not _has_reached_end_offsets(ranges, consumer.positions()):
                for record in consumer.poll(POLL_SECONDS):
                    if record.offset in ranges[record.topic, record.partition]:
                        yield record
                        last_record_ms = CLOCK.now_ms()
                if CLOCK.now_ms() - last_record_ms > self._options.timeout_ms:
                    raise DeadlineError("the brokers do not return the records")

    def write(
        self,
        topic: str,
        partition: int | None,
        key: bytes | None,
        value: bytes | None,
        headers: tuple[tuple[str, bytes | None], ...],
    ) -> ConsumerRecord:
        """Write a record, and return it once all in-sync replicas have it."""
        deliveries: list[Delivery] = []
        timestamp_ms = CLOCK.timestamp_ms()
        seconds = self._options.timeout_ms / 1000
        with Producer(self._bootstrap, delivery_seconds=seconds, options=self._options) as producer:
            producer.send(
                topic,
                value,
                key,
                partition=partition,
                headers=headers,
                timestamp_ms=timestamp_ms,
                on_delivery=deliveries.append,
            )
        (delivery,) = deliveries
        error = delivery.error
        if isinstance(error, ProtocolError) and error.code is ErrorCode.INVALID_TIMESTAMP:
            raise ProtocolError(
                error.code, _explain_rejected_timestamp(topic, timestamp_ms)
            ) from error
        if error is not None:
            raise error
        offset = delivery.offset or 0
        return ConsumerRecord(topic, delivery.partition, offset, timestamp_ms, key, value, headers)

    def fence(self, transactional_id: str) -> None:
        """Abort the open transaction of this transactional id, and fence its producer."""
        with TransactionalProducer(
            self._bootstrap, transactional_id=transactional_id, options=self._options
        ) as successor:
            successor.init_transactions()

    def decode(self, records: Iterable[ConsumerRecord]) -> list[Record]:
        """Decode the records, and merge their partitions by timestamp.

        The records of each partition keep their order.
        """
        by_partition = defaultdict(list)
        for record in records:
            by_partition[record.topic, record.partition].append(self._decode(record))
        return list(heapq.merge(*by_partition.values(), key=attrgetter("timestamp_ms")))

    def _decode(self, record: ConsumerRecord) -> Record:
        key, value = decode_text(record.key), decode_json(record.value)
        # `unframe` returns a result if the data names a schema of the registry.
        if record.key is not None and unframe(record.key, record.headers, is_key=True):
            key = _decoded_content(self._decoder(record.topic).key(record))
        if record.value is not None and unframe(record.value, record.headers):
            value = _decoded_content(self._decoder(record.topic).value(record))
        return Record(
            topic=record.topic,
            partition=record.partition,
            offset=record.offset,
            timestamp_ms=record.timestamp,
            key=key,
            value=value,
            headers={name: decode_text(data) for name, data in record.headers},
            raw_key=record.key,
            raw_value=record.value,
        )

    def _decoder(self, topic: str) -> Decoder:
        if topic not in self._decoders:
            self._decoders[topic] = Decoder(topic, self.cluster)
        return self._decoders[topic]


def _has_reached_end_offsets(
    ranges: Mapping[TopicPartition, range], positions: Mapping[TopicPartition, int]
) -> bool:
    return all(positions.get(key, 0) >= offsets.stop for key, offsets in ranges.items())


def _decoded_content(shown: Shown) -> Any:
    """Return the decoder's result as a JSON value, or the raw bytes if it is not decoded."""
    if shown.version is None and shown.kind != "JSON":
        return shown.data
    # `plain` is Avro's JSON without the names of union branches.
    return json.loads(getattr(shown.source, "plain", shown.source))


def _explain_rejected_timestamp(topic: str, timestamp_ms: int) -> str:
    moment = datetime.fromtimestamp(timestamp_ms / 1000, UTC)
    return (
        f"the record has the time of this test, {moment:%Y-%m-%d %H:%M} UTC, which is too far from "
        f"the brokers' time for topic '{topic}'. freezegun and time-machine do not move the "
        "brokers' clock. Send outside the frozen time, or allow any future time with the broker "
        "setting log.message.timestamp.after.max.ms=9223372036854775807, as in ottla_settings. "
        "A topic's limits are message.timestamp.after.max.ms and message.timestamp.before.max.ms"
    )
