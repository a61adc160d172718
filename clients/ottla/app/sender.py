"""The producer behind `App.send`. It serves any thread and any loop.

A *report* is librdkafka's delivery report for a record, which a background thread polls for. That
thread is *green* if gevent or eventlet has replaced threads with greenlets.
"""

from __future__ import annotations

import asyncio
import atexit
import os
import sys
import threading
import weakref
from collections.abc import Callable, Mapping
from concurrent.futures import Future
from contextlib import suppress
from typing import Any, Final

from confluent_kafka import KafkaError, KafkaException, Message, Producer

from ottla.app import rights
from ottla.app.cluster_watch import STALE_ID_REASON, WITHDRAWN_REASON, ClusterWatch, ProducerOutage
from ottla.app.connection import Connection
from ottla.app.environment import SHUTTING_DOWN, green_threads, watch_forks
from ottla.app.errors import SendError, describe_delivery, describe_key
from ottla.app.outputs import timestamp_of
from ottla.app.records import HeaderList, Sent
from ottla.app.send_order import QUEUE_FULL_REASON
from ottla.app.tombstones import TombstoneGuard
from ottla.core.errors import ConfigError

_POLL_SECONDS: Final = 0.05
_METADATA_TIMEOUT_SECONDS: Final = 2.0
_GREENLET_POLL_SECONDS: Final = 0.001
_DELIVERY_TIMEOUT_MARGIN_SECONDS: Final = 5.0
"""How long a caller waits beyond the time-out, which librdkafka normally reports."""
_PURGE_ERRORS: Final = (KafkaError._PURGE_QUEUE, KafkaError._PURGE_INFLIGHT)
_WITHDRAWN_TOO_REASON: Final = (
    "all brokers are down, and the app withdrew all pending records because another one has a "
    "schema id"
)
"""Why a record without a schema id fails.

librdkafka purges only whole producers, and a new producer could store the record a second time.
"""
_PRODUCER_DEFAULTS: Final = {
    "linger.ms": 0,  # each caller waits for its record
    "message.timeout.ms": 30_000,
}


def delivery_seconds(settings: Mapping[str, Any]) -> float | None:
    """Return how long a producer with these settings tries to deliver a record.

    Returns None if there is no limit.
    """
    merged = {**_PRODUCER_DEFAULTS, **settings}
    try:
        return int(merged.get("delivery.timeout.ms", merged["message.timeout.ms"])) / 1000 or None
    except TypeError, ValueError:
        raise ConfigError("config is wrong: message.timeout.ms must be a number") from None


class Sender:
    """Sends single records through a producer that it creates on demand.

    The sender connects at the first send, and again after `close`, a fork or a producer's fatal
    error. Once `owner` is garbage collected, the sender delivers the queued records and
    disconnects. If all brokers are lost or replaced while a record with a schema id is queued, all
    queued records fail.
    """

    def __init__(
        self, connection: Connection, settings: dict[str, Any] | None = None, owner: object = None
    ) -> None:
        self._owner = None if owner is None else weakref.ref(owner)
        self._settings = {**_PRODUCER_DEFAULTS, **connection.producer(), **(settings or {})}
        self._connection = connection
        self._lock = threading.RLock()  # a signal handler may send
        self._producer: Producer | None = None
        self._thread: threading.Thread | None = None
        self._wake: threading.Event | None = None
        """This event is set at each send if the reporting thread is green.

        A green thread cannot wait inside librdkafka.
        """
        self._watch = ClusterWatch.of(self._settings)
        self._queued_ids: dict[Future[Sent], int] = {}
        """For each queued record with a schema id, the value of `replacements` at its send."""
        self._outage = ProducerOutage(self._settings)
        self._withdrawals = 0
        """How often an outage has made the sender fail its queued records."""
        self._tombstones = TombstoneGuard(self._settings, self._describe)
        self._delivery_seconds = seconds = delivery_seconds(self._settings)
        self.wait_seconds_max = seconds and seconds + _DELIVERY_TIMEOUT_MARGIN_SECONDS
        """How long to wait for the future of a send."""
        watch_forks(self)

    def send(
        self,
        topic: str,
        value: bytes | None,
        key: bytes | None = None,
        headers: HeaderList | None = None,
        partition: int | None = None,
        timestamp_ms: int | None = None,
        on_done: Callable[[Future[Sent]], object] | None = None,
        is_checked: bool = False,
    ) -> Future[Sent]:
        """Queue a record. The future fails with SendError.

        Unless it `is_checked`, a tombstone may block for its check, which raises SendError.

        Wait for the result through `on_done`, and not through the future's methods. Those methods
        take a lock that the reporting thread needs too. If a signal handler interrupted such a
        method and sent a record, the reporting thread would block, and the signal handler would
        never get its report.
        """
        future: Future[Sent] = Future()
        future.set_running_or_notify_cancel()  # a queued record cannot be cancelled
        if on_done is not None:
            future.add_done_callback(on_done)

        queued_at, is_reported = self.replacements(), False
        withdrawals = self._withdrawals

        def fail(reason: str, code: int | None = None) -> None:
            if code is not None:
                reason += rights.advice(self._connection, [code], rights.to_write(topic))
            place = f"topic {topic} ({describe_key(key)}) at {self._connection.bootstrap}"
            future.set_exception(SendError(f"cannot send to {place}: {reason}", code))

        def report(error: KafkaError | None, message: Message) -> None:
            nonlocal is_reported
            is_reported = True
            self._queued_ids.pop(future, None)
            if error is None:
                future.set_result(Sent(topic, message.partition(), message.offset()))
            elif error.code() in _PURGE_ERRORS and withdrawals != self._withdrawals:
                reason = WITHDRAWN_REASON if self.may_have_id(value) else _WITHDRAWN_TOO_REASON
                # With this code, a handler's error counts as an outage.
                fail(f"{reason}; the cluster may have the record", KafkaError._MSG_TIMED_OUT)
            elif error.code() == KafkaError._PURGE_QUEUE and queued_at != self.replacements():
                fail(f"{STALE_ID_REASON}; send the record again", error.code())
            elif error.code() == KafkaError._MSG_TIMED_OUT:
                fail("no broker acknowledged the record in time; check that the cluster runs")
            else:
                fail(describe_delivery(error), error.code())

        if sys.is_finalizing():
            fail(SHUTTING_DOWN)
            return future
        if not is_checked and self._tombstones.applies_to(value, key, partition):
            self._tombstones.check(topic, key, self._delivery_seconds)
        index = -1 if partition is None else partition
        timestamp = timestamp_ms or timestamp_of(headers)
        with self._lock:
            try:
                self._ensure_producer().produce(
                    topic, value, key, index, report, timestamp=timestamp, headers=headers
                )
                if self.may_have_id(value):
                    self._queued_ids[future] = queued_at
                    if is_reported:  # the reporting thread was faster
                        self._queued_ids.pop(future, None)
            except BufferError:
                fail(QUEUE_FULL_REASON)
            except KafkaException as error:
                fail(error.args[0].str(), error.args[0].code())
            if self._wake is not None:
                self._wake.set()
            # There is no reporting thread, so wait for the report here.
            if self._thread is None and self._producer is not None:
                self._producer.flush(self.wait_seconds_max or -1)
        return future

    async def deliver(
        self,
        topic: str,
        value: bytes | None,
        key: bytes | None,
        headers: HeaderList | None,
        partition: int | None,
        on_queued: Callable[[], None] = lambda: None,
    ) -> Sent:
        """Send a record, and wait for its report. Raises SendError.

        A tombstone may first wait for its check. Later records can overtake it until `on_queued`.
        """
        loop, reported = asyncio.get_running_loop(), asyncio.Event()

        def wake(_: Future[Sent]) -> None:
            with suppress(RuntimeError):  # the loop is closed
                loop.call_soon_threadsafe(reported.set)

        if self._tombstones.applies_to(value, key, partition):
            await self._tombstones.check_on_loop(topic, key, self._delivery_seconds)
        sent = self.send(topic, value, key, headers, partition, on_done=wake, is_checked=True)
        on_queued()
        await reported.wait()
        return sent.result()

    def replacements(self) -> int:
        """Return a number that changes when another cluster replaces the app's cluster."""
        return 0 if self._watch is None else self._watch.replacements

    def may_have_id(self, value: bytes | None) -> bool:
        """Return whether an encoded value may begin with a schema id."""
        return self._watch is not None and self._watch.may_have_id(value)

    def connect(self) -> bool:
        """Create the producer before the first send. Returns False if it exists already."""
        with self._lock:
            if self._producer is not None or sys.is_finalizing():
                return False
            self._ensure_producer()
            return True

    def check_can_wait(self) -> None:
        """Raise SendError if the caller runs on the thread that delivers the producer's reports.

        The caller would wait for itself.
        """
        if threading.current_thread() is self._thread:
            raise SendError(
                "send_sync cannot wait inside a callback or a log handler of the producer; pass "
                "the record to another thread, for example with logging's QueueHandler"
            )

    def close(self, timeout: float = 5.0) -> None:
        """Wait up to `timeout` seconds for queued records, fail the others, and disconnect."""
        with self._lock:
            producer, thread = self._producer, self._thread
        if producer is None:
            return
        try:
            producer.flush(timeout)
        finally:
            self._retire(producer)
            if thread is not None and thread is not threading.current_thread():
                thread.join(_DELIVERY_TIMEOUT_MARGIN_SECONDS)

    def _describe(self, topic: str) -> Any:
        with self._lock:
            producer = self._ensure_producer()
        return producer.list_topics(topic, _METADATA_TIMEOUT_SECONDS)

    def _after_fork(self) -> None:
        self._lock = threading.RLock()
        self._producer = self._thread = self._wake = None
        self._queued_ids = {}

    def _ensure_producer(self) -> Producer:
        if self._producer is not None and self._wake is None and green_threads():
            # Threads were patched after the first send, and a real thread cannot wake a green
            # thread.
            self._producer.flush(_DELIVERY_TIMEOUT_MARGIN_SECONDS)
            self._retire(self._producer)
        if self._producer is None:
            try:
                self._producer = Producer({**self._settings, "error_cb": self._outage.on_error})
            except KafkaException as error:
                raise ConfigError(f"config is wrong: {error.args[0].str()}") from None
            self._wake = threading.Event() if green_threads() else None
            self._thread = threading.Thread(
                target=self._poll_delivery_reports,
                args=(self._producer, self._wake, os.getpid()),
                name="ottla-send",
                daemon=True,
            )
            try:
                self._thread.start()
            except RuntimeError:  # Python starts no thread at exit, so `send` waits itself
                self._thread = None
            atexit.register(self.close)
        return self._producer

    def _retire(self, producer: Producer) -> None:
        """Stop using a producer. Its reporting thread then fails the queued records, and ends."""
        with self._lock:
            if self._producer is producer:
                self._producer = None
                atexit.unregister(self.close)

    def _discard_producer_if_unused(self, producer: Producer) -> None:
        """Retire the producer if the owner was garbage collected and no record is queued."""
        is_dropped = self._owner is not None and self._owner() is None
        # Take the lock, since a `__del__` can still send. Do not wait for the lock, since the
        # thread that holds it may be waiting for this thread.
        if is_dropped and self._lock.acquire(blocking=False):
            try:
                if len(producer) == 0:
                    self._retire(producer)
            finally:
                self._lock.release()

    def _withdraw_stale_ids(self, producer: Producer) -> None:
        """Fail the queued records if one of them could reach another cluster than that of its id.

        This retires the producer, which could reuse sequence numbers after a purge.
        """
        replacements = self.replacements()
        is_at_risk = self._outage.has_occurred() and self._queued_ids
        if is_at_risk and self._watch and not self._watch.reaches_same_cluster():
            self._withdrawals += 1
            self._retire(producer)
        elif replacements and set(self._queued_ids.copy().values()) - {replacements}:
            self._retire(producer)

    def _poll_delivery_reports(
        self, producer: Producer, wake: threading.Event | None, process_id: int
    ) -> None:
        while self._producer is producer:
            try:
                if wake is None:
                    producer.poll(_POLL_SECONDS)
                else:
                    wake.clear()
                    producer.poll(0)
                    wake.wait(_GREENLET_POLL_SECONDS if len(producer) else _POLL_SECONDS)
                self._withdraw_stale_ids(producer)
                self._discard_producer_if_unused(producer)
            except Exception:  # a fatal error of the producer, or of a callback in `config`
                self._retire(producer)
        while wake is not None and os.getpid() != process_id:
            # A green thread survives a fork. It must leave the parent's producer alone, and it
            # cannot end either: `threading` has forgotten the thread, and would raise KeyError.
            wake.clear()
            wake.wait()
        producer.purge()
        producer.flush(1.0)
