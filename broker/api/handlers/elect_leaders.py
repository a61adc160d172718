"""ElectLeaders (key 43), versions 0–2: elect preferred leaders, or any live replica (KIP-183).

A request without partitions is for all partitions. The response then omits those that need no
election.

1   unclean elections (KIP-460)
2   compact encoding
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from broker.api.handlers.spec import HandlerSpec, RequestContext
from broker.api.security.access import Operation, RequiredAccess, ResourceType
from broker.control.commands import await_controller, clamp_client_timeout_ms
from broker.control.requests import PartitionResult
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.protocol.api import ApiKey
from ottla.protocol.messages.elect_leaders_request import ElectLeadersRequest
from ottla.protocol.messages.elect_leaders_response import (
    ElectLeadersResponse,
    ReplicaElectionResult,
)
from ottla.protocol.messages.elect_leaders_response import (
    PartitionResult as PartitionResponse,
)
from storage.process.slicing import paced
lazy from broker.api.handlers.services import BrokerServices

PREFERRED: Final = 0
UNCLEAN: Final = 1


async def handle(
    services: BrokerServices, context: RequestContext, request: ElectLeadersRequest
) -> ElectLeadersResponse:
    names = _requested_partitions(request)
    timeout_ms = clamp_client_timeout_ms(request.timeout_ms)
    try:
        if request.election_type not in (PREFERRED, UNCLEAN):
            raise ProtocolError(
                ErrorCode.INVALID_REQUEST,
                f"election type {request.election_type} is neither 0 (preferred) nor 1 (unclean)",
            )
        results = await await_controller(
            services.controller.partitions.elect_leaders(
                names, unclean=request.election_type == UNCLEAN, timeout_ms=timeout_ms
            ),
            timeout_ms,
        )
    except ProtocolError as error:
        return fail(request, context.api_version, error.code, error.message)
    return ElectLeadersResponse(replica_election_results=_results_by_topic(results))


def _requested_partitions(request: ElectLeadersRequest) -> list[tuple[str, int]] | None:
    if request.topic_partitions is None:
        return None
    return [(topic.topic, i) for topic in request.topic_partitions for i in paced(topic.partitions)]


def fail(
    request: ElectLeadersRequest, version: int, code: ErrorCode, message: str | None
) -> ElectLeadersResponse:
    """Return the error for each requested partition, since version 0 has no overall error."""
    results = (
        PartitionResult(topic, i, code, message)
        for topic, i in _requested_partitions(request) or ()
    )
    return ElectLeadersResponse(
        error_code=int(code) if version >= 1 else 0,
        replica_election_results=_results_by_topic(results),
    )


def _results_by_topic(results: Iterable[PartitionResult]) -> list[ReplicaElectionResult]:
    by_topic: dict[str, ReplicaElectionResult] = {}
    for result in paced(results):
        topic = by_topic.setdefault(result.topic, ReplicaElectionResult(result.topic))
        topic.partition_result.append(
            PartitionResponse(result.index, int(result.code), result.message)
        )
    return [*by_topic.values()]


HANDLER = HandlerSpec(
    ApiKey.ELECT_LEADERS,
    0,
    2,
    handle,
    fail,
    access=(RequiredAccess(Operation.ALTER, ResourceType.CLUSTER),),
    always_runs_in_time_slices=True,
)
