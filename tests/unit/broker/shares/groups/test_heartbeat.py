"""Members of a share group join, stay and leave."""

from __future__ import annotations

import pytest

from broker.shares.groups import heartbeat
from controller.metadata.state import GROUP as GROUP_RESOURCE
from controller.metadata.state import ConfigsChanged
from ottla.core.errors import ErrorCode, ProtocolError
from tests.support.in_loop import in_loop
from tests.support.shares.share_group_cluster import GROUP, ShareGroupCluster, T, U, refusal


@in_loop
async def test_a_member_of_a_known_topic_has_partitions_in_its_first_response() -> None:
    async with ShareGroupCluster() as cluster:
        assert await cluster.settled("a", "t") == {(T, 0), (T, 1)}
        await cluster.beat("b", "t")
        await cluster.beat("a")
        assert cluster.assigned == {"a": {(T, 0)}, "b": {(T, 1)}}
        await cluster.leave("a")
        assert (await cluster.beat("b")).assignment == {(T, 0), (T, 1)}


@in_loop
async def test_a_steady_heartbeat_writes_and_repeats_nothing_even_after_a_failover() -> None:
    async with ShareGroupCluster() as cluster:
        await cluster.settled("a", "t")
        end, before = cluster.log.log_end_offset, await cluster.describe()
        assert (await cluster.beat("a")).assignment is None
        await cluster.fail_over()
        assert (await cluster.beat("a")).assignment is None
        assert (cluster.log.log_end_offset, await cluster.describe()) == (end, before)


@in_loop
async def test_a_lost_response_is_repeated_and_other_epochs_are_fenced() -> None:
    async with ShareGroupCluster() as cluster:
        await cluster.settled("a", "t")
        known = cluster.epochs["a"]
        await cluster.beat("b", "t")
        lost = await cluster.beat("a")
        assert lost.assignment
        assert await cluster.beat("a", member_epoch=known) == lost
        for wrong in (known - 1, lost.member_epoch + 1):
            assert (
                await refusal(cluster.beat("a", member_epoch=wrong))
                is ErrorCode.FENCED_MEMBER_EPOCH
            )
        assert await cluster.beat("a", "t", member_epoch=0) == lost


@in_loop
async def test_a_new_subscription_replaces_the_partitions_and_keeps_the_states() -> None:
    async with ShareGroupCluster() as cluster:
        await cluster.settled("a", "t")
        assert await cluster.settled("a", "u", "absent") == {(U, 0)}
        assert cluster.starts().keys() == {(T, 0), (T, 1), (U, 0)}


@pytest.mark.parametrize("fails_over", [False, True])
@in_loop
async def test_a_silent_member_expires(fails_over: bool) -> None:
    async with ShareGroupCluster() as cluster:
        await cluster.settled("a", "t")
        await cluster.beat("b", "t")
        if fails_over:
            await cluster.fail_over()
        cluster.advance(44_999)
        assert len(await cluster.settled("a")) == 1
        cluster.advance(1)
        assert len(await cluster.settled("a")) == 2
        assert await refusal(cluster.beat("b")) is ErrorCode.UNKNOWN_MEMBER_ID


@in_loop
async def test_the_groups_own_times_apply_within_the_brokers_bounds() -> None:
    async with ShareGroupCluster() as cluster:
        own = {"share.heartbeat.interval.ms": "7000", "share.session.timeout.ms": "900000"}
        cluster.apply(ConfigsChanged(GROUP_RESOURCE, GROUP, own))
        await cluster.settled("a", "t")
        assert (await cluster.beat("a")).heartbeat_interval_ms == 7_000
        cluster.advance(59_999)
        assert (await cluster.describe()).state == "Stable"
        cluster.advance(1)
        assert (await cluster.describe()).state == "Empty"


@in_loop
async def test_a_full_group_admits_only_its_own_members() -> None:
    async with ShareGroupCluster(share_max_size=1) as cluster:
        await cluster.settled("a", "t")
        assert await refusal(cluster.beat("b", "t")) is ErrorCode.GROUP_MAX_SIZE_REACHED
        assert (await cluster.beat("a", "t", member_epoch=0)).assignment


@pytest.mark.parametrize(
    ("member", "member_epoch", "topics", "reason"),
    [
        (" ", 0, ["t"], "empty"),
        ("a", -2, ["t"], "epoch"),
        ("a", 0, [], "one topic"),
        pytest.param("ä" * 20_000, 0, ["t"], "longer", id="long"),
        ("a", 0, ["t"] * 10_001, "at most"),
        ("a", 0, ["x" * 600], "bytes"),
        ("a", 0, ["wide"], "300 partitions"),
        ("a", 0, ["t", "u", "v"], "subscriptions"),
    ],
)
@in_loop
async def test_an_invalid_join_leaves_no_trace(
    member: str, member_epoch: int, topics: list[str], reason: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    async with ShareGroupCluster(record_bytes_max=2_000) as cluster:
        monkeypatch.setattr(heartbeat, "SUBSCRIPTIONS_MAX", 2)
        cluster.create_topic("wide", bytes([3] * 16), 300)
        with pytest.raises(ProtocolError, match=reason) as raised:
            await cluster.beat(member, *topics, member_epoch=member_epoch)
        assert raised.value.code is ErrorCode.INVALID_REQUEST
        assert (cluster.log.log_end_offset, await cluster.groups.list_groups()) == (0, [])
