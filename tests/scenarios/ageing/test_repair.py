"""A record that is intact on any replica or in the archive is served."""

import shutil
from itertools import cycle, groupby

import confluent_kafka

from ottla.client import Admin, Producer
from ottla.testing import Cluster
from tests.support.cluster.operating import log_directory, ottla
from tests.support.storage.rot import FIELDS, batches, flip, replica_folder
from tests.support.waiting import attempts

VALUES = [b"%2000d" % number for number in range(40)]
SETTINGS = {"log.segment.bytes": 20_000, "offsets.topic.num.partitions": 1}


def filled_topic(cluster):
    """Five segments, with one record in each batch."""
    topic = cluster.fresh_topic(partitions=1)
    cluster.wait_in_sync(topic)
    with Producer(cluster.bootstrap) as producer:
        for value in VALUES:
            producer.send(topic, value, partition=0)
            producer.flush()
    return topic


def restart(cluster, topic):
    """A broker does not check what it has just written."""
    cluster.stop_all()
    cluster.start_all()
    cluster.wait_in_sync(topic)


def read(cluster, topic, first=0):
    """librdkafka checks no CRC by default."""
    config = {**cluster.client_config, "group.id": "g", "enable.auto.commit": False}
    consumer, values = confluent_kafka.Consumer(config), []
    consumer.assign([confluent_kafka.TopicPartition(topic, 0, first)])
    try:
        for _ in attempts(lambda: f"more than {len(values)} records", pause_seconds=0):
            values.extend(one.value() for one in consumer.consume(100, 0.1) if not one.error())
            if first + len(values) >= len(VALUES):
                return values
    finally:
        consumer.close()


def succeed(cluster, command):
    done = ottla(cluster, command)
    assert done.code == 0, done.output + done.error
    return done.output


def test_two_damaged_replicas_fill_a_new_disk():
    with Cluster(3, settings=SETTINGS) as cluster:
        topic = filled_topic(cluster)
        leader = cluster.leader(topic, 0)
        follower, third = (node for node in cluster.node_ids if node != leader)
        cluster.stop(third)
        shutil.rmtree(log_directory(cluster, third))
        flip(replica_folder(cluster, leader, topic), 12)
        flip(replica_folder(cluster, follower, topic), 22)
        cluster.start(third)
        cluster.wait_in_sync(topic)
        assert cluster.leader(topic, 0) == leader
        cluster.stop(leader)
        assert read(cluster, topic) == VALUES
        assert not [*cluster.directory.glob("node-*/log/*-damaged")]


def test_damage_in_every_segment_of_every_replica_costs_no_record():
    with Cluster(3, settings=SETTINGS) as cluster:
        topic, fields = filled_topic(cluster), cycle(FIELDS)
        restart(cluster, topic)
        for node in cluster.node_ids:
            folder = replica_folder(cluster, node, topic)
            segments = [[*some] for _, some in groupby(batches(folder), lambda one: one[0])]
            assert len(segments) == 5
            for segment in reversed(segments):
                # Each of the last three batches is intact on one replica alone.
                for number in (1, 2, 3):
                    if number != node:
                        flip(folder, segment[-number][3].start, next(fields))
        assert read(cluster, topic) == VALUES
        succeed(cluster, "ottla scrub")
        cluster.stop_all()
        folders = " ".join(str(log_directory(cluster, node)) for node in cluster.node_ids)
        assert '"warning"' not in succeed(cluster, f"ottla log verify --deep --json {folders}")


def test_a_single_replica_is_repaired_from_the_archive(tmp_path):
    (tmp_path / "archive").mkdir()
    settings = {**SETTINGS, "ottla.archive.url": (tmp_path / "archive").as_uri()}
    with Cluster(1, settings=settings) as cluster:
        topic = filled_topic(cluster)
        with Admin(cluster.bootstrap) as admin:
            admin.create_restore_point("all")
        succeed(cluster, f"ottla restore --topic {topic} --as restored --point all --download")
        restart(cluster, topic)
        for name in (topic, "restored"):
            folder = replica_folder(cluster, 1, name)
            whole = {path: path.read_bytes() for path in folder.glob("*.log")}
            flip(folder, 39)
            flip(folder, 12, "length")
            assert read(cluster, name) == VALUES
            assert {path: path.read_bytes() for path in whole} == whole
        assert "repaired from the archive" in cluster.log(1)


def test_a_new_leader_serves_no_record_that_changed_after_it_was_written():
    with Cluster(3, settings=SETTINGS) as cluster:
        topic = filled_topic(cluster)
        leader = cluster.leader(topic, 0)
        followers = (node for node in cluster.node_ids if node != leader)
        for follower, offset in zip(followers, (12, 22), strict=True):
            flip(replica_folder(cluster, follower, topic), offset)
        cluster.stop(leader)
        assert read(cluster, topic) == VALUES
