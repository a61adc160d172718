"""DeleteGroups (key 42), versions 0–3: delete groups without members, and their committed offsets.

Each group has its own error, such as GROUP_ID_NOT_FOUND or NON_EMPTY_GROUP. Version 3 adds a
message to it.
"""

from __future__ import annotations

from collections.abc import AsyncIterator

from broker.api.handlers.spec import HandlerSpec, Reply, RequestContext
from broker.api.security.access import Operation, RequiredAccess, ResourceType
from broker.coordinators.runtime.responses import submit_each
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.protocol.api import ApiKey
from ottla.protocol.messages.delete_groups_request import DeleteGroupsRequest
from ottla.protocol.messages.delete_groups_response import (
    DeletableGroupResult,
    DeleteGroupsResponse,
)
from storage.process.slicing import paced
lazy from broker.api.handlers.services import BrokerServices


def handle(
    services: BrokerServices, context: RequestContext, request: DeleteGroupsRequest
) -> Reply[DeleteGroupsResponse]:
    group_ids = list(dict.fromkeys(paced(request.groups_names)))
    outcomes = submit_each(group_ids, services.groups.delete)
    return _respond(outcomes)


async def _respond(
    outcomes: AsyncIterator[tuple[str, ProtocolError | None]],
) -> DeleteGroupsResponse:
    results = []
    async for group_id, outcome in outcomes:
        if isinstance(outcome, ProtocolError):
            results.append(DeletableGroupResult(group_id, int(outcome.code), outcome.message))
        else:
            results.append(DeletableGroupResult(group_id, 0))
    return DeleteGroupsResponse(results=results)


def fail(
    request: DeleteGroupsRequest, version: int, code: ErrorCode, message: str | None
) -> DeleteGroupsResponse:
    """Return a response with the same error for every group."""
    return DeleteGroupsResponse(
        results=[
            DeletableGroupResult(group_id, int(code), message)
            for group_id in paced(request.groups_names)
        ]
    )


HANDLER = HandlerSpec(
    ApiKey.DELETE_GROUPS,
    0,
    3,
    handle,
    fail,
    access=(RequiredAccess(Operation.DELETE, ResourceType.GROUP),),
    always_runs_in_time_slices=True,
)
