"""librdkafka continues where its known bugs would stall it (broker/api/handlers/librdkafka.py)."""

from __future__ import annotations

import threading
from collections.abc import Iterator
from concurrent.futures import Future
from typing import Any

import confluent_kafka
import confluent_kafka.admin
import pytest
from confluent_kafka import TopicPartition

from ottla.client.admin import Admin
from ottla.core.errors import ErrorCode
from ottla.testing import Cluster
from tests.support.waiting import SECONDS_MAX, attempts, wait_until

OFFSETS = ("__consumer_offsets", 0)
TRANSACTIONS = ("__transaction_state", 0)
SETTINGS = {
    "offsets.topic.num.partitions": 1,
    "transaction.state.log.num.partitions": 1,
    "auto.leader.rebalance.enable": False,
}


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    with Cluster(brokers=3, settings=SETTINGS) as cluster:
        yield cluster


def client(cluster: Cluster, **settings: Any) -> dict[str, Any]:
    own = {name.replace("_", "."): value for name, value in settings.items()}
    return {**cluster.client_config, "log_level": 0, **own}


def write(producer: confluent_kafka.Producer, topic: str, *values: str, partition: int = 0) -> None:
    errors = []
    for value in values:
        producer.produce(
            topic, value, partition=partition, on_delivery=lambda error, _: errors.append(error)
        )
    assert producer.flush(SECONDS_MAX) == 0
    assert not any(errors)


def next_value(consumer: confluent_kafka.Consumer) -> bytes:
    for _ in attempts("a record", pause_seconds=0):
        if (record := consumer.poll(0.1)) is not None and not record.error():
            break
    return record.value()


def lead(cluster: Cluster, partition: tuple[str, int], leader_id: int) -> None:
    """Move the leadership, and wait until every broker knows."""
    cluster.wait_in_sync(partition[0])
    with Admin(cluster.bootstrap) as admin:
        admin.alter_reassignments({partition: sorted((1, 2, 3), key=lambda one: one != leader_id)})
        admin.elect_leaders([partition])
    for node_id in cluster.node_ids:
        with Admin(cluster.address(node_id)) as admin:
            wait_until(
                lambda: admin.describe_topic(partition[0]).partitions[0].leader_id == leader_id
            )


def move_coordinator(cluster: Cluster) -> None:
    lead(cluster, OFFSETS, cluster.leader(*OFFSETS) % 3 + 1)


@pytest.mark.parametrize("protocol", ["classic", "consumer"])
def test_a_member_reads_if_its_coordinator_moves_as_it_gets_partitions(
    cluster: Cluster, protocol: str
) -> None:
    topic = cluster.fresh_topic(partitions=1)
    write(confluent_kafka.Producer(client(cluster)), topic, "waiting")
    consumer = confluent_kafka.Consumer(
        client(cluster, group_id=topic, group_protocol=protocol, auto_offset_reset="earliest")
    )
    consumer.subscribe([topic], on_assign=lambda *_: move_coordinator(cluster))
    assert next_value(consumer) == b"waiting"
    consumer.close()


def test_a_consumer_without_heartbeats_continues_at_its_offset_after_its_coordinator_moved(
    cluster: Cluster,
) -> None:
    topic = cluster.fresh_topic(partitions=1)
    write(confluent_kafka.Producer(client(cluster)), topic, "read", "unread")
    consumer = confluent_kafka.Consumer(client(cluster, group_id=topic, enable_auto_commit=False))
    consumer.commit(offsets=[TopicPartition(topic, 0, 1)], asynchronous=False)
    move_coordinator(cluster)
    assert consumer.committed([TopicPartition(topic, 0)], SECONDS_MAX)[0].offset == 1
    move_coordinator(cluster)
    consumer.assign([TopicPartition(topic, 0)])
    assert next_value(consumer) == b"unread"
    consumer.close()


def test_a_consumer_keeps_its_offset_if_it_gets_more_partitions_while_a_transaction_is_open(
    cluster: Cluster,
) -> None:
    topic = cluster.fresh_topic(partitions=2)
    plain = confluent_kafka.Producer(client(cluster))
    write(plain, topic, "read", "unread")
    write(plain, topic, "other", partition=1)
    requests = []
    consumer = confluent_kafka.Consumer(
        client(cluster, group_id=topic, auto_offset_reset="earliest", enable_auto_commit=False)
        | {"debug": "topic", "log_level": 7, "logger": _Lines(requests)}
    )
    producer = confluent_kafka.Producer(client(cluster, transactional_id=topic))
    producer.init_transactions(SECONDS_MAX)
    producer.begin_transaction()
    producer.send_offsets_to_transaction(
        [TopicPartition(topic, 0, 1)], consumer.consumer_group_metadata(), SECONDS_MAX
    )

    def wait_refused(times: int) -> None:
        requests.clear()
        for _ in attempts("responses with an unstable offset", pause_seconds=0):
            record = consumer.poll(0.1)
            assert record is None or record.value() == b"other"
            if sum(ErrorCode.UNSTABLE_OFFSET_COMMIT.name in line for line in requests) >= times:
                break

    consumer.incremental_assign([TopicPartition(topic, 0)])
    wait_refused(1)
    consumer.incremental_assign([TopicPartition(topic, 1)])
    wait_refused(3)
    producer.commit_transaction(SECONDS_MAX)
    assert {next_value(consumer), next_value(consumer)} == {b"unread", b"other"}
    consumer.close()


class _Lines:
    """A logger for librdkafka."""

    def __init__(self, lines: list[str]) -> None:
        self.log = lambda level, text, *arguments: lines.append(text % arguments)


def test_a_producer_continues_after_its_topic_is_recreated_with_another_leader(
    cluster: Cluster,
) -> None:
    topic = cluster.fresh_topic(partitions=1)
    for leader_id in (2, 3, 1):
        lead(cluster, (topic, 0), leader_id)
    producer = confluent_kafka.Producer(client(cluster, allow_auto_create_topics=False))
    write(producer, topic, "before")
    with Admin(cluster.bootstrap) as admin:
        admin.delete_topic(topic)
    manager = confluent_kafka.admin.AdminClient(client(cluster))
    again = confluent_kafka.admin.NewTopic(topic, 1, replica_assignment=[[2, 3, 1]])
    manager.create_topics([again])[topic].result(SECONDS_MAX)
    write(producer, topic, "after")


def test_an_exactly_once_worker_continues_after_its_group_coordinator_dies() -> None:
    with Cluster(brokers=3, settings=SETTINGS) as cluster:
        topic = cluster.fresh_topic(partitions=1)
        consumer = confluent_kafka.Consumer(client(cluster, group_id="g"))
        consumer.committed([TopicPartition(topic, 0)], SECONDS_MAX)
        group = consumer.consumer_group_metadata()
        consumer.close()
        producer = confluent_kafka.Producer(client(cluster, transactional_id="worker"))
        producer.init_transactions(SECONDS_MAX)
        for partition, leader_id in ((OFFSETS, 3), (TRANSACTIONS, 1), ((topic, 0), 1)):
            lead(cluster, partition, leader_id)

        def work(offset: int, done: Future[None]) -> None:
            producer.begin_transaction()
            producer.produce(topic, b"result")
            offsets = [TopicPartition(topic, 0, offset)]
            producer.send_offsets_to_transaction(offsets, group, SECONDS_MAX)
            producer.commit_transaction(SECONDS_MAX)
            done.set_result(None)

        work(1, Future())
        cluster.kill(3)
        wait_until(lambda: 3 not in producer.list_topics(timeout=SECONDS_MAX).brokers)
        done: Future[None] = Future()
        threading.Thread(target=work, args=(2, done), daemon=True).start()  # it may never return
        done.result(SECONDS_MAX)
        with Admin(cluster.bootstrap) as admin:
            wait_until(lambda: admin.committed_offsets("g") == {(topic, 0): 2})
