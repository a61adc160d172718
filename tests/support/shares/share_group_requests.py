"""Short forms of the requests that the coordinator of a share group receives."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

from ottla.protocol.messages import (
    alter_share_group_offsets_request,
    delete_share_group_offsets_request,
    describe_share_group_offsets_request,
)
from ottla.protocol.messages.share_group_heartbeat_request import ShareGroupHeartbeatRequest


def share_beat(
    group: str, member: str, member_epoch: int, *topics: str, rack: str | None = None
) -> Any:
    return ShareGroupHeartbeatRequest(group, member, member_epoch, rack, list(topics) or None)


def alter_starts(group: str, topic: str, offsets: Mapping[int, int]) -> Any:
    m = alter_share_group_offsets_request
    partitions = [m.AlterShareGroupOffsetsRequestPartition(*one) for one in offsets.items()]
    return m.AlterShareGroupOffsetsRequest(
        group, [m.AlterShareGroupOffsetsRequestTopic(topic, partitions)]
    )


def delete_starts(group: str, *topics: str) -> Any:
    m = delete_share_group_offsets_request
    return m.DeleteShareGroupOffsetsRequest(
        group, [m.DeleteShareGroupOffsetsRequestTopic(topic) for topic in topics]
    )


def describe_starts(group: str, **topics: Sequence[int]) -> Any:
    """Without topics, the request is for all that the group has."""
    m = describe_share_group_offsets_request
    asked = [m.DescribeShareGroupOffsetsRequestTopic(t, list(p)) for t, p in topics.items()]
    return m.DescribeShareGroupOffsetsRequest(
        [m.DescribeShareGroupOffsetsRequestGroup(group, asked or None)]
    )


def starts_and_lags(response: Any) -> dict[tuple[str, int], tuple[int, int]]:
    (group,) = response.groups
    assert group.error_code == 0, group
    return {
        (topic.topic_name, partition.partition_index): (partition.start_offset, partition.lag)
        for topic in group.topics
        for partition in topic.partitions
    }
