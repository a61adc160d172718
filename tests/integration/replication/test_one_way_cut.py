"""A leader whose listener takes no connections, although it can dial the other brokers."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest

from broker.replication.interfaces import IsrProposal
from broker.replication.settings import ReplicationSettings
from controller.decisions.partition_commands import alter_partitions
from controller.generated import metadata_pb2 as pb
from controller.metadata.rules import METADATA_VERSION_FEATURE
from controller.metadata.state import PartitionMetadata
from ottla.core.errors import ErrorCode, ProtocolError
from tests.support.broker.replication_harness import (
    CLUSTER_ID,
    TOPIC_ID,
    Cluster,
    cluster_of,
    produce,
)
from tests.support.waiting import async_wait_until


def decide_as_the_controller(cluster: Cluster, proposal: IsrProposal) -> PartitionMetadata:
    leader_id = partition_of(cluster).leader_id or 0
    wanted = pb.AlterPartition(
        topic_id=proposal.topic_id,
        leader_epoch=proposal.leader_epoch,
        partition_epoch=proposal.partition_epoch,
        isr=[pb.IsrMember(broker_id=member, broker_epoch=epoch) for member, epoch in proposal.isr],
    )
    broker_epoch = cluster.state.brokers[leader_id].broker_epoch
    decision = alter_partitions(
        cluster.state,
        pb.AlterPartitions(broker_id=leader_id, broker_epoch=broker_epoch, partitions=[wanted]),
    )
    if code := decision.result.partitions[0].error_code:
        raise ProtocolError(ErrorCode(code))
    for record in decision.records:
        cluster.publish(record)
    return partition_of(cluster)


def partition_of(cluster: Cluster) -> PartitionMetadata:
    partition = cluster.state.partition(TOPIC_ID, 0)
    assert partition is not None
    return partition


def test_the_leader_resigns_and_follows_its_successor(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def story() -> None:
        settings = ReplicationSettings(0, CLUSTER_ID, replica_lag_ms_max=600_000)
        async with cluster_of(tmp_path, settings=settings) as cluster:
            for state in (cluster.state, *(n.metadata.cache.state for n in cluster.nodes.values())):
                state.features[METADATA_VERSION_FEATURE] = 31
            await cluster.create_topic((1, 2, 3), configs={"min.insync.replicas": "2"})
            former, successor = cluster.nodes[1], cluster.nodes[2]
            await produce(former.partition, b"before")

            await former.server.stop(0)
            # The former leader rejoins if it catches up before broker 3, since the ISR needs it.
            await async_wait_until(lambda: successor.partition.is_leader and 3 in cluster.isr)
            isr = cluster.isr
            await produce(successor.partition, b"after")
            await async_wait_until(lambda: former.partition.high_watermark == 2)
            await async_wait_until(lambda: any(successor.manager.problems()))
            assert cluster.isr == isr
            assert (partition_of(cluster).leader_id, partition_of(cluster).leader_epoch) == (2, 1)

    monkeypatch.setattr(Cluster, "alter_partition", decide_as_the_controller)
    asyncio.run(story())
