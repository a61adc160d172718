"""IncrementalAlterConfigs (key 44), versions 0–1: set or remove single settings, and change lists
(KIP-339).

A request for one broker with a reserved name changes no settings. It carries an admin request that
only Ottla has, in the form that older clients send (calls/old_form.py).
"""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial

from broker.api.configs.changes import AlterResourceResult, alter_resources, response_entries
from broker.api.configs.group_bounds import GroupBounds
from broker.api.configs.resources import access_to_configs, check_access
from broker.api.configs.topic_policy import TopicPolicy
from broker.api.handlers.calls.old_form import embedded_call, serve_call_via_alter_configs
from broker.api.handlers.spec import HandlerSpec, RequestContext
from broker.api.security.access import Operation
from ottla.core.configs.config_changes import ConfigChange, ConfigOperation
from ottla.core.configs.config_spec import shown
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.protocol.api import ApiKey
from ottla.protocol.messages.incremental_alter_configs_request import (
    AlterConfigsResource,
    IncrementalAlterConfigsRequest,
)
from ottla.protocol.messages.incremental_alter_configs_response import (
    AlterConfigsResourceResponse,
    IncrementalAlterConfigsResponse,
)
from storage.process.slicing import paced
lazy from broker.api.handlers.services import BrokerServices


async def handle(
    services: BrokerServices, context: RequestContext, request: IncrementalAlterConfigsRequest
) -> IncrementalAlterConfigsResponse:
    if (call := embedded_call(request)) is not None:
        name = request.resources[0].resource_name
        return await serve_call_via_alter_configs(services, context.session, call, name)
    outcomes = await alter_resources(
        services.controller,
        GroupBounds(services.settings),
        [(resource, _changes(resource)) for resource in request.resources],
        broker=services,
        check_access=partial(
            check_access, services.authorizer, context.session, Operation.ALTER_CONFIGS
        ),
        policy=TopicPolicy(services, context.session),
        replace_all=False,
        validate_only=request.validate_only,
    )
    return IncrementalAlterConfigsResponse(
        responses=response_entries(outcomes, AlterConfigsResourceResponse)
    )


def fail(
    request: IncrementalAlterConfigsRequest, version: int, code: ErrorCode, message: str | None
) -> IncrementalAlterConfigsResponse:
    """Return a response with the same error for every resource."""
    outcomes = (AlterResourceResult(resource, code, message) for resource in request.resources)
    return IncrementalAlterConfigsResponse(
        responses=response_entries(outcomes, AlterConfigsResourceResponse)
    )


def _changes(resource: AlterConfigsResource) -> Sequence[ConfigChange] | ProtocolError:
    changes = []
    for config in paced(resource.configs):
        try:
            operation = ConfigOperation(config.config_operation)
        except ValueError:
            return ProtocolError(
                ErrorCode.INVALID_REQUEST,
                f"{shown(config.name)}: operation {config.config_operation} is unknown; "
                "use SET (0), DELETE (1), APPEND (2) or SUBTRACT (3)",
            )
        if config.value is None and operation is not ConfigOperation.DELETE:
            return ProtocolError(
                ErrorCode.INVALID_REQUEST, f"{shown(config.name)}: {operation.name} needs a value"
            )
        changes.append(ConfigChange(config.name, operation, config.value or ""))
    return changes


HANDLER = HandlerSpec(
    ApiKey.INCREMENTAL_ALTER_CONFIGS,
    0,
    1,
    handle,
    fail,
    access=access_to_configs(Operation.ALTER_CONFIGS),
)
