"""Publishes the events of an outbox table, exactly once for `read_committed` consumers.

1. One Kafka transaction writes the events and a *receipt* that lists their row ids. The receipt is
   the metadata of a committed offset, in a consumer group that has no members. The offset is beyond
   the end of any log, so the group has no lag.
2. The events are deleted from the table.

All publishers of an outbox have one transactional id. A new publisher fences the others, which also
completes or aborts their open transaction. The new publisher then deletes the events that the
receipts name, and only then sends. So a publisher that is killed between the steps repeats nothing,
and a publisher that was frozen can commit nothing. None of this depends on the *lease*, the
database row that elects one process to publish (lease.py). The lease only keeps processes from
fencing each other all the time.
"""

from __future__ import annotations

import hashlib
import re
import threading
from collections.abc import Callable, Sequence
from concurrent.futures import Future
from typing import Any, Final

from confluent_kafka import (
    Consumer,
    ConsumerGroupTopicPartitions,
    KafkaError,
    KafkaException,
    TopicPartition,
)
from confluent_kafka.admin import AdminClient

from ottla.app import rights
from ottla.app.batch_producer import Abandoned, BatchProducer, Undelivered
from ottla.app.connection import Connection
from ottla.app.listener import is_topic_name
from ottla.app.outputs import ANY_PARTITION
from ottla.app.relay.tables import Event, Tables
from ottla.core.errors import OttlaError

EVENTS_MAX: Final = 200
"""The most events in one transaction.

A receipt with this many ids of 19 digits fits into the 4,096 bytes of metadata.
"""
_REQUEST_TIMEOUT_SECONDS: Final = 5.0
_COORDINATOR_WAIT_SECONDS_MAX: Final = 30.0
_RETRIES: Final = 2
"""The retries of a write.

Without this limit, librdkafka repeats a rejected write until the transaction's time-out.
"""
_RECEIPT_OFFSET: Final = 2**53 - 1
"""The offset of a receipt, which is the largest number that every JSON reader keeps exact."""
_RECEIPT_PATTERN: Final = re.compile(r"[0-9a-f]{32}((?: \d+)+)")
_INVALID_EVENT_ERRORS: Final = {
    KafkaError.MSG_SIZE_TOO_LARGE,
    KafkaError.RECORD_LIST_TOO_LARGE,
    KafkaError.INVALID_RECORD,
    KafkaError.INVALID_TIMESTAMP,
}
_FATAL_PRODUCER_ERRORS: Final = {
    KafkaError._FATAL,
    KafkaError._FENCED,
    KafkaError.PRODUCER_FENCED,
    KafkaError.INVALID_PRODUCER_EPOCH,
    KafkaError.INVALID_PRODUCER_ID_MAPPING,
}


class Refused(OttlaError):
    """One of the events, or its whole topic, cannot be written. None of the events was sent."""

    def __init__(self, text: str, *, is_of_topic: bool = False) -> None:
        super().__init__(text)
        self.is_of_topic = is_of_topic
        """Whether the error affects all events of the topic, and not only one event."""


class _Producer(BatchProducer):
    """A producer that also calls `on_wait` regularly while it waits for the cluster."""

    on_wait: Callable[[], object] | None = None

    def _check_not_abandoned(self) -> None:
        super()._check_not_abandoned()
        if self.on_wait is not None:
            self.on_wait()


class Publisher:
    """Writes events to the cluster in transactions. All methods block.

    After an error, only `close` may be called. That includes Refused, because librdkafka's next
    write to the partition would skip sequence numbers.
    """

    def __init__(
        self, connection: Connection, name: str, tables: Tables, abandoned: threading.Event
    ) -> None:
        self._connection = connection
        self._name = name
        self._tables = tables
        # The topics that have passed the check of `why_topic_unusable`.
        self._topics: set[str] = set()
        self._admin = AdminClient({**connection.common(), "allow.auto.create.topics": True})
        settings = {"retries": _RETRIES, **connection.producer()}
        self._producer = _Producer(settings, abandoned, name)
        self._abandoned = abandoned
        self._group: object = None

    def open(self) -> None:
        """Fence all earlier publishers, and finish their work."""
        consumer = Consumer(self._connection.consumer(_ascii_group_id(self._name)))
        self._group = consumer.consumer_group_metadata()
        consumer.close()
        self._producer.init_transactions(_COORDINATOR_WAIT_SECONDS_MAX)
        receipts = _fetch_receipts(self._admin, self._name, self._abandoned, is_stable=True)
        for stored_receipt in receipts:
            if receipt_match := _RECEIPT_PATTERN.fullmatch(stored_receipt.metadata or ""):
                events = self._tables.find(map(int, receipt_match[1].split()))
                if _make_receipt(events) == stored_receipt.metadata:
                    self._tables.delete(events)
        # Release 0.3.0 committed its receipts at other offsets. Move them to `_RECEIPT_OFFSET`.
        if old_receipts := [receipt for receipt in receipts if receipt.offset != _RECEIPT_OFFSET]:
            moved_receipts = [
                TopicPartition(receipt.topic, 0, _RECEIPT_OFFSET, receipt.metadata)
                for receipt in old_receipts
            ]
            self._producer.begin()
            try:
                self._producer.commit(moved_receipts, self._group)
            except KafkaException:  # the app may have lost the right to one of the topics
                self._producer.abort()

    def why_topic_unusable(self, topic: str, *, needs_leaders: bool = False) -> str | None:
        """Return why the topic is unusable, or None.

        This check comes before a write, because the write would fail only after its time-out.
        """
        if not is_topic_name(topic):
            return "its name is invalid"
        if needs_leaders or topic not in self._topics:
            metadata = self._admin.list_topics(topic, _REQUEST_TIMEOUT_SECONDS).topics[topic]
            if metadata.error is not None:
                advice = rights.advice(self._connection, metadata.error, *_topic_rights(topic))
                return f"{metadata.error.str()}{advice}"
            for index, partition in metadata.partitions.items():
                if needs_leaders and partition.leader < 0:
                    return f"its partition {index} has no leader"
            self._topics.add(topic)
        return None

    def publish(self, events: Sequence[Event], on_wait: Callable[[], object] | None = None) -> None:
        """Write the events and their receipt in one transaction, then delete them from the table.

        `on_wait` is called often during the write, which lasts at most the transaction's time-out.
        """
        self._producer.begin()
        receipt = TopicPartition(events[0].topic, 0, _RECEIPT_OFFSET, _make_receipt(events))
        try:
            self._producer.on_wait = on_wait
            self._producer.write(
                [
                    ([], event.topic, event.value, event.key, event.headers, ANY_PARTITION)
                    for event in events
                ]
            )
            self._producer.on_wait = None
            self._producer.commit([receipt], self._group)
        except Undelivered as error:
            if error.codes & _FATAL_PRODUCER_ERRORS:
                raise
            rights.note_refused_topic(self._producer, error)
            text = f"{error}{rights.write_advice(self._connection, error)}"
            raise Refused(text, is_of_topic=not error.codes & _INVALID_EVENT_ERRORS) from None
        except KafkaException as error:
            if error.args[0].code() != KafkaError.TOPIC_AUTHORIZATION_FAILED:
                raise
            advice = rights.advice(self._connection, error.args[0], rights.to_read(receipt.topic))
            text = f"the relay may not commit an offset of the topic{advice}"
            raise Refused(text, is_of_topic=True) from None
        self._tables.delete(events)

    def serve_callbacks(self) -> None:
        self._producer.serve_callbacks()
        self._admin.poll(0)

    def close(self) -> None:
        self._producer.close()
        del self._admin  # disconnects here, and not in a thread that collects garbage


def relay_rights(stem: str) -> list[rights.Right]:
    """Return the rights that a relay needs for any topic. `stem` is the result of `lease_stem`."""
    return [rights.to_transact(stem), rights.to_join(f"{_ascii_group_id(stem)}-", is_prefix=True)]


def _topic_rights(topic: str) -> list[rights.Right]:
    return [rights.to_write(topic), rights.to_read(topic)]


def check_group_access(connection: Connection, name: str, abandoned: threading.Event) -> None:
    """Raise KafkaException if the app may not read the receipts. This fences no publisher."""
    _fetch_receipts(AdminClient(connection.common()), name, abandoned, is_stable=False)


def cluster_id(connection: Connection, abandoned: threading.Event) -> str:
    admin = AdminClient(connection.common())
    try:
        response = admin.describe_cluster(request_timeout=_REQUEST_TIMEOUT_SECONDS)
        return str(_wait_for_result(admin, response, abandoned).cluster_id)
    except KafkaException as error:
        text = f"no broker responds at {connection.bootstrap}: {error.args[0].str()}"
        raise OttlaError(text) from None


def has_receipts(connection: Connection, name: str, abandoned: threading.Event) -> bool:
    """Return whether a publisher with this name is known to have used this cluster."""
    try:
        return bool(
            _fetch_receipts(AdminClient(connection.common()), name, abandoned, is_stable=False)
        )
    except KafkaException as error:
        if error.args[0].code() != KafkaError.GROUP_AUTHORIZATION_FAILED:
            raise
        return False


def _fetch_receipts(
    admin: AdminClient, name: str, abandoned: threading.Event, *, is_stable: bool
) -> list[Any]:
    """Return the committed offsets that have metadata. `is_stable` waits for open transactions."""
    responses = admin.list_consumer_group_offsets(
        [ConsumerGroupTopicPartitions(_ascii_group_id(name))],
        require_stable=is_stable,
        request_timeout=_REQUEST_TIMEOUT_SECONDS,
    )
    offsets = _wait_for_result(admin, responses[_ascii_group_id(name)], abandoned).topic_partitions
    for offset in offsets:
        if offset.error is not None:
            raise KafkaException(offset.error)
    return [offset for offset in offsets if offset.metadata]


def _ascii_group_id(name: str) -> str:
    """Return the name with its non-ASCII characters escaped.

    librdkafka adds offsets to a transaction only for a group whose id is ASCII.
    """
    return name.encode("ascii", "backslashreplace").decode()


def _wait_for_result(admin: AdminClient, response: Future[Any], abandoned: threading.Event) -> Any:
    while not response.done():
        admin.poll(0.01)  # a login with a token needs its callback
        if abandoned.is_set():
            raise Abandoned("the relay stopped before the cluster responded")
    if isinstance(error := response.exception(), KafkaException):
        # Raise a copy. The future's own exception would form a reference cycle with this frame,
        # which would keep the admin client connected.
        raise KafkaException(*error.args)
    return response.result()


def _make_receipt(events: Sequence[Event]) -> str:
    """Return the receipt of the events: a digest, followed by their row ids.

    The digest keeps an old receipt from matching new events that have the same ids.
    """
    digest = hashlib.sha256("".join(event.event_id for event in events).encode()).hexdigest()
    return " ".join([digest[:32], *(str(event.id) for event in events)])
