"""ShareAcknowledge (key 79), versions 1–2: accept, release or reject records (KIP-932).

    2   renewal of locks (KIP-1222)

The response waits until the share coordinator has committed the acknowledgements.
"""

from __future__ import annotations

from functools import partial

from broker.api.handlers.share_requests import (
    ACCESS,
    count_error_and_find_leader,
    parse_share_request,
    share_leader,
)
from broker.api.handlers.spec import HandlerSpec, Reply, RequestContext
from broker.coordinators.runtime.responses import respond_when_done
from broker.shares.delivery.sessions import PartitionResults
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.core.identifiers import Uuid
from ottla.protocol.api import ApiKey
from ottla.protocol.messages.share_acknowledge_request import ShareAcknowledgeRequest
from ottla.protocol.messages.share_acknowledge_response import (
    LeaderIdAndEpoch,
    NodeEndpoint,
    PartitionData,
    ShareAcknowledgeResponse,
    ShareAcknowledgeTopicResponse,
)
from storage.process.slicing import paced
lazy from broker.api.handlers.services import BrokerServices


def handle(
    services: BrokerServices, context: RequestContext, request: ShareAcknowledgeRequest
) -> Reply[ShareAcknowledgeResponse]:
    try:
        leader = share_leader(services, context)
        converted = parse_share_request(services, context, request)
        results = leader.serve(converted)
    except ProtocolError as error:
        return _error_response(error.code, error.message)
    lock_duration_ms = leader.partitions.rules(converted.member.group_id).lock_duration_ms
    return respond_when_done(
        results, partial(_response, services, context, lock_duration_ms), _error_response
    )


def _error_response(code: ErrorCode, message: str | None) -> ShareAcknowledgeResponse:
    return ShareAcknowledgeResponse(error_code=int(code), error_message=message)


def _response(
    services: BrokerServices,
    context: RequestContext,
    lock_duration_ms: int,
    results: PartitionResults,
) -> ShareAcknowledgeResponse:
    topics: dict[Uuid, list[PartitionData]] = {}
    endpoints: dict[int, NodeEndpoint] = {}
    for key, result in paced(results.items()):
        data = PartitionData(key.index, current_leader=LeaderIdAndEpoch(-1, -1))
        topics.setdefault(key.topic_id, []).append(data)
        if error := result.acknowledge_error:
            data.error_code, data.error_message = int(error.code), error.message
            hint = count_error_and_find_leader(services, context, key, error)
            if hint is not None and (endpoint := hint.endpoint) is not None:
                data.current_leader = LeaderIdAndEpoch(hint.leader_id, hint.leader_epoch)
                endpoints[hint.leader_id] = NodeEndpoint(
                    hint.leader_id, endpoint.host, endpoint.port, hint.rack
                )
    return ShareAcknowledgeResponse(
        acquisition_lock_timeout_ms=lock_duration_ms,
        responses=[ShareAcknowledgeTopicResponse(*topic) for topic in topics.items()],
        node_endpoints=[*endpoints.values()],
    )


HANDLER = HandlerSpec(ApiKey.SHARE_ACKNOWLEDGE, 1, 2, handle, access=ACCESS)
