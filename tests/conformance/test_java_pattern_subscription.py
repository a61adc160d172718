"""Java's consumer receives topic ids for a `SubscriptionPattern`, and asks for their names."""

import subprocess
from pathlib import Path

import confluent_kafka

from ottla.client.admin import Admin
from ottla.testing import Cluster
from tests.support.kafka.apache_kafka import java
from tests.support.waiting import wait_until

READER = Path(__file__).parent / "kafka" / "ReadByPattern.java"
SECONDS_MAX = 120


def test_a_consumer_by_pattern_reads_every_record_after_a_deletion_and_a_kill(tmp_path):
    output = tmp_path / "values.txt"
    acknowledged = set()

    def note(error, record):
        assert error is None
        acknowledged.add(record.value().decode())

    def values_read():
        return set(output.read_text().splitlines())

    def send_and_wait_until_read(topic):
        for number in range(200):
            producer.produce(topic, f"{topic} {number}", key=str(number), on_delivery=note)
        assert producer.flush(SECONDS_MAX) == 0
        wait_until(lambda: acknowledged <= values_read(), seconds_max=SECONDS_MAX)

    settings = {"offsets.topic.num.partitions": 1, "num.partitions": 3}
    with Cluster(brokers=3, settings=settings) as cluster, output.open("w") as values:
        producer = confluent_kafka.Producer({**cluster.client_config, "enable.idempotence": True})
        producer.produce("other", "not subscribed")
        command = java(str(READER), cluster.bootstrap, "orders-.*")
        with subprocess.Popen(command, stdout=values) as reader:
            try:
                send_and_wait_until_read("orders-deleted")
                with Admin(cluster.bootstrap) as admin:
                    admin.delete_topics(["orders-deleted"])
                send_and_wait_until_read("orders-before")
                cluster.kill(cluster.leader("__consumer_offsets", 0))
                send_and_wait_until_read("orders-after")
            finally:
                reader.kill()
    assert len(acknowledged) == 600
    assert values_read() == acknowledged
