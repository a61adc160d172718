"""ShareGroupDescribe (key 77), version 1: the members of share groups and their partitions.

For a group of another kind, the error is GROUP_ID_NOT_FOUND. A group that the request names twice
is described once.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from broker.api.handlers.spec import HandlerSpec, RequestContext
from broker.api.security.access import Operation, RequiredAccess, ResourceType
from broker.api.security.authorizer import authorized_operations
from broker.api.security.permissions import PermissionChecker
from broker.coordinators.runtime.partitions import by_topic
from broker.shares.groups.records import CurrentAssignment, StoredMember
from broker.shares.groups.requests import DescribeShareGroup, ShareGroupDescription
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.core.identifiers import Uuid
from ottla.protocol.api import ApiKey
from ottla.protocol.messages.share_group_describe_request import ShareGroupDescribeRequest
from ottla.protocol.messages.share_group_describe_response import (
    Assignment,
    DescribedGroup,
    Member,
    ShareGroupDescribeResponse,
    TopicPartitions,
)
from storage.process.slicing import paced
lazy from broker.api.handlers.services import BrokerServices

_DESCRIBE_TOPIC_ACCESS: Final = RequiredAccess(
    Operation.DESCRIBE,
    ResourceType.TOPIC,
    checked_by_handler=True,
    note="Topics that are assigned to members. Without this right, the group is not described.",
)


async def handle(
    services: BrokerServices, context: RequestContext, request: ShareGroupDescribeRequest
) -> ShareGroupDescribeResponse:
    may_describe = PermissionChecker(services.authorizer, context.session, _DESCRIBE_TOPIC_ACCESS)
    groups = []
    for group_id in paced(dict.fromkeys(paced(request.group_ids))):
        try:
            group = await services.groups.ask(DescribeShareGroup(group_id))
            described = _describe_group(group_id, group, services.groups.topics_view().names)
            for name in paced(_assigned_topics(described)):
                may_describe.check(name)
        except ProtocolError as error:
            described = _error_entry(group_id, error.code, error.message)
        else:
            if request.include_authorized_operations:
                described.authorized_operations = authorized_operations(
                    services.authorizer, context.session, ResourceType.GROUP, group_id
                )
        groups.append(described)
    return ShareGroupDescribeResponse(groups=groups)


def _describe_group(
    group_id: str, group: ShareGroupDescription, names: Mapping[Uuid, str]
) -> DescribedGroup:
    return DescribedGroup(
        group_id=group_id,
        group_state=group.state,
        group_epoch=group.group_epoch,
        assignment_epoch=group.assignment_epoch,
        assignor_name=group.assignor,
        members=[_member(member_id, *stored, names) for member_id, stored in group.members.items()],
    )


def _member(
    member_id: str, member: StoredMember, current: CurrentAssignment, names: Mapping[Uuid, str]
) -> Member:
    """Describe a member. A deleted topic has no name, and is omitted from the assignment."""
    topics = [
        TopicPartitions(topic_id, names[topic_id], indexes)
        for topic_id, indexes in by_topic(paced(current.assigned))
        if topic_id in names
    ]
    return Member(
        member_id=member_id,
        rack_id=member.rack_id,
        member_epoch=current.member_epoch,
        client_id=member.client_id,
        client_host=member.client_host,
        subscribed_topic_names=list(member.topics),
        assignment=Assignment(topics),
    )


def _assigned_topics(group: DescribedGroup) -> set[str]:
    return {t.topic_name for member in group.members for t in member.assignment.topic_partitions}


def _error_entry(group_id: str, code: ErrorCode, message: str | None) -> DescribedGroup:
    return DescribedGroup(error_code=int(code), error_message=message, group_id=group_id)


def fail(
    request: ShareGroupDescribeRequest, version: int, code: ErrorCode, message: str | None
) -> ShareGroupDescribeResponse:
    """Return a response with the same error for every group."""
    return ShareGroupDescribeResponse(
        groups=[_error_entry(group_id, code, message) for group_id in paced(request.group_ids)]
    )


HANDLER = HandlerSpec(
    ApiKey.SHARE_GROUP_DESCRIBE,
    1,
    1,
    handle,
    fail,
    access=(RequiredAccess(Operation.DESCRIBE, ResourceType.GROUP), _DESCRIBE_TOPIC_ACCESS),
    always_runs_in_time_slices=True,
)
