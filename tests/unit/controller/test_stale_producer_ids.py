"""The metadata remembers that a log may have lost its end (rule 64)."""

from __future__ import annotations

import pytest

from controller.generated import metadata_pb2 as pb
from controller.metadata.state import TRANSACTIONS_TOPIC, ClusterState, ProducerIdsAllocated
from tests.support.controller.cluster_states import Cluster

ALLOCATED = 5_000


def cluster_with(topic: str, replicas: list[int], level: int = 31) -> Cluster:
    cluster = Cluster(3, level=level)
    cluster.topic(topic, replicas)
    cluster.state.replay(ProducerIdsAllocated(ALLOCATED))
    return cluster


def restart_all(cluster: Cluster, topic: str, stop: pb.StopState.ValueType) -> None:
    replicas = cluster.partition(topic).replicas
    for broker_id in replicas:
        cluster.fence(broker_id)
    for broker_id in replicas:
        cluster.start(broker_id, stop=stop)
    for broker_id in replicas:
        report = pb.ReportLogEnds(broker_id=broker_id, broker_epoch=cluster.epoch(broker_id))
        report.partitions.add(topic_id=cluster.partition(topic).topic_id, log_end_offset=5)
        cluster.do(report_log_ends=report)
    assert cluster.partition(topic).leader_id is not None


@pytest.mark.parametrize("level", [28, 31])
@pytest.mark.parametrize("replicas", [[1], [1, 2, 3]])
def test_a_power_cut_of_all_replicas_makes_the_allocated_ids_stale(replicas, level) -> None:
    cluster = cluster_with(TRANSACTIONS_TOPIC, replicas, level)
    restart_all(cluster, TRANSACTIONS_TOPIC, pb.STOP_STATE_UNCLEAN)
    cluster.state.replay(ProducerIdsAllocated(2 * ALLOCATED))
    restart_all(cluster, TRANSACTIONS_TOPIC, pb.STOP_STATE_CLEAN)
    assert cluster.state.stale_producer_id_end == ALLOCATED
    from_snapshot = ClusterState()
    for record in cluster.state.to_records():
        from_snapshot.replay(record)
    assert from_snapshot == cluster.state


def test_restarts_and_the_power_cut_of_one_replica_make_no_id_stale() -> None:
    cluster = cluster_with(TRANSACTIONS_TOPIC, [1, 2, 3])
    cluster.start(1, stop=pb.STOP_STATE_UNCLEAN)
    restart_all(cluster, TRANSACTIONS_TOPIC, pb.STOP_STATE_CLEAN)
    assert cluster.state.stale_producer_id_end == 0


def test_a_partition_that_may_have_lost_a_marker_makes_the_allocated_ids_stale() -> None:
    cluster = cluster_with("orders", [1])
    restart_all(cluster, "orders", pb.STOP_STATE_UNCLEAN)
    assert cluster.state.stale_producer_id_end == ALLOCATED
