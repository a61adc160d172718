"""Group members of every kind that join once, and then neither send heartbeats nor leave."""

from __future__ import annotations

from typing import Any

from ottla.client.connections.cluster import Cluster
from ottla.client.connections.coordinator import GroupCoordinatorLink
from ottla.client.options import ClientOptions
from ottla.core.errors import ErrorCode
from ottla.protocol.api import ApiKey, api_spec
from ottla.protocol.messages.consumer_group_heartbeat_request import ConsumerGroupHeartbeatRequest
from ottla.protocol.messages.join_group_request import JoinGroupRequest, JoinGroupRequestProtocol
from ottla.protocol.messages.streams_group_heartbeat_request import (
    StreamsGroupHeartbeatRequest,
    Subtopology,
    Topology,
)
from tests.support.shares.share_group_requests import share_beat

KINDS = ("classic", "consumer", "share", "streams")


class Member:
    """A member with a session of 45 s. Its group has the name of its kind."""

    def __init__(self, bootstrap: str, kind: str, topic: str) -> None:
        self._cluster = Cluster(bootstrap, ClientOptions())
        self._link = link = GroupCoordinatorLink(self._cluster, kind)
        key, request = _joining(kind, topic)

        def join() -> None:
            response: Any = link.ask(key, request, api_spec(key).response_type)
            if response.error_code == ErrorCode.MEMBER_ID_REQUIRED:
                request.member_id = response.member_id
                response = link.ask(key, request, api_spec(key).response_type)
            link.check(response.error_code)

        self._cluster.retry("joining", join)

    def close(self) -> None:
        """Close the connections, as the end of a process does."""
        self._link.forget()
        self._cluster.close()


def _joining(kind: str, topic: str) -> tuple[ApiKey, Any]:
    if kind == "classic":
        protocols = [JoinGroupRequestProtocol("any", b"")]
        return ApiKey.JOIN_GROUP, JoinGroupRequest(
            kind, 45_000, 300_000, protocol_type="test", protocols=protocols
        )
    if kind == "consumer":
        return ApiKey.CONSUMER_GROUP_HEARTBEAT, ConsumerGroupHeartbeatRequest(
            kind,
            "m",
            rebalance_timeout_ms=300_000,
            subscribed_topic_names=[topic],
            topic_partitions=[],
        )
    if kind == "share":
        return ApiKey.SHARE_GROUP_HEARTBEAT, share_beat(kind, "m", 0, topic)
    return ApiKey.STREAMS_GROUP_HEARTBEAT, StreamsGroupHeartbeatRequest(
        kind,
        "m",
        rebalance_timeout_ms=300_000,
        topology=Topology(0, [Subtopology("0", source_topics=[topic])]),
        active_tasks=[],
        standby_tasks=[],
        warmup_tasks=[],
        process_id="p",
    )
