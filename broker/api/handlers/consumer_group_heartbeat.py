"""ConsumerGroupHeartbeat (key 68), versions 0–1: the consumer protocol (KIP-848).

0   the broker creates the id of a member that has none
1   members create their own ids (KIP-1082); subscriptions by regular expression
"""

from __future__ import annotations

from functools import partial
from typing import Final

from broker.api.handlers.spec import HandlerSpec, Reply, RequestContext
from broker.api.security.access import Operation, RequiredAccess, ResourceType
from broker.api.security.permissions import PermissionChecker
from broker.coordinators.groups.consumer.requests import ConsumerHeartbeat, ConsumerHeartbeatResult
from broker.coordinators.groups.modern.group import JOIN_MEMBER_EPOCH
from broker.coordinators.runtime.partitions import by_topic
from broker.coordinators.runtime.responses import respond_when_done
from ottla.core.errors import ErrorCode
from ottla.protocol.api import ApiKey
from ottla.protocol.messages.consumer_group_heartbeat_request import (
    ConsumerGroupHeartbeatRequest,
)
from ottla.protocol.messages.consumer_group_heartbeat_response import (
    Assignment,
    ConsumerGroupHeartbeatResponse,
    TopicPartitions,
)
from storage.process.slicing import paced
lazy from broker.api.handlers.services import BrokerServices

_CLIENT_MEMBER_ID_VERSION: Final = 1
_DESCRIBE_TOPIC_ACCESS: Final = RequiredAccess(
    Operation.DESCRIBE,
    ResourceType.TOPIC,
    checked_by_handler=True,
    note="A regular expression omits the others.",
)


def handle(
    services: BrokerServices, context: RequestContext, request: ConsumerGroupHeartbeatRequest
) -> Reply[ConsumerGroupHeartbeatResponse]:
    if not services.settings.groups.allows("consumer"):
        return fail(request, context.api_version, ErrorCode.UNSUPPORTED_VERSION, None)
    member_id = request.member_id
    broker_creates_id = (
        context.api_version < _CLIENT_MEMBER_ID_VERSION
        and request.member_epoch == JOIN_MEMBER_EPOCH
    )
    if not member_id and broker_creates_id:
        member_id = services.groups.new_member_id(context.client_id or "")
    owned = request.topic_partitions
    topics = request.subscribed_topic_names
    may_describe = PermissionChecker(services.authorizer, context.session, _DESCRIBE_TOPIC_ACCESS)
    for name in paced(topics or ()):
        may_describe.check(name)
    heartbeat = ConsumerHeartbeat(
        group_id=request.group_id,
        member_id=member_id,
        member_epoch=request.member_epoch,
        instance_id=request.instance_id,
        rack_id=request.rack_id,
        client_id=context.client_id or "",
        client_host=f"/{context.session.host}",
        rebalance_timeout_ms=request.rebalance_timeout_ms,
        topics=None if topics is None else tuple(topics),
        assignor=request.server_assignor,
        owned=(
            None
            if owned is None
            else frozenset((t.topic_id, index) for t in owned for index in paced(t.partitions))
        ),
        regex=request.subscribed_topic_regex,
        may_describe=may_describe.covers,
    )
    return respond_when_done(
        services.groups.ask(heartbeat),
        _success_response,
        partial(fail, request, context.api_version),
    )


def _success_response(result: ConsumerHeartbeatResult) -> ConsumerGroupHeartbeatResponse:
    assignment = None
    if result.assignment is not None:
        assignment = Assignment(
            [TopicPartitions(*topic) for topic in by_topic(paced(result.assignment))]
        )
    return ConsumerGroupHeartbeatResponse(
        member_id=result.member_id,
        member_epoch=result.member_epoch,
        heartbeat_interval_ms=result.heartbeat_interval_ms,
        assignment=assignment,
    )


def fail(
    request: ConsumerGroupHeartbeatRequest, version: int, code: ErrorCode, message: str | None
) -> ConsumerGroupHeartbeatResponse:
    return ConsumerGroupHeartbeatResponse(error_code=int(code), error_message=message)


HANDLER = HandlerSpec(
    ApiKey.CONSUMER_GROUP_HEARTBEAT,
    0,
    1,
    handle,
    fail,
    access=(
        RequiredAccess(Operation.READ, ResourceType.GROUP),
        _DESCRIBE_TOPIC_ACCESS,
    ),
)
