"""A broker without replicas starts although a bit has flipped in a batch or in an index."""

from contextlib import closing

import confluent_kafka

from ottla.testing import Cluster
from tests.support.storage.rot import flip, flip_at, replica_folder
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
