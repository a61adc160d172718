"""A producer that writes lists of records and waits for them, alone or in a transaction.

All methods block, and one thread calls them.

Listeners, `App.transaction` and the outbox relay write through this wrapper of confluent-kafka's
producer. An `Output` is a record to write, as the tuple (source, topic, value, key, headers,
partition).
"""

from __future__ import annotations

import contextlib
import threading
import time
from collections.abc import Callable, Sequence
from concurrent.futures import Future, wait
from operator import length_hint
from typing import Any, Final

from confluent_kafka import KafkaError, KafkaException, Message, Producer, TopicPartition

from ottla.app.cluster_watch import STALE_ID_REASON, WITHDRAWN_REASON, ClusterWatch, ProducerOutage
from ottla.app.errors import SendError, describe_delivery
from ottla.app.outputs import Output, Outputs, timestamp_of
from ottla.app.tombstones import TombstoneGuard
from ottla.core.errors import OttlaError

TRANSACTION_TIMEOUT_MS: Final = 10_000
"""The transaction time-out, which limits how long a killed process's open transaction delays
readers. It can be short because no user code runs inside a transaction.
"""
_TRANSACTION_STATE_TOPIC: Final = "__transaction_state"
_POLL_SECONDS: Final = 0.1
_CALL_TIMEOUT_SECONDS: Final = 2.0
_TIMEOUT_GRACE_SECONDS: Final = 1.0
"""How long librdkafka may exceed a time-out before its producer is replaced."""


class Abandoned(OttlaError):
    """A write was given up because the owner of the producer set the event `abandoned`."""


class Stalled(OttlaError):
    """The producer is unusable.

    Its transaction is not committed, and the next producer aborts it.
    """


class Withdrawn(OttlaError):
    """An outage interrupted a write of records with schema ids. A new producer may repeat it."""


class Undelivered(OttlaError):
    """Some records were not acknowledged.

    `outputs` has these records, and the other records with the same keys.
    """

    def __init__(
        self,
        topic: str | None,
        errors: list[KafkaError],
        outputs: Sequence[Output],
        reason: str | None = None,
    ) -> None:
        reason = reason or describe_delivery(errors[0])
        super().__init__(f"cannot write to the topic {topic}: {reason}")
        self.codes = {error.code() for error in errors}
        self.outputs = outputs


class BatchProducer:
    """Writes lists of records. Each wait raises Abandoned once `abandoned` is set.

    Freeing librdkafka's producer waits for its threads, without a time limit. If a traceback kept
    the last reference to the producer, the event loop would block when it drops the exception. So
    no frame of a traceback may refer to the producer, even through a bound method.
    """

    def __init__(
        self,
        settings: dict[str, Any],
        abandoned: threading.Event,
        transactional_id: str | None,
        replacements: int = 0,
    ) -> None:
        """`replacements` is the count of the `ClusterWatch` before any output was encoded."""
        settings = {**settings, "delivery.report.only.error": True}
        # Drop the user's delivery time-outs. If a record expired, later records with the same key
        # would overtake it.
        for name in ("message.timeout.ms", "delivery.timeout.ms"):
            settings.pop(name, None)
        self._offsets_timeout_seconds = TRANSACTION_TIMEOUT_MS / 1000
        if transactional_id is None:
            settings["message.timeout.ms"] = 0
        else:
            settings["transactional.id"] = transactional_id
            timeout_ms = int(settings.setdefault("transaction.timeout.ms", TRANSACTION_TIMEOUT_MS))
            settings["socket.timeout.ms"] = min(int(settings["socket.timeout.ms"]), timeout_ms)
            self._offsets_timeout_seconds = min(self._offsets_timeout_seconds, timeout_ms / 1000)
        self._tombstones = TombstoneGuard(settings, self._describe)
        failures: list[tuple[KafkaError, Message]] = []
        settings["on_delivery"] = lambda error, message: failures.append((error, message))
        self._failures = failures
        self._outage = ProducerOutage(settings)
        settings["error_cb"] = self._outage.on_error
        self._producer = Producer(settings)
        self._abandoned = abandoned
        self._is_in_transaction = False
        # A new cluster rejects the transactional producers of the earlier one by itself.
        self._watch = ClusterWatch.of(settings) if transactional_id is None else None
        self._replacements = replacements

    def write(self, outputs: Sequence[Output]) -> None:
        """Write the records, and wait until all are acknowledged. Raises Undelivered.

        Raises SendError if the records may have schema ids of a cluster that another one has
        replaced, and Withdrawn if that may still happen. The producer must then be closed.
        """
        self._failures.clear()
        self._check_tombstones(outputs)
        self._wait_for_same_cluster(outputs)
        try:
            self._enqueue(outputs)
        finally:
            self._flush(outputs)
        self._wait_for_same_cluster(outputs)  # the producer may have reconnected during a poll
        if self._failures:
            # Identify the failed records by topic and key, or by topic and value if they have no
            # key.
            failed_identities = {
                (message.topic(), message.key() or message.value() or b"")
                for _, message in self._failures
            }
            raise Undelivered(
                self._failures[0][1].topic(),
                [error for error, _ in self._failures],
                [
                    output
                    for output in outputs
                    if (output[1], output[3] or output[2] or b"") in failed_identities
                ]
                or outputs,
            )

    def init_transactions(self, seconds_max: float) -> None:
        """Fence earlier producers with this transactional id.

        After a time-out, the call may be repeated.
        """
        self._retry_transaction_call(
            lambda seconds: self._producer.init_transactions(seconds), seconds_max
        )

    def may_have_coordinator(self) -> bool:
        """Return False if the cluster responds that it has no `__transaction_state` topic.

        Return True otherwise, also if the cluster does not respond.
        """
        try:
            metadata = self._producer.list_topics(_TRANSACTION_STATE_TOPIC, _CALL_TIMEOUT_SECONDS)
        except KafkaException:
            return True
        return any(topic.partitions for topic in metadata.topics.values())

    def begin(self) -> None:
        self._producer.begin_transaction()
        self._is_in_transaction = True

    def commit(self, offsets: list[TopicPartition], group_metadata: object) -> None:
        """Add the offsets to the transaction, and commit it. Raises KafkaException or Stalled."""
        self._retry_transaction_call(lambda _: self._send_offsets(offsets, group_metadata))
        self.commit_records()

    def commit_records(self) -> None:
        """Commit a transaction without adding offsets. Raises KafkaException."""
        self._retry_transaction_call(lambda seconds: self._producer.commit_transaction(seconds))
        self._is_in_transaction = False

    def abort(self) -> None:
        self._retry_transaction_call(lambda seconds: self._producer.abort_transaction(seconds))
        self._is_in_transaction = False

    def serve_callbacks(self) -> None:
        """Poll the producer, so that it forwards its log entries and refreshes its OAuth token."""
        self._producer.poll(0)

    def close(self) -> None:
        """Close the producer, and discard the records that are not yet sent."""
        with contextlib.suppress(Exception):  # these calls raise an earlier fatal error again
            self._producer.purge()
            self._producer.poll(0)
            if self._is_in_transaction:  # otherwise readers wait for the transaction's time-out
                self._producer.abort_transaction(_CALL_TIMEOUT_SECONDS)
        del self._producer  # disconnects here, and not in a thread that collects garbage

    def _describe(self, topic: str) -> Any:
        return self._producer.list_topics(topic, _CALL_TIMEOUT_SECONDS)

    def _check_tombstones(self, outputs: Sequence[Output]) -> None:
        """Raise Undelivered for all outputs if a tombstone among them could miss its key."""
        if isinstance(outputs, Outputs) and None not in outputs.values:
            return
        for _, topic, value, key, _, partition in outputs:
            if self._tombstones.applies_to(value, key, partition):
                try:
                    self._tombstones.check(topic, key)
                except SendError as error:
                    errors = [KafkaError(error.code or KafkaError.UNKNOWN)]
                    raise Undelivered(topic, errors, outputs, str(error)) from None

    def _enqueue(self, outputs: Sequence[Output]) -> None:
        """Pass the outputs to librdkafka, and flush whenever its queue is full."""
        queued = self._enqueue_plain(outputs) if isinstance(outputs, Outputs) else 0
        if queued == len(outputs):
            return
        for _, topic, value, key, headers, partition in outputs[queued:]:
            while True:
                try:
                    if timestamp := timestamp_of(headers):
                        self._producer.produce(
                            topic, value, key, partition, timestamp=timestamp, headers=headers
                        )
                    elif headers:
                        self._producer.produce(topic, value, key, partition, headers=headers)
                    else:
                        self._producer.produce(topic, value, key, partition)
                    break
                except BufferError:
                    self._flush(outputs)
                    self._check_not_abandoned()
                except KafkaException as error:
                    if error.args[0].code() == KafkaError._FATAL:
                        raise
                    self._flush(outputs)
                    errors = [*(failure for failure, _ in self._failures), error.args[0]]
                    raise Undelivered(topic, errors, outputs) from None

    def _enqueue_plain(self, outputs: Outputs) -> int:
        """Queue outputs in a tight loop, if they share a topic and have no headers or partition.

        Stops at the first error, and returns the number of queued outputs.
        """
        if (topic := outputs.plain_topic()) is None:
            return 0
        produce, values = self._producer.produce, iter(outputs.values)
        try:
            for value, key in zip(values, outputs.keys, strict=True):
                produce(topic, value, key)
        except BufferError, KafkaException:
            # Subtract the values that were not reached, and the one that failed.
            return len(outputs) - length_hint(values) - 1
        return len(outputs)

    def _send_offsets(self, offsets: list[TopicPartition], group_metadata: object) -> None:
        """Add the offsets to the transaction, on a thread that can be abandoned.

        After brokers restart, librdkafka 2.16 can wait for a coordinator whose connection it has
        discarded, and ignores the time-out (its issues 5456 and 5511). Such a call returns when
        another connection of the producer changes. Until then, the thread keeps the producer alive.
        """
        result: Future[None] = Future()
        threading.Thread(
            target=_send_offsets_into_future,
            args=(result, self._producer, offsets, group_metadata, self._offsets_timeout_seconds),
            name="ottla-offsets",
            daemon=True,
        ).start()
        deadline = time.monotonic() + self._offsets_timeout_seconds + _TIMEOUT_GRACE_SECONDS
        has_stalled = False
        while not wait([result], _TIMEOUT_GRACE_SECONDS).done:
            has_stalled = True
            self._check_not_abandoned()
            if time.monotonic() > deadline:
                raise Stalled("the producer does not reach the coordinator of the group")
        if has_stalled and _is_fenced(result.exception()):
            raise Stalled("the transaction expired while the producer looked for its group")
        result.result()

    def _flush(self, outputs: Sequence[Output]) -> None:
        while self._producer.flush(_POLL_SECONDS):
            self._check_not_abandoned()
            self._check_schema_ids(outputs)
            is_at_risk = self._outage.has_occurred() and self._may_have_ids(outputs)
            if is_at_risk and self._watch and not self._watch.reaches_same_cluster():
                self._producer.purge()
                raise Withdrawn(f"cannot write to the topic {outputs[0][1]}: {WITHDRAWN_REASON}")

    def _wait_for_same_cluster(self, outputs: Sequence[Output]) -> None:
        """Wait until the cluster's id is known after an outage, if the outputs have schema ids.

        Raises SendError if the cluster is another one.
        """
        if self._watch is None or not self._may_have_ids(outputs):
            return
        while self._watch.awaits_cluster():
            self._check_not_abandoned()
            self._producer.poll(_POLL_SECONDS)
        self._check_schema_ids(outputs)

    def _may_have_ids(self, outputs: Sequence[Output]) -> bool:
        watch = self._watch
        if watch is None or not watch.uses_registry:  # avoids a pass over all outputs
            return False
        return any(watch.may_have_id(output[2]) for output in outputs)

    def _check_schema_ids(self, outputs: Sequence[Output]) -> None:
        """Withdraw the queued records and raise SendError, if their schema ids are outdated."""
        is_replaced = self._watch is not None and self._watch.replacements != self._replacements
        if is_replaced and self._may_have_ids(outputs):
            self._producer.purge()
            raise SendError(f"cannot write to the topic {outputs[0][1]}: {STALE_ID_REASON}")

    def _retry_transaction_call(
        self, step: Callable[[float], None], seconds_max: float = 60.0
    ) -> None:
        """Call `step` with a time-out in seconds, and repeat it after retriable errors."""
        deadline = time.monotonic() + seconds_max
        while True:
            try:
                return step(_CALL_TIMEOUT_SECONDS)
            except KafkaException as error:
                if not error.args[0].retriable() or time.monotonic() > deadline:
                    raise
            self._producer.poll(_POLL_SECONDS)
            self._check_not_abandoned()

    def _check_not_abandoned(self) -> None:
        if self._abandoned.is_set():
            raise Abandoned("the listener stopped before the cluster responded")


def _is_fenced(error: BaseException | None) -> bool:
    return isinstance(error, KafkaException) and error.args[0].code() == KafkaError._FENCED


def _send_offsets_into_future(result: Future[None], producer: Producer, *arguments: Any) -> None:
    try:
        producer.send_offsets_to_transaction(*arguments)
    except Exception as error:
        result.set_exception(error.with_traceback(None))  # this frame would keep the producer alive
    else:
        result.set_result(None)
