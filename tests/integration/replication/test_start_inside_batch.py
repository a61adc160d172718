"""Replicas of a partition whose records were deleted up to the middle of a batch (KIP-107)."""

from __future__ import annotations

import asyncio
from dataclasses import replace
from pathlib import Path

from broker.replication.leader.record_deletion import delete_before
from broker.replication.settings import ReplicationSettings
from tests.support.broker.replication_harness import (
    CLUSTER_ID,
    TOPIC_ID,
    Cluster,
    Node,
    cluster_of,
    content,
    produce,
)
from tests.support.waiting import SECONDS_MAX, async_wait_until

QUICK = ReplicationSettings(0, CLUSTER_ID, replica_lag_ms_max=500, retry_ms=5)
BATCH = (b"a", b"b", b"c", b"d")
KEPT = {"retention.ms": "-1"}  # the harness writes old records


async def delete(node: Node, before_offset: int) -> None:
    async with asyncio.timeout(SECONDS_MAX):
        await delete_before(node.partition, before_offset)


def begin_delete(node: Node, before_offset: int) -> None:
    """Without the answer, which waits for the broker that is away: nobody fences it here."""
    delete_before(node.partition, before_offset).cancel()


async def stop(cluster: Cluster, node_id: int) -> None:
    cluster.up.discard(node_id)
    await cluster.nodes[node_id].stop()


def equal(cluster: Cluster, log_start: int) -> bool:
    """All running replicas start inside the same batch and hold the same from there on."""
    partitions = [cluster.nodes[node_id].partition for node_id in cluster.up]
    return {p.log_start_offset for p in partitions} == {log_start} and (
        len({content(p) for p in partitions}) == 1
    )


async def in_sync(cluster: Cluster, *isr: int) -> None:
    await async_wait_until(lambda: set(cluster.isr) == set(isr))


def test_a_new_replica_gets_in_sync_and_can_lead_the_next(tmp_path: Path) -> None:
    async def story() -> None:
        async with cluster_of(tmp_path, settings=QUICK) as cluster:
            await cluster.create_topic((1,), configs=KEPT)
            await produce(cluster.nodes[1].partition, *BATCH)
            await delete(cluster.nodes[1], 2)
            for node_id, replicas in ((2, (1, 2)), (3, (1, 2, 3))):
                now = cluster.state.partition(TOPIC_ID, 0)
                assert now is not None
                epoch = now.partition_epoch + 1
                cluster.change(replace(now, replicas=replicas, partition_epoch=epoch))
                await async_wait_until(lambda: node_id in cluster.isr)  # noqa: B023 — awaited in this round
                cluster.elect(node_id)
                await produce(cluster.nodes[node_id].partition, *BATCH)
            await async_wait_until(lambda: equal(cluster, 2))
            await delete(cluster.nodes[3], 7)  # of the batch [4, 8)
            await async_wait_until(lambda: equal(cluster, 7))

    asyncio.run(story())


def test_replicas_that_were_away_while_records_were_deleted_come_back(tmp_path: Path) -> None:
    """One ends below the leader's log start, then the leader itself was away."""

    async def story() -> None:
        async with cluster_of(tmp_path, settings=QUICK) as cluster:
            await cluster.create_topic((1, 2, 3), configs=KEPT)
            await produce(cluster.nodes[1].partition, *BATCH)
            await delete(cluster.nodes[1], 1)
            await stop(cluster, 3)
            await in_sync(cluster, 1, 2)
            await produce(cluster.nodes[1].partition, *BATCH)
            begin_delete(cluster.nodes[1], 6)
            await cluster.nodes[3].start()
            await in_sync(cluster, 1, 2, 3)
            await async_wait_until(lambda: equal(cluster, 6))
            cluster.elect(3)
            await stop(cluster, 1)
            await in_sync(cluster, 2, 3)
            await produce(cluster.nodes[3].partition, *BATCH)
            begin_delete(cluster.nodes[3], 9)
            await cluster.nodes[1].start()
            await in_sync(cluster, 1, 2, 3)
            await async_wait_until(lambda: equal(cluster, 9))

    asyncio.run(story())


def test_a_replica_in_sync_is_not_disturbed_by_deletions_at_the_end_of_the_log(
    tmp_path: Path,
) -> None:
    """What Kafka Streams does with its repartition topics."""

    async def story() -> None:
        async with cluster_of(
            tmp_path, settings=replace(QUICK, replica_lag_ms_max=600_000)
        ) as cluster:
            await cluster.create_topic((1, 2, 3), configs=KEPT)
            leader = cluster.nodes[1]
            for number in range(10):
                await produce(leader.partition, *BATCH)
                await delete(leader, 4 * number + 4 - number % 2)
            await async_wait_until(lambda: equal(cluster, 39))
            assert set(cluster.isr) == {1, 2, 3}

    asyncio.run(story())
