"""Serves reads and conditional appends on the leader of the schemas topic's only partition.

A writer is any broker that changes the schema registry. It reads the log to its end, chooses the
next schema id, and asks to append on the condition that the log end offset is unchanged. The leader
checks the condition and appends without an await in between. If two writers chose the same id, only
the first append succeeds, so the registry need not elect a single writer. The writer that lost this
race gets a *turn*: an append is briefly reserved for its retry.

Responses contain only committed records. Otherwise a client could receive a schema id that a
failover then discards.

A *position* is a log id and an offset. The *log id* identifies the log to which the offset refers
(`SchemasTopicLeader._log_id`).
"""

from __future__ import annotations

import asyncio
import contextlib
import struct
from collections.abc import Awaitable, Callable, Sequence
from typing import Final

from broker.generated.gateway_pb2 import SchemaRecord, SchemasRequest, SchemasResponse
from ottla.core.errors import DecodeError, ErrorCode, ProtocolError
from ottla.record.batch import iter_headers, iter_records
from ottla.record.build import build_batch
lazy from broker.replication.partition import Partition
lazy from ottla.core.clock import Clock
lazy from ottla.core.identifiers import Uuid
lazy from storage.segments.slices import LogSlice
lazy from storage.segments.transaction_index import AbortedTransaction

READ_RESPONSE_TARGET_BYTES: Final = 256 * 1024
"""A response ends with the batch that reaches this size."""
WRITER_RETRY_PRIORITY_SECONDS: Final = 0.2
"""How long other writers wait for the retry of a broker whose conditional append failed."""
LOG_ID_PERIOD_MS_MIN: Final = 60_000
_ACKS_ALL: Final = -1
_LOG_ID_PREFIX_BYTES: Final = 16

CheckNoOtherRegistry = Callable[[bool], Awaitable[None]]
"""A function that raises if another schema registry, such as Confluent's, is running.

Its argument is true if the log's last record was not appended by this leader.
"""


class SchemasTopicLeader:
    """Serves reads and conditional appends on the leader of the schemas topic.

    Its methods raise the partition's ProtocolError. They have no time-out, so the caller must apply
    one.
    """

    def __init__(self, clock: Clock, check_alone: CheckNoOtherRegistry) -> None:
        self._clock = clock
        self._check_no_other_registry = check_alone
        self._last_append: tuple[bytes, int] | None = None
        """The log id of this leader's last append, and the log end offset after that append."""
        self._waiting_writers: dict[int, asyncio.Event] = {}
        """The brokers whose conditional append failed, by id, in the order in which they may retry.

        Without this queue, the HTTP process on the leader's own node would win every race.
        """

    async def serve(
        self, topic_id: Uuid, partition: Partition, request: SchemasRequest
    ) -> SchemasResponse:
        """Append the request's records if the log ends at its position, or else read from there."""
        if not partition.is_leader:
            raise ProtocolError(ErrorCode.NOT_LEADER_OR_FOLLOWER)
        leader_epoch = partition.leader_epoch
        log_id = self._log_id(topic_id, partition)
        # A new leader's high watermark may be below what the previous leader acknowledged. Wait
        # until it has caught up, or the response could lack acknowledged schemas.
        await _wait_until_committed(partition, partition.epoch_start_offset, leader_epoch)
        is_appended = False
        if request.records:
            if await self._append(log_id, partition, leader_epoch, request):
                records = [
                    SchemaRecord(offset=offset, key=record.key, value=value_of(record))
                    for offset, record in enumerate(request.records, request.offset)
                ]
                end = records[-1].offset + 1
                return SchemasResponse(
                    log_id=log_id, records=records, next_offset=end, is_appended=True
                )
            await _wait_until_committed(partition, partition.log_end_offset, leader_epoch)
            # The prefix of a log id is the topic id, which a failover does not change.
            if request.is_retry and log_id.startswith(request.log_id[:_LOG_ID_PREFIX_BYTES]):
                is_appended = await _is_already_appended(partition, request)
        if request.only_end:
            return SchemasResponse(
                log_id=log_id, next_offset=partition.consumer_view.last_stable_offset
            )
        response = await _read(partition, request.offset if request.log_id == log_id else 0)
        response.log_id, response.is_appended = log_id, is_appended
        return response

    def _log_id(self, topic_id: Uuid, partition: Partition) -> bytes:
        """Return the id of the log. A reader starts again from the beginning when the id changes.

        The id changes if the topic is replaced, if an election may have truncated the log, and
        before compaction may remove a tombstone that the reader has not read.
        """
        period_ms = max(partition.usable_log.config.delete_retention_ms // 2, LOG_ID_PERIOD_MS_MIN)
        period = self._clock.timestamp_ms() // period_ms
        return topic_id + struct.pack(">iq", partition.leader_epoch, period)

    async def _append(
        self, log_id: bytes, partition: Partition, leader_epoch: int, request: SchemasRequest
    ) -> bool:
        """Append the records and wait for their commit.

        Return False if the writer's position is not the end of the log.
        """

        def is_current() -> bool:
            if not request.log_id:  # the writer found no topic
                return partition.log_end_offset == 0
            return (request.log_id, request.offset) == (log_id, partition.log_end_offset)

        _check_writable(partition)
        if is_current():
            await self._check_no_other_registry(self._last_append != (log_id, request.offset))
            await self._wait_for_writer_turn(request.sender_id)
        if not is_current():
            self._waiting_writers.setdefault(request.sender_id, asyncio.Event())
            return False
        self._end_writer_turn(request.sender_id)
        now_ms = self._clock.timestamp_ms()
        batch = build_batch(
            (record.key, value_of(record), (), now_ms) for record in request.records
        )
        appended = partition.append(
            memoryview(batch), acks=_ACKS_ALL, expected_leader_epoch=leader_epoch
        )
        self._last_append = log_id, appended.last_offset + 1
        await partition.wait_committed(appended.last_offset + 1, leader_epoch)
        return True

    async def _wait_for_writer_turn(self, sender_id: int) -> None:
        """If another writer has the turn, wait briefly for its retry.

        Its turn ends if it does not retry.
        """
        first_writer_id = next(iter(self._waiting_writers), sender_id)
        if first_writer_id != sender_id:
            turn = self._waiting_writers[first_writer_id]
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(WRITER_RETRY_PRIORITY_SECONDS):
                    await turn.wait()
            if not turn.is_set():
                self._end_writer_turn(first_writer_id)

    def _end_writer_turn(self, sender_id: int) -> None:
        if (turn := self._waiting_writers.pop(sender_id, None)) is not None:
            turn.set()


def value_of(record: SchemaRecord) -> bytes | None:
    return record.value if record.HasField("value") else None


def read_only_error(reason: str) -> ProtocolError:
    return ProtocolError(ErrorCode.POLICY_VIOLATION, f"the schema registry only reads: {reason}")


def _check_writable(partition: Partition) -> None:
    """Raise POLICY_VIOLATION if retention would delete schemas, or if a transaction is open in the
    topic.
    """
    config = partition.usable_log.config
    if config.deletes and (config.retention_ms is not None or config.retention_bytes is not None):
        raise read_only_error(
            f"retention would delete the schemas in topic '{partition.topic}'; run 'ottla config "
            f"set cleanup.policy=compact --topic {partition.topic}'"
        )
    if partition.consumer_view.last_stable_offset < partition.high_watermark:
        raise read_only_error(f"a producer has an open transaction in topic '{partition.topic}'")


async def _wait_until_committed(partition: Partition, next_offset: int, leader_epoch: int) -> None:
    if partition.high_watermark < next_offset:
        await partition.wait_committed(next_offset, leader_epoch)
    if not partition.is_leader or partition.leader_epoch != leader_epoch:
        raise ProtocolError(ErrorCode.NOT_LEADER_OR_FOLLOWER)


async def _is_already_appended(partition: Partition, request: SchemasRequest) -> bool:
    """Return whether an earlier attempt, whose response was lost, has appended the records."""
    if request.offset >= partition.consumer_view.last_stable_offset:
        return False
    stored = (await _read(partition, request.offset)).records[: len(request.records)]
    return [(record.offset, record.key, record.value) for record in stored] == [
        (offset, record.key, record.value)
        for offset, record in enumerate(request.records, request.offset)
    ]


async def _read(partition: Partition, offset: int) -> SchemasResponse:
    """Return the committed records from `offset` on, up to about READ_RESPONSE_TARGET_BYTES."""
    offset, end = (
        max(offset, partition.consumer_view.start_offset),
        partition.consumer_view.last_stable_offset,
    )
    log_slice = None
    if offset < end:
        log_slice = partition.read(
            offset, READ_RESPONSE_TARGET_BYTES, committed_only=True, at_least_one=True
        )
    if log_slice is None:
        return SchemasResponse(next_offset=end)
    aborted = partition.consumer_view.aborted_transactions(offset, log_slice.end_offset)
    try:
        response = await asyncio.to_thread(_decode, log_slice, offset, aborted)
    except (OSError, DecodeError) as error:
        reason = f"topic '{partition.topic}' cannot be read at offset {offset}: {error}"
        raise ProtocolError(ErrorCode.KAFKA_STORAGE_ERROR, reason) from error
    response.has_more = response.next_offset < end
    return response


def _decode(
    log_slice: LogSlice, offset: int, aborted: Sequence[AbortedTransaction]
) -> SchemasResponse:
    """Read a slice, and decode its committed records from `offset` on. This blocks on the disk."""
    data = log_slice.read()
    response = SchemasResponse()
    size_bytes = 0
    for position, header in iter_headers(data):
        response.next_offset = header.next_offset
        if header.is_control or any(
            transaction.producer_id == header.producer_id
            and transaction.first_offset <= header.base_offset <= transaction.last_offset
            for transaction in aborted
        ):
            continue
        try:
            for record in iter_records(data, position, header):
                if record.offset >= offset:
                    response.records.add(offset=record.offset, key=record.key, value=record.value)
                    size_bytes += len(record.key or b"") + len(record.value or b"")
        except DecodeError:  # This placeholder has no key, so the reader logs it and skips it.
            response.records.add(offset=header.last_offset, value=b"an invalid batch")
        if size_bytes >= READ_RESPONSE_TARGET_BYTES:
            break
    if response.next_offset <= offset:
        raise DecodeError("the log was truncated while it was read")
    return response
