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

_NOT_OF_THIS_TYPE = (ErrorCode.GROUP_ID_NOT_FOUND, ErrorCode.UNSUPPORTED_VERSION)
"""The errors for a group of another type. UNSUPPORTED_VERSION means that the type is disabled."""


def describe_by_type(link: GroupCoordinatorLink) -> GroupDescription | None:
    """Describe the group by each type that the broker supports. Returns None if no type fits."""
    for describe in (_consumer_group, _share_group, _streams_group):
        try:
            found = describe(link)
        except UnsupportedApiError:
            continue
        if found is not None:
            return found
    return None


def _consumer_group(link: GroupCoordinatorLink) -> GroupDescription | None:
    request = ConsumerGroupDescribeRequest([link.group_id])
    response = link.ask(ApiKey.CONSUMER_GROUP_DESCRIBE, request, ConsumerGroupDescribeResponse)
    group = response.groups[0]
    if group.error_code in _NOT_OF_THIS_TYPE:
        return None
    link.check(group.error_code, message=group.error_message)
    members = [
        GroupMember(
            m.member_id,
            m.instance_id,
            m.client_id,
            m.client_host,
            tuple((t.topic_name, i) for t in m.assignment.topic_partitions for i in t.partitions),
        )
        for m in group.members
    ]
    return _description(link, "consumer", group.group_state, group.assignor_name, members)


def _share_group(link: GroupCoordinatorLink) -> GroupDescription | None:
    request = ShareGroupDescribeRequest([link.group_id])
    group = link.ask(ApiKey.SHARE_GROUP_DESCRIBE, request, ShareGroupDescribeResponse).groups[0]
    if group.error_code in _NOT_OF_THIS_TYPE:
        return None
    link.check(group.error_code, message=group.error_message)
    members = [
        GroupMember(
            m.member_id,
            None,
            m.client_id,
            m.client_host,
            tuple((t.topic_name, i) for t in m.assignment.topic_partitions for i in t.partitions),
        )
        for m in group.members
    ]
    return _description(link, "share", group.group_state, group.assignor_name, members)


def _streams_group(link: GroupCoordinatorLink) -> GroupDescription | None:
    request = StreamsGroupDescribeRequest([link.group_id])
    group = link.ask(ApiKey.STREAMS_GROUP_DESCRIBE, request, StreamsGroupDescribeResponse).groups[0]
    if group.error_code in _NOT_OF_THIS_TYPE:
        return None
    link.check(group.error_code, message=group.error_message)
    subtopologies = None if group.topology is None else group.topology.subtopologies
    sources = {
        one.subtopology_id: [*one.source_topics, *(t.name for t in one.repartition_source_topics)]
        for one in subtopologies or ()
    }
    members = []
    for m in group.members:
        tasks = StreamsTasks(
            m.process_id,
            _tasks(m.assignment.active_tasks),
            _tasks(m.assignment.standby_tasks),
            _tasks(m.assignment.warmup_tasks),
        )
        read = tuple((topic, i) for name, i in tasks.active for topic in sources.get(name, ()))
        members.append(
            GroupMember(m.member_id, m.instance_id, m.client_id, m.client_host, read, tasks)
        )
    return _description(link, "streams", group.group_state, group.assignor_name or "", members)


def _tasks(ids: Iterable[TaskIds]) -> tuple[tuple[str, int], ...]:
    return tuple(sorted((one.subtopology_id, index) for one in ids for index in one.partitions))


def _description(
    link: GroupCoordinatorLink, kind: str, state: str, assignor: str, members: list[GroupMember]
) -> GroupDescription:
    ordered = tuple(sorted(members, key=lambda member: member.member_id))
    return GroupDescription(link.group_id, state, kind, assignor, link.node_id, ordered, kind)
