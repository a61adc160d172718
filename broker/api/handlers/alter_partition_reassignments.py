"""AlterPartitionReassignments (key 45), versions 0–1: move partitions to other brokers (KIP-455).

If the replicas of a partition are null, its current reassignment is cancelled. The response means
that the reassignment has begun. ListPartitionReassignments reports whether it still runs.

1   AllowReplicationFactorChange (KIP-860)
"""

from __future__ import annotations

from broker.api.handlers.spec import HandlerSpec, RequestContext
from broker.api.security.access import Operation, RequiredAccess, ResourceType
from broker.control.commands import await_controller, clamp_client_timeout_ms
from broker.control.requests import PartitionResult
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.protocol.api import ApiKey
from ottla.protocol.messages.alter_partition_reassignments_request import (
    AlterPartitionReassignmentsRequest,
)
from ottla.protocol.messages.alter_partition_reassignments_response import (
    AlterPartitionReassignmentsResponse,
    ReassignablePartitionResponse,
    ReassignableTopicResponse,
)
from storage.process.slicing import paced
lazy from broker.api.handlers.services import BrokerServices


async def handle(
    services: BrokerServices, context: RequestContext, request: AlterPartitionReassignmentsRequest
) -> AlterPartitionReassignmentsResponse:
    targets: dict[tuple[str, int], list[int] | None] = {}
    results: list[PartitionResult] = []
    for topic in request.topics:
        for partition in paced(topic.partitions):
            name = (topic.name, partition.partition_index)
            if name in targets:
                message = "the request names the partition twice"
                results.append(PartitionResult(*name, ErrorCode.INVALID_REQUEST, message))
            else:
                targets[name] = partition.replicas
    if targets:
        timeout_ms = clamp_client_timeout_ms(request.timeout_ms)
        try:
            results += await await_controller(
                services.controller.partitions.reassign(
                    targets,
                    replication_factor_may_change=request.allow_replication_factor_change,
                    timeout_ms=timeout_ms,
                ),
                timeout_ms,
            )
        except ProtocolError as error:
            return _response(request, int(error.code), error.message, results)
    return _response(request, code=0, message=None, results=results)


def _response(
    request: AlterPartitionReassignmentsRequest,
    code: int,
    message: str | None,
    results: list[PartitionResult],
) -> AlterPartitionReassignmentsResponse:
    by_topic: dict[str, ReassignableTopicResponse] = {}
    for result in paced(results):
        topic = by_topic.setdefault(result.topic, ReassignableTopicResponse(result.topic))
        topic.partitions.append(
            ReassignablePartitionResponse(result.index, int(result.code), result.message)
        )
    return AlterPartitionReassignmentsResponse(
        allow_replication_factor_change=request.allow_replication_factor_change,
        error_code=code,
        error_message=message,
        responses=[*by_topic.values()],
    )


HANDLER = HandlerSpec(
    ApiKey.ALTER_PARTITION_REASSIGNMENTS,
    0,
    1,
    handle,
    access=(RequiredAccess(Operation.ALTER, ResourceType.CLUSTER),),
)
