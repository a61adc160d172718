"""A compacted topic has the same content whichever broker leads."""

import confluent_kafka
import pytest

from ottla.testing import Cluster
from tests.support.storage.rot import flip, replica_folder
from tests.support.waiting import SECONDS_MAX, attempts, wait_until

SETTINGS = {"cleanup.policy": "compact", "min.cleanable.dirty.ratio": 0, "segment.ms": 3_600_000}


@pytest.fixture
def cluster():
    with Cluster(brokers=3, settings={"ottla.scrub.interval.ms": 0}) as started:
        yield started


def write(cluster, topic, *records):
    producer = confluent_kafka.Producer({**cluster.client_config, "linger.ms": 0})
    for key, value in records:
        producer.produce(topic, value, key)
        assert producer.flush(SECONDS_MAX) == 0


def read(cluster, topic):
    settings = {"group.id": "g", "enable.auto.commit": False, "enable.partition.eof": True}
    consumer = confluent_kafka.Consumer({**cluster.client_config, **settings})
    consumer.assign([confluent_kafka.TopicPartition(topic, 0, 0)])
    records = []
    while not (record := consumer.poll(SECONDS_MAX)).error():
        records.append((record.key(), record.value()))
    consumer.close()
    return records


@pytest.mark.parametrize(("days", "is_copied_anew"), [(2, False), (9, True)])
def test_a_key_that_is_deleted_while_a_broker_is_away_stays_deleted(cluster, days, is_copied_anew):
    topic = cluster.fresh_topic(partitions=1, replication_factor=3, settings=SETTINGS)
    away = cluster.leader(topic, 0)
    write(cluster, topic, (b"gone", b"v"), (b"kept", b"v"))
    cluster.stop(away)
    write(cluster, topic, (b"gone", None))
    cluster.advance(hours=2)
    cluster.advance(days=days)
    assert ((b"gone", None) in read(cluster, topic)) != is_copied_anew

    cluster.start(away)
    cluster.wait_in_sync(topic)
    wait_until(lambda: cluster.leader(topic, 0) == away, "the preferred leader")
    assert dict(read(cluster, topic)).get(b"gone") is None
    cluster.advance(days=2)
    cluster.advance(days=2)
    assert read(cluster, topic) == [(b"kept", b"v")]
    assert ("is copied anew" in cluster.log(away)) == is_copied_anew


def test_an_outdated_replica_repairs_its_leader_before_it_is_copied_anew(cluster):
    settings = {**SETTINGS, "min.insync.replicas": 1}
    topic = cluster.fresh_topic(partitions=1, replication_factor=2, settings=settings)
    away = cluster.leader(topic, 0)
    write(cluster, topic, (b"gone", b"v"), (b"kept", b"v"))
    cluster.stop(away)
    write(cluster, topic, (b"gone", None))
    cluster.advance(hours=2)
    cluster.advance(days=9)
    flip(replica_folder(cluster, cluster.leader(topic, 0), topic), 1)

    cluster.start(away)
    cluster.wait_in_sync(topic)
    assert "is copied anew" in cluster.log(away)
    assert read(cluster, topic) == [(b"kept", b"v")]


def test_a_wrong_offset_does_not_make_compaction_drop_the_newest_value(cluster):
    topic = cluster.fresh_topic(partitions=1, replication_factor=3, settings=SETTINGS)
    write(cluster, topic, *4 * [(b"a", b"v")], (b"k", b"old"), (b"k", b"new"), (b"z", b"v"))
    flip(replica_folder(cluster, cluster.leader(topic, 0), topic), 5, "base_offset", bit=2)
    for _ in attempts("the compaction after the repair"):
        cluster.advance(hours=2)
        records = read(cluster, topic)
        assert dict(records) == {b"a": b"v", b"k": b"new", b"z": b"v"}
        if len(records) == 3:
            break
