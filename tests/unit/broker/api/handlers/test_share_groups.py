"""The requests for the members and the start offsets of share groups."""

from __future__ import annotations

from types import SimpleNamespace

import pytest

from broker.api.handlers import (
    alter_share_group_offsets,
    delete_share_group_offsets,
    describe_share_group_offsets,
    share_group_describe,
    share_group_heartbeat,
)
from broker.shares.state.interfaces import DeliveryState, SharePartitionKey, StateBatch
from ottla.core.errors import ErrorCode
from ottla.protocol.messages.share_group_describe_request import ShareGroupDescribeRequest
from tests.support.coordinators.group_handlers import call
from tests.support.in_loop import in_loop
from tests.support.shares.share_group_cluster import GROUP, ShareGroupCluster, T, U
from tests.support.shares.share_group_requests import (
    alter_starts,
    delete_starts,
    describe_starts,
    share_beat,
    starts_and_lags,
)


@in_loop
async def test_a_member_is_described_as_it_joined() -> None:
    async with ShareGroupCluster() as cluster:
        await cluster.used("t")
        joined = await call(
            cluster, share_group_heartbeat, 1, share_beat(GROUP, "a", 0, "t", rack="r")
        )
        assert [(t.topic_id, t.partitions) for t in joined.assignment.topic_partitions] == [
            (T, [0, 1])
        ]
        await call(cluster, share_group_heartbeat, 1, share_beat(GROUP, "a", joined.member_epoch))
        response = await call(
            cluster, share_group_describe, 1, ShareGroupDescribeRequest([GROUP, "", GROUP])
        )
        group, invalid = response.groups
        assert invalid.error_code == ErrorCode.INVALID_GROUP_ID
        assert (group.group_state, group.assignor_name) == ("Stable", "simple")
        (member,) = group.members
        assert (member.member_id, member.rack_id, member.client_host) == ("a", "r", "/127.0.0.1")
        assert member.member_epoch == group.group_epoch == joined.member_epoch
        assert [(t.topic_name, t.partitions) for t in member.assignment.topic_partitions] == [
            ("t", [0, 1])
        ]


@in_loop
async def test_each_altered_partition_has_its_own_error() -> None:
    async with ShareGroupCluster() as cluster:
        request = alter_starts(GROUP, "t", {0: 5, 1: -2, 2: 5, -1: 5})
        (topic,) = (await call(cluster, alter_share_group_offsets, 0, request)).responses
        unknown = ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
        assert [p.error_code for p in topic.partitions] == [
            0,
            ErrorCode.INVALID_REQUEST,
            unknown,
            unknown,
        ]
        assert cluster.starts() == {(T, 0): 5, (T, 1): None}
        await call(cluster, alter_share_group_offsets, 0, alter_starts(GROUP, "t", {0: -1}))
        assert cluster.starts()[T, 0] is None


@in_loop
async def test_only_the_offsets_of_allowed_topics_are_deleted() -> None:
    async with ShareGroupCluster() as cluster:
        await cluster.used("t", "u")
        request = delete_starts(GROUP, "t", "u", "absent")
        unknown = ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
        for of_t in (ErrorCode.NONE, unknown):
            response = await call(cluster, delete_share_group_offsets, 0, request, refused=("u",))
            assert [t.error_code for t in response.responses] == [
                of_t,
                ErrorCode.TOPIC_AUTHORIZATION_FAILED,
                unknown,
            ]
        assert cluster.starts().keys() == {(U, 0)}


@pytest.mark.parametrize(
    ("log_start_offset", "high_watermark", "is_leader", "lag"),
    [(0, 30, True, 16), (14, 30, True, 14), (25, 30, True, 5), (0, 5, True, 0), (0, 30, False, -1)],
)
@in_loop
async def test_lag_counts_the_unfinished_offsets_in_the_log(
    log_start_offset: int, high_watermark: int, is_leader: bool, lag: int
) -> None:
    async with ShareGroupCluster() as cluster:
        await cluster.reset(T, 0, 10)
        key = SharePartitionKey(GROUP, T, 0)
        batches = [
            StateBatch(12, 15, DeliveryState.ACKNOWLEDGED, 1),
            StateBatch(16, 17, DeliveryState.AVAILABLE, 2),
        ]
        await cluster.states.write(
            key, (await cluster.states.read(key, 1)).state_epoch, 1, None, batches
        )
        replica = SimpleNamespace(
            consumer_view=SimpleNamespace(
                start_offset=log_start_offset, skipped_offsets=0, gaps=()
            ),
            high_watermark=high_watermark,
            is_leader=is_leader,
        )
        parts = {
            "replicas": SimpleNamespace(maybe_partition=lambda *_: replica),
            "remote_ends": None,
        }
        for request, other in (
            (describe_starts(GROUP), ("t", 1)),
            (describe_starts(GROUP, t=[0], absent=[4]), ("absent", 4)),
        ):
            response = await call(cluster, describe_share_group_offsets, 1, request, parts=parts)
            assert starts_and_lags(response) == {("t", 0): (10, lag), other: (-1, -1)}
