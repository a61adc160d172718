"""Default consumers of Java and librdkafka wait at a batch that has no intact copy."""

import subprocess
import time

import confluent_kafka

from ottla.client import Admin
from ottla.testing import Cluster
from storage.segments.slices import SKIP_CRC_AFTER_APPEND_MS
from tests.support.http import web
from tests.support.kafka.apache_kafka import java
from tests.support.storage import rot
from tests.support.waiting import SECONDS_MAX, wait_until

VALUES = [b"amount=%d00" % number for number in range(1, 6)]


def test_consumers_neither_skip_nor_spin_and_continue_once_it_is_given_up():
    with Cluster(brokers=1) as cluster, web.client(cluster) as http:
        topic = cluster.fresh_topic(partitions=1)
        producer = confluent_kafka.Producer({**cluster.client_config, "batch.num.messages": 1})
        for value in VALUES:
            producer.produce(topic, value)
        assert producer.flush(SECONDS_MAX) == 0
        assert len(web.read_all(http, topic)) == len(VALUES)
        time.sleep(SKIP_CRC_AFTER_APPEND_MS / 1000)
        rot.flip(rot.replica_folder(cluster, 1, topic), 2)

        def errors():
            lines = http.get("/metrics").text.splitlines()
            return sum(float(one.split()[-1]) for one in lines if "REPLICA_NOT_AVAILABLE" in one)

        consumer = confluent_kafka.Consumer({**cluster.client_config, "group.id": "g"})
        consumer.assign([confluent_kafka.TopicPartition(topic, 0, 0)])
        command = java(
            "org.apache.kafka.tools.consumer.ConsoleConsumer",
            *("--bootstrap-server", cluster.bootstrap, "--topic", topic, "--partition", "0"),
            *("--offset", "0", "--max-messages", "4", "--timeout-ms", "90000"),
        )
        with subprocess.Popen(command, stdout=subprocess.PIPE) as printing:
            assert [printing.stdout.readline().strip() for _ in range(2)] == VALUES[:2]
            assert [one.value() for one in consumer.consume(2, SECONDS_MAX)] == VALUES[:2]
            before, began = wait_until(errors), time.monotonic()
            wait_until(lambda: errors() >= before + 12, pause_seconds=0.2)
            assert time.monotonic() - began > 1, "each error takes a whole fetch.max.wait.ms"
            assert consumer.poll(0) is None
            assert "ottla doctor" in web.problem(
                http.get(f"/v1/topics/{topic}/records?from=2"), 503
            )
            with Admin(cluster.bootstrap) as admin:
                admin.give_up_damage(topic, 0, 2)
            assert printing.stdout.read().split() == VALUES[3:]
        assert [one.value() for one in consumer.consume(2, SECONDS_MAX)] == VALUES[3:]
        consumer.close()
