"""The membership of a share consumer: heartbeats, and the partitions that they assign (KIP-932).

Members share their partitions, so a new assignment applies at once and nothing is revoked first.
"""

from __future__ import annotations

import contextlib
import random
from collections.abc import Sequence
from typing import Final

from ottla.client.connections.cluster import Cluster
from ottla.client.connections.coordinator import GroupCoordinatorLink
from ottla.client.errors import protocol_error
from ottla.core.errors import ErrorCode, OttlaError, ProtocolError
from ottla.core.identifiers import Uuid, random_uuid, uuid_text
from ottla.protocol.api import ApiKey
from ottla.protocol.messages.share_group_heartbeat_request import ShareGroupHeartbeatRequest
from ottla.protocol.messages.share_group_heartbeat_response import ShareGroupHeartbeatResponse

_JOIN_EPOCH: Final = 0
_LEAVE_EPOCH: Final = -1
_LEAVE_MS_MAX: Final = 3_000
_MEMBER_REMOVED_ERRORS: Final = frozenset(
    {ErrorCode.FENCED_MEMBER_EPOCH, ErrorCode.UNKNOWN_MEMBER_ID, ErrorCode.GROUP_ID_NOT_FOUND}
)


class ShareMembership:
    """One member of a share group."""

    def __init__(self, cluster: Cluster, group_id: str, topics: Sequence[str]) -> None:
        self.member_id = uuid_text(random_uuid(random.SystemRandom()))
        self.topics = list(topics)
        self.assignment: list[tuple[Uuid, int]] = []
        """The assigned partitions, as (topic id, partition)."""
        self._cluster = cluster
        self._link = GroupCoordinatorLink(cluster, group_id)
        self._member_epoch = _JOIN_EPOCH
        self._next_heartbeat_ms = 0

    def join(self) -> None:
        """Join the group, and wait for the first partitions. Raises DeadlineError or ProtocolError.

        A coordinator assigns a partition only after it has stored the partition's first state. So
        the first response may have no partitions. This method repeats the heartbeat quickly,
        because the next regular heartbeat would come several seconds later.
        """

        def attempt() -> None:
            self._send_heartbeat()
            if not self.assignment:
                raise ProtocolError(
                    ErrorCode.COORDINATOR_LOAD_IN_PROGRESS, "no partition is assigned yet"
                )

        self._cluster.retry(f"joining {self._link.subject}", attempt)

    def heartbeat(self) -> None:
        """Send a heartbeat if one is due. A member that the group has removed joins again."""
        if self._cluster.now_ms() >= self._next_heartbeat_ms:
            self._cluster.retry(
                f"sending a heartbeat to {self._link.subject}", self._send_heartbeat
            )

    def leave(self) -> None:
        """Try briefly to leave. If that fails, the member expires after its session time-out."""
        if self._member_epoch != _JOIN_EPOCH:
            with contextlib.suppress(OttlaError):
                self._cluster.retry(
                    f"leaving {self._link.subject}",
                    lambda: self._link.check(self._send(_LEAVE_EPOCH).error_code),
                    min(_LEAVE_MS_MAX, self._cluster.options.timeout_ms),
                )
        self._link.forget()

    def _send_heartbeat(self) -> None:
        response = self._send(self._member_epoch)
        if response.error_code in _MEMBER_REMOVED_ERRORS and self._member_epoch != _JOIN_EPOCH:
            self._member_epoch = _JOIN_EPOCH
            response = self._send(_JOIN_EPOCH)
        if response.error_code == ErrorCode.GROUP_ID_NOT_FOUND:
            reason = "a group of another type has this id; choose another id"
            raise protocol_error(response.error_code, self._link.subject, reason)
        self._link.check(response.error_code, message=response.error_message)
        self._member_epoch = response.member_epoch
        self._next_heartbeat_ms = self._cluster.now_ms() + response.heartbeat_interval_ms
        if response.assignment is not None:
            self.assignment = [
                (topic.topic_id, index)
                for topic in response.assignment.topic_partitions
                for index in topic.partitions
            ]

    def _send(self, member_epoch: int) -> ShareGroupHeartbeatResponse:
        # Send the subscription in every heartbeat, because the coordinator then always returns the
        # assignment. Otherwise the member would miss a new assignment whose response was lost.
        request = ShareGroupHeartbeatRequest(
            self._link.group_id, self.member_id, member_epoch, subscribed_topic_names=self.topics
        )
        return self._link.ask(ApiKey.SHARE_GROUP_HEARTBEAT, request, ShareGroupHeartbeatResponse)
