"""ListOffsets (key 2), versions 0–11.

    0   a list of offsets, here with one entry; from version 1 on, one offset and its timestamp
    2   isolation level
    4   leader epochs
    5   OFFSET_NOT_AVAILABLE (KIP-207)

Special timestamps, with the first version that supports them:

    -1  latest: the high watermark, or the last stable offset under read_committed
    -2  earliest: the log start
    -3  the record with the largest timestamp (7, KIP-734)
    -4  earliest on local disk (8, KIP-405)
    -5  the last offset in the archive (9, KIP-1005), or -1 if there is none
    -6  the first offset that is not in the archive (11, KIP-1023)

The *archive* is the remote storage of tiered topics. For other topics, the timestamps -5 and -6
return the offset -1. A search by timestamp covers both the local log and the archive. If it needs
the archive, and the archive is slow or fails, the error is REPLICA_NOT_AVAILABLE.

For any other timestamp, the response has the first record at or after it. If there is none, the
offset is -1.

Only the leader responds, unless the replica id is -2. `kafka-replica-verification` sends that id to
ask any replica about its own log, and "latest" is then the log end offset.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import Final

from broker.api.handlers.spec import HandlerSpec, Reply, RequestContext
from broker.api.security.access import Operation, RequiredAccess, ResourceType
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.protocol.api import ApiKey
from ottla.protocol.messages.list_offsets_request import ListOffsetsPartition, ListOffsetsRequest
from ottla.protocol.messages.list_offsets_response import (
    ListOffsetsPartitionResponse,
    ListOffsetsResponse,
    ListOffsetsTopicResponse,
)
from storage.lookups import run_lookup_or_pause
from storage.process.slicing import paced, pause, start
lazy from broker.api.handlers.services import BrokerServices
lazy from broker.replication.interfaces import ReadableLog
lazy from broker.replication.partition import Partition

_WORK_STEPS_PER_SEARCH: Final = 32
"""How many steps of work a search by timestamp counts as for `pause`, which lets other tasks run.
"""
_DEBUGGING_REPLICA_ID: Final = -2
_LATEST_TIMESTAMP: Final = -1
_EARLIEST_TIMESTAMP: Final = -2
_MAX_TIMESTAMP: Final = -3
_EARLIEST_LOCAL_TIMESTAMP: Final = -4
_LATEST_TIERED_TIMESTAMP: Final = -5
_EARLIEST_PENDING_UPLOAD_TIMESTAMP: Final = -6
_FIRST_VERSION_BY_TIMESTAMP: Final = {
    _MAX_TIMESTAMP: 7,
    _EARLIEST_LOCAL_TIMESTAMP: 8,
    _LATEST_TIERED_TIMESTAMP: 9,
    _EARLIEST_PENDING_UPLOAD_TIMESTAMP: 11,
}


def handle(
    services: BrokerServices, context: RequestContext, request: ListOffsetsRequest
) -> Reply[ListOffsetsResponse]:
    result = partial(_partition_result, services, context.api_version, request)
    # Run in slices, between which other tasks run. A search may have to wait for a read.
    return start(partial(_response, request, result))


def _response(
    request: ListOffsetsRequest,
    result: Callable[[str, ListOffsetsPartition], ListOffsetsPartitionResponse],
) -> ListOffsetsResponse:
    return ListOffsetsResponse(
        topics=[
            ListOffsetsTopicResponse(
                topic.name, [result(topic.name, p) for p in paced(topic.partitions)]
            )
            for topic in request.topics
        ]
    )


def _partition_result(
    services: BrokerServices,
    version: int,
    request: ListOffsetsRequest,
    topic: str,
    requested: ListOffsetsPartition,
) -> ListOffsetsPartitionResponse:
    result = ListOffsetsPartitionResponse(partition_index=requested.partition_index)
    attempt_end_offsets: list[int] = []
    is_debugging = request.replica_id == _DEBUGGING_REPLICA_ID

    def look_up() -> tuple[int, int, int]:
        partition = services.replicas.partition(topic, requested.partition_index)
        partition.serving.check_leader(requested.current_leader_epoch, may_follow=is_debugging)
        if is_debugging and requested.timestamp == _LATEST_TIMESTAMP:
            return -1, partition.log_end_offset, partition.leader_epoch
        return _find_offset(
            partition, requested, request.isolation_level == 1, version, attempt_end_offsets
        )

    if requested.timestamp >= 0 or requested.timestamp == _MAX_TIMESTAMP:
        pause(_WORK_STEPS_PER_SEARCH)
    try:
        # If the look-up has to wait, this pauses and then calls it again.
        timestamp, offset, leader_epoch = run_lookup_or_pause(look_up)
    except ProtocolError as error:
        result.error_code = int(error.code)
        services.errors.on_error(ApiKey.LIST_OFFSETS, error.code, (topic, result.partition_index))
        return result
    if version == 0:
        result.old_style_offsets = [offset] if offset >= 0 else []
    else:
        result.timestamp, result.offset = timestamp, offset
        result.leader_epoch = leader_epoch if version >= 4 else -1
    return result


def fail(
    request: ListOffsetsRequest, version: int, code: ErrorCode, message: str | None
) -> ListOffsetsResponse:
    """Return a response with the same error for every partition."""
    return _response(
        request, lambda _, p: ListOffsetsPartitionResponse(p.partition_index, int(code))
    )


def _find_offset(
    partition: Partition,
    requested: ListOffsetsPartition,
    committed_only: bool,
    version: int,
    attempt_end_offsets: list[int],
) -> tuple[int, int, int]:
    """Return the timestamp, offset and leader epoch. Each is -1 if there is none.

    A search that has to wait is interrupted, and this function is called again.
    `attempt_end_offsets` collects the end offset of each attempt, and the search uses the lowest.
    With a new end offset for each attempt, the search would restart for ever in a partition that
    grows.
    """
    timestamp = requested.timestamp
    # `tiered` is the log together with its part in the archive, or None for other topics.
    log, tiered = partition.consumer_view.readable_log, partition.consumer_view.tiered_log
    if timestamp == _EARLIEST_TIMESTAMP:
        if tiered is not None:
            tiered.check_start_offset_known()
        return _offset_result(log, partition.consumer_view.start_offset)
    if timestamp == _EARLIEST_LOCAL_TIMESTAMP and version >= _FIRST_VERSION_BY_TIMESTAMP[timestamp]:
        return _offset_result(
            log, max(partition.consumer_view.start_offset, partition.log_start_offset)
        )
    if (
        timestamp >= 0
        or timestamp == _LATEST_TIMESTAMP
        or version >= _FIRST_VERSION_BY_TIMESTAMP.get(timestamp, 128)
    ):
        _check_high_watermark_is_known(partition, version)
    end_offset = (
        partition.consumer_view.last_stable_offset if committed_only else partition.high_watermark
    )
    if timestamp == _LATEST_TIMESTAMP:
        return -1, end_offset, partition.leader_epoch
    if (
        timestamp in (_LATEST_TIERED_TIMESTAMP, _EARLIEST_PENDING_UPLOAD_TIMESTAMP)
        and version >= _FIRST_VERSION_BY_TIMESTAMP[timestamp]
    ):
        archived_end = None if tiered is None else tiered.archived_end_offset()
        if timestamp == _LATEST_TIERED_TIMESTAMP or tiered is None:
            return (-1, -1, -1) if archived_end is None else _offset_result(log, archived_end - 1)
        return _offset_result(log, archived_end or log.log_start_offset)
    attempt_end_offsets.append(end_offset)
    end_offset = min(attempt_end_offsets)
    if timestamp == _MAX_TIMESTAMP and version >= _FIRST_VERSION_BY_TIMESTAMP[timestamp]:
        search_result = log.max_timestamp_offset(end_offset)
    elif timestamp >= 0:
        search_result = log.offset_for_timestamp(timestamp, end_offset)
    else:
        raise ProtocolError(
            ErrorCode.UNSUPPORTED_VERSION, f"the special timestamp {timestamp} is unknown"
        )
    return search_result if search_result is not None else (-1, -1, -1)


def _check_high_watermark_is_known(partition: Partition, version: int) -> None:
    # A new leader learns the true high watermark only with the first commit of its own epoch. Until
    # then, its value may be below the offset that a consumer has already reached (KIP-207).
    if partition.is_leader and partition.high_watermark < partition.epoch_start_offset:
        raise ProtocolError(
            ErrorCode.OFFSET_NOT_AVAILABLE if version >= 5 else ErrorCode.LEADER_NOT_AVAILABLE
        )


def _offset_result(log: ReadableLog, offset: int) -> tuple[int, int, int]:
    """Return the result for `offset`. Its leader epoch is -1 if there is no such record."""
    leader_epoch = log.epochs.epoch_at(offset)
    return -1, offset, -1 if leader_epoch is None else leader_epoch


HANDLER = HandlerSpec(
    ApiKey.LIST_OFFSETS,
    0,
    11,
    handle,
    fail,
    access=(RequiredAccess(Operation.DESCRIBE, ResourceType.TOPIC),),
)
