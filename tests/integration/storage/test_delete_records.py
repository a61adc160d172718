"""DeleteRecords by librdkafka's and kafka-python's admin clients against three brokers."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import confluent_kafka
import kafka
import pytest
from confluent_kafka.admin import AdminClient

from ottla.client.admin import Admin
from ottla.client.connections.connection import Connection
from ottla.client.model import OffsetSpec
from ottla.client.options import ClientOptions
from ottla.core.addresses import Address
from ottla.core.errors import ErrorCode
from ottla.protocol.api import ApiKey
from ottla.protocol.messages.delete_records_request import (
    DeleteRecordsPartition,
    DeleteRecordsRequest,
    DeleteRecordsTopic,
)
from ottla.protocol.messages.delete_records_response import DeleteRecordsResponse
from ottla.testing import Cluster
from tests.support.waiting import wait_until

pytestmark = pytest.mark.default_leases

MESSAGES = 200
CONFIGS = {
    "segment.bytes": "2000",
    "file.delete.delay.ms": "0",
    "min.insync.replicas": "1",
}
SECONDS_MAX = 30.0
NO_FENCING = {"broker.session.timeout.ms": 600_000}


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    with Cluster(brokers=3) as cluster:
        yield cluster


def filled(cluster: Cluster, topic: str, replicas: int = 3) -> None:
    """One partition with MESSAGES records of 100 bytes, five in a batch."""
    with Admin(cluster.bootstrap) as admin:
        admin.create_topic(topic, 1, replicas, CONFIGS)
    cluster.wait_in_sync(topic)
    producer = confluent_kafka.Producer(
        {"bootstrap.servers": cluster.bootstrap, "acks": "all", "batch.num.messages": 5}
    )
    for number in range(MESSAGES):
        producer.produce(topic, str(number).encode().ljust(100))
    assert producer.flush(60) == 0


def delete(cluster: Cluster, topic: str, before: int, seconds: float = SECONDS_MAX) -> int:
    """The low watermark that librdkafka is told."""
    admin = AdminClient({"bootstrap.servers": cluster.bootstrap})
    asked = [confluent_kafka.TopicPartition(topic, 0, before)]
    (future,) = admin.delete_records(
        asked, request_timeout=SECONDS_MAX, operation_timeout=seconds
    ).values()
    return int(future.result().low_watermark)


def first_offset(cluster: Cluster, topic: str) -> int | None:
    with Admin(cluster.bootstrap) as admin:
        return admin.list_offsets({(topic, 0): OffsetSpec.EARLIEST})[topic, 0].offset


def first_segments(cluster: Cluster, topic: str) -> list[int]:
    """The base offset of the oldest segment on each broker."""
    found = []
    for folder in sorted(cluster.directory.glob(f"**/{topic}-0")):
        found.append(min(int(file.stem) for file in Path(folder).glob("*.log")))
    assert len(found) == 3
    return found


def test_records_are_gone_for_readers_and_soon_from_every_disk(cluster: Cluster) -> None:
    filled(cluster, "gone")
    assert delete(cluster, "gone", 150) == 150
    consumer = confluent_kafka.Consumer(
        {"bootstrap.servers": cluster.bootstrap, "group.id": "g", "auto.offset.reset": "earliest"}
    )
    consumer.assign([confluent_kafka.TopicPartition("gone", 0, 0)])  # no longer there
    message = consumer.poll(SECONDS_MAX)
    consumer.close()
    assert message is not None
    assert (message.error(), message.offset()) == (None, 150)
    wait_until(lambda: min(first_segments(cluster, "gone")) > 100)


def test_kafka_python_deletes_to_the_end(cluster: Cluster) -> None:
    filled(cluster, "python")
    admin = kafka.KafkaAdminClient(bootstrap_servers=cluster.bootstrap)
    partition = kafka.TopicPartition("python", 0)
    found = admin.delete_records({partition: -1}, timeout_ms=30_000)
    admin.close()
    assert found[partition]["low_watermark"] == MESSAGES
    assert first_offset(cluster, "python") == MESSAGES


def test_on_a_topic_of_one_replica_there_is_nobody_to_wait_for(cluster: Cluster) -> None:
    filled(cluster, "alone", replicas=1)
    assert delete(cluster, "alone", 7, seconds=0) == 7


def test_what_is_refused(cluster: Cluster) -> None:
    filled(cluster, "refused")
    for topic, before, code in (
        ("refused", MESSAGES + 1, confluent_kafka.KafkaError.OFFSET_OUT_OF_RANGE),
        ("compacted", 0, confluent_kafka.KafkaError.POLICY_VIOLATION),
    ):
        if topic == "compacted":
            with Admin(cluster.bootstrap) as admin:
                admin.create_topic(topic, 1, 3, {"cleanup.policy": "compact"})
        with pytest.raises(confluent_kafka.KafkaException) as caught:
            delete(cluster, topic, before)
        assert caught.value.args[0].code() == code
    assert first_offset(cluster, "refused") == 0


def test_no_crash_brings_them_back(cluster: Cluster) -> None:
    filled(cluster, "crash")
    leader = cluster.leader("crash", 0)
    assert delete(cluster, "crash", 120) == 120
    cluster.kill(leader)
    assert cluster.leader("crash", 0) != leader
    assert first_offset(cluster, "crash") == 120
    cluster.kill_all()
    cluster.start_all()
    assert first_offset(cluster, "crash") == 120
    cluster.wait_in_sync("crash")


def test_the_response_waits_for_a_paused_replica_until_the_time_out() -> None:
    with Cluster(brokers=3, settings=NO_FENCING) as cluster:
        filled(cluster, "paused")
        leader = cluster.leader("paused", 0)
        other = next(n for n in cluster.node_ids if n not in (leader, cluster.controller()))
        # Not librdkafka: it chooses a broker for its metadata, and may wait for the paused one.
        host, port = cluster.address(leader).split(":")
        connection = Connection.open(Address(host, int(port)), ClientOptions.make(SECONDS_MAX))
        wanted = DeleteRecordsTopic("paused", [DeleteRecordsPartition(0, 50)])
        request = DeleteRecordsRequest([wanted], timeout_ms=500)
        cluster.pause(other)
        try:
            response = connection.request(ApiKey.DELETE_RECORDS, request, DeleteRecordsResponse)
        finally:
            cluster.resume(other)
            connection.close()
        assert response.topics[0].partitions[0].error_code == ErrorCode.REQUEST_TIMED_OUT


def test_the_response_does_not_wait_for_a_fenced_or_dead_replica(cluster: Cluster) -> None:
    filled(cluster, "still")
    leader = cluster.leader("still", 0)
    other = next(node for node in cluster.node_ids if node not in (leader, cluster.controller()))
    cluster.pause(other)
    try:
        assert delete(cluster, "still", 150) == 150  # answered once it is fenced
    finally:
        cluster.resume(other)
    cluster.kill(other)
    assert delete(cluster, "still", 183) == 183  # in the middle of a batch
    cluster.start(other)
    cluster.wait_in_sync("still")
    assert delete(cluster, "still", 190) == 190
    wait_until(lambda: min(first_segments(cluster, "still")) > 150)
