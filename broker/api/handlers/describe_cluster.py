"""DescribeCluster (key 60), versions 0–2.

1   endpoint type (KIP-919): only brokers, since controllers have their own listeners
2   fenced brokers, if requested
"""

from __future__ import annotations

from typing import Final

from broker.api.discovery.endpoints import advertised_controller_id, has_left
from broker.api.handlers.spec import HandlerSpec, RequestContext
from broker.api.security.access import (
    CLUSTER_NAME,
    DESCRIBE_CLUSTER_OPERATIONS_ACCESS,
    ResourceType,
)
from broker.api.security.authorizer import authorized_operations
from ottla.core.errors import ErrorCode
from ottla.protocol.api import ApiKey
from ottla.protocol.messages.describe_cluster_request import DescribeClusterRequest
from ottla.protocol.messages.describe_cluster_response import (
    DescribeClusterBroker,
    DescribeClusterResponse,
)
lazy from broker.api.handlers.services import BrokerServices

_BROKER_ENDPOINT_TYPE: Final = 1
_CONTROLLER_ENDPOINT_TYPE: Final = 2


def handle(
    services: BrokerServices, context: RequestContext, request: DescribeClusterRequest
) -> DescribeClusterResponse:
    if request.endpoint_type == _CONTROLLER_ENDPOINT_TYPE:
        return DescribeClusterResponse(
            error_code=int(ErrorCode.MISMATCHED_ENDPOINT_TYPE),
            error_message="this listener is a broker's, not a controller's",
        )
    if request.endpoint_type != _BROKER_ENDPOINT_TYPE:
        return DescribeClusterResponse(
            error_code=int(ErrorCode.UNSUPPORTED_ENDPOINT_TYPE),
            error_message=f"unknown endpoint type {request.endpoint_type}",
        )
    state = services.metadata.state
    with_fenced = context.api_version >= 2 and request.include_fenced_brokers
    brokers = []
    for broker_id in sorted(state.brokers):
        broker = state.brokers[broker_id]
        if has_left(broker) and not with_fenced:
            continue
        for endpoint in broker.endpoints:
            if endpoint.name == context.session.listener_name:
                brokers.append(
                    DescribeClusterBroker(
                        broker_id,
                        endpoint.host,
                        endpoint.port,
                        broker.rack,
                        broker.fenced if context.api_version >= 2 else False,
                    )
                )
    response = DescribeClusterResponse(
        cluster_id=services.cluster_id,
        controller_id=advertised_controller_id(state, context.session.listener_name),
        brokers=brokers,
    )
    if request.include_cluster_authorized_operations:
        response.cluster_authorized_operations = authorized_operations(
            services.authorizer, context.session, ResourceType.CLUSTER, CLUSTER_NAME
        )
    return response


HANDLER = HandlerSpec(
    ApiKey.DESCRIBE_CLUSTER, 0, 2, handle, access=(DESCRIBE_CLUSTER_OPERATIONS_ACCESS,)
)
