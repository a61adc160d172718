"""AlterReplicaLogDirs (key 34), versions 1–2: move replicas to other log directories (KIP-113).

The response is sent as soon as the broker knows whether the move can begin. DescribeLogDirs reports
the progress of a copy. If the broker does not have the replica, the error is REPLICA_NOT_AVAILABLE.
The broker remembers the directory, and creates the replica there if it gets one later. This is how
a reassignment between brokers chooses directories.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from broker.api.handlers.spec import HandlerSpec, RequestContext
from broker.api.security.access import Access, Operation, ResourceType
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.core.slicing import paced
from ottla.protocol.api import ApiKey
from ottla.protocol.messages.alter_replica_log_dirs_request import AlterReplicaLogDirsRequest
from ottla.protocol.messages.alter_replica_log_dirs_response import (
    AlterReplicaLogDirPartitionResult,
    AlterReplicaLogDirsResponse,
    AlterReplicaLogDirTopicResult,
)

if TYPE_CHECKING:
    from broker.api.handlers.services import BrokerServices


def handle(
    services: BrokerServices, context: RequestContext, request: AlterReplicaLogDirsRequest
) -> AlterReplicaLogDirsResponse:
    results: dict[str, list[AlterReplicaLogDirPartitionResult]] = {}
    for directory in paced(request.dirs):
        for topic in paced(directory.topics):
            results.setdefault(topic.name, []).extend(
                AlterReplicaLogDirPartitionResult(
                    index, int(_move(services, topic.name, index, directory.path))
                )
                for index in paced(topic.partitions)
            )
    return _response(results)


def _move(services: BrokerServices, topic: str, index: int, path: str) -> ErrorCode:
    found = services.replicas.maybe_partition(topic, index)
    key = None if found is None else (found.topic_id, index)
    try:
        services.replicas.log_moves.request(topic, index, key, path)
    except ProtocolError as error:
        services.errors.note(ApiKey.ALTER_REPLICA_LOG_DIRS, error.code)
        return error.code
    return ErrorCode.NONE


def fail(
    request: AlterReplicaLogDirsRequest, version: int, code: ErrorCode, message: str | None
) -> AlterReplicaLogDirsResponse:
    """The same error for every partition."""
    results: dict[str, list[AlterReplicaLogDirPartitionResult]] = {}
    for directory in paced(request.dirs):
        for topic in paced(directory.topics):
            results.setdefault(topic.name, []).extend(
                AlterReplicaLogDirPartitionResult(index, int(code))
                for index in paced(topic.partitions)
            )
    return _response(results)


def _response(
    results: dict[str, list[AlterReplicaLogDirPartitionResult]],
) -> AlterReplicaLogDirsResponse:
    return AlterReplicaLogDirsResponse(
        results=[
            AlterReplicaLogDirTopicResult(name, found) for name, found in paced(results.items())
        ]
    )


HANDLER = HandlerSpec(
    ApiKey.ALTER_REPLICA_LOG_DIRS,
    1,
    2,
    handle,
    fail,
    access=(Access(Operation.ALTER, ResourceType.CLUSTER),),
)
