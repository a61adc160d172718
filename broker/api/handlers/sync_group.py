"""SyncGroup (key 14), versions 0–5.

3   static members (KIP-345)
5   protocol type and name in the request and the response (KIP-559)
"""

from __future__ import annotations

from functools import partial

from broker.api.handlers.spec import HandlerSpec, Reply, RequestContext
from broker.api.security.access import Operation, RequiredAccess, ResourceType
from broker.coordinators.groups.requests import SyncRequest, SyncResult
from broker.coordinators.runtime.responses import respond_when_done
from ottla.core.errors import ErrorCode
from ottla.protocol.api import ApiKey
from ottla.protocol.messages.sync_group_request import SyncGroupRequest
from ottla.protocol.messages.sync_group_response import SyncGroupResponse
from storage.process.slicing import paced
lazy from broker.api.handlers.services import BrokerServices


def handle(
    services: BrokerServices, context: RequestContext, request: SyncGroupRequest
) -> Reply[SyncGroupResponse]:
    version = context.api_version
    if version >= 5 and (request.protocol_type is None or request.protocol_name is None):
        return fail(request, version, ErrorCode.INCONSISTENT_GROUP_PROTOCOL, None)
    sync = SyncRequest(
        group_id=request.group_id,
        generation=request.generation_id,
        member_id=request.member_id,
        instance_id=request.group_instance_id,
        protocol_type=request.protocol_type,
        protocol=request.protocol_name,
        assignments={entry.member_id: entry.assignment for entry in paced(request.assignments)},
    )
    return respond_when_done(
        services.groups.sync(sync), _sync_response, partial(fail, request, version)
    )


def _sync_response(result: SyncResult) -> SyncGroupResponse:
    return SyncGroupResponse(
        protocol_type=result.protocol_type,
        protocol_name=result.protocol,
        assignment=result.assignment,
    )


def fail(
    request: SyncGroupRequest, version: int, code: ErrorCode, message: str | None
) -> SyncGroupResponse:
    """Return the error, or make the member join again while the coordinator reads its log.

    Java's consumer does not know COORDINATOR_LOAD_IN_PROGRESS here, and raises it from poll().
    """
    if code is ErrorCode.COORDINATOR_LOAD_IN_PROGRESS:
        code = ErrorCode.REBALANCE_IN_PROGRESS
    return SyncGroupResponse(error_code=int(code))


HANDLER = HandlerSpec(
    ApiKey.SYNC_GROUP,
    0,
    5,
    handle,
    fail,
    access=(RequiredAccess(Operation.READ, ResourceType.GROUP),),
)
