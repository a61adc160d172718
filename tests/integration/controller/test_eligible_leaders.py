"""The eligible leader replicas (KIP-966) as clients see them in DescribeTopicPartitions.

Each test has a partition on the brokers 4 to 7, of which three must be in sync. Nodes 1 to 3 are
the controllers, and keep running.
"""

import shutil
from contextlib import closing

import pytest
from confluent_kafka.admin import AdminClient, NewTopic

from ottla.client import Admin, Consumer, Producer
from ottla.client.connections.connection import Connection
from ottla.client.model import OffsetSpec
from ottla.client.options import ClientOptions
from ottla.core.addresses import Address
from ottla.protocol.api import ApiKey
from ottla.protocol.messages.describe_topic_partitions_request import (
    DescribeTopicPartitionsRequest,
    TopicRequest,
)
from ottla.protocol.messages.describe_topic_partitions_response import (
    DescribeTopicPartitionsResponse,
)
from ottla.testing import Cluster
from tests.support.waiting import SECONDS_MAX, wait_until

REPLICAS = (4, 5, 6, 7)
NO_LEADER = -1


class Partition:
    """The only partition of a new topic. It has one record."""

    def __init__(self, cluster, topic):
        self.cluster, self.topic = cluster, topic
        self.bootstrap = cluster.address(1)
        wanted = NewTopic(
            topic,
            replica_assignment=[list(REPLICAS)],
            num_partitions=1,
            config={"min.insync.replicas": "3"},
        )
        admin = AdminClient({"bootstrap.servers": self.bootstrap})
        admin.create_topics([wanted])[topic].result(SECONDS_MAX)
        self.wait_for(leader=4, isr=REPLICAS, elr=(), last_known=())
        with Producer(self.bootstrap) as producer:
            producer.send(topic, b"first")

    def stop(self, *node_ids):
        for node_id in node_ids:
            assert self.cluster.stop(node_id)

    def start(self, *node_ids):
        for node_id in node_ids:
            self.cluster.start(node_id)

    def start_unclean(self, *node_ids):
        for node_id in node_ids:
            (self.log_directory(node_id) / "stop.mark").unlink()
            self.start(node_id)

    def log_directory(self, node_id):
        return self.cluster.directory / f"node-{node_id}" / "log"

    def wait_for(self, **wanted):
        wait_until(
            lambda: wanted.items() <= self._described().items(),
            lambda: f"{wanted}, not {self._described()}",
        )

    def high_watermark(self):
        place = (self.topic, 0)
        with Admin(self.bootstrap) as admin:
            return admin.list_offsets({place: OffsetSpec.LATEST})[place].offset

    def first_value(self):
        with Consumer(self.bootstrap) as consumer:
            consumer.assign_topic(self.topic, "earliest")
            return wait_until(consumer.poll)[0].value

    def _described(self):
        host, _, port = self.bootstrap.rpartition(":")
        request = DescribeTopicPartitionsRequest([TopicRequest(self.topic)])
        options = ClientOptions.make(SECONDS_MAX)
        with closing(Connection.open(Address(host, int(port)), options)) as connection:
            sent = connection.send(ApiKey.DESCRIBE_TOPIC_PARTITIONS, request, version=0)
            (topic,) = connection.receive(sent, DescribeTopicPartitionsResponse).topics
        if not topic.partitions:
            return {}
        (found,) = topic.partitions
        return {
            "leader": found.leader_id,
            "isr": tuple(found.isr_nodes),
            "elr": tuple(found.eligible_leader_replicas),
            "last_known": tuple(found.last_known_elr),
        }


@pytest.fixture(scope="module")
def cluster():
    # The periodic return to the preferred leader would hide which replica was elected.
    with Cluster(7, settings={"auto.leader.rebalance.enable": False}) as running:
        yield running


@pytest.fixture
def partition(cluster, request):
    cluster.start_all()
    yield Partition(cluster, request.node.name)
    with Admin(cluster.address(1)) as admin:
        admin.delete_topic(request.node.name)


@pytest.fixture
def offline(partition):
    """All replicas have stopped, in the order of their ids."""
    partition.stop(4, 5, 6)
    partition.wait_for(leader=7, isr=(7,), elr=(5, 6), last_known=())
    partition.stop(7)
    partition.wait_for(leader=NO_LEADER, isr=(), elr=(5, 6, 7), last_known=(7,))
    return partition


def test_the_high_watermark_stands_still_below_the_minimum(partition):
    partition.stop(4, 5)
    partition.wait_for(isr=(6, 7), elr=(5,))
    with Producer(partition.bootstrap, acks=1) as producer:
        producer.send(partition.topic, b"second")
    assert partition.high_watermark() == 1
    partition.start(5, 4)
    partition.wait_for(isr=REPLICAS, elr=())
    wait_until(lambda: partition.high_watermark() == 2)


def test_an_eligible_replica_is_elected(offline):
    offline.start(5)
    offline.wait_for(leader=5, isr=(5,), elr=(6, 7), last_known=())
    offline.start(4, 6)
    offline.wait_for(leader=5, isr=(4, 5, 6), elr=(), last_known=())


def test_an_unclean_stop_ends_eligibility_and_the_last_leader_wins_among_equal_logs(offline):
    offline.start_unclean(5)
    offline.wait_for(leader=NO_LEADER, isr=(), elr=(6, 7), last_known=(7,))
    offline.start_unclean(4, 6)
    offline.wait_for(leader=NO_LEADER, isr=(), elr=(7,), last_known=(7,))
    offline.start_unclean(7)
    offline.wait_for(leader=7, isr=REPLICAS, elr=(), last_known=())


def test_a_last_leader_that_lost_records_is_not_elected(offline):
    """Kafka elects it, and the other replicas then drop the acknowledged record."""
    (segment,) = offline.log_directory(7).glob(f"{offline.topic}-0/*.log")
    segment.write_bytes(b"")
    shutil.rmtree(offline.log_directory(7) / "checkpoints.lmdb")  # as if nothing had been synced
    offline.start_unclean(*REPLICAS)
    offline.wait_for(isr=REPLICAS, elr=(), last_known=())
    assert offline.cluster.leader(offline.topic, 0) != 7
    assert offline.first_value() == b"first"
