"""ListGroups (key 16), versions 0–5: the groups that this broker coordinates.

4   a filter by states (KIP-518)
5   a filter by types (KIP-848)

Filters ignore case. An empty filter matches all groups, and an unknown name matches none.
"""

from __future__ import annotations

from typing import Final

from broker.api.handlers.spec import HandlerSpec, RequestContext
from broker.api.security.access import Operation, RequiredAccess, ResourceType
from broker.api.security.permissions import PermissionChecker
from ottla.protocol.api import ApiKey
from ottla.protocol.messages.list_groups_request import ListGroupsRequest
from ottla.protocol.messages.list_groups_response import ListedGroup, ListGroupsResponse
from storage.process.slicing import paced
lazy from broker.api.handlers.services import BrokerServices

_DESCRIBE_GROUP_ACCESS: Final = RequiredAccess(
    Operation.DESCRIBE,
    ResourceType.GROUP,
    or_cluster_operation=Operation.DESCRIBE,
    checked_by_handler=True,
    omits_unauthorized=True,
)


async def handle(
    services: BrokerServices, context: RequestContext, request: ListGroupsRequest
) -> ListGroupsResponse:
    states = {state.strip().lower() for state in paced(request.states_filter)}
    types = {kind.lower() for kind in paced(request.types_filter)}
    may_describe = PermissionChecker(services.authorizer, context.session, _DESCRIBE_GROUP_ACCESS)
    listings = await services.groups.list_groups()
    return ListGroupsResponse(
        groups=[
            ListedGroup(group.group_id, group.protocol_type, group.state, group.kind)
            for group in paced(listings)
            if (not states or group.state.lower() in states)
            and (not types or group.kind in types)
            and may_describe.covers(group.group_id)
        ]
    )


HANDLER = HandlerSpec(
    ApiKey.LIST_GROUPS,
    0,
    5,
    handle,
    access=(_DESCRIBE_GROUP_ACCESS,),
    always_runs_in_time_slices=True,
)
