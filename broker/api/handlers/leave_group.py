"""LeaveGroup (key 13), versions 0–5.

3   several members at once, static members by instance id alone (KIP-345); used by admin tools
5   the reason for leaving (KIP-800)
"""

from __future__ import annotations

from functools import partial

from broker.api.handlers.spec import HandlerSpec, Reply, RequestContext
from broker.api.security.access import Operation, RequiredAccess, ResourceType
from broker.coordinators.groups.requests import LeaveRequest, LeavingMember
from broker.coordinators.runtime.responses import respond_when_done
from ottla.core.errors import ErrorCode
from ottla.protocol.api import ApiKey
from ottla.protocol.messages.leave_group_request import LeaveGroupRequest
from ottla.protocol.messages.leave_group_response import LeaveGroupResponse, MemberResponse
from storage.process.slicing import paced
lazy from broker.api.handlers.services import BrokerServices


def handle(
    services: BrokerServices, context: RequestContext, request: LeaveGroupRequest
) -> Reply[LeaveGroupResponse]:
    version = context.api_version
    if version >= 3:
        leaving = tuple(
            LeavingMember(member.member_id, member.group_instance_id, member.reason or "")
            for member in paced(request.members)
        )
    else:
        leaving = (LeavingMember(request.member_id),)
    return respond_when_done(
        services.groups.leave(LeaveRequest(request.group_id, leaving)),
        partial(_leave_response, request, version),
        partial(fail, request, version),
    )


def _leave_response(
    request: LeaveGroupRequest, version: int, codes: list[ErrorCode]
) -> LeaveGroupResponse:
    if version < 3:
        return LeaveGroupResponse(error_code=int(codes[0]))
    return LeaveGroupResponse(
        members=[
            MemberResponse(member.member_id, member.group_instance_id, int(code))
            for member, code in paced(zip(request.members, codes, strict=True))
        ]
    )


def fail(
    request: LeaveGroupRequest, version: int, code: ErrorCode, message: str | None
) -> LeaveGroupResponse:
    """Return the error. From version 3 on, an unknown group is reported for each member."""
    if version >= 3 and code is ErrorCode.UNKNOWN_MEMBER_ID:
        return _leave_response(request, version, [code] * len(request.members))
    return LeaveGroupResponse(error_code=int(code))


HANDLER = HandlerSpec(
    ApiKey.LEAVE_GROUP,
    0,
    5,
    handle,
    fail,
    access=(RequiredAccess(Operation.READ, ResourceType.GROUP),),
)
