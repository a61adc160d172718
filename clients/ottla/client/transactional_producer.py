"""Sends records, and the offsets of consumed records, in transactions: all or nothing.

    producer.init_transactions()                 once
    producer.begin()
    producer.send(…)
    producer.send_offsets_to_transaction(…)      the consumer's positions
    producer.commit()                            or abort()

With transaction.version 2 (KIP-890), each commit or abort gives the producer a new epoch. A delayed
batch of an earlier transaction can then not become part of the next one. With lower versions, the
producer raises its epoch after an abort if the fate of a batch is unknown (KIP-360).
"""

from __future__ import annotations

import random
import ssl
from collections.abc import Callable, Mapping

from ottla.client.connections.connection import Connection
from ottla.client.consuming.offsets import TopicPartition
from ottla.client.errors import ClientError, DeadlineError, DeliveryError, sentence
from ottla.client.model import GroupMetadata
from ottla.client.options import DEFAULT_BOOTSTRAP, ClientOptions, ignore
from ottla.client.producer import BATCH_BYTES, BUFFER_BYTES, LINGER_MS, WAIT_MS_MAX, Producer
from ottla.client.producing.accumulator import Batch, OnDelivery
from ottla.client.producing.transaction_requests import (
    PRODUCE_VERSION_CLASSIC,
    ProducerIdentity,
    TransactionRequests,
)
from ottla.client.producing.transaction_state import (
    Phase,
    TransactionState,
    meaning_of_lost_records,
    meaning_of_refusal,
)
from ottla.client.security import Security
from ottla.core.errors import ErrorCode, OttlaError, ProtocolError
from ottla.core.hashing import KeyPartitioner
from ottla.protocol.api import ApiKey
from ottla.record.batch import NO_SEQUENCE
from ottla.record.build import Headers
from ottla.record.compression import Compression

TRANSACTION_SECONDS = 60.0


class TransactionalProducer(Producer):
    """A producer with transactions. As a context manager it aborts a transaction that is open at
    the end. Only one thread may use it.

    - `transactional_id`: a separate id for each instance of an application. A producer fences
      earlier producers with the same id.
    - `transaction_seconds`: the coordinator aborts a transaction that is open for longer.

    If any method raises TransactionAbortableError, abort() the transaction and begin() a new one.
    If it raises FatalTransactionError, for example ProducerFencedError, close this producer.
    """

    def __init__(
        self,
        bootstrap: str = DEFAULT_BOOTSTRAP,
        *,
        transactional_id: str,
        transaction_seconds: float = TRANSACTION_SECONDS,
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
        super().__init__(
            bootstrap,
            compression=compression,
            batch_bytes=batch_bytes,
            linger_ms=linger_ms,
            buffer_bytes=buffer_bytes,
            delivery_seconds=delivery_seconds,
            timeout_seconds=timeout_seconds,
            ssl_context=ssl_context,
            security=security,
            on_retry=on_retry,
            options=options,
            source=source,
            partitioner=partitioner,
        )
        self.transactional_id = transactional_id
        timeout_ms = round(transaction_seconds * 1000)
        self._requests = TransactionRequests(self._cluster, transactional_id, timeout_ms)
        self._state = TransactionState(self._requests.subject)
        self._identity: ProducerIdentity | None = None
        self._added_partitions: set[TopicPartition] = set()
        """Partitions that the coordinator has added to the transaction."""
        self._is_started = False
        """Whether brokers may know of the open transaction.

        If they do not, ending the transaction needs no request.
        """
        self._must_bump_epoch = False
        """Whether the epoch has to be raised before the next transaction."""
        self._has_invalid_id_mapping = False
        """Whether the coordinator maps the transactional id to another producer id.

        It would then refuse to end this producer's transaction.
        """

    def _finish(self, *, has_failed: bool) -> None:
        try:
            if self._state.phase in (Phase.IN_TRANSACTION, Phase.ABORTABLE_ERROR):
                self.abort()
        except OttlaError as failure:
            # Only report the failure, since the coordinator aborts the transaction after its
            # time-out anyway.
            self._options.on_retry(f"aborting at the end failed: {sentence(failure)}")
        finally:
            self._requests.close()
            self._cluster.close()

    def init_transactions(self) -> None:
        """Get a producer id, and fence earlier producers with this transactional id.

        An open transaction is aborted. If one is already committing or aborting, this waits for its
        end. After a DeadlineError, call this again.
        """
        self._state.require(Phase.UNINITIALIZED)
        self._init_producer_id(None)
        self._state.enter(Phase.READY)

    def begin(self) -> None:
        """Begin a transaction. No request is sent until the transaction has records or offsets."""
        self._state.require(Phase.READY)
        self._state.enter(Phase.IN_TRANSACTION)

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
        """Send a record like `Producer.send`, within a transaction.

        If this fails, the transaction can only be aborted.
        """
        self._state.require(Phase.IN_TRANSACTION)
        try:
            super().send(
                topic,
                value,
                key,
                partition=partition,
                headers=headers,
                timestamp_ms=timestamp_ms,
                on_delivery=on_delivery,
            )
        except OttlaError as error:
            # Classify the error as abortable or fatal.
            failure = meaning_of_lost_records(error)
            self._state.fail(failure)
            if failure is error:
                raise
            raise failure from error

    def send_offsets_to_transaction(
        self,
        offsets: Mapping[TopicPartition, int],
        group: GroupMetadata,
        metadata: Mapping[TopicPartition, str] | None = None,
    ) -> None:
        """Commit a group's offsets with the transaction. Each is the offset of the next record to
        read.

        `group` is the result of `Consumer.group_metadata`. After a rebalance the transaction can
        only be aborted, since other members may own the partitions. `metadata` is stored with the
        offsets.
        """
        self._state.require(Phase.IN_TRANSACTION)
        if not offsets:
            return
        identity = self._require_identity()
        try:
            self._requests.add_group(identity, group.group_id)
            self._is_started = True
            self._requests.commit_offsets(identity, group, offsets, metadata)
        except OttlaError as error:
            # The coordinator may or may not have begun the transaction. A new epoch aborts it.
            self._must_bump_epoch |= not self._is_started
            raise self._handle_coordinator_error(error) from error

    def commit(self) -> None:
        """Flush, and make the whole transaction visible to readers of committed records.

        Raises TransactionAbortableError if some records were not delivered. After a DeadlineError
        the outcome is unknown, so call this again.
        """
        self._state.require(Phase.IN_TRANSACTION, Phase.COMMITTING)
        if self._state.phase is Phase.IN_TRANSACTION:
            try:
                self.flush()
            except DeliveryError as error:
                self._state.fail(meaning_of_lost_records(error))
            self._state.require(Phase.IN_TRANSACTION)
            self._state.enter(Phase.COMMITTING)
        self._end_transaction(is_commit=True)

    def abort(self) -> None:
        """Abort the transaction. Undelivered records fail. After a DeadlineError, call this
        again."""
        self._state.require(Phase.IN_TRANSACTION, Phase.ABORTABLE_ERROR, Phase.ABORTING)
        self._state.enter(Phase.ABORTING)
        # Wait until each Produce request in flight has a response or has timed out.
        while self._in_flight:
            self._collect(WAIT_MS_MAX)
            self._expire()
        self._fail_unsent_batches(
            ClientError("the transaction was aborted before the record was delivered")
        )
        self._failure, self._failed_unreported = None, 0
        self._end_transaction(is_commit=False)

    def _end_transaction(self, *, is_commit: bool) -> None:
        """Send EndTxn if brokers know of the transaction, and raise the epoch if necessary."""
        identity = self._require_identity()
        if self._is_started and not self._has_invalid_id_mapping:
            try:
                next_identity = self._requests.end(identity, is_commit=is_commit)
            except DeadlineError:
                raise
            except OttlaError as error:
                raise self._handle_coordinator_error(error) from error
            self._is_started = False
            self._set_identity(next_identity)
        if self._must_bump_epoch or self._has_invalid_id_mapping:
            self._init_producer_id(identity)
        self._is_started = self._must_bump_epoch = self._has_invalid_id_mapping = False
        self._added_partitions.clear()
        self._state.enter(Phase.READY)

    def _init_producer_id(self, former: ProducerIdentity | None) -> None:
        try:
            identity = self._requests.init(former)
        except DeadlineError:
            raise
        except OttlaError as error:
            raise self._handle_coordinator_error(error) from error
        self._set_identity(identity)

    def _set_identity(self, identity: ProducerIdentity) -> None:
        """Use this producer id and epoch from here on.

        If they differ from the previous identity, sequence numbers restart at 0, and a pending
        epoch bump becomes unnecessary.
        """
        if identity != self._identity:
            self._sequences.clear()
            self._must_bump_epoch = False
        self._producer = self._identity = identity

    def _require_identity(self) -> ProducerIdentity:
        if self._identity is None:
            self._state.require(Phase.READY)  # raises: there was no init_transactions
            raise ClientError(f"{self._requests.subject} has no producer id")
        return self._identity

    def _handle_coordinator_error(self, error: OttlaError) -> ClientError:
        """Classify a coordinator's error as abortable or fatal, and record it. Return the error to
        raise.
        """
        if isinstance(error, ProtocolError):
            self._has_invalid_id_mapping |= error.code is ErrorCode.INVALID_PRODUCER_ID_MAPPING
        failure = meaning_of_refusal(error)
        self._state.fail(failure)
        return failure

    # ---- overridden steps of Producer

    def _dispatch(self, *, flushing: bool) -> None:
        if self._state.failure is not None:
            # Records that are still waiting would only be aborted.
            self._fail_unsent_batches(self._state.failure)
            return
        super()._dispatch(flushing=flushing)

    def _prepare(self, ready: list[Batch]) -> None:
        """Add the partitions of the ready batches to the transaction, unless Produce does."""
        if self._requests.adds_partitions_implicitly:
            return
        new_partitions = {batch.key for batch in ready} - self._added_partitions
        if not new_partitions:
            return
        try:
            self._requests.add_partitions(self._require_identity(), new_partitions)
        except OttlaError as error:
            # The coordinator may or may not have added the partitions. If this was the
            # transaction's first request, there may be no transaction for EndTxn to end. Bump the
            # epoch instead, which aborts any open transaction.
            self._must_bump_epoch = not self._is_started
            if self._cluster.may_retry(error):
                raise
            raise self._handle_coordinator_error(error) from error
        self._is_started, self._must_bump_epoch = True, False
        self._added_partitions |= new_partitions

    def _send(self, leader_id: int, batches: list[Batch]) -> None:
        self._is_started = True
        super()._send(leader_id, batches)

    def _produce_version(self, connection: Connection) -> int | None:
        if self._requests.adds_partitions_implicitly:
            return None
        return min(connection.version_of(ApiKey.PRODUCE), PRODUCE_VERSION_CLASSIC)

    def _after_failure(self, batch: Batch, error: OttlaError) -> None:
        # The broker may or may not have appended the failed batch, so the next sequence number is
        # unknown. A new epoch restarts the numbers at 0.
        self._must_bump_epoch |= batch.base_sequence != NO_SEQUENCE
        self._state.fail(meaning_of_lost_records(error))

    def _fail_unsent_batches(self, error: OttlaError) -> None:
        """Fail every batch that is not in flight."""
        while waiting := [batch for batch in self._accumulator.heads() if not batch.in_flight]:
            for batch in waiting:
                self._fail(batch, error)
