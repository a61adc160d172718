"""Dead letter topics with confluent-kafka's share consumer, on three brokers."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import closing

import confluent_kafka as ck
import pytest

from ottla.client import Admin
from ottla.client.configs import ConfigResource, ResourceKind
from ottla.client.model import NewTopic
from ottla.core.configs.config_changes import ConfigChange, ConfigOperation
from ottla.testing import Cluster
from tests.support.waiting import SECONDS_MAX, attempts

STATE = "__share_group_state"
REJECTED = b"Offset rejected by client."
EXCEEDED = b"Offset delivery count exceeded the threshold."


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    settings = {
        "offsets.topic.num.partitions": 1,
        "share.coordinator.state.topic.num.partitions": 1,
        "share.coordinator.state.topic.prune.interval.ms": 200,
        "group.share.min.heartbeat.interval.ms": 200,
        "group.share.heartbeat.interval.ms": 200,
    }
    with Cluster(brokers=3, settings=settings) as cluster:
        yield cluster


def configure(admin: Admin, kind: ResourceKind, name: str, values: dict[str, str]) -> None:
    changes = [ConfigChange(key, ConfigOperation.SET, value) for key, value in values.items()]
    admin.alter_configs(ConfigResource(kind, name), changes)


def prepare(
    cluster: Cluster, admin: Admin, name: str, replicas: tuple[int, ...], values: list[str]
) -> None:
    """Create a topic and a group called `name`. Each value begins with what a worker does."""
    settings = {
        "share.auto.offset.reset": "earliest",
        "share.delivery.count.limit": "2",
        "errors.deadletterqueue.topic.name": f"dlq.{name}",
        "errors.deadletterqueue.copy.record.enable": "true",
    }
    configure(admin, ResourceKind.GROUP, name, settings)
    admin.create_topics([NewTopic(name, assignments={0: replicas})])
    producer = ck.Producer(
        {**cluster.client_config, "enable.idempotence": True, "compression.type": "zstd"}
    )
    for value in values:
        producer.produce(name, value)
    assert producer.flush(SECONDS_MAX) == 0


def worker(cluster: Cluster, name: str) -> closing[ck.ShareConsumer]:
    settings = {"group.id": name, "share.acknowledgement.mode": "explicit"}
    consumer = ck.ShareConsumer({**cluster.client_config, **settings})
    consumer.subscribe([name])
    return closing(consumer)


def work(consumer: ck.ShareConsumer, deliveries: int) -> None:
    for _ in attempts("all deliveries", pause_seconds=0):
        if deliveries <= 0:
            break
        for record in consumer.poll(0.2):
            consumer.acknowledge(record, ck.AcknowledgeType[record.value().split()[0].decode()])
            deliveries -= 1
        assert not any(consumer.commit_sync(SECONDS_MAX).values())


def dead_letters(
    cluster: Cluster, name: str, count: int, idle: ck.ShareConsumer
) -> dict[str, tuple[int, int, bytes]]:
    """Return (offset, delivery count, cause) by value. `idle` must receive nothing meanwhile."""
    found: dict[str, tuple[int, int, bytes]] = {}
    settings = {
        "group.id": "reader",
        "enable.auto.commit": False,
        "topic.metadata.refresh.interval.ms": 500,
    }
    with closing(ck.Consumer({**cluster.client_config, **settings})) as reader:
        for _ in attempts("the dead letter topic", pause_seconds=0):
            if f"dlq.{name}" in reader.list_topics(timeout=SECONDS_MAX).topics:
                break
            assert not list(idle.poll(0.1))
        reader.assign([ck.TopicPartition(f"dlq.{name}", 0, 0)])
        for _ in attempts(lambda: found, pause_seconds=0):
            if len(found) >= count:
                break
            assert not list(idle.poll(0.1))
            for letter in reader.consume(count, 0.1):
                if letter.error() is None:
                    headers = dict(letter.headers())
                    found[letter.value().decode()] = (
                        int(headers["__dlq.errors.offset"]),
                        int(headers["__dlq.errors.delivery.count"]),
                        headers["__dlq.errors.message"],
                    )
    return found


def test_rejected_and_exhausted_records_reach_a_topic_that_the_broker_creates(
    cluster: Cluster,
) -> None:
    with Admin(cluster.bootstrap) as admin:
        prepare(cluster, admin, "jobs", (1, 2, 3), ["ACCEPT", "REJECT", "RELEASE"])
        with worker(cluster, "jobs") as consumer:
            work(consumer, 4)
            found = dead_letters(cluster, "jobs", 2, consumer)
        assert found == {"REJECT": (1, 1, REJECTED), "RELEASE": (2, 2, EXCEEDED)}
        (state,) = admin.describe_topics([STATE])
        assert state.internal
        assert len(state.partitions[0].replicas) == 3


def test_a_new_leader_writes_the_letters_that_a_killed_one_could_not(cluster: Cluster) -> None:
    values = [f"REJECT {n}" for n in range(50)]
    with Admin(cluster.bootstrap) as admin:
        enabled = {"errors.deadletterqueue.group.enable": "true"}
        admin.create_topics([NewTopic("dlq.mail", configs=enabled, assignments={0: (3,)})])
        prepare(cluster, admin, "mail", (1, 2, 3), values)
        prepare(cluster, admin, "first", (1, 2, 3), ["ACCEPT"])
    with worker(cluster, "first") as consumer:  # creates the internal topics on all three brokers
        work(consumer, 1)
    cluster.stop(3)
    with worker(cluster, "mail") as consumer:
        work(consumer, len(values))
    cluster.kill(1)
    cluster.start(3)
    with worker(cluster, "mail") as consumer:
        found = dead_letters(cluster, "mail", len(values), consumer)
    assert found == {value: (offset, 1, REJECTED) for offset, value in enumerate(values)}
