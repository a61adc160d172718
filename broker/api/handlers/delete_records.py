"""DeleteRecords (key 21), versions 0–2 (KIP-107): delete a partition's oldest records.

The offset is the first one kept; -1 means the high watermark. The log start moves at once. The
response waits until no live replica has the records any more, not even after a crash. It reports
the low watermark: the lowest log start offset of the live replicas.

`timeout_ms` bounds the wait for other brokers, as in Kafka. Once no other broker is awaited, the
response waits for this broker's own disk, up to `_LOCAL_DISK_WAIT_MS_MAX` beyond the time-out.
Kafka, in contrast, responds before the log start is on disk. After REQUEST_TIMED_OUT, the deletion
still continues.

A tiered topic also has records in the archive, the cluster's remote storage. For such a topic, the
controller first stores the offset as the partition's *floor*, below which the archive serves no
records. Only then are the local records deleted. Otherwise the archive would serve the deleted
records again.
"""

from __future__ import annotations

import asyncio
import contextlib
from dataclasses import dataclass
from typing import Final

from broker.api.handlers.spec import HandlerSpec, Reply, RequestContext
from broker.api.security.access import Operation, RequiredAccess, ResourceType
from broker.control.commands import await_controller, clamp_client_timeout_ms
from broker.replication.leader.record_deletion import (
    delete_before,
    needs_start_offset_in_metadata,
    validate_delete_records,
)
from broker.replication.partition import Partition
from controller.decisions.deletion_commands import check_unprotected
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.protocol.api import ApiKey
from ottla.protocol.messages.delete_records_request import DeleteRecordsRequest
from ottla.protocol.messages.delete_records_response import (
    DeleteRecordsPartitionResult,
    DeleteRecordsResponse,
    DeleteRecordsTopicResult,
)
from storage.process.slicing import paced
lazy from broker.api.handlers.services import BrokerServices
lazy from ottla.core.identifiers import Uuid

_NO_LOW_WATERMARK: Final = -1
_LOCAL_DISK_WAIT_MS_MAX: Final = 5_000


@dataclass(frozen=True, slots=True)
class _RequestedDeletion:
    """A validated deletion that has not begun. `result` is its entry in the response."""

    partition: Partition
    offset: int
    result: DeleteRecordsPartitionResult


@dataclass(frozen=True, slots=True)
class _PendingDeletion:
    """The deletion in one partition of the request.

    `done` completes when no live replica has records below `log_start`.
    """

    done: asyncio.Future[None]
    partition: Partition
    log_start: int
    result: DeleteRecordsPartitionResult

    @property
    def waits_for_own_disk(self) -> bool:
        """Whether the deletion waits only for this broker's disk, and for no other broker."""
        followers_low_watermark = self.partition.machine.low_watermark_of_followers
        return not self.done.done() and followers_low_watermark >= self.log_start


def handle(
    services: BrokerServices, context: RequestContext, request: DeleteRecordsRequest
) -> Reply[DeleteRecordsResponse]:
    waiting: list[_PendingDeletion] = []
    tiered: list[_RequestedDeletion] = []
    topics = []
    for topic in request.topics:
        results = []
        for requested in paced(topic.partitions):
            result = DeleteRecordsPartitionResult(requested.partition_index, _NO_LOW_WATERMARK)
            results.append(result)
            try:
                partition = services.replicas.partition(topic.name, requested.partition_index)
                if partition.internal:
                    raise ProtocolError(ErrorCode.INVALID_TOPIC_EXCEPTION)
                # Refuse topics that are read-only or protected from deletion.
                services.metadata.state.check_not_mirrored(partition.topic_id)
                check_unprotected(services.metadata.state, topic.name)
                deletion = _RequestedDeletion(
                    partition, validate_delete_records(partition, requested.offset), result
                )
                if needs_start_offset_in_metadata(partition):
                    tiered.append(deletion)
                else:
                    waiting.append(_delete_locally(deletion))
            except ProtocolError as error:
                result.error_code = int(error.code)
        topics.append(DeleteRecordsTopicResult(topic.name, results))
    response = DeleteRecordsResponse(topics=topics)
    timeout_ms = clamp_client_timeout_ms(request.timeout_ms)
    if tiered:
        return _delete_tiered(services, response, waiting, tiered, timeout_ms)
    return _await_response(response, waiting, timeout_ms) if waiting else response


def _delete_locally(deletion: _RequestedDeletion) -> _PendingDeletion:
    partition = deletion.partition
    done = delete_before(partition, deletion.offset)
    return _PendingDeletion(done, partition, partition.log_start_offset, deletion.result)


async def _delete_tiered(
    services: BrokerServices,
    response: DeleteRecordsResponse,
    waiting: list[_PendingDeletion],
    tiered: list[_RequestedDeletion],
    timeout_ms: int,
) -> DeleteRecordsResponse:
    """Have the controller store the floors, then delete the local records and await the
    response.
    """
    floors: dict[tuple[Uuid, int], int] = {}
    for deletion in paced(tiered):
        key = (deletion.partition.topic_id, deletion.partition.index)
        floors[key] = max(deletion.offset, floors.get(key, 0))
    controller_timeout_ms = max(timeout_ms, _LOCAL_DISK_WAIT_MS_MAX)
    try:
        await await_controller(
            services.controller.archive.delete_before(floors, controller_timeout_ms),
            controller_timeout_ms,
        )
    except ProtocolError as error:
        for deletion in tiered:
            deletion.result.error_code = int(error.code)
    else:
        for deletion in paced(tiered):
            try:
                waiting.append(_delete_locally(deletion))
            except ProtocolError as error:
                deletion.result.error_code = int(error.code)
    return await _await_response(response, waiting, timeout_ms)


async def _await_response(
    response: DeleteRecordsResponse, waiting: list[_PendingDeletion], timeout_ms: int
) -> DeleteRecordsResponse:
    """Wait for the deletions, and fill in their results in `response`."""
    await _wait_for_deletions(waiting, timeout_ms)
    waiting_for_disk = [deletion for deletion in paced(waiting) if deletion.waits_for_own_disk]
    await _wait_for_deletions(waiting_for_disk, _LOCAL_DISK_WAIT_MS_MAX)
    for deletion in paced(waiting):
        result = deletion.result
        if not deletion.done.done():
            deletion.done.cancel()
            result.error_code = int(ErrorCode.REQUEST_TIMED_OUT)
            continue
        error = deletion.done.exception()
        if isinstance(error, ProtocolError):
            result.error_code = int(error.code)
        elif error is not None:
            raise error
        else:
            result.low_watermark = _low_watermark(deletion.partition)
    return response


def _low_watermark(partition: Partition) -> int:
    with contextlib.suppress(ProtocolError):  # the log has gone offline meanwhile
        if partition.consumer_view.tiered_log is not None:
            return partition.consumer_view.start_offset
    return partition.machine.low_watermark_offset


async def _wait_for_deletions(deletions: list[_PendingDeletion], timeout_ms: int) -> None:
    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(timeout_ms / 1000):
            for deletion in deletions:
                if not deletion.done.done():
                    await asyncio.wait([deletion.done])


def fail(
    request: DeleteRecordsRequest, version: int, code: ErrorCode, message: str | None
) -> DeleteRecordsResponse:
    """Return a response with the same error for every partition."""
    return DeleteRecordsResponse(
        topics=[
            DeleteRecordsTopicResult(
                topic.name,
                [
                    DeleteRecordsPartitionResult(p.partition_index, _NO_LOW_WATERMARK, int(code))
                    for p in paced(topic.partitions)
                ],
            )
            for topic in request.topics
        ]
    )


HANDLER = HandlerSpec(
    ApiKey.DELETE_RECORDS,
    0,
    2,
    handle,
    fail,
    access=(RequiredAccess(Operation.DELETE, ResourceType.TOPIC),),
)
