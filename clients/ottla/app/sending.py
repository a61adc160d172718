"""Sends records for an app: at once, or with a transaction.

Inside a transaction, a send only adds its record to a `Stage`, an in-memory buffer that is written
when the transaction ends (staging.py). The *link* is the pair of the connection settings and the
producer, which is created on first use.
"""

from __future__ import annotations

import asyncio
import math
import sys
import threading
import time
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, nullcontext
from functools import partial
from typing import Any, Final

from confluent_kafka import KafkaError

from ottla.app import propagation
from ottla.app.cluster_watch import ClusterWatch
from ottla.app.codecs import Format, SchemaPending, encode
from ottla.app.codecs.deferred import Requests, complete, requests_for
from ottla.app.connection import Connection
from ottla.app.destination import Destination
from ottla.app.environment import check_can_import, keep_clocks_running, running_loop, watch_forks
from ottla.app.errors import SendError
from ottla.app.expected_formats import ExpectedFormats
from ottla.app.listener import Listener, is_topic_name
from ottla.app.observer import Observer, Tracer
from ottla.app.outputs import ANY_PARTITION, TimedHeaders
from ottla.app.records import Headers, Key, Sent, header_list, key_bytes
from ottla.app.send_order import SendOrder
from ottla.app.sender import Sender, delivery_seconds
from ottla.app.staging import Block, Send, Stage, stage_at, stage_of
from ottla.app.telemetry import configured_tracer
from ottla.app.transactions import Committer, Transaction
from ottla.client.settings import redirects

_SCHEMA_WAIT_SECONDS_MAX: Final = 30.0
_SCHEMA_PREFIX_BYTES: Final = 5


class Template:
    """The base class of `App` that sends records, like Spring's `KafkaTemplate`.

    Nothing connects before the first send.
    """

    listeners: list[Listener]

    def __init__(
        self,
        name: str,
        bootstrap: str | None,
        config: Mapping[str, Any] | None,
        schema_registry: str | Mapping[str, Any] | None,
    ) -> None:
        self.name = name
        self.bootstrap = bootstrap
        self.config: dict[str, Any] = dict(config or {})
        self.observers: list[Observer] = []
        self.tracer: Tracer | None = None
        self._destination = Destination(self, schema_registry)
        self._registry = self._destination.registry()
        self._expected_formats = ExpectedFormats()
        self._order = SendOrder()
        self._lock = threading.RLock()  # a signal handler may send
        self._link: tuple[Connection, Sender] | None = None
        self._committer: Committer | None = None
        self._watch: ClusterWatch | None = None
        self._has_sent = False
        watch_forks(self)

    async def send(
        self,
        topic: str,
        value: object,
        *,
        key: Key = None,
        headers: Headers | None = None,
        partition: int | None = None,
        timestamp_ms: int | None = None,
        format: Format | None = None,
    ) -> Sent:
        """Send a record, and wait until all in-sync replicas have it. Raises SendError.

        Bytes and text are sent as they are, None as a tombstone, and other values as JSON or in
        `format`. Inside `transaction`, or a handler with `exactly_once=True`, the record joins the
        transaction. The sends of one event loop to a partition are stored in the order of their
        calls.
        """
        began_at, replacements = time.monotonic(), self._replacements()
        encode_value = partial(self._encode, value, topic, headers, format, began_at)
        data = encode_value()
        # The stage of the current transaction, or None outside transactions.
        stage = stage_at(None)
        is_staged = stage_of(stage, self, self.listeners) is not None
        with self._order.turn(topic, is_staged=is_staged) as turn:
            if not turn.is_first:
                await turn.wait(self._turn_seconds_max(format))
                if format is not None:  # the schema id may be outdated
                    data = encode_value()
            while isinstance(data, SchemaPending):
                running_loop()
                await data.wait()
                data = encode_value()
            with self._prepare_send(
                topic, data, key, headers, partition, timestamp_ms, stage
            ) as record:
                if record is None:
                    self._check_id_at_commit(stage, value, topic, format, data)
                    return Sent(topic, None, None)
                running_loop()
                sender = self._linked()[1]
                try:
                    async with asyncio.timeout(sender.wait_seconds_max):
                        sent = await sender.deliver(*record, on_queued=turn.end)
                except TimeoutError:
                    raise _no_delivery_report_error(topic) from None
                if format and data and replacements != self._replacements():
                    requests = requests_for(value, topic, format)
                    await asyncio.to_thread(self._check_stored_id, sent, data, requests)
                return sent

    def send_sync(
        self,
        topic: str,
        value: object,
        *,
        key: Key = None,
        headers: Headers | None = None,
        partition: int | None = None,
        timestamp_ms: int | None = None,
        format: Format | None = None,
    ) -> Sent:
        """Send a record as `send` does, but block the calling thread.

        Use this in plain functions.
        """
        began_at, replacements = time.monotonic(), self._replacements()
        while isinstance(
            data := self._encode(value, topic, headers, format, began_at), SchemaPending
        ):
            data.wait_sync()
        # The caller's frame shows whether a signal handler or finalizer interrupts the transaction.
        stage = stage_at(sys._getframe().f_back)
        with self._prepare_send(
            topic, data, key, headers, partition, timestamp_ms, stage
        ) as record:
            if record is None:
                self._check_id_at_commit(stage, value, topic, format, data)
                return Sent(topic, None, None)
            sender = self._linked()[1]
            sender.check_can_wait()
            # The lock serves as an event: the delivery report releases it.
            pending = threading.Lock()
            pending.acquire()
            report = sender.send(*record, on_done=lambda _: pending.release())
            if not pending.acquire(timeout=sender.wait_seconds_max or -1):
                raise _no_delivery_report_error(topic)
            sent = report.result()
            if format and data and replacements != self._replacements():
                self._check_stored_id(sent, data, requests_for(value, topic, format))
            return sent

    def transaction(self) -> Transaction:
        """Commit the sends of a ``with`` or ``async with`` block together, when the block ends.

        If the block raises, nothing is sent. Inside another block, or a handler with
        `exactly_once=True`, the sends join that transaction. If the commit raises SendError,
        nothing is committed, unless the error is a CommitUnknown. A signal handler or a finalizer
        that interrupts the block is not part of the transaction.
        """
        return Transaction(self)

    def _linked(self) -> tuple[Connection, Sender]:
        """Return the connection settings and the sender, which the first call creates."""
        if any(listener.exactly_once for listener in self.listeners):
            # Make the threads that a handler starts inherit its transaction.
            propagation.install()
        # Keep the app's timers running if a test freezes time with freezegun.
        keep_clocks_running()
        with self._lock:
            self._check_caller()
            if self._link is None:
                check_can_import()
                connection = self._destination.connection()
                self._watch = connection.watch(self._registry)
                self._link = connection, Sender(connection, owner=self)
                self._destination.on_connected(connection)
            return self._link

    def _check_caller(self) -> None:
        """Raise SendError if the caller has outlived a test and would use the regular cluster."""
        self._destination.check_caller()

    def _ensure_committer(self) -> Committer:
        """Return the object that writes transactions, and create it if needed."""
        with self._lock:
            connection, _ = self._linked()
            self._committer = self._committer or Committer(self.name, connection)
            return self._committer

    def _unlink(self) -> None:
        """Disconnect.

        If a test has redirected apps to its cluster, the next connection goes there.
        """
        with self._lock:
            link, self._link = self._link, None
            committer, self._committer = self._committer, None
            if (redirect := redirects.current()) is not self._destination.followed_redirect:
                self._destination.followed_redirect = redirect
                self._destination.is_after_test = redirect is None
                self._registry = self._destination.registry()
        if committer is not None:
            committer.close()
        if link is not None:
            link[1].close()

    def _after_fork(self) -> None:
        self._lock = threading.RLock()
        self._link = self._committer = None
        # The parent's registry has open connections, and requests that no thread here completes.
        self._registry = self._registry.renewed()

    def _encode(
        self,
        value: object,
        topic: str,
        headers: Headers | None,
        format: Format | None,
        began_at: float,
    ) -> bytes | SchemaPending | None:
        """Return the encoded value, or a SchemaPending on which to wait before the next try."""
        if not is_topic_name(topic):
            raise SendError(f"{topic!r} is not a topic name: use up to 249 of a-z A-Z 0-9 . _ -")
        if format is None:
            self._expected_formats.check_plain(self.listeners, topic, value, headers)
        else:  # encoding may register a schema
            self._check_caller()
            # A client must be connected to notice a new cluster. Earlier ids had no such client.
            if not self._has_consumers() and self._linked()[1].connect():
                self._registry.forget()
        try:
            data = encode(value, topic, format, self._registry)
            # A registry outside the cluster responds during an outage of the cluster too.
            if format and data and self._watch is not None and self._watch.awaits_cluster():
                raise SchemaPending("no broker responds; check that the cluster runs")
            return data
        except SchemaPending as pending:
            seconds_max = _SCHEMA_WAIT_SECONDS_MAX
            # During an outage of the cluster, the send waits here instead of in the producer.
            if self._registry.has_forgotten or (self._watch and self._watch.awaits_cluster()):
                seconds_max = delivery_seconds(self.config) or math.inf
            if time.monotonic() - began_at > seconds_max:
                text = f"cannot send to topic {topic}: {pending}"
                raise SendError(text, KafkaError._MSG_TIMED_OUT) from None
            return pending

    def _turn_seconds_max(self, format: Format | None) -> float | None:
        """Return how long a send may wait for earlier sends, or None if there is no limit."""
        seconds = delivery_seconds(self.config)
        return max(seconds, _SCHEMA_WAIT_SECONDS_MAX) if format and seconds else seconds

    def _has_consumers(self) -> bool:
        """Return whether listeners run."""
        return False

    def _on_first_send(self) -> None:
        """Let a subclass check how the program uses the app."""

    def _replacements(self) -> int:
        """Return a number that changes when another cluster may have replaced the app's."""
        return 0 if self._watch is None else self._watch.replacements + self._watch.outages

    def _has_valid_id(self, data: bytes, requests: Requests) -> bool:
        """Return whether the registry confirms the schema id of an encoded value. This blocks."""
        deadline = time.monotonic() + _SCHEMA_WAIT_SECONDS_MAX
        while time.monotonic() < deadline:
            try:
                return complete(data, requests, self._registry) == data
            except SchemaPending as pending:
                pending.wait_sync()
            except LookupError:
                break
        return False

    def _check_stored_id(self, sent: Sent, data: bytes, requests: Requests) -> None:
        """Raise SendError if a new cluster has stored a record with the id of the earlier one."""
        if not self._has_valid_id(data, requests):
            raise SendError(
                f"another cluster replaced the app's cluster during the send, so topic "
                f"{sent.topic}, partition {sent.partition}, offset {sent.offset} has a schema id "
                "of the earlier cluster; delete or skip that record, and send it again"
            )

    def _check_id_at_commit(
        self,
        stage: Stage | None,
        value: object,
        topic: str,
        format: Format | None,
        data: bytes | None,
    ) -> None:
        """Make the enclosing transaction block confirm the value's schema id before it commits."""
        if format and data and isinstance(block := stage_of(stage, self, self.listeners), Block):
            prefix = data[:_SCHEMA_PREFIX_BYTES]
            if (topic, prefix) not in block.id_checks:
                requests = requests_for(value, topic, format)
                generation = self._registry.generation
                block.id_checks[topic, prefix] = lambda: (
                    self._registry.generation == generation or self._has_valid_id(prefix, requests)
                )

    @contextmanager
    def _prepare_send(
        self,
        topic: str,
        value: bytes | None,
        key: Key,
        headers: Headers | None,
        partition: int | None,
        timestamp_ms: int | None,
        stage: Stage | None,
    ) -> Iterator[Send | None]:
        """Surround a send, and yield the record to write, or None if it joined a transaction."""
        if partition is not None and not (type(partition) is int and 0 <= partition < 2**31):
            raise SendError(f"the topic {topic} has no partition {partition!r}")
        if not self._has_sent:
            self._has_sent = True
            self._on_first_send()
        raw_key, pairs = key_bytes(key), header_list(headers)
        if timestamp_ms is not None:
            if type(timestamp_ms) is not int or not 0 < timestamp_ms < 2**63:
                raise SendError(
                    f"timestamp_ms is a positive int of milliseconds since 1970, not "
                    f"{timestamp_ms!r}; for a datetime, pass int(moment.timestamp() * 1000)"
                )
            pairs = TimedHeaders(pairs, timestamp_ms)
        self.tracer = self.tracer or configured_tracer(self.name)
        with nullcontext() if self.tracer is None else self.tracer.sending(topic, pairs):
            record = topic, value, raw_key, pairs, ANY_PARTITION if partition is None else partition
            if (stage := stage_of(stage, self, self.listeners)) is not None:
                stage.add([record])
                yield None
                return
            yield record
        for observer in self.observers:
            observer.sent(topic, 1)


def _no_delivery_report_error(topic: str) -> SendError:
    return SendError(
        f"cannot send to topic {topic}: the producer reported no result in time; the cluster may "
        "have the record"
    )
