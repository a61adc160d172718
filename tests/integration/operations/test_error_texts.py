"""Programs match the texts of some errors, so these begin as Kafka's do."""

from __future__ import annotations

from collections.abc import Iterator
from concurrent.futures import Future

import pytest
from confluent_kafka import KafkaException
from confluent_kafka.admin import AdminClient, NewPartitions, NewTopic

from ottla.testing import Cluster


@pytest.fixture(scope="module")
def admin() -> Iterator[AdminClient]:
    with Cluster(brokers=1) as cluster:
        client = AdminClient(cluster.client_config)
        client.create_topics([NewTopic("old.one", 2, 1)])["old.one"].result(60)
        yield client


def error_text(futures: dict[str, Future[None]]) -> str:
    (future,) = futures.values()
    with pytest.raises(KafkaException) as raised:
        future.result(60)
    return str(raised.value.args[0].str())


@pytest.mark.parametrize(
    ("topic", "beginning"),
    [
        (NewTopic("a", 1, 1, config={"colour": "red"}), "Unknown topic config name: colour"),
        (
            NewTopic("a", 1, 1, config={"retention.ms": "long"}),
            "Invalid value long for configuration retention.ms: ",
        ),
        (NewTopic("old.one", 1, 1), "Topic 'old.one' already exists."),
        (NewTopic("old_one", 1, 1), "Topic 'old_one' collides with existing topic: old.one"),
        (NewTopic("a/b", 1, 1), "Topic name is invalid: "),
        (
            NewTopic("a", 1, 4),
            "Unable to replicate the partition 4 time(s): The target replication factor of 4 "
            "cannot be reached because only 1 broker(s) are registered.",
        ),
    ],
    ids=["name", "value", "exists", "collision", "character", "replicas"],
)
def test_a_refused_topic_has_kafkas_text(
    admin: AdminClient, topic: NewTopic, beginning: str
) -> None:
    assert error_text(admin.create_topics([topic])).startswith(beginning)


@pytest.mark.parametrize(
    ("count", "beginning"),
    [
        (2, "Topic already has 2 partition(s)."),
        (1, "The topic old.one currently has 2 partition(s); 1 would not be an increase."),
    ],
)
def test_refused_partitions_have_kafkas_text(
    admin: AdminClient, count: int, beginning: str
) -> None:
    refused = admin.create_partitions([NewPartitions("old.one", count)])
    assert error_text(refused).startswith(beginning)
