"""A cluster may mix brokers with compiled and with interpreted loops."""

import time

import confluent_kafka

from ottla.testing import Cluster
from tests.support.programs import require_compiled_loops
from tests.support.storage.rot import replica_folder
from tests.support.waiting import SECONDS_MAX

FIRST_MS = int(time.time() * 1000) + 3_000_000
"""Later than the markers, which a search by time finds too."""


def write_transactions(cluster, topic, numbers):
    settings = {"transactional.id": "t", "compression.type": "lz4"}
    producer = confluent_kafka.Producer({**cluster.client_config, **settings})
    producer.init_transactions(SECONDS_MAX)
    for number in numbers:
        producer.begin_transaction()
        for index in range(number * 300, number * 300 + 300):
            producer.produce(
                topic, b"v", str(index), timestamp=FIRST_MS + index, headers={"h": "x"}
            )
        assert producer.flush(SECONDS_MAX) == 0
        (producer.abort_transaction if number % 3 else producer.commit_transaction)(SECONDS_MAX)


def committed_keys_from(cluster, topic, timestamp_ms, count):
    consumer = confluent_kafka.Consumer({**cluster.client_config, "group.id": "g"})
    wanted = confluent_kafka.TopicPartition(topic, 0, timestamp_ms)
    consumer.assign(consumer.offsets_for_times([wanted], SECONDS_MAX))
    keys = [int(consumer.poll(SECONDS_MAX).key()) for _ in range(count)]
    consumer.close()
    return keys


def test_each_form_copies_and_serves_what_the_other_has_accepted(monkeypatch):
    require_compiled_loops()
    with Cluster(brokers=3) as cluster:
        settings = {"cleanup.policy": "compact", "min.insync.replicas": 1}
        topic = cluster.fresh_topic(partitions=1, replication_factor=2, settings=settings)
        interpreted = cluster.leader(topic, 0)
        cluster.stop(interpreted)
        write_transactions(cluster, topic, range(6))
        compiled = cluster.leader(topic, 0)
        with monkeypatch.context() as environment:
            environment.setenv("OTTLA_INTERPRETED", "1")
            cluster.start(interpreted)
        cluster.wait_in_sync(topic)

        cluster.stop(compiled)
        write_transactions(cluster, topic, range(6, 12))
        expected = [index for index in range(1_000, 3_600) if index // 300 % 3 == 0]
        assert committed_keys_from(cluster, topic, FIRST_MS + 1_000, len(expected)) == expected
        cluster.start(compiled)
        cluster.wait_in_sync(topic)
        cluster.stop(interpreted)
        assert committed_keys_from(cluster, topic, FIRST_MS + 1_000, len(expected)) == expected
        cluster.stop(compiled)

        assert "record loops: interpreted (OTTLA_INTERPRETED is set)" in cluster.log(interpreted)
        assert "record loops: interpreted" not in cluster.log(compiled)
        assert "record loops: compiled" in cluster.log(compiled)
        first, second = (
            {path.name: path.read_bytes() for path in folder.glob("*.log")}
            for folder in (replica_folder(cluster, node, topic) for node in (compiled, interpreted))
        )
        assert first
        assert first == second
