"""A real broker whose active segments are old, or whose log has many segments."""

import subprocess
import sys
import time
from contextlib import closing, contextmanager

import confluent_kafka

from ottla.client import Admin
from ottla.testing import Cluster
from tests.support.waiting import SECONDS_MAX, wait_until

HOUR_MS = 3_600_000


def write(cluster, topic, records):
    """Write (value, timestamp) with a new idempotent producer, each in a batch of its own."""
    config = {"enable.idempotence": True, "batch.num.messages": 1}
    producer, errors = confluent_kafka.Producer({**cluster.client_config, **config}), []
    for value, timestamp in records:
        producer.produce(
            topic, value, b"key", timestamp=timestamp, on_delivery=lambda e, _: errors.append(e)
        )
    assert producer.flush(SECONDS_MAX) == 0
    assert not any(errors)


def read(cluster, topic):
    config = {"group.id": "g", "enable.auto.commit": False, "enable.partition.eof": True}
    with closing(confluent_kafka.Consumer({**cluster.client_config, **config})) as consumer:
        consumer.assign([confluent_kafka.TopicPartition(topic, 0, 0)])
        values = []
        while not (record := consumer.poll(SECONDS_MAX)).error():
            values.append(record.value())
        return values


@contextmanager
def limited_node(cluster, descriptors):
    config = cluster.directory / "node-1" / "node.toml"
    command = [sys.executable, "-m", "broker.main", "--config", str(config)]
    with subprocess.Popen(
        ["sh", "-c", f'ulimit -n {descriptors}; exec "$@"', "sh", *command]
    ) as node:
        try:
            yield
        finally:
            node.kill()


def test_a_quiet_topic_is_compacted_by_the_real_clock():
    with Cluster(brokers=1, settings={"log.cleaner.backoff.ms": 200}) as cluster:
        settings = {"cleanup.policy": "compact", "max.compaction.lag.ms": 1000}
        topic = cluster.fresh_topic(partitions=1, settings=settings)
        now_ms = time.time_ns() // 1_000_000
        write(cluster, topic, [(b"an address", now_ms), (None, now_ms)])
        wait_until(lambda: read(cluster, topic) == [None])


def test_a_kill_neither_revives_producers_nor_makes_them_young():
    def count():
        with Admin(cluster.bootstrap) as admin:
            return len(admin.describe_producers([(topic, 0)]))

    with Cluster(brokers=1) as cluster:
        topic = cluster.fresh_topic(partitions=1)
        for _ in range(3):
            write(cluster, topic, [(b"v", 0)])
            cluster.advance(hours=20)
        assert count() == 1
        cluster.kill(1)
        cluster.start(1)
        assert count() == 1
        cluster.advance(hours=5)
        assert count() == 0


def test_a_log_with_more_segments_than_descriptors_is_opened_and_read():
    with Cluster(brokers=1) as cluster:
        settings = {
            "segment.ms": HOUR_MS - 1,
            "retention.ms": -1,
            "ottla.retention.basis": "timestamp",
        }
        topic = cluster.fresh_topic(partitions=1, settings=settings)
        records = [(b"%d" % hour, hour * HOUR_MS) for hour in range(1, 1201)]
        write(cluster, topic, records)
        cluster.kill(1)
        with limited_node(cluster, descriptors=512):
            write(cluster, topic, [(b"last", 0)])
            assert read(cluster, topic) == [*(value for value, _ in records), b"last"]
        assert "Too many open files" not in cluster.log(1)
