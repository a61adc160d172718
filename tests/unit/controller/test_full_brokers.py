"""New partitions avoid brokers whose heartbeats report that all their disks are full."""

import random

import pytest

from controller.decisions.additions import ProposalContext
from controller.decisions.commands import fill_in_command
from controller.generated import metadata_pb2 as pb
from controller.settings import ControllerSettings
from ottla.core.clock import ManualClock
from tests.support.controller.cluster_states import CLUSTER, Cluster


def creation(factor, full, name="t"):
    topic = pb.NewTopic(name=name, partition_count=4, replication_factor=factor, topic_id=b"t" * 16)
    return pb.CreateTopics(topics=[topic], full_broker_ids=full)


def layout(cluster, name="t"):
    return [one.replicas for one in cluster.state.topic_named(name).partitions]


@pytest.mark.parametrize(("level", "used"), [(29, {1, 2, 3, 4}), (30, {1, 2, 3})])
def test_a_new_topic_and_its_new_partitions_avoid_a_full_broker(level, used):
    cluster = Cluster(4, level=level)
    cluster.do(create_topics=creation(3, [4]))
    growth = pb.CreatePartitions(topics=[pb.NewPartitions(name="t", count=8)], full_broker_ids=[4])
    cluster.do(create_partitions=growth)
    assert set().union(*layout(cluster)[:4]) == set().union(*layout(cluster)[4:]) == used


def test_if_the_others_are_too_few_a_partition_gets_few_full_brokers_and_none_as_its_leader():
    cluster = Cluster(4)
    cluster.do(create_topics=creation(3, [3, 4]))
    assert [{*replicas[:2]} for replicas in layout(cluster)] == [{1, 2}] * 4


def test_a_topic_can_be_created_while_all_brokers_are_full():
    cluster = Cluster(2)
    cluster.do(create_topics=creation(1, [1, 2]))
    assert {*layout(cluster)} == {(1,), (2,)}


def test_a_broker_that_is_full_at_the_first_use_becomes_a_coordinator_later():
    cluster = Cluster(3)
    cluster.do(create_topics=creation(3, [3], "__consumer_offsets"))
    assert {replicas[0] for replicas in layout(cluster, "__consumer_offsets")} == {1, 2, 3}


@pytest.mark.parametrize("level", [29, 30])
def test_the_metadata_log_names_full_brokers_and_mount_points_only_from_level_30_on(level):
    settings, clock = ControllerSettings(1, CLUSTER), ManualClock()
    proposer = ProposalContext(settings, clock, random.Random(1), bool, lambda: level, lambda: [4])
    for kind in ("create_topics", "create_partitions", "follow_topics"):
        fill_in_command(command := pb.Command(**{kind: {}}), proposer)
        assert [*getattr(command, kind).full_broker_ids] == [4] * (level == 30)
    command = pb.Command(register_broker={"directories": [{"path": "/a", "mount_point": "/"}]})
    fill_in_command(command, proposer)
    assert bool(command.register_broker.directories[0].ListFields()) == (level == 30)
