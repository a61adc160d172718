"""DescribeLogDirs (key 35), versions 1–5: this broker's log directories and the logs in them.

3   an error for the whole request
4   total and usable bytes of the disk (KIP-827)
5   cordoned directories (KIP-1066)

Each accepted move (AlterReplicaLogDirs) is reported as a future log in its target directory, even
if the copying has not begun. This matters because Kafka's reassignment tool cancels only the moves
that this response lists. As in Kafka, only a future log has an offset lag.
"""

from __future__ import annotations

import asyncio
import contextlib

from broker.api.handlers.spec import HandlerSpec, RequestContext
from broker.api.security.access import Operation, RequiredAccess, ResourceType
from ottla.core.errors import ErrorCode
from ottla.protocol.api import ApiKey
from ottla.protocol.messages.describe_log_dirs_request import DescribeLogDirsRequest
from ottla.protocol.messages.describe_log_dirs_response import (
    DescribeLogDirsPartition,
    DescribeLogDirsResponse,
    DescribeLogDirsResult,
    DescribeLogDirsTopic,
)
from storage.process.slicing import paced
lazy from broker.api.handlers.services import BrokerServices
lazy from storage.directories.directory import LogDirectory
lazy from storage.manager.manager import LogManager
lazy from storage.manager.pending_moves import PendingMove


async def handle(
    services: BrokerServices, context: RequestContext, request: DescribeLogDirsRequest
) -> DescribeLogDirsResponse:
    logs = services.replicas.log_manager
    results = [
        DescribeLogDirsResult(
            int(ErrorCode.KAFKA_STORAGE_ERROR if directory.offline else ErrorCode.NONE),
            directory.path,
            _topics_in_directory(services, request, directory),
            is_cordoned=directory.is_cordoned,
        )
        for directory in logs.directories
    ]
    if context.api_version >= 4:
        for result, directory in zip(results, logs.directories, strict=True):
            with contextlib.suppress(OSError):  # the disk's size is then reported as unknown
                result.total_bytes, result.usable_bytes = await asyncio.to_thread(
                    logs.disk_space, directory
                )
    return DescribeLogDirsResponse(results=results)


def _topics_in_directory(
    services: BrokerServices, request: DescribeLogDirsRequest, directory: LogDirectory
) -> list[DescribeLogDirsTopic]:
    if directory.offline:
        return []
    requested_indexes: dict[str, set[int]] = {}
    for topic in paced(request.topics or ()):
        requested_indexes.setdefault(topic.topic, set()).update(topic.partitions)

    def is_wanted(topic: str, index: int) -> bool:
        return request.topics is None or index in requested_indexes.get(topic, ())

    topics_by_name: dict[str, DescribeLogDirsTopic] = {}
    logs = services.replicas.log_manager
    for log in paced([*logs.logs()]):
        if log.directory is directory and is_wanted(log.topic, log.partition):
            topics_by_name.setdefault(log.topic, DescribeLogDirsTopic(log.topic)).partitions.append(
                DescribeLogDirsPartition(log.partition, log.size_bytes)
            )
    for move in paced(logs.moving.pending.all()):
        if move.target is directory and is_wanted(move.topic, move.partition):
            future_log = _future_log(logs, move)
            topics_by_name.setdefault(
                move.topic, DescribeLogDirsTopic(move.topic)
            ).partitions.append(future_log)
    return [*topics_by_name.values()]


def _future_log(logs: LogManager, move: PendingMove) -> DescribeLogDirsPartition:
    """Describe the copy that a move creates.

    Before the copying begins, it is empty and lags by the whole log.
    """
    log, copy = logs.get_log(*move.key), logs.moving.copies.get(move.key)
    size_bytes, lag = 0, 0 if log is None else log.log_end_offset - log.log_start_offset
    if log is not None and copy is not None and copy.directory is move.target:
        size_bytes, lag = copy.size_bytes, max(log.log_end_offset - copy.log_end_offset, 0)
    return DescribeLogDirsPartition(move.partition, size_bytes, lag, is_future_key=True)


HANDLER = HandlerSpec(
    ApiKey.DESCRIBE_LOG_DIRS,
    1,
    5,
    handle,
    access=(
        RequiredAccess(
            Operation.DESCRIBE,
            ResourceType.CLUSTER,
            note="Versions 1 and 2 return an empty list without an error.",
        ),
    ),
    always_runs_in_time_slices=True,
)
