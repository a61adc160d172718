"""DescribeGroups (key 15), versions 0–6.

3   the operations that the caller may carry out (security/authorizer.py)
4   instance ids of static members (KIP-345)
6   GROUP_ID_NOT_FOUND with a message (KIP-1043); older versions report an unknown group as Dead,
    without an error
"""

from __future__ import annotations

from collections.abc import AsyncIterator

from broker.api.handlers.spec import HandlerSpec, Reply, RequestContext
from broker.api.security.access import Operation, RequiredAccess, ResourceType
from broker.api.security.authorizer import authorized_operations
from broker.coordinators.groups.classic.states import GroupState
from broker.coordinators.groups.requests import GroupDescription
from broker.coordinators.runtime.responses import submit_each
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.protocol.api import ApiKey
from ottla.protocol.messages.describe_groups_request import DescribeGroupsRequest
from ottla.protocol.messages.describe_groups_response import (
    DescribedGroup,
    DescribedGroupMember,
    DescribeGroupsResponse,
)
from storage.process.slicing import paced
lazy from broker.api.handlers.services import BrokerServices


def handle(
    services: BrokerServices, context: RequestContext, request: DescribeGroupsRequest
) -> Reply[DescribeGroupsResponse]:
    # Ask the coordinator about each group. `outcomes` yields each id with its result or error.
    outcomes = submit_each(request.groups, services.groups.describe)
    return _respond(services, context, request, outcomes)


async def _respond(
    services: BrokerServices,
    context: RequestContext,
    request: DescribeGroupsRequest,
    outcomes: AsyncIterator[tuple[str, GroupDescription | ProtocolError]],
) -> DescribeGroupsResponse:
    version = context.api_version
    groups = []
    async for group_id, result in outcomes:
        if isinstance(result, ProtocolError):
            groups.append(_error_entry(group_id, version, result.code, result.message))
        else:
            groups.append(_describe_group(result))
    if request.include_authorized_operations:
        for group in paced(groups):
            if not group.error_code:
                group.authorized_operations = authorized_operations(
                    services.authorizer, context.session, ResourceType.GROUP, group.group_id
                )
    return DescribeGroupsResponse(groups=groups)


def _describe_group(group: GroupDescription) -> DescribedGroup:
    return DescribedGroup(
        group_id=group.group_id,
        group_state=group.state,
        protocol_type=group.protocol_type,
        protocol_data=group.protocol,
        members=[
            DescribedGroupMember(
                member.member_id,
                member.instance_id,
                member.client_id,
                member.client_host,
                member.metadata,
                member.assignment,
            )
            for member in group.members
        ],
    )


def _error_entry(
    group_id: str, version: int, code: ErrorCode, message: str | None
) -> DescribedGroup:
    if code is ErrorCode.GROUP_ID_NOT_FOUND:
        state = GroupState.DEAD.value
        if version < 6:
            return DescribedGroup(group_id=group_id, group_state=state)
    else:
        state = ""
    return DescribedGroup(
        error_code=int(code),
        error_message=message if version >= 6 else None,
        group_id=group_id,
        group_state=state,
    )


def fail(
    request: DescribeGroupsRequest, version: int, code: ErrorCode, message: str | None
) -> DescribeGroupsResponse:
    """Return a response with the same error for every group."""
    return DescribeGroupsResponse(
        groups=[
            _error_entry(group_id, version, code, message) for group_id in paced(request.groups)
        ]
    )


HANDLER = HandlerSpec(
    ApiKey.DESCRIBE_GROUPS,
    0,
    6,
    handle,
    fail,
    access=(RequiredAccess(Operation.DESCRIBE, ResourceType.GROUP),),
    always_runs_in_time_slices=True,
)
