"""ConsumerGroupDescribe (key 69), versions 0–1: groups of the consumer protocol (KIP-848).

1   whether a member speaks the classic or the consumer protocol (KIP-1099)

For a classic group, the error is GROUP_ID_NOT_FOUND. Tools then send DescribeGroups. If a member is
assigned a topic that the client may not describe, the whole group gets TOPIC_AUTHORIZATION_FAILED,
as in Kafka.
"""

from __future__ import annotations

from collections.abc import AsyncIterator
from typing import Final

from broker.api.handlers.spec import HandlerSpec, Reply, RequestContext
from broker.api.security.access import Operation, RequiredAccess, ResourceType
from broker.api.security.authorizer import authorized_operations
from broker.api.security.permissions import PermissionChecker
from broker.coordinators.groups.consumer.requests import (
    ConsumerGroupDescription,
    DescribeConsumerGroupRequest,
    DescribedConsumer,
)
from broker.coordinators.groups.modern.records import TopicPartitions as Partitions
from broker.coordinators.runtime.partitions import by_topic
from broker.coordinators.runtime.responses import submit_each
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.protocol.api import ApiKey
from ottla.protocol.messages.consumer_group_describe_request import ConsumerGroupDescribeRequest
from ottla.protocol.messages.consumer_group_describe_response import (
    Assignment,
    ConsumerGroupDescribeResponse,
    DescribedGroup,
    Member,
    TopicPartitions,
)
from storage.process.slicing import paced
lazy from broker.api.handlers.services import BrokerServices

CLASSIC_MEMBER_TYPE: Final = 0
CONSUMER_MEMBER_TYPE: Final = 1
_DESCRIBE_TOPIC_ACCESS: Final = RequiredAccess(
    Operation.DESCRIBE,
    ResourceType.TOPIC,
    checked_by_handler=True,
    note="Topics that are assigned to members. Without this right, the group is not described.",
)


def handle(
    services: BrokerServices, context: RequestContext, request: ConsumerGroupDescribeRequest
) -> Reply[ConsumerGroupDescribeResponse]:
    if not services.settings.groups.allows("consumer"):
        return fail(request, context.api_version, ErrorCode.UNSUPPORTED_VERSION, None)
    # Ask the coordinator about each group. `outcomes` yields each id with its result or error.
    outcomes = submit_each(
        request.group_ids, lambda i: services.groups.ask(DescribeConsumerGroupRequest(i))
    )
    return _respond(services, context, request, outcomes)


async def _respond(
    services: BrokerServices,
    context: RequestContext,
    request: ConsumerGroupDescribeRequest,
    outcomes: AsyncIterator[tuple[str, ConsumerGroupDescription | ProtocolError]],
) -> ConsumerGroupDescribeResponse:
    groups = []
    may_describe = PermissionChecker(services.authorizer, context.session, _DESCRIBE_TOPIC_ACCESS)
    async for group_id, result in outcomes:
        if isinstance(result, ProtocolError):
            groups.append(_error_entry(group_id, result.code, result.message))
            continue
        described = _describe_group(services, result)
        if not all(map(may_describe.covers, paced(_assigned_topics(described)))):
            message = "the group has topics that the client may not describe"
            groups.append(_error_entry(group_id, ErrorCode.TOPIC_AUTHORIZATION_FAILED, message))
            continue
        if request.include_authorized_operations:
            described.authorized_operations = authorized_operations(
                services.authorizer, context.session, ResourceType.GROUP, group_id
            )
        groups.append(described)
    return ConsumerGroupDescribeResponse(groups=groups)


def _describe_group(services: BrokerServices, group: ConsumerGroupDescription) -> DescribedGroup:
    return DescribedGroup(
        group_id=group.group_id,
        group_state=group.state,
        group_epoch=group.epoch,
        assignment_epoch=group.assignment_epoch,
        assignor_name=group.assignor,
        members=[_member(services, member) for member in group.members],
    )


def _member(services: BrokerServices, member: DescribedConsumer) -> Member:
    subscriber = member.subscriber
    return Member(
        member_id=member.member_id,
        instance_id=subscriber.instance_id,
        rack_id=subscriber.rack_id,
        member_epoch=member.member_epoch,
        client_id=subscriber.client_id,
        client_host=subscriber.client_host,
        subscribed_topic_names=list(subscriber.topics),
        subscribed_topic_regex=subscriber.regex,
        assignment=_assignment(services, member.assigned),
        target_assignment=_assignment(services, member.target),
        member_type=CONSUMER_MEMBER_TYPE if subscriber.classic is None else CLASSIC_MEMBER_TYPE,
    )


def _assigned_topics(group: DescribedGroup) -> set[str]:
    """Return the topics in the current and target assignments of the members."""
    return {
        topic.topic_name
        for member in group.members
        for assignment in (member.assignment, member.target_assignment)
        for topic in assignment.topic_partitions
    }


def _assignment(services: BrokerServices, partitions: Partitions) -> Assignment:
    """Return the partitions by topic id and name. Deleted topics have no name and are omitted."""
    names = services.groups.topics_view().names
    return Assignment(
        [
            TopicPartitions(topic_id, names[topic_id], indexes)
            for topic_id, indexes in by_topic(paced(partitions))
            if topic_id in names
        ]
    )


def _error_entry(group_id: str, code: ErrorCode, message: str | None) -> DescribedGroup:
    return DescribedGroup(error_code=int(code), error_message=message, group_id=group_id)


def fail(
    request: ConsumerGroupDescribeRequest, version: int, code: ErrorCode, message: str | None
) -> ConsumerGroupDescribeResponse:
    """Return a response with the same error for every group."""
    return ConsumerGroupDescribeResponse(
        groups=[_error_entry(group_id, code, message) for group_id in paced(request.group_ids)]
    )


HANDLER = HandlerSpec(
    ApiKey.CONSUMER_GROUP_DESCRIBE,
    0,
    1,
    handle,
    fail,
    access=(RequiredAccess(Operation.DESCRIBE, ResourceType.GROUP), _DESCRIBE_TOPIC_ACCESS),
    always_runs_in_time_slices=True,
)
