"""ListConfigResources (key 74), versions 0–1: which resources have settings.

    0   only client metrics (ListClientMetricsResources, KIP-714)
    1   any types; an empty list means all types (KIP-1142)

The response has all topics, all brokers, and the loggers of each broker. Groups and subscriptions
to client metrics are included only if they have settings of their own.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from broker.api.configs.resources import (
    BROKER_LOGGER_TYPE,
    BROKER_TYPE,
    CLIENT_METRICS_TYPE,
    KINDS_BY_TYPE,
    TOPIC_TYPE,
)
from broker.api.handlers.spec import HandlerSpec, RequestContext
from broker.api.security.access import Operation, RequiredAccess, ResourceType
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.protocol.api import ApiKey
from ottla.protocol.messages.list_config_resources_request import ListConfigResourcesRequest
from ottla.protocol.messages.list_config_resources_response import (
    ConfigResource,
    ListConfigResourcesResponse,
)
from storage.process.slicing import sorted_with_pauses
lazy from broker.api.handlers.services import BrokerServices


def handle(
    services: BrokerServices, context: RequestContext, request: ListConfigResourcesRequest
) -> ListConfigResourcesResponse:
    if context.api_version == 0:
        resource_types: Sequence[int] = (CLIENT_METRICS_TYPE,)
    else:
        resource_types = list(dict.fromkeys(request.resource_types)) or list(KINDS_BY_TYPE)
    for number in resource_types:
        if number not in KINDS_BY_TYPE:
            raise ProtocolError(ErrorCode.UNSUPPORTED_VERSION, f"resource type {number} is unknown")
    return ListConfigResourcesResponse(
        config_resources=[
            ConfigResource(name, number)
            for number in resource_types
            for name in _resource_names(services, number)
        ]
    )


def _resource_names(services: BrokerServices, resource_type: int) -> Iterable[str]:
    state = services.metadata.state
    if resource_type == TOPIC_TYPE:
        return sorted_with_pauses(state.topic_ids)
    if resource_type in (BROKER_TYPE, BROKER_LOGGER_TYPE):
        return [str(broker_id) for broker_id in sorted(state.brokers)]
    return sorted_with_pauses(
        name for kind, name in state.configs if kind == KINDS_BY_TYPE[resource_type]
    )


HANDLER = HandlerSpec(
    ApiKey.LIST_CONFIG_RESOURCES,
    0,
    1,
    handle,
    access=(RequiredAccess(Operation.DESCRIBE_CONFIGS, ResourceType.CLUSTER),),
    always_runs_in_time_slices=True,
)
