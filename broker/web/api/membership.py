"""Lets an HTTP client be a member of a consumer group, without a lasting connection.

The poll, commit and leave operations (polling.py) use this module to send the group protocol's
requests on the client's behalf.
"""

from __future__ import annotations

import contextlib
from collections.abc import Mapping
from typing import Final

from broker.http.site.problems import Problem
from broker.web.user_request import UserRequest
from ottla.client.connections.coordinator import GroupCoordinatorLink
from ottla.client.connections.leaders import TopicPartition, indexes_by_topic
from ottla.client.errors import UnsupportedApiError
from ottla.core.errors import ErrorCode
from ottla.core.identifiers import Uuid
from ottla.protocol.api import ApiKey
from ottla.protocol.messages.consumer_group_describe_request import ConsumerGroupDescribeRequest
from ottla.protocol.messages.consumer_group_describe_response import (
    ConsumerGroupDescribeResponse,
    Member,
)
from ottla.protocol.messages.consumer_group_heartbeat_request import (
    ConsumerGroupHeartbeatRequest,
    TopicPartitions,
)
from ottla.protocol.messages.consumer_group_heartbeat_response import ConsumerGroupHeartbeatResponse
from ottla.protocol.messages.offset_commit_request import (
    OffsetCommitRequest,
    OffsetCommitRequestPartition,
    OffsetCommitRequestTopic,
)
from ottla.protocol.messages.offset_commit_response import OffsetCommitResponse
from ottla.protocol.messages.share_group_describe_request import ShareGroupDescribeRequest
from ottla.protocol.messages.share_group_describe_response import ShareGroupDescribeResponse

REBALANCE_TIMEOUT_MS: Final = 60_000
_JOIN_EPOCH: Final = 0
_LEAVE_EPOCH: Final = -1
_HEARTBEATS_PER_JOIN_MAX: Final = 4
"""The most heartbeats in one attempt to join. A rebalance needs one to learn of the change, one to
give up partitions, and one to receive others.
"""
_REJOIN_ERRORS: Final = (ErrorCode.UNKNOWN_MEMBER_ID, ErrorCode.FENCED_MEMBER_EPOCH)


def refuse_share_group(user: UserRequest, group_id: str) -> None:
    """Raise Problem 409 if the group is a share group, whose progress is not in
    committed offsets.
    """
    link = GroupCoordinatorLink(user.cluster, group_id)

    def is_share_group() -> bool:
        request = ShareGroupDescribeRequest([group_id])
        (group,) = link.ask(ApiKey.SHARE_GROUP_DESCRIBE, request, ShareGroupDescribeResponse).groups
        if group.error_code in (ErrorCode.GROUP_ID_NOT_FOUND, ErrorCode.UNSUPPORTED_VERSION):
            return False
        if group.error_code != ErrorCode.TOPIC_AUTHORIZATION_FAILED:
            link.check(group.error_code, message=group.error_message)
        return True

    with contextlib.suppress(UnsupportedApiError):
        if user.cluster.retry(f"describing {link.subject}", is_share_group):
            raise Problem(
                409,
                f"{link.subject} is a share group, and HTTP cannot lock or acknowledge its "
                "records; use a Kafka client or 'ottla consume --share', or choose another group",
            )


class HttpGroupMember:
    """A member of a consumer group (KIP-848) whose requests may reach any broker.

    The broker that serves an HTTP request keeps no state for the member. Each request asks the
    group coordinator for the member's epoch and partitions.

    Heartbeats are sent only when the member polls, and a poll means that the member has processed
    its earlier records. A rebalance therefore cannot take its partitions until it polls again, or
    until its session expires.
    """

    def __init__(self, user: UserRequest, group_id: str, member_id: str) -> None:
        self._user = user
        self._member_id = member_id
        self._link = GroupCoordinatorLink(user.cluster, group_id)

    def assigned(self, topic: str) -> list[int]:
        """Join or renew the session, and return the member's partitions of `topic`."""
        topic_id = self._user.topic(topic).topic_id
        owned = self._user.cluster.retry(f"joining {self._link.subject}", lambda: self._join(topic))
        return sorted(owned.get(topic_id, ()))

    def commit(self, offsets: Mapping[TopicPartition, int]) -> None:
        """Commit offsets. Raises Problem 409 if the member does not own all these partitions."""
        subject = f"committing for {self._link.subject}"
        self._user.cluster.retry(subject, lambda: self._commit(offsets))

    def leave(self) -> None:
        """Leave the group. Raises Problem 404 if there is no such member."""

        def attempt() -> None:
            if self._describe() is None:
                raise Problem(404, f"{self._link.subject} has no member '{self._member_id}'")
            request = ConsumerGroupHeartbeatRequest(
                self._link.group_id, self._member_id, _LEAVE_EPOCH
            )
            response = self._heartbeat(request)
            self._link.check(response.error_code, message=response.error_message)

        self._user.cluster.retry(f"leaving {self._link.subject}", attempt)

    def _join(self, topic: str) -> dict[Uuid, list[int]]:
        """Send heartbeats until the assignment stops changing, and return it by topic id."""
        member = self._describe()
        member_epoch = _JOIN_EPOCH if member is None else member.member_epoch
        assignment = [] if member is None else member.assignment.topic_partitions
        owned = {entry.topic_id: sorted(entry.partitions) for entry in assignment}
        for _ in range(_HEARTBEATS_PER_JOIN_MAX):
            response = self._heartbeat(
                ConsumerGroupHeartbeatRequest(
                    self._link.group_id,
                    self._member_id,
                    member_epoch,
                    rebalance_timeout_ms=REBALANCE_TIMEOUT_MS,
                    subscribed_topic_names=[topic],
                    topic_partitions=[TopicPartitions(*entry) for entry in owned.items()],
                )
            )
            if response.error_code in _REJOIN_ERRORS:
                member_epoch, owned = _JOIN_EPOCH, {}
                continue
            if response.error_code == ErrorCode.GROUP_ID_NOT_FOUND:
                refuse_share_group(self._user, self._link.group_id)
                raise Problem(409, f"{self._link.subject}: {response.error_message}")
            self._link.check(response.error_code, message=response.error_message)
            previously_owned, member_epoch = owned, response.member_epoch
            if response.assignment is not None:
                assigned = response.assignment.topic_partitions
                owned = {entry.topic_id: sorted(entry.partitions) for entry in assigned}
            if owned == previously_owned:
                break
        return owned

    def _commit(self, offsets: Mapping[TopicPartition, int]) -> None:
        member = self._describe()
        assignment = [] if member is None else member.assignment.topic_partitions
        owned = {(entry.topic_name, index) for entry in assignment for index in entry.partitions}
        if member is None or not owned >= offsets.keys():
            refuse_share_group(self._user, self._link.group_id)
            raise Problem(
                409,
                f"member '{self._member_id}' does not own these partitions, or its session has "
                "expired; nothing is committed, so poll again",
            )
        topics = [
            OffsetCommitRequestTopic(
                name=name,
                partitions=[OffsetCommitRequestPartition(i, offsets[name, i]) for i in indexes],
            )
            for name, indexes in indexes_by_topic(offsets).items()
        ]
        request = OffsetCommitRequest(
            group_id=self._link.group_id,
            generation_id_or_member_epoch=member.member_epoch,
            member_id=self._member_id,
            topics=topics,
        )
        response = self._link.ask(ApiKey.OFFSET_COMMIT, request, OffsetCommitResponse)
        for topic in response.topics:
            for partition in topic.partitions:
                self._link.check(partition.error_code)

    def _describe(self) -> Member | None:
        """Return the member as the coordinator knows it, or None if it is not in the group."""
        request = ConsumerGroupDescribeRequest([self._link.group_id])
        key = ApiKey.CONSUMER_GROUP_DESCRIBE
        (group,) = self._link.ask(key, request, ConsumerGroupDescribeResponse).groups
        if group.error_code == ErrorCode.GROUP_ID_NOT_FOUND:
            return None
        self._link.check(group.error_code, message=group.error_message)
        return next(
            (member for member in group.members if member.member_id == self._member_id), None
        )

    def _heartbeat(self, request: ConsumerGroupHeartbeatRequest) -> ConsumerGroupHeartbeatResponse:
        key = ApiKey.CONSUMER_GROUP_HEARTBEAT
        return self._link.ask(key, request, ConsumerGroupHeartbeatResponse)
