"""ShareGroupHeartbeat (key 76), version 1: a member of a share group joins, stays or leaves."""

from __future__ import annotations

from functools import partial
from typing import Final

from broker.api.handlers.spec import HandlerSpec, Reply, RequestContext
from broker.api.security.access import Operation, RequiredAccess, ResourceType
from broker.api.security.permissions import PermissionChecker
from broker.coordinators.runtime.partitions import by_topic
from broker.coordinators.runtime.responses import respond_when_done
from broker.shares.groups import share_groups  # noqa: F401  (for `preload_handlers`)
from broker.shares.groups.requests import ShareHeartbeat, ShareHeartbeatResult
from ottla.core.errors import ErrorCode
from ottla.protocol.api import ApiKey
from ottla.protocol.messages.share_group_heartbeat_request import ShareGroupHeartbeatRequest
from ottla.protocol.messages.share_group_heartbeat_response import (
    Assignment,
    ShareGroupHeartbeatResponse,
    TopicPartitions,
)
from storage.process.slicing import paced
lazy from broker.api.handlers.services import BrokerServices

_DESCRIBE_TOPIC_ACCESS: Final = RequiredAccess(
    Operation.DESCRIBE, ResourceType.TOPIC, checked_by_handler=True
)


def handle(
    services: BrokerServices, context: RequestContext, request: ShareGroupHeartbeatRequest
) -> Reply[ShareGroupHeartbeatResponse]:
    topics = request.subscribed_topic_names
    may_describe = PermissionChecker(services.authorizer, context.session, _DESCRIBE_TOPIC_ACCESS)
    for name in paced(topics or ()):
        may_describe.check(name)
    heartbeat = ShareHeartbeat(
        group_id=request.group_id,
        member_id=request.member_id,
        member_epoch=request.member_epoch,
        client_id=context.client_id or "",
        client_host=f"/{context.session.host}",
        rack_id=request.rack_id,
        topics=None if topics is None else tuple(topics),
    )
    future = services.share_groups.open().heartbeat(heartbeat)
    return respond_when_done(future, _success_response, partial(fail, request, context.api_version))


def _success_response(result: ShareHeartbeatResult) -> ShareGroupHeartbeatResponse:
    assignment = None
    if result.assignment is not None:
        assignment = Assignment(
            [TopicPartitions(*topic) for topic in by_topic(paced(result.assignment))]
        )
    return ShareGroupHeartbeatResponse(
        member_id=result.member_id,
        member_epoch=result.member_epoch,
        heartbeat_interval_ms=result.heartbeat_interval_ms,
        assignment=assignment,
    )


def fail(
    request: ShareGroupHeartbeatRequest, version: int, code: ErrorCode, message: str | None
) -> ShareGroupHeartbeatResponse:
    return ShareGroupHeartbeatResponse(error_code=int(code), error_message=message)


HANDLER = HandlerSpec(
    ApiKey.SHARE_GROUP_HEARTBEAT,
    1,
    1,
    handle,
    fail,
    access=(RequiredAccess(Operation.READ, ResourceType.GROUP), _DESCRIBE_TOPIC_ACCESS),
)
