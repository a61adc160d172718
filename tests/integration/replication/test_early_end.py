"""A reader that stops at the end does not stop at a new leader's old high watermark."""

from __future__ import annotations

from confluent_kafka import Consumer, KafkaError, Producer, TopicPartition

from ottla.client import Admin
from ottla.testing import Cluster
from tests.support.waiting import SECONDS_MAX, wait_until


def write(cluster: Cluster, topic: str, value: bytes, acks: str) -> None:
    producer = Producer({**cluster.client_config, "acks": acks})
    producer.produce(topic, value)
    assert producer.flush(SECONDS_MAX) == 0


def reader(cluster: Cluster, topic: str, isolation: str) -> Consumer:
    settings = {"enable.partition.eof": True, "fetch.wait.max.ms": 10, "isolation.level": isolation}
    consumer = Consumer({**cluster.client_config, **settings, "group.id": "g", "log_level": 0})
    consumer.assign([TopicPartition(topic, 0, 0)])
    return consumer


def test_a_reader_gets_the_committed_records_and_waits_for_the_inherited_ones() -> None:
    """The new leader cannot tell whether its predecessor has committed the second record."""
    with Cluster() as cluster, Admin(cluster.bootstrap) as admin:
        topic = cluster.fresh_topic(partitions=1, settings={"min.insync.replicas": 3})
        leader, _, follower = admin.describe_topic(topic).partitions[0].replicas
        write(cluster, topic, b"committed", "all")
        cluster.stop(follower)
        wait_until(lambda: follower not in admin.describe_topic(topic).partitions[0].isr)
        write(cluster, topic, b"inherited", "1")
        cluster.restart(leader)

        consumers = [
            reader(cluster, topic, f"read_{what}") for what in ("committed", "uncommitted")
        ]
        for consumer in consumers:
            assert consumer.poll(SECONDS_MAX).value() == b"committed"
        with cluster.delay("Fetch", 0.001, topic=topic) as fetches:
            fetches.wait(10)
        cluster.start(follower)
        for consumer in consumers:
            assert consumer.poll(SECONDS_MAX).value() == b"inherited"
            assert consumer.poll(SECONDS_MAX).error().code() == KafkaError._PARTITION_EOF
            consumer.close()
