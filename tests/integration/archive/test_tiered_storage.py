"""librdkafka reads a tiered topic from two brokers whose archive is a folder."""

from __future__ import annotations

from pathlib import Path

import confluent_kafka

from ottla.client.admin import Admin
from ottla.client.model import OffsetSpec
from ottla.testing import Cluster
from tests.support.archive.tiered_topics import (
    EARLIEST_LOCAL,
    LATEST_TIERED,
    SETTINGS,
    fill,
    local_bytes,
    offset_of,
    tiered_topic,
)
from tests.support.waiting import attempts, wait_until

LOCAL_BYTES = 30_000


def committed_keys(cluster: Cluster, topic: str) -> list[int]:
    consumer = confluent_kafka.Consumer(
        {
            "bootstrap.servers": cluster.bootstrap,
            "group.id": "unused",
            "enable.auto.commit": False,
            "enable.partition.eof": True,
            "auto.offset.reset": "error",
            "fetch.wait.max.ms": 100,
            "max.partition.fetch.bytes": 20_000,
        }
    )
    consumer.assign([confluent_kafka.TopicPartition(topic, 0, confluent_kafka.OFFSET_BEGINNING)])
    keys = []
    try:
        for _ in attempts("the end of the partition", pause_seconds=0):
            if (record := consumer.poll(0.2)) is None:
                continue
            if (error := record.error()) is not None:
                assert error.code() == confluent_kafka.KafkaError._PARTITION_EOF, error
                break
            keys.append(int(record.key()))
    finally:
        consumer.close()
    return keys


def test_a_new_replica_copies_only_the_local_tail_and_serves_the_whole_topic(
    tmp_path: Path,
) -> None:
    """Also trap 4, trap 12 and trap 13, on real brokers."""
    with Cluster(2, archive=tmp_path, settings=SETTINGS) as cluster:
        topic = tiered_topic(cluster, LOCAL_BYTES, 1)
        committed = fill(cluster, topic, 360, 1_000, 60)
        wait_until(lambda: local_bytes(cluster, topic) < 2 * LOCAL_BYTES)
        with Admin(cluster.bootstrap) as admin:
            assert offset_of(admin, topic, EARLIEST_LOCAL) > 290
            other = 3 - cluster.leader(topic, 0)
            admin.alter_reassignments({(topic, 0): [other]})
            wait_until(lambda: cluster.leader(topic, 0) == other)
            assert local_bytes(cluster, topic) < 2 * LOCAL_BYTES
            assert committed_keys(cluster, topic) == committed
            wait_until(lambda: offset_of(admin, topic, LATEST_TIERED) == 365)
            assert admin.delete_records({(topic, 0): 30}) == {(topic, 0): 30}
        cluster.kill(other)
        cluster.start(other)
        with Admin(cluster.bootstrap) as admin:
            assert offset_of(admin, topic, OffsetSpec.EARLIEST) == offset_of(admin, topic, 0) == 30
        assert committed_keys(cluster, topic) == committed[30:]
