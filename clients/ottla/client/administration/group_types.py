"""Describes consumer, share and streams groups. Each type has an API of its own, and DescribeGroups
knows only classic groups."""

from __future__ import annotations

from collections.abc import Iterable

from ottla.client.connections.coordinator import GroupCoordinatorLink
from ottla.client.errors import UnsupportedApiError
from ottla.client.model import GroupDescription, GroupMember, StreamsTasks
from ottla.core.errors import ErrorCode
from ottla.protocol.api import ApiKey
from ottla.protocol.messages.consumer_group_describe_request import ConsumerGroupDescribeRequest
from ottla.protocol.messages.consumer_group_describe_response import ConsumerGroupDescribeResponse
from ottla.protocol.messages.share_group_describe_request import ShareGroupDescribeRequest
from ottla.protocol.messages.share_group_describe_response import ShareGroupDescribeResponse
from ottla.protocol.messages.streams_group_describe_request import StreamsGroupDescribeRequest
from ottla.protocol.messages.streams_group_describe_response import (
    StreamsGroupDescribeResponse,
    TaskIds,
)

_WRONG_GROUP_TYPE_ERRORS = (ErrorCode.GROUP_ID_NOT_FOUND, ErrorCode.UNSUPPORTED_VERSION)
"""The errors for a group of another type. UNSUPPORTED_VERSION means that the type is disabled."""


def describe_by_type(link: GroupCoordinatorLink) -> GroupDescription | None:
    """Describe a group by trying the consumer, share and streams APIs in this order.

    APIs that the broker lacks are skipped. Returns None if the group has none of these types.
    """
    for describe in (_describe_consumer_group, _describe_share_group, _describe_streams_group):
        try:
            description = describe(link)
        except UnsupportedApiError:
            continue
        if description is not None:
            return description
    return None


def _describe_consumer_group(link: GroupCoordinatorLink) -> GroupDescription | None:
    request = ConsumerGroupDescribeRequest([link.group_id])
    response = link.ask(ApiKey.CONSUMER_GROUP_DESCRIBE, request, ConsumerGroupDescribeResponse)
    group = response.groups[0]
    if group.error_code in _WRONG_GROUP_TYPE_ERRORS:
        return None
    link.check(group.error_code, message=group.error_message)
    members = [
        GroupMember(
            member.member_id,
            member.instance_id,
            member.client_id,
            member.client_host,
            tuple(
                (t.topic_name, i) for t in member.assignment.topic_partitions for i in t.partitions
            ),
        )
        for member in group.members
    ]
    return _build_description(link, "consumer", group.group_state, group.assignor_name, members)


def _describe_share_group(link: GroupCoordinatorLink) -> GroupDescription | None:
    request = ShareGroupDescribeRequest([link.group_id])
    group = link.ask(ApiKey.SHARE_GROUP_DESCRIBE, request, ShareGroupDescribeResponse).groups[0]
    if group.error_code in _WRONG_GROUP_TYPE_ERRORS:
        return None
    link.check(group.error_code, message=group.error_message)
    members = [
        GroupMember(
            member.member_id,
            None,
            member.client_id,
            member.client_host,
            tuple(
                (t.topic_name, i) for t in member.assignment.topic_partitions for i in t.partitions
            ),
        )
        for member in group.members
    ]
    return _build_description(link, "share", group.group_state, group.assignor_name, members)


def _describe_streams_group(link: GroupCoordinatorLink) -> GroupDescription | None:
    request = StreamsGroupDescribeRequest([link.group_id])
    group = link.ask(ApiKey.STREAMS_GROUP_DESCRIBE, request, StreamsGroupDescribeResponse).groups[0]
    if group.error_code in _WRONG_GROUP_TYPE_ERRORS:
        return None
    link.check(group.error_code, message=group.error_message)
    subtopologies = None if group.topology is None else group.topology.subtopologies
    # The input topics of each subtopology.
    sources = {
        subtopology.subtopology_id: [
            *subtopology.source_topics,
            *(t.name for t in subtopology.repartition_source_topics),
        ]
        for subtopology in subtopologies or ()
    }
    members = []
    for member in group.members:
        tasks = StreamsTasks(
            member.process_id,
            _flatten_task_ids(member.assignment.active_tasks),
            _flatten_task_ids(member.assignment.standby_tasks),
            _flatten_task_ids(member.assignment.warmup_tasks),
        )
        input_partitions = tuple(
            (topic, i)
            for subtopology_id, i in tasks.active
            for topic in sources.get(subtopology_id, ())
        )
        members.append(
            GroupMember(
                member.member_id,
                member.instance_id,
                member.client_id,
                member.client_host,
                input_partitions,
                tasks,
            )
        )
    return _build_description(
        link, "streams", group.group_state, group.assignor_name or "", members
    )


def _flatten_task_ids(ids: Iterable[TaskIds]) -> tuple[tuple[str, int], ...]:
    return tuple(
        sorted(
            (task_ids.subtopology_id, index) for task_ids in ids for index in task_ids.partitions
        )
    )


def _build_description(
    link: GroupCoordinatorLink, kind: str, state: str, assignor: str, members: list[GroupMember]
) -> GroupDescription:
    ordered = tuple(sorted(members, key=lambda member: member.member_id))
    return GroupDescription(link.group_id, state, kind, assignor, link.node_id, ordered, kind)
