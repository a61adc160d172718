"""Administration of groups: list and describe them, set and delete offsets, delete groups.

A `GroupCoordinatorLink` is a connection to a group's coordinator, and its `forget` closes that
connection.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from ottla.client.administration.group_types import describe_by_type
from ottla.client.connections.cluster import Cluster
from ottla.client.connections.coordinator import GroupCoordinatorLink
from ottla.client.connections.leaders import TopicPartition, partition_subject
from ottla.client.consuming.groups import PROTOCOL_TYPE, decode_assignment, read_committed_offsets
from ottla.client.errors import check_code, protocol_error
from ottla.client.model import GroupDescription, GroupListing, GroupMember
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.protocol.api import ApiKey
from ottla.protocol.messages.delete_groups_request import DeleteGroupsRequest
from ottla.protocol.messages.delete_groups_response import DeleteGroupsResponse
from ottla.protocol.messages.describe_groups_request import DescribeGroupsRequest
from ottla.protocol.messages.describe_groups_response import DescribeGroupsResponse
from ottla.protocol.messages.list_groups_request import ListGroupsRequest
from ottla.protocol.messages.list_groups_response import ListGroupsResponse
from ottla.protocol.messages.offset_commit_request import (
    OffsetCommitRequest,
    OffsetCommitRequestPartition,
    OffsetCommitRequestTopic,
)
from ottla.protocol.messages.offset_commit_response import OffsetCommitResponse
from ottla.protocol.messages.offset_delete_request import (
    OffsetDeleteRequest,
    OffsetDeleteRequestPartition,
    OffsetDeleteRequestTopic,
)
from ottla.protocol.messages.offset_delete_response import OffsetDeleteResponse

_HAS_MEMBERS_MESSAGE = "the group has members: stop its consumers first"
_ERROR_MESSAGES = {
    ErrorCode.NON_EMPTY_GROUP: _HAS_MEMBERS_MESSAGE,
    ErrorCode.UNKNOWN_MEMBER_ID: _HAS_MEMBERS_MESSAGE,
    ErrorCode.GROUP_ID_NOT_FOUND: "there is no such group",
    ErrorCode.GROUP_SUBSCRIBED_TO_TOPIC: "a member of the group reads it: stop its consumers first",
}


def list_groups(cluster: Cluster) -> list[GroupListing]:
    """Return the groups of all brokers, sorted by id. Each broker knows only the groups that it
    coordinates.
    """

    def attempt() -> list[GroupListing]:
        cluster.metadata([])
        listings: dict[str, GroupListing] = {}
        for broker_id in sorted(cluster.brokers):
            response = cluster.connection(broker_id).request(
                ApiKey.LIST_GROUPS, ListGroupsRequest(), ListGroupsResponse
            )
            check_code(response.error_code, f"the groups of broker {broker_id}")
            for group in response.groups:
                listings[group.group_id] = GroupListing(
                    group.group_id, group.protocol_type, group.group_state, group.group_type
                )
        return [listings[group_id] for group_id in sorted(listings)]

    return cluster.retry("listing the groups", attempt)


def describe_group(cluster: Cluster, group_id: str) -> GroupDescription:
    """Describe one group of any type. An unknown group has the state ``Dead``, or raises
    GROUP_ID_NOT_FOUND if the broker supports KIP-1043."""
    link = GroupCoordinatorLink(cluster, group_id)
    try:
        return cluster.retry(f"describing group '{group_id}'", lambda: describe_at(link))
    finally:
        link.forget()


def describe_at(link: GroupCoordinatorLink) -> GroupDescription:
    """Describe a group like `describe_group`, but without retries."""
    response = link.ask(
        ApiKey.DESCRIBE_GROUPS, DescribeGroupsRequest([link.group_id]), DescribeGroupsResponse
    )
    group = response.groups[0]
    if group.error_code == ErrorCode.GROUP_ID_NOT_FOUND or group.group_state == "Dead":
        # DescribeGroups knows only classic groups, so try the APIs of the other group types.
        description = describe_by_type(link)
        if description is not None:
            return description
    link.check(group.error_code)
    # Decode assignments only for consumers. Other members, such as Kafka Connect's workers, use
    # another format.
    are_consumers = group.protocol_type == PROTOCOL_TYPE
    return GroupDescription(
        group_id=group.group_id,
        state=group.group_state,
        protocol_type=group.protocol_type,
        protocol=group.protocol_data,
        coordinator_id=link.node_id,
        members=tuple(
            GroupMember(
                member.member_id,
                member.group_instance_id,
                member.client_id,
                member.client_host,
                tuple(decode_assignment(member.member_assignment if are_consumers else b"")),
            )
            for member in sorted(group.members, key=lambda member: member.member_id)
        ),
    )


def committed_offsets(cluster: Cluster, group_id: str) -> dict[TopicPartition, int]:
    """Return all offsets that a group has committed, by (topic, partition)."""
    link = GroupCoordinatorLink(cluster, group_id)
    try:
        return cluster.retry(
            f"reading the offsets of group '{group_id}'",
            lambda: read_committed_offsets(link, None),
        )
    finally:
        link.forget()


def set_offsets(cluster: Cluster, group_id: str, offsets: Mapping[TopicPartition, int]) -> None:
    """Commit offsets for a group without members. (Members commit their own offsets.)

    Raises ProtocolError UNKNOWN_MEMBER_ID if the group has members, or UNKNOWN_TOPIC_OR_PARTITION.
    """
    topics: dict[str, list[OffsetCommitRequestPartition]] = {}
    for (topic, index), offset in sorted(offsets.items()):
        topics.setdefault(topic, []).append(
            OffsetCommitRequestPartition(partition_index=index, committed_offset=offset)
        )
    request = OffsetCommitRequest(
        group_id=group_id,
        topics=[OffsetCommitRequestTopic(name=name, partitions=p) for name, p in topics.items()],
    )
    link = GroupCoordinatorLink(cluster, group_id)

    def attempt() -> None:
        response = link.ask(ApiKey.OFFSET_COMMIT, request, OffsetCommitResponse)
        for topic in response.topics:
            for partition in topic.partitions:
                code = partition.error_code
                if code in _ERROR_MESSAGES:
                    raise protocol_error(code, link.subject, _ERROR_MESSAGES[ErrorCode(code)])
                link.check(code, partition_subject(topic.name, partition.partition_index))

    try:
        cluster.retry(f"setting the offsets of group '{group_id}'", attempt)
    finally:
        link.forget()


def delete_offsets(cluster: Cluster, group_id: str, partitions: Iterable[TopicPartition]) -> None:
    """Delete committed offsets (KIP-496). After trying all partitions, raise the ProtocolError of
    the first that was refused: GROUP_SUBSCRIBED_TO_TOPIC, UNKNOWN_TOPIC_OR_PARTITION."""
    topics: dict[str, list[OffsetDeleteRequestPartition]] = {}
    for topic, index in sorted(partitions):
        topics.setdefault(topic, []).append(OffsetDeleteRequestPartition(index))
    request = OffsetDeleteRequest(
        group_id, [OffsetDeleteRequestTopic(name, p) for name, p in topics.items()]
    )
    link = GroupCoordinatorLink(cluster, group_id)

    def attempt() -> ProtocolError | None:
        response = link.ask(ApiKey.OFFSET_DELETE, request, OffsetDeleteResponse)
        code = response.error_code
        if code in _ERROR_MESSAGES:
            raise protocol_error(code, link.subject, _ERROR_MESSAGES[ErrorCode(code)])
        link.check(code)
        for topic in response.topics:
            for partition in topic.partitions:
                code = partition.error_code
                subject = partition_subject(topic.name, partition.partition_index)
                if code in _ERROR_MESSAGES:
                    return protocol_error(code, subject, _ERROR_MESSAGES[ErrorCode(code)])
                if code == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:
                    # Return the error instead of raising it, so that it is not retried.
                    return protocol_error(code, subject)
                check_code(code, subject)
        return None

    try:
        failure = cluster.retry(f"deleting offsets of group '{group_id}'", attempt)
    finally:
        link.forget()
    if failure is not None:
        raise failure


def delete_groups(cluster: Cluster, group_ids: Iterable[str]) -> None:
    """Delete groups with their offsets, one after the other. Stop at the first that is refused,
    with ProtocolError NON_EMPTY_GROUP or GROUP_ID_NOT_FOUND."""
    for group_id in group_ids:
        _delete_group(cluster, group_id)


def _delete_group(cluster: Cluster, group_id: str) -> None:
    link = GroupCoordinatorLink(cluster, group_id)

    def attempt() -> None:
        response = link.ask(
            ApiKey.DELETE_GROUPS, DeleteGroupsRequest([group_id]), DeleteGroupsResponse
        )
        code = response.results[0].error_code
        if code in _ERROR_MESSAGES:
            raise protocol_error(code, link.subject, _ERROR_MESSAGES[ErrorCode(code)])
        link.check(code)

    try:
        cluster.retry(f"deleting group '{group_id}'", attempt)
    finally:
        link.forget()
