"""AlterConfigs (key 33), versions 0–2: replace all settings of a resource.

Settings that the request omits are removed. The API is therefore deprecated in favour of
IncrementalAlterConfigs, and only supported for old clients.
"""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial

from broker.api.configs.changes import AlterResourceResult, alter_resources, response_entries
from broker.api.configs.group_bounds import GroupBounds
from broker.api.configs.resources import access_to_configs, check_access
from broker.api.configs.topic_policy import TopicPolicy
from broker.api.handlers.spec import HandlerSpec, RequestContext
from broker.api.security.access import Operation
from ottla.core.configs.config_changes import ConfigChange, ConfigOperation
from ottla.core.configs.config_spec import shown
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.protocol.api import ApiKey
from ottla.protocol.messages.alter_configs_request import AlterConfigsRequest, AlterConfigsResource
from ottla.protocol.messages.alter_configs_response import (
    AlterConfigsResourceResponse,
    AlterConfigsResponse,
)
from storage.process.slicing import paced
lazy from broker.api.handlers.services import BrokerServices


async def handle(
    services: BrokerServices, context: RequestContext, request: AlterConfigsRequest
) -> AlterConfigsResponse:
    outcomes = await alter_resources(
        services.controller,
        GroupBounds(services.settings),
        [(resource, _changes(resource)) for resource in request.resources],
        broker=services,
        check_access=partial(
            check_access, services.authorizer, context.session, Operation.ALTER_CONFIGS
        ),
        policy=TopicPolicy(services, context.session),
        replace_all=True,
        validate_only=request.validate_only,
    )
    return AlterConfigsResponse(responses=response_entries(outcomes, AlterConfigsResourceResponse))


def fail(
    request: AlterConfigsRequest, version: int, code: ErrorCode, message: str | None
) -> AlterConfigsResponse:
    """Return a response with the same error for every resource."""
    outcomes = (AlterResourceResult(resource, code, message) for resource in request.resources)
    return AlterConfigsResponse(responses=response_entries(outcomes, AlterConfigsResourceResponse))


def _changes(resource: AlterConfigsResource) -> Sequence[ConfigChange] | ProtocolError:
    changes = []
    for config in paced(resource.configs):
        if config.value is None:
            return ProtocolError(ErrorCode.INVALID_REQUEST, f"{shown(config.name)} needs a value")
        changes.append(ConfigChange(config.name, ConfigOperation.SET, config.value))
    return changes


HANDLER = HandlerSpec(
    ApiKey.ALTER_CONFIGS,
    0,
    2,
    handle,
    fail,
    access=access_to_configs(Operation.ALTER_CONFIGS),
)
