"""confluent-kafka's clients on partition 0 of a topic in a test cluster."""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import closing
from typing import Any

import confluent_kafka

from ottla.client import Admin
from ottla.client.model import OffsetSpec
from ottla.testing import Cluster

SECONDS_MAX = 30


def producer_of(cluster: Cluster, topic: str, settings: Mapping[str, Any] | None = None) -> Any:
    producer = confluent_kafka.Producer({**cluster.client_config, **(settings or {})})
    producer.list_topics(topic, SECONDS_MAX)  # else it may look the topic up a second later
    return producer


def send(producer: Any, topic: str, *values: bytes, **fields: Any) -> None:
    errors: list[object] = []
    for value in values:
        producer.produce(topic, value, b"key", on_delivery=lambda e, _: errors.append(e), **fields)
    producer.flush(SECONDS_MAX)
    assert errors == [None] * len(values)


def write(cluster: Cluster, topic: str, *values: bytes, **fields: Any) -> None:
    send(producer_of(cluster, topic), topic, *values, **fields)


def open_transaction(cluster: Cluster, topic: str) -> Any:
    """The producer 'open', with one record in a transaction whose time-out is ten minutes."""
    settings = {"transactional.id": "open", "transaction.timeout.ms": 600_000}
    producer = producer_of(cluster, topic, settings)
    producer.init_transactions(SECONDS_MAX)
    producer.begin_transaction()
    send(producer, topic, b"undecided")
    return producer


def consumer_of(cluster: Cluster, settings: Mapping[str, Any] | None = None) -> closing[Any]:
    usual = {
        "group.id": "readers",
        "auto.offset.reset": "earliest",
        "enable.auto.commit": False,
        "fetch.wait.max.ms": 10,
    }
    return closing(confluent_kafka.Consumer({**cluster.client_config, **usual, **(settings or {})}))


def first_record(cluster: Cluster, topic: str) -> Any:
    """The first committed record."""
    with consumer_of(cluster) as consumer:
        consumer.list_topics(topic, SECONDS_MAX)
        consumer.assign([confluent_kafka.TopicPartition(topic, 0, 0)])
        return consumer.poll(SECONDS_MAX)


def log_start(admin: Admin, topic: str) -> int | None:
    return admin.list_offsets({(topic, 0): OffsetSpec.EARLIEST})[topic, 0].offset
