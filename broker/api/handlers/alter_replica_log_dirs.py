"""AlterReplicaLogDirs (key 34), versions 1–2: move replicas to other log directories (KIP-113).

The response is sent as soon as the moves are stored. A move to the replica's present directory is a
cancellation. DescribeLogDirs reports the progress.

If the broker does not have the replica, the error is REPLICA_NOT_AVAILABLE, or
UNKNOWN_TOPIC_OR_PARTITION if no broker has one. In both cases the broker remembers the directory,
and creates the replica there if the partition is assigned to it later. This is how a reassignment
between brokers chooses directories.
"""

from __future__ import annotations

from collections.abc import Callable

from broker.api.handlers.spec import HandlerSpec, RequestContext
from broker.api.security.access import Operation, RequiredAccess, ResourceType
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.protocol.api import ApiKey
from ottla.protocol.messages.alter_replica_log_dirs_request import AlterReplicaLogDirsRequest
from ottla.protocol.messages.alter_replica_log_dirs_response import (
    AlterReplicaLogDirPartitionResult,
    AlterReplicaLogDirsResponse,
    AlterReplicaLogDirTopicResult,
)
from storage.process.slicing import paced
lazy from broker.api.handlers.services import BrokerServices
lazy from broker.replication.logs.replica_logs import PartitionKey
lazy from storage.directories.directory import LogDirectory


async def handle(
    services: BrokerServices, context: RequestContext, request: AlterReplicaLogDirsRequest
) -> AlterReplicaLogDirsResponse:
    moves = services.replicas.log_moves
    # The accepted moves. Each is confirmed below, after it has been stored.
    accepted: dict[tuple[str, int], tuple[PartitionKey, LogDirectory | None]] = {}

    def request_move(topic: str, index: int, path: str) -> ErrorCode:
        """Request the move of one replica to the directory `path`, and return its error code."""
        replica = services.replicas.maybe_partition(topic, index)
        key = None if replica is None else (replica.topic_id, index)
        try:
            target = moves.request(topic, index, key, path)
        except ProtocolError as error:
            code = error.code
            if code is ErrorCode.REPLICA_NOT_AVAILABLE and not _partition_exists(
                services, topic, index
            ):
                code = ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
            services.errors.note(ApiKey.ALTER_REPLICA_LOG_DIRS, code)
            return code
        if key is not None:
            accepted[topic, index] = (key, target)
        return ErrorCode.NONE

    response = _response(request, request_move)
    if accepted:
        await moves.save()
        for result in paced(response.results):
            for partition in paced(result.partitions):
                change = accepted.get((result.topic_name, partition.partition_index))
                if change is not None and not partition.error_code and not moves.confirm(*change):
                    partition.error_code = int(ErrorCode.KAFKA_STORAGE_ERROR)
                    services.errors.note(
                        ApiKey.ALTER_REPLICA_LOG_DIRS, ErrorCode.KAFKA_STORAGE_ERROR
                    )
    return response


def _partition_exists(services: BrokerServices, topic: str, index: int) -> bool:
    topic_metadata = services.metadata.state.topic_named(topic)
    return topic_metadata is not None and 0 <= index < len(topic_metadata.partitions)


def fail(
    request: AlterReplicaLogDirsRequest, version: int, code: ErrorCode, message: str | None
) -> AlterReplicaLogDirsResponse:
    """Return a response with the same error for every partition."""
    return _response(request, lambda topic, index, path: code)


def _response(
    request: AlterReplicaLogDirsRequest, code_of: Callable[[str, int, str], ErrorCode]
) -> AlterReplicaLogDirsResponse:
    results: dict[str, AlterReplicaLogDirTopicResult] = {}
    for directory in request.dirs:
        for topic in directory.topics:
            result = results.setdefault(topic.name, AlterReplicaLogDirTopicResult(topic.name))
            for index in paced(topic.partitions):
                code = code_of(topic.name, index, directory.path)
                result.partitions.append(AlterReplicaLogDirPartitionResult(index, int(code)))
    return AlterReplicaLogDirsResponse(results=[*results.values()])


HANDLER = HandlerSpec(
    ApiKey.ALTER_REPLICA_LOG_DIRS,
    1,
    2,
    handle,
    fail,
    access=(RequiredAccess(Operation.ALTER, ResourceType.CLUSTER),),
)
