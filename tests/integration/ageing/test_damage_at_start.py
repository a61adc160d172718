"""A broker starts although a batch or an index is damaged that no other replica has."""

import os
from contextlib import closing

import confluent_kafka
import pytest

from ottla.client.admin import Admin
from ottla.client.model import NewTopic
from ottla.testing import Cluster
from tests.support.storage.rot import batches, flip, flip_at, replica_folder
from tests.support.waiting import wait_until


def committed_values(cluster, topic, offset):
    options = {"isolation.level": "read_committed", "enable.partition.eof": True, "group.id": "g"}
    with closing(confluent_kafka.Consumer({**cluster.client_config, **options})) as consumer:
        consumer.assign([confluent_kafka.TopicPartition(topic, 0, offset)])
        values = []
        while not (record := consumer.poll(60)).error():
            values.append(record.value())
        return values


def test_a_kill_after_a_flipped_bit_costs_no_later_record():
    with Cluster(brokers=1) as cluster:
        topic = cluster.fresh_topic(partitions=1)
        values = [b"%d" % number for number in range(200)]
        options = {"batch.num.messages": 10, "enable.idempotence": True}
        producer = confluent_kafka.Producer({**cluster.client_config, **options})
        for value in values:
            producer.produce(topic, value)
        assert producer.flush(60) == 0
        cluster.kill(1)
        flip(replica_folder(cluster, 1, topic), 25)
        cluster.start(1, wait=False)
        cluster.wait_serving(1)
        assert committed_values(cluster, topic, 35) == values[35:]


def test_a_flipped_bit_in_the_transaction_index_commits_nothing():
    with Cluster(brokers=1) as cluster:
        settings = {"cleanup.policy": "compact", "segment.ms": "3600000"}
        topic = cluster.fresh_topic(partitions=1, settings=settings)
        producer = confluent_kafka.Producer({**cluster.client_config, "transactional.id": "t"})
        producer.init_transactions(60)
        for key, value in ((b"a", b"kept"), (b"a", b"aborted"), (b"b", b"last")):
            producer.begin_transaction()
            producer.produce(topic, value, key)
            assert producer.flush(60) == 0
            (producer.abort_transaction if value == b"aborted" else producer.commit_transaction)(60)
        wait_until(lambda: b"last" in committed_values(cluster, topic, 0))
        cluster.stop(1)
        (index,) = replica_folder(cluster, 1, topic).glob("*.txnindex")
        flip_at(index, 9, 2)  # the producer id
        cluster.start(1)
        assert committed_values(cluster, topic, 0) == [b"kept", b"last"]
        cluster.advance(hours=2)
        assert committed_values(cluster, topic, 0) == [b"kept", b"last"]


@pytest.mark.parametrize("first_lost", [1, 2], ids=["with a committed one", "only uncommitted"])
def test_damaged_records_that_were_never_committed_stop_no_consumer(first_lost):
    topic = "cut"
    leader, behind, eligible = replicas = (5, 4, 3)  # voters 1 and 2 keep the quorum
    with Cluster(brokers=5) as cluster:
        with Admin(cluster.bootstrap) as admin:
            settings = {"min.insync.replicas": "2"}
            admin.create_topics([NewTopic(topic, -1, -1, settings, {0: replicas})])

        def produce(value, acks="all"):
            producer = confluent_kafka.Producer({**cluster.client_config, "acks": acks})
            producer.produce(topic, value)
            assert producer.flush(60) == 0

        produce(b"0")
        cluster.stop(behind)
        produce(b"1")
        cluster.stop(eligible)
        produce(b"uncommitted", acks=1)
        produce(b"uncommitted", acks=1)
        cluster.stop(leader)
        path, position, *_ = [*batches(replica_folder(cluster, leader, topic))][first_lost]
        os.truncate(path, position + 30)
        for node in (leader, behind, eligible):
            cluster.start(node, wait=False)
            cluster.wait_serving(node)
        cluster.wait_in_sync(topic)
        produce(b"2")
        assert committed_values(cluster, topic, 0) == [b"0", b"1", b"2"]
        assert not [*cluster.directory.glob(f"node-*/log/{topic}-0.*")]
