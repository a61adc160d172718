from __future__ import annotations

from controller.generated import metadata_pb2 as pb
from ottla.core.errors import ErrorCode
from tests.support.controller.cluster_states import Cluster


def demote(cluster: Cluster, broker: int | str, value: str | None = "true") -> pb.Result:
    change = pb.ConfigChange(key="ottla.broker.demoted", value=value)
    return cluster.do(
        alter_configs=pb.AlterConfigs(
            resource_type="broker", resource_name=str(broker), changes=[change]
        )
    )


def cluster_with_topic() -> Cluster:
    cluster = Cluster(3)
    cluster.topic("t", [1, 2, 3])
    return cluster


def test_a_demoted_broker_hands_over_and_stays_in_sync_until_it_is_promoted() -> None:
    cluster = cluster_with_topic()
    demote(cluster, 1, " TRUE")
    partition = cluster.partition()
    assert (partition.leader_id, partition.leader_epoch, partition.isr) == (2, 1, (1, 2, 3))
    demote(cluster, 1, None)
    assert cluster.partition().leader_id == 1


def test_demoting_a_follower_moves_no_leader() -> None:
    cluster = cluster_with_topic()
    before = cluster.partition()
    demote(cluster, 2)
    demote(cluster, 2, "false")
    assert cluster.partition() is before


def test_a_failover_passes_over_a_demoted_broker_unless_it_is_the_only_choice() -> None:
    cluster = cluster_with_topic()
    demote(cluster, 2)
    cluster.fence(1)
    assert cluster.partition().leader_id == 3
    cluster.fence(3)
    assert cluster.partition().leader_id == 2


def test_a_demoted_broker_hands_over_to_a_promoted_one() -> None:
    cluster = cluster_with_topic()
    for broker_id in (3, 2, 1):
        demote(cluster, broker_id)
    assert cluster.partition().leader_id == 1
    demote(cluster, 3, None)
    assert cluster.partition().leader_id == 3


def test_preferred_elections_pass_over_a_demoted_broker_after_its_restart() -> None:
    cluster = cluster_with_topic()
    demote(cluster, 1)
    cluster.start(1)
    cluster.set_isr(1, 2, 3)
    cluster.start(2)
    cluster.set_isr(1, 2, 3)
    assert cluster.partition().leader_id == 3
    cluster.do(elect_preferred_leaders=pb.ElectPreferredLeaders())
    assert cluster.partition().leader_id == 2
    named = pb.ElectLeaders(partitions=[pb.PartitionName(topic="t", index=0)])
    (answer,) = cluster.do(elect_leaders=named).partitions
    assert answer.error_code == ErrorCode.ELECTION_NOT_NEEDED


def test_only_single_brokers_are_demoted_and_only_from_level_27_on() -> None:
    assert "set for one broker" in demote(Cluster(3), "").message
    assert "ottla upgrade finalize" in demote(Cluster(3, level=26), 1).message


def test_a_demoted_leader_hands_over_as_soon_as_another_replica_is_in_sync() -> None:
    cluster = cluster_with_topic()
    cluster.set_isr(1)
    demote(cluster, 1)
    before = cluster.partition()
    assert before.leader_id == 1
    cluster.set_isr(1, 3)
    after = cluster.partition()
    assert (after.leader_id, after.isr) == (3, (1, 3))
    assert after.leader_epoch == before.leader_epoch + 1


def test_a_demoted_broker_leads_a_new_partition_only_as_its_only_replica() -> None:
    cluster = Cluster(3)
    demote(cluster, 1)
    cluster.topic("t", [1, 2, 3])
    cluster.topic("alone", [1])
    assert (cluster.partition().leader_id, cluster.partition("alone").leader_id) == (2, 1)
