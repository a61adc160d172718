"""The states of share partitions are created, reset and deleted, also through failures."""

from __future__ import annotations

import asyncio

import pytest

from broker.shares.groups import share_groups
from broker.shares.groups.requests import ListShareGroupTopics
from broker.shares.groups.state_plans import REINITIALIZE_INTERVAL_MS
from broker.shares.state.interfaces import SharePartitionKey
from ottla.core.errors import ErrorCode
from tests.support.coordinators.group_cluster import index_of
from tests.support.in_loop import in_loop, turns
from tests.support.shares.share_group_cluster import GROUP, ShareGroupCluster, T, U, refusal


@in_loop
async def test_a_partition_is_assigned_only_with_its_state_and_then_soon() -> None:
    async with ShareGroupCluster() as cluster:
        cluster.states.is_delayed = True
        first = await cluster.beat("a", "t")
        assert (first.assignment, first.heartbeat_interval_ms) == (set(), 100)
        cluster.advance(8_000)
        later = await cluster.beat("a")
        assert (later.assignment, later.heartbeat_interval_ms) == (None, 2_000)
        assert len(cluster.states.waiting) == 2
        cluster.states.release()
        await turns()
        assert (await cluster.beat("a")).assignment == {(T, 0), (T, 1)}
        assert cluster.starts() == {(T, 0): None, (T, 1): None}


@pytest.mark.parametrize("fails_over", [False, True])
@in_loop
async def test_a_failed_initialization_is_repeated_with_the_same_start_offsets(
    fails_over: bool,
) -> None:
    async with ShareGroupCluster() as cluster:
        cluster.states.is_delayed = True
        await cluster.beat("a", "t")
        cluster.add_partition(T)
        if fails_over:
            await cluster.fail_over()
        cluster.states.release(fails=True)
        assert len(await cluster.settled("a")) == 3
        assert cluster.starts() == {(T, 0): None, (T, 1): None, (T, 2): 0}


@in_loop
async def test_an_added_partition_starts_at_zero_and_the_others_keep_their_progress() -> None:
    async with ShareGroupCluster() as cluster:
        await cluster.reset(T, 0, 7)
        key = SharePartitionKey(GROUP, T, 1)
        state = await cluster.states.read(key, 1)
        assert state.start_offset is None
        await cluster.states.write(key, state.state_epoch, 1, 40, ())
        cluster.add_partition(T)
        assert len(await cluster.settled("a", "t")) == 3
        assert cluster.starts() == {(T, 0): 7, (T, 1): 40, (T, 2): 0}


@in_loop
async def test_a_recreated_topic_is_a_new_topic() -> None:
    async with ShareGroupCluster() as cluster:
        await cluster.settled("a", "t", "u")
        cluster.delete_topic(T)
        assert await cluster.settled("a") == {(U, 0)}
        again = bytes([3] * 16)
        cluster.create_topic("t", again, 1)
        assert await cluster.settled("a") == {(U, 0), (again, 0)}
        assert cluster.starts()[again, 0] is None
        assert (await cluster.groups.ask(ListShareGroupTopics(GROUP))).keys() == {U, again}


@in_loop
async def test_a_topic_that_is_deleted_during_a_failover_is_forgotten_later() -> None:
    async with ShareGroupCluster() as cluster:
        await cluster.used("t", "u")
        cluster.tell(index_of(GROUP), is_leader=False)
        cluster.delete_topic(T)
        await cluster.fail_over()
        for kept in ({T, U}, {U}):
            cluster.groups.drop_offsets_of_unknown_topics()
            assert (await cluster.groups.ask(ListShareGroupTopics(GROUP))).keys() == kept


@in_loop
async def test_a_missing_state_is_replaced_without_skipping_records() -> None:
    async with ShareGroupCluster() as cluster:
        await cluster.settled("a", "t")
        await cluster.states.delete(SharePartitionKey(GROUP, T, 1))
        for _ in range(2):
            cluster.advance(REINITIALIZE_INTERVAL_MS // 2)
            await cluster.beat("a")
        assert cluster.starts() == {(T, 0): None, (T, 1): 0}


@in_loop
async def test_every_reset_takes_effect_even_over_the_state_of_a_former_group() -> None:
    async with ShareGroupCluster() as cluster:
        await cluster.states.initialize(SharePartitionKey(GROUP, U, 0), 50, 99)
        for start_offset in (9, 3):
            await cluster.reset(U, 0, start_offset)
            assert cluster.starts() == {(U, 0): start_offset}


@in_loop
async def test_tools_cannot_change_a_group_with_members() -> None:
    async with ShareGroupCluster() as cluster:
        await cluster.settled("a", "u")
        for request in (
            cluster.reset(U, 0, 5),
            cluster.share_groups.open().delete_offsets(GROUP, frozenset({U})),
            cluster.groups.delete(GROUP),
        ):
            assert await refusal(request) is ErrorCode.NON_EMPTY_GROUP
        assert cluster.starts() == {(U, 0): None}


@in_loop
async def test_members_and_other_tools_wait_for_a_reset(monkeypatch: pytest.MonkeyPatch) -> None:
    async with ShareGroupCluster() as cluster:
        await cluster.used("u")
        cluster.states.is_delayed = True
        resets = asyncio.gather(cluster.reset(U, 0, 5), cluster.reset(U, 0, 6))
        await turns()
        assert len(cluster.states.waiting) == 1
        monkeypatch.setattr(share_groups, "WAIT_SECONDS_MAX", 0)
        for request in (cluster.beat("a", "u"), cluster.reset(U, 0, 7)):
            assert await refusal(request) is ErrorCode.COORDINATOR_LOAD_IN_PROGRESS
        cluster.states.release()
        await resets
        assert await cluster.settled("a", "u") == {(U, 0)}
        assert cluster.starts() == {(U, 0): 6}


async def interrupt_deletion(cluster: ShareGroupCluster) -> None:
    await cluster.reset(T, 1, 7)
    cluster.states.is_delayed = True
    deletion = cluster.groups.delete(GROUP)
    await turns()
    await cluster.fail_over()
    assert [future.cancelled() for _, future in cluster.states.waiting] == [True, True]
    assert await refusal(deletion) is ErrorCode.NOT_COORDINATOR
    cluster.states.release()


@in_loop
async def test_an_interrupted_deletion_can_be_repeated_and_leaves_only_tombstones() -> None:
    async with ShareGroupCluster() as cluster:
        await cluster.used("t")
        await interrupt_deletion(cluster)
        await cluster.groups.delete(GROUP)
        assert cluster.starts() == {}
        assert set(dict(cluster.log.records()).values()) == {None}
        assert await cluster.groups.list_groups() == []


@in_loop
async def test_a_member_or_a_reset_first_finishes_an_interrupted_deletion() -> None:
    async with ShareGroupCluster() as cluster:
        await interrupt_deletion(cluster)
        await cluster.reset(T, 0, 3)
        assert cluster.starts() == {(T, 0): 3, (T, 1): None}
        await interrupt_deletion(cluster)
        assert len(await cluster.settled("a", "t")) == 2
        assert cluster.starts() == {(T, 0): None, (T, 1): None}


@in_loop
async def test_a_coordinator_that_cannot_commit_deletes_no_state() -> None:
    async with ShareGroupCluster() as cluster:
        await interrupt_deletion(cluster)
        cluster.log.commits_at_once = False
        deletion = cluster.groups.delete(GROUP)
        await turns()
        cluster.advance(5_000)
        assert await refusal(deletion) is ErrorCode.COORDINATOR_NOT_AVAILABLE
        assert cluster.starts()[T, 1] == 7
