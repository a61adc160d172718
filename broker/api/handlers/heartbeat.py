"""Heartbeat (key 12), versions 0–4.

3   static members (KIP-345)
"""

from __future__ import annotations

from functools import partial

from broker.api.handlers.spec import HandlerSpec, Reply, RequestContext
from broker.api.security.access import Operation, RequiredAccess, ResourceType
from broker.coordinators.groups.requests import HeartbeatRequest as Beat
from broker.coordinators.runtime.responses import respond_when_done
from ottla.core.errors import ErrorCode
from ottla.protocol.api import ApiKey
from ottla.protocol.messages.heartbeat_request import HeartbeatRequest
from ottla.protocol.messages.heartbeat_response import HeartbeatResponse
lazy from broker.api.handlers.services import BrokerServices


def handle(
    services: BrokerServices, context: RequestContext, request: HeartbeatRequest
) -> Reply[HeartbeatResponse]:
    heartbeat = Beat(
        request.group_id, request.generation_id, request.member_id, request.group_instance_id
    )
    return respond_when_done(
        services.groups.heartbeat(heartbeat),
        lambda _: HeartbeatResponse(),
        partial(fail, request, context.api_version),
    )


def fail(
    request: HeartbeatRequest, version: int, code: ErrorCode, message: str | None
) -> HeartbeatResponse:
    """Return a response with the error, but report success while the coordinator loads its log.

    Clients do not expect COORDINATOR_LOAD_IN_PROGRESS in a Heartbeat response.
    """
    if code is ErrorCode.COORDINATOR_LOAD_IN_PROGRESS:
        return HeartbeatResponse()
    return HeartbeatResponse(error_code=int(code))


HANDLER = HandlerSpec(
    ApiKey.HEARTBEAT,
    0,
    4,
    handle,
    fail,
    access=(RequiredAccess(Operation.READ, ResourceType.GROUP),),
)
