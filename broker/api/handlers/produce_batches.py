"""Appends the batches of a Produce request, waits for their replication, and responds.

Every request takes this path, whichever codec has decoded it. Its batches are appended in order,
and at once if possible. A batch may have to wait before its append:

- for its partition, if that is new (new_partitions.py),
- for a disk whose queued writes are far behind (at most once in a request), or
- until its records are decompressed and validated (storage/log/message_rules.py,
  broker/schemas/validation.py).

The first attempt raises `WorkTooLong` at such a batch. The request then continues with that batch
inside a `Work`, which runs a function in *slices* and lets other tasks run between them. The
connection serves nothing else meanwhile. No other task runs between the append and its checks of
leadership, sequence and transaction.

Transactional batches may be appended later. The first batch of a transaction in a partition waits
until the coordinator confirms that the partition is in the transaction, which is its *admission*.
Later batches of the same producer wait behind it.

The response waits until every batch is written (acks=1) or below the high watermark (acks=-1), but
at most `timeout_ms`.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Container, Coroutine, Sequence
from functools import partial
from typing import Any, Final, cast

from broker.api.discovery.endpoints import leader_hint
from broker.api.handlers.new_partitions import NewPartitionWait, may_be_new_partition
from broker.api.handlers.spec import CloseConnection, Reply
from broker.api.security.access import Operation, RequiredAccess, ResourceType
from broker.api.security.permissions import PermissionChecker
from broker.api.security.session import Session, client_log_label
from broker.coordinators.transactions.admission import BatchProducerInfo
from ottla.core.errors import DecodeError, ErrorCode, ProtocolError, RecordsRefused
from ottla.core.identifiers import AUDIT_TOPIC
from ottla.protocol.api import ApiKey
from ottla.protocol.message import Buffer
from ottla.protocol.messages.produce_response import (
    BatchIndexAndErrorMessage,
    LeaderIdAndEpoch,
    NodeEndpoint,
    PartitionProduceResponse,
    ProduceResponse,
    TopicProduceResponse,
)
from ottla.record.batch import (
    ATTRIBUTES_POSITION,
    HEADER_SIZE,
    TRANSACTIONAL_BIT,
    read_header,
)
from storage.log.message_rules import PreparedBatch, prepare
from storage.log.validation import needs_slow_preparation
from storage.process.direct_future import DirectFuture
from storage.process.slicing import (
    NEVER_PAUSING_PACE,
    PAUSING_PACE,
    STEPS_BEFORE_FIRST_PAUSE,
    BriefPace,
    Pace,
    WorkTooLong,
    detach,
    start,
    wait,
)
lazy from broker.api.handlers.services import BrokerServices
lazy from broker.replication.interfaces import LeaderAppendResult
lazy from broker.replication.partition import Partition
lazy from storage.log.log import Log

WRITE_TOPIC_ACCESS: Final = RequiredAccess(Operation.WRITE, ResourceType.TOPIC)
BATCHES_WITHOUT_PAUSE_MAX: Final = STEPS_BEFORE_FIRST_PAUSE
"""The most batches of a request that are appended without letting other tasks run."""
_ATTRIBUTES_LOW_BYTE_POSITION: Final = ATTRIBUTES_POSITION + 1
_TIMEOUT_MESSAGE: Final = "the in-sync replicas did not confirm the batch in time"


class Batch:
    """One batch of a request, and its outcome.

    The batch implements `Waiter`: its partition calls `finish` or `fail` once the outcome is known.
    """

    appended: LeaderAppendResult
    error: PartitionProduceResponse | None = None
    _waiter_id: int | None = None
    """The id of the batch's wait in the partition."""
    request: PendingProduce | None = None
    """The batch's request, from the append until the outcome is known."""

    def __init__(self, topic: str | bytes, index: int, records: Buffer | None) -> None:
        """`topic` is a name or an id. `records` is borrowed until the append."""
        self.topic = topic
        self.index = index
        self.records = records

    def wait(self, partition: Partition, appended: LeaderAppendResult, acks: int) -> None:
        """Ask the partition to call back when the appended batch satisfies `acks`."""
        self.appended, self._partition = appended, partition
        end_offset = appended.last_offset + 1
        self._waiter_id = partition.requests.notify(self, acks, end_offset, appended.leader_epoch)

    def wait_after_transactional_append(
        self, partition: Partition, append: asyncio.Future[LeaderAppendResult]
    ) -> None:
        """Continue with `wait` once a transactional batch has been appended, or fail the batch."""
        is_cancelled = append.cancelled()
        error = ProtocolError(ErrorCode.REQUEST_TIMED_OUT) if is_cancelled else append.exception()
        if self.request is None:
            return
        if error is None:
            self.wait(partition, append.result(), self.request.acks)
        elif isinstance(error, ProtocolError):
            self.fail(error)
        else:
            self.fail(ProtocolError(ErrorCode.UNKNOWN_SERVER_ERROR, str(error)))

    def finish(self, result: None) -> None:
        """End the batch's wait, and notify its request."""
        request, self.request = self.request, None
        if request is not None:
            request.on_batch_wait_finished()

    def fail(self, error: ProtocolError) -> None:
        cast(PendingProduce, self.request).note_error(self, error)
        self.finish(None)

    def stop_waiting_for_commit(self) -> None:
        """Stop waiting, so that a partition that cannot commit does not collect waiters."""
        if self.request is not None and self._waiter_id is not None:
            self._partition.requests.forget(self._waiter_id)


class PendingProduce:
    """A Produce request whose rights have been checked. With `acks=0` it has no response.

    A `pace` argument counts work, and lets other tasks run from time to time. It is None in the
    first attempt, which must not pause.
    """

    has_errors = False
    unknown_ids: Container[bytes] = ()
    """The topic ids that were unknown when the rights were checked.

    If such a topic appears later, its right is checked before the append.
    """
    _next_batch_index = 0
    """The index of the first batch that is neither appended nor refused."""
    _pending_count = 1
    """The number of waiting batches, plus one until `when_done` is called."""
    _may_wait_for_disk = True
    _brief_pace: BriefPace | None = None
    """Bounds the checks of all batches together in the first attempt."""
    _new_partitions: NewPartitionWait | None = None

    def __init__(
        self,
        services: BrokerServices,
        session: Session,
        version: int,
        transactional_id: str | None,
        acks: int,
        timeout_ms: int,
        batches: Sequence[Batch],
    ) -> None:
        self._services, self._session, self._version = services, session, version
        self._transactional_id, self.acks, self._timeout_ms = transactional_id, acks, timeout_ms
        self.batches = batches

    # ---- appends

    def try_append_without_waiting(self) -> bool:
        """Append the batches that need no wait, and return whether all are done.

        If not, `append_rest_cooperatively` has to do the rest. With acks=0, an error raises
        CloseConnection.
        """
        if len(self.batches) > BATCHES_WITHOUT_PAUSE_MAX:
            return False
        try:
            self._append_all(None)
        except WorkTooLong:
            return False
        return True

    def append_rest_cooperatively(self) -> Reply[ProduceResponse | None]:
        """Append the remaining batches inside a `Work`, and return the reply."""

        def append_and_reply() -> Reply[ProduceResponse | None]:
            self._append_all(PAUSING_PACE)
            return self.reply(PAUSING_PACE)

        reply = start(append_and_reply)
        if not isinstance(reply, Coroutine):
            return reply
        self._session.busy = asyncio.get_running_loop().create_future()
        return _await_appends(reply, self._session.busy)

    def _append_all(self, pace: Pace | None) -> None:
        """Append the remaining batches in order.

        Without `pace`, raises WorkTooLong at a batch that has to wait, and leaves that batch
        unchanged.
        """
        for batch in self.batches[self._next_batch_index :]:
            if pace is not None:
                pace.step(1)
            try:
                self._append(batch, pace)
            except ProtocolError as error:
                self._refuse_batch(batch, error)
            batch.records = None
            self._next_batch_index += 1
        if not self.acks and self.has_errors:  # the client learns of errors in no other way
            raise CloseConnection(_first_error_message(self.batches))

    def _append(self, batch: Batch, pace: Pace | None) -> None:
        """Append one batch. Unless acks is 0, the request then waits for the batch's outcome."""
        try:
            partition = self._partition(batch)
        except ProtocolError:
            if not may_be_new_partition(self._services, batch.topic, batch.index):
                raise
            partition = self._wait_for_partition(batch, pace)
        records = batch.records
        if not isinstance(records, memoryview) or not records:
            raise ProtocolError(ErrorCode.INVALID_RECORD, "the request contains no record batch")
        if (log := partition.log) is not None and log.directory.writer.is_behind:
            self._wait_for_disk(log, pace)
        prepared = self._validate(partition, batch.topic, records, pace)
        if (
            len(records) > HEADER_SIZE
            and records[_ATTRIBUTES_LOW_BYTE_POSITION] & TRANSACTIONAL_BIT
        ):
            appended = self._append_to_transaction(partition, records, prepared)
        else:
            appended = partition.append(records, acks=self.acks, prepared=prepared)
        if len(self.batches) == 1 and pace is None and log is not None:
            log.directory.writer.write_now_if_single_append()
        if self.acks:
            batch.request = self
            self._pending_count += 1
            if isinstance(appended, asyncio.Future):
                appended.add_done_callback(
                    partial(batch.wait_after_transactional_append, partition)
                )
            else:
                batch.wait(partition, appended, self.acks)

    def _partition(self, batch: Batch) -> Partition:
        if isinstance(batch.topic, str):
            return self._services.replicas.partition(batch.topic, batch.index)
        topic = self._services.metadata.state.topics.get(batch.topic)
        if topic is None:  # the replica of a deleted topic may still be open
            raise ProtocolError(ErrorCode.UNKNOWN_TOPIC_ID)
        if batch.topic in self.unknown_ids:
            PermissionChecker(self._services.authorizer, self._session, WRITE_TOPIC_ACCESS).check(
                topic.name
            )
        return self._services.replicas.partition_by_id(batch.topic, batch.index)

    def _wait_for_partition(self, batch: Batch, pace: Pace | None) -> Partition:
        """Wait for a partition that may be new, and then look it up again."""
        if pace is None:
            raise WorkTooLong from None
        if self._new_partitions is None:
            self._new_partitions = NewPartitionWait(self._services, self._session, self._timeout_ms)
        self._new_partitions.wait_for(batch.topic, batch.index)
        return self._partition(batch)

    def _wait_for_disk(self, log: Log, pace: Pace | None) -> None:
        """Wait until the disk has caught up with its queued writes, at most once for each
        request.
        """
        if pace is None:
            raise WorkTooLong
        if self._may_wait_for_disk:
            self._may_wait_for_disk = False
            wait(log.directory.writer.catch_up())

    def _validate(
        self, partition: Partition, topic: str | bytes, records: memoryview, pace: Pace | None
    ) -> PreparedBatch | None:
        """Check a client's batch against the rules that `Partition.append` does not check."""
        services, log = self._services, partition.log
        if partition.internal or partition.topic == AUDIT_TOPIC:
            raise ProtocolError(
                ErrorCode.INVALID_TOPIC_EXCEPTION,
                "this topic is internal; only the brokers write to it",
            )
        if services.metadata.state.mirrored_topics:
            services.metadata.state.check_not_mirrored(partition.topic_id)
        prepared = None
        if log is not None and partition.is_leader:
            prepared = self._decode_and_validate_records(partition, log, records, pace)
        # A batch must not overtake an earlier batch of its producer that was refused.
        if services.refused_batches.refusals:
            services.refused_batches.check(topic, partition, records, services.clock.now_ms())
        # The broker limits how many producers it keeps state for.
        if (limit := services.producer_limit) is not None and limit.is_full:
            limit.check(partition, records)
        return prepared

    def _decode_and_validate_records(
        self, partition: Partition, log: Log, records: memoryview, pace: Pace | None
    ) -> PreparedBatch:
        """Decompress the records, and validate them."""
        timestamp_ms = self._services.clock.timestamp_ms()
        if pace is None and needs_slow_preparation(records, log.config, timestamp_ms):
            raise WorkTooLong
        self._brief_pace = self._brief_pace or BriefPace()
        prepared = prepare(records, log.config, timestamp_ms, pace or self._brief_pace)
        if not log.config.schema_rules:
            return prepared
        if self._services.schemas is None:  # the node is still starting
            raise ProtocolError(ErrorCode.NOT_LEADER_OR_FOLLOWER)
        validator, topic = self._services.schemas().validator, partition.topic
        if pace is None and validator.accepts_on_fast_path(topic, records, log.config):
            return prepared
        prepared = validator.prepare(topic, records, prepared, log.config, timestamp_ms, pace)
        if isinstance(prepared.outcome, RecordsRefused):
            client = client_log_label(
                self._session.client_id, self._session.host, self._session.port
            )
            validator.refusals.note(topic, client, str(prepared.outcome.message))
        return prepared

    def _append_to_transaction(
        self, partition: Partition, records: memoryview, prepared: PreparedBatch | None
    ) -> LeaderAppendResult | asyncio.Future[LeaderAppendResult]:
        """Append a transactional batch.

        Returns a future if the batch must wait for its admission.
        """
        if self._transactional_id is None:
            message = "a transactional batch needs a transactional id"
            raise ProtocolError(ErrorCode.INVALID_TXN_STATE, message)
        try:
            header = read_header(records)
        except DecodeError as error:
            raise ProtocolError(ErrorCode.CORRUPT_MESSAGE, str(error)) from error
        origin = BatchProducerInfo(
            self._transactional_id,
            header.producer_id,
            header.producer_epoch,
            is_implicit=self._version >= 12,
            is_abortable=self._version >= 11,
        )
        admissions = self._services.admissions
        return admissions.append(partition, records, origin, header.base_sequence, prepared)

    def _refuse_batch(self, batch: Batch, error: ProtocolError) -> None:
        """Fail a batch that was not appended, and remember it so that later batches cannot overtake
        it.
        """
        self.note_error(batch, error)
        refused, now_ms = self._services.refused_batches, self._services.clock.now_ms()
        refused.note(batch.topic, batch.index, batch.records, error.code, now_ms)

    def note_error(self, batch: Batch, error: ProtocolError) -> None:
        """Store the error as the batch's result, and count it in the metrics."""
        self.has_errors = True
        self._services.errors.note(ApiKey.PRODUCE, error.code, (batch.topic, batch.index))
        self._session.errors += 1
        batch.error = error_result(batch.index, error.code, error.message, self._version)
        if self._version >= 8 and isinstance(error, RecordsRefused):
            errors = [
                BatchIndexAndErrorMessage(*record_error) for record_error in error.record_errors
            ]
            batch.error.record_errors = errors

    # ---- the wait

    def when_done(self, on_done: Callable[[PendingProduce], None]) -> None:
        """Call `on_done` as soon as no batch waits.

        The call happens at once, or later while a replica is in the middle of applying a change of
        its state.
        """
        self._on_done = on_done
        if self._pending_count > 1:
            self._services.deadlines.add(self, self._timeout_ms)
        self.on_batch_wait_finished()

    def on_batch_wait_finished(self) -> None:
        """Count one finished wait. After the last one, call the callback of `when_done`."""
        self._pending_count -= 1
        if not self._pending_count:
            self._services.deadlines.discard(self, self._timeout_ms)
            self._on_done(self)

    def expire(self) -> None:
        """Fail the batches that still wait, because the request's time-out has expired."""
        detach(self._time_out)

    def _time_out(self) -> None:
        for batch in self.batches:
            PAUSING_PACE.step(1)
            if batch.request is not None:
                batch.stop_waiting_for_commit()
                batch.fail(ProtocolError(ErrorCode.REQUEST_TIMED_OUT, _TIMEOUT_MESSAGE))

    def cancel(self) -> None:
        """Stop waiting, since nobody reads the response. `on_done` is not called."""
        self._services.deadlines.discard(self, self._timeout_ms)
        for batch in self.batches:
            batch.stop_waiting_for_commit()
            batch.request = None

    # ---- the response

    def reply(self, pace: Pace = NEVER_PAUSING_PACE) -> Reply[ProduceResponse | None]:
        """Return the response or its future. Call this after the appends."""
        if not self.acks:
            return None
        if self._pending_count == 1:
            return self.response(pace)
        # A `DirectFuture` can notify the connection at once, without a further loop iteration.
        future: DirectFuture[ProduceResponse] = DirectFuture(loop=asyncio.get_running_loop())
        future.on_done = None
        self.when_done(partial(_respond, future))
        return future

    def response(self, pace: Pace = NEVER_PAUSING_PACE) -> ProduceResponse:
        response, topic = ProduceResponse(), None
        endpoints: dict[int, NodeEndpoint] = {}
        for batch in self.batches:
            pace.step(1)
            if batch.topic != topic:
                topic = batch.topic
                response.responses.append(_topic_response(topic))
            result = batch.error or _result(batch.index, batch.appended)
            if result.error_code == ErrorCode.NOT_LEADER_OR_FOLLOWER and self._version >= 10:
                self._add_leader_hint(batch.topic, result, endpoints)
            response.responses[-1].partition_responses.append(result)
        response.node_endpoints = [*endpoints.values()]
        return response

    def _add_leader_hint(
        self,
        topic: str | bytes,
        result: PartitionProduceResponse,
        endpoints: dict[int, NodeEndpoint],
    ) -> None:
        state = self._services.metadata.state
        hint = leader_hint(state, self._session.listener_name, topic, result.index)
        if hint is None or hint.leader_id == self._services.node_id:
            return  # a hint that names this broker would keep the client from asking for metadata
        result.current_leader = LeaderIdAndEpoch(hint.leader_id, hint.leader_epoch)
        if hint.endpoint is not None:
            endpoints[hint.leader_id] = NodeEndpoint(
                hint.leader_id, hint.endpoint.host, hint.endpoint.port, hint.rack
            )


async def _await_appends(
    appending: Coroutine[Any, Any, Reply[ProduceResponse | None]], busy: asyncio.Future[None]
) -> ProduceResponse | None:
    """Finish the paused appends, then resolve `busy` so that the connection serves its next
    request.
    """
    try:
        reply = await appending
    finally:
        busy.set_result(None)
    return await reply if isinstance(reply, Awaitable) else reply


def _respond(future: DirectFuture[ProduceResponse], request: PendingProduce) -> None:
    """Complete `future` with the response.

    The caller may be a replica that is applying a change of its state, and must not pause. A large
    response is therefore created in a later callback.
    """
    if len(request.batches) <= BATCHES_WITHOUT_PAUSE_MAX:
        future.finish(request.response())
    else:
        future.get_loop().call_soon(detach, lambda: future.finish(request.response(PAUSING_PACE)))


def _topic_response(topic: str | bytes) -> TopicProduceResponse:
    if isinstance(topic, str):
        return TopicProduceResponse(name=topic)
    return TopicProduceResponse(topic_id=topic)


def _result(index: int, appended: LeaderAppendResult) -> PartitionProduceResponse:
    return PartitionProduceResponse(
        index,
        base_offset=appended.base_offset,
        log_append_time_ms=appended.log_append_time_ms,
        log_start_offset=appended.log_start_offset,
    )


def error_result(
    index: int, code: ErrorCode, message: str | None, version: int
) -> PartitionProduceResponse:
    return PartitionProduceResponse(
        index,
        int(code),
        base_offset=-1,
        log_append_time_ms=-1,
        log_start_offset=-1,
        error_message=message if version >= 8 else None,
    )


def _first_error_message(batches: Sequence[Batch]) -> str:
    topic, error = next((batch.topic, batch.error) for batch in batches if batch.error is not None)
    name = topic if isinstance(topic, str) else topic.hex()
    return f"Produce with acks=0 to {name}-{error.index}: {ErrorCode(error.error_code).name}"
