"""The minimum of in-sync replicas in a new cluster in which nobody has set it."""

from __future__ import annotations

import pytest

from controller.generated import metadata_pb2 as pb
from controller.metadata.codec import record_from_message, record_message
from controller.metadata.state import ClusterState
from tests.support.controller.cluster_states import CLUSTER, Cluster


def required(cluster: Cluster, name: str = "t") -> int:
    return cluster.partition(name).required_in_sync(cluster.state.min_insync_replicas(name))


def activate(cluster: Cluster, **fields: object) -> None:
    command = pb.ActivateController(controller_id=2, cluster_id=CLUSTER, **fields)  # type: ignore[arg-type]
    assert (
        cluster.do(cluster.state.controller_epoch + 1, activate_controller=command).error_code == 0
    )


def move(cluster: Cluster, *target: int) -> None:
    command = pb.ReassignPartitions(replication_factor_may_change=True)
    command.partitions.add(
        partition=pb.PartitionName(topic="t"), target=pb.ReplicaAssignment(replicas=target)
    )
    cluster.do(reassign_partitions=command)


@pytest.mark.parametrize(("count", "expected"), [(1, 1), (2, 1), (3, 2), (5, 2)])
def test_only_a_partition_with_three_or_more_replicas_needs_two(count: int, expected: int) -> None:
    cluster = Cluster(count, min_insync=0)
    cluster.topic("t", range(1, count + 1))
    assert required(cluster) == expected
    for broker_id in range(2, count + 1):
        cluster.fence(broker_id)
    assert cluster.partition().elr == ((count,) if expected == 2 else ())


def test_a_setting_applies_until_it_is_removed() -> None:
    cluster = Cluster(3, min_insync=0)
    cluster.topic("t", [1, 2, 3])
    cluster.topic("own", [1, 2, 3], configs={"min.insync.replicas": "1"})
    cluster.fence(2)
    cluster.fence(3)
    activate(cluster)
    assert (required(cluster), required(cluster, "own"), cluster.partition().elr) == (2, 1, (3,))
    activate(cluster, default_min_insync_replicas=1)
    assert (required(cluster), cluster.partition().elr) == (1, ())
    activate(cluster)
    assert required(cluster) == 2


def test_a_snapshot_keeps_the_derived_minimum() -> None:
    cluster = Cluster(3, min_insync=0)
    cluster.topic("t", [1, 2, 3])
    records, cluster.state = cluster.state.to_records(), ClusterState()
    for record in records:
        cluster.state.replay(record_from_message(record_message(record)))
    assert required(cluster) == 2
    activate(cluster)
    assert required(cluster) == 2


def test_a_third_replica_raises_the_minimum_only_once_it_is_in_sync() -> None:
    cluster = Cluster(3, min_insync=0)
    cluster.topic("t", [1, 2])
    move(cluster, 1, 2, 3)
    assert (cluster.partition().adding_replicas, required(cluster)) == ((3,), 1)
    cluster.set_isr(1, 2, 3)
    assert required(cluster) == 2


def test_the_minimum_stays_while_replicas_are_replaced_one_at_a_time() -> None:
    cluster = Cluster(5, min_insync=0)
    cluster.topic("t", [1, 2, 3])
    move(cluster, 1, 4, 5)
    for added in (4, 5):
        cluster.set_isr(*cluster.partition().isr, added)
        assert required(cluster) == 2
        cluster.verify()
        assert required(cluster) == 2
    assert cluster.partition().replicas == (1, 4, 5)


def test_topics_can_keep_their_derived_minimum_when_a_higher_one_is_set() -> None:
    cluster = Cluster(4, min_insync=0)
    for count in (1, 2, 3, 4):
        cluster.topic(f"t{count}", range(1, count + 1))
    activate(cluster, default_min_insync_replicas=3, keeps_min_insync_replicas=True)
    assert [required(cluster, f"t{count}") for count in (1, 2, 3, 4)] == [1, 1, 2, 3]
