"""`cordoned.log.dirs` (KIP-1066) and throttles of 0, as the controller decides them."""

from dataclasses import replace

import pytest

from controller.generated import metadata_pb2 as pb
from controller.metadata.goals import Goal, GoalKind, GoalState
from controller.metadata.state import DirectoryMount
from controller.partitions.cordons import cordoned_brokers
from ottla.core.configs.broker_configs import THROTTLE_RATE_CONFIGS
from ottla.core.errors import ErrorCode, ProtocolError
from tests.support.controller.disk_cluster import DiskCluster
from tests.support.controller.healing_cluster import HealingCluster

CORDONED = "cordoned.log.dirs"


def cluster_of(brokers, **options):
    """Return a cluster whose brokers have the directories /a and /b."""
    cluster = DiskCluster(*[[1000, 1000]] * brokers, **options)
    for broker_id, broker in [*cluster.state.brokers.items()]:
        mounts = (DirectoryMount("/a", "/a"), DirectoryMount("/b", "/b"))
        cluster.state.brokers[broker_id] = replace(broker, mounts=mounts)
    return cluster


def create(cluster, name, factor):
    wanted = pb.NewTopic(
        name=name, topic_id=name.encode() * 16, partition_count=6, replication_factor=factor
    )
    return cluster.do(create_topics=pb.CreateTopics(topics=[wanted])).topics[0]


def reassign(cluster, *target):
    wanted = pb.Reassignment(
        partition=pb.PartitionName(topic="t"), target=pb.ReplicaAssignment(replicas=target)
    )
    command = pb.ReassignPartitions(partitions=[wanted], replication_factor_may_change=True)
    return cluster.do(reassign_partitions=command).partitions[0].error_code


@pytest.mark.parametrize(
    ("value", "cordoned"),
    [("", set()), ("/a", set()), ("*", {1}), ("/a, /b", {1}), ("/b/,/a", {1})],
)
def test_a_broker_is_cordoned_if_all_its_directories_are(value, cordoned):
    cluster = cluster_of(2)
    assert not cluster.configure(1, CORDONED, value).error_code
    assert cordoned_brokers(cluster.state) == cordoned


@pytest.mark.parametrize(("broker", "value"), [(1, "/c"), (1, "/a,/c"), (1, "*,/a"), ("", "*")])
def test_an_invalid_value_is_refused(broker, value):
    assert cluster_of(1).configure(broker, CORDONED, value).error_code == ErrorCode.INVALID_REQUEST


def test_the_entry_of_a_retired_disk_blocks_no_other_change():
    cluster = cluster_of(1)
    cluster.configure(1, CORDONED, "/b")
    broker = cluster.state.brokers[1]
    cluster.state.brokers[1] = replace(
        broker, mounts=broker.mounts[:1], directory_ids=broker.directory_ids[:1]
    )
    assert not cluster.configure(1, "max.connections", "9").error_code
    assert not cordoned_brokers(cluster.state)


@pytest.mark.parametrize(
    ("name", "value"), [(CORDONED, ""), *((rate.name, "0") for rate in THROTTLE_RATE_CONFIGS)]
)
def test_values_that_the_last_release_refused_need_level_31(name, value):
    assert "metadata.version 31" in HealingCluster(1, level=30).configure(1, name, value).message
    assert not HealingCluster(1, level=31).configure(1, name, value).error_code


def test_new_partitions_avoid_a_cordoned_broker_and_never_fall_back_to_it():
    cluster = cluster_of(3)
    cluster.configure(3, CORDONED, "*")
    assert not create(cluster, "t", 2).error_code
    more = pb.CreatePartitions(topics=[{"name": "t", "count": 12}])
    assert not cluster.do(create_partitions=more).topics[0].error_code
    assert (len(cluster.partitions()), cluster.on(3)) == (12, [])
    refused = create(cluster, "u", 3)
    assert refused.error_code == ErrorCode.INVALID_REPLICATION_FACTOR
    assert CORDONED in refused.message
    cluster.configure(3, CORDONED, None)
    assert not create(cluster, "u", 3).error_code


def test_explicit_assignments_add_no_replica_to_a_cordoned_broker_but_may_keep_one():
    """Kafka 4.3.1 accepted such assignments (KAFKA-20832)."""
    cluster = cluster_of(4)
    cluster.add("t", [1, 2])
    for broker_id in (2, 3):
        cluster.configure(broker_id, CORDONED, "/a,/b")
    assert cluster.topic("u", [1, 3]).error_code == ErrorCode.INVALID_REPLICA_ASSIGNMENT
    assert reassign(cluster, 1, 3) == ErrorCode.INVALID_REPLICA_ASSIGNMENT
    assert reassign(cluster, 4, 2) == ErrorCode.NONE


def test_a_drain_uses_only_directories_that_are_not_cordoned():
    cluster = cluster_of(3)
    cluster.add("t", *[[1]] * 4, size=0)
    cluster.configure(2, CORDONED, "/a")
    cluster.configure(3, CORDONED, "*")
    cluster.ask(Goal(GoalKind.DRAIN, 1))
    cluster.settle()
    disks = [cluster.disk_of(partition, 2) for partition in cluster.partitions()]
    assert disks == [cluster.disks[2][1]] * 4


def test_healing_and_rebalances_move_nothing_to_a_cordoned_broker():
    cluster = cluster_of(4, heals=True)
    cluster.add("t", *[[1, 2]] * 4)
    cluster.configure(4, CORDONED, "*")
    cluster.ask(Goal(GoalKind.REBALANCE))
    cluster.settle()
    assert [goal.state for goal in cluster.state.goals.values()] == [GoalState.REACHED]
    cluster.lose(2)
    cluster.settle()
    assert {frozenset(partition.replicas) for partition in cluster.partitions()} == {
        frozenset({1, 3})
    }


@pytest.mark.parametrize("goal", [Goal(GoalKind.FILL, 2), Goal(GoalKind.DRAIN, 1)])
def test_a_goal_that_needs_a_cordoned_broker_is_refused_with_the_way_out(goal):
    cluster = cluster_of(2)
    cluster.add("t", [1], [1])
    cluster.configure(2, CORDONED, "*")
    with pytest.raises(ProtocolError, match=f"ottla config unset {CORDONED} --broker 2"):
        cluster.ask(goal)


@pytest.mark.parametrize(("side", "broker_id"), [("leader", 1), ("follower", 2)])
def test_the_status_of_a_move_names_the_throttle_that_pauses_it(side, broker_id):
    cluster, rate = HealingCluster(2), f"{side}.replication.throttled.rate"
    listed = {f"{side}.replication.throttled.replicas": f"0:{broker_id}"}
    cluster.sizes[cluster.topic("t", [1], configs=listed).topic_id, 0] = 100
    cluster.reassign(2)
    assert not cluster.decide().moves.waiting
    cluster.configure("", rate, "0")
    (text,) = cluster.decide().moves.waiting
    assert text.endswith(f"(t-0) is paused, because {rate} is 0 on broker {broker_id}")
