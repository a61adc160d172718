"""The default audit log of a real cluster."""

from __future__ import annotations

import json
from collections.abc import Iterator
from typing import Any

import confluent_kafka
import confluent_kafka.admin
import pytest

from ottla.client.admin import Admin
from ottla.client.configs import ConfigResource, ResourceKind
from ottla.client.consumer import Consumer
from ottla.core.configs.config_changes import ConfigChange, ConfigOperation
from ottla.core.errors import OttlaError
from ottla.core.identifiers import AUDIT_TOPIC
from ottla.testing import Cluster
from ottla.tools.local.cluster import LocalCluster
from ottla.tools.local.plan import PORTS_PER_NODE, ClusterPlan, plan_on_ports
from ottla.tools.local.ports import free_ports
from tests.support.broker.node_settings import CLUSTER_ID
from tests.support.waiting import wait_until


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """Three brokers with the settings of `ottla up`, and the topic "orders"."""
    folder = tmp_path_factory.mktemp("history") / "cluster"
    nodes = plan_on_ports(free_ports(3 * PORTS_PER_NODE))
    LocalCluster.create(folder, ClusterPlan(CLUSTER_ID, nodes, {}))
    with Cluster(directory=folder) as cluster, Admin(cluster.bootstrap) as admin:
        assert admin.list_topics(internal=True) == []
        admin.create_topic("orders", 1)
        wait_for_entry(cluster, "CREATE_TOPICS", "orders")
        yield cluster


def wait_for_entry(cluster: Cluster, api: str, name: str) -> list[dict[str, Any]]:
    """Return the entries up to the one for this API and resource."""
    with Admin(cluster.bootstrap) as admin:
        wait_until(lambda: AUDIT_TOPIC in [t.name for t in admin.list_topics(internal=True)])
    entries: list[dict[str, Any]] = []
    with Consumer(cluster.bootstrap) as consumer:
        consumer.assign_topic(AUDIT_TOPIC, "earliest")

        def has_arrived() -> bool:
            entries.extend(json.loads(record.value or b"") for record in consumer.poll(0.2))
            return any((entry["api"], entry["resource_name"]) == (api, name) for entry in entries)

        wait_until(has_arrived)
    return entries


def test_the_topic_is_internal_and_replicated(cluster: Cluster) -> None:
    with Admin(cluster.bootstrap) as admin:
        assert AUDIT_TOPIC not in [topic.name for topic in admin.list_topics()]
        topic = admin.describe_topic(AUDIT_TOPIC)
    assert topic.internal
    assert [len(partition.replicas) for partition in topic.partitions] == [3]


def test_a_client_can_neither_write_nor_create_the_topic(cluster: Cluster) -> None:
    errors: list[Any] = []
    producer = confluent_kafka.Producer({"bootstrap.servers": cluster.bootstrap})
    producer.produce(AUDIT_TOPIC, b"{}", on_delivery=lambda error, _: errors.append(error.name()))
    producer.flush(30)
    assert errors == ["TOPIC_EXCEPTION"]
    with Admin(cluster.bootstrap) as admin:
        for name in (AUDIT_TOPIC, "__ottla.audit"):
            with pytest.raises(OttlaError, match="reserved"):
                admin.create_topic(name, 1)


def test_resets_are_recorded_and_repeated_commits_are_not(cluster: Cluster) -> None:
    consumer = confluent_kafka.Consumer({"bootstrap.servers": cluster.bootstrap, "group.id": "app"})
    for offset in range(4):
        position = confluent_kafka.TopicPartition("orders", 0, offset)
        consumer.commit(offsets=[position], asynchronous=False)
    consumer.close()
    with Admin(cluster.bootstrap) as admin:
        admin.set_offsets("app", {("orders", 0): 0})
        admin.delete_groups(["app"])
    entries = wait_for_entry(cluster, "DELETE_GROUPS", "app")
    clients = [entry["client_id"] for entry in entries if entry["api"] == "OFFSET_COMMIT"]
    assert clients == ["rdkafka", "ottla"]


def test_later_resets_of_one_admin_client_are_recorded(cluster: Cluster) -> None:
    other = confluent_kafka.admin.AdminClient({"bootstrap.servers": cluster.bootstrap})
    consumer = confluent_kafka.Consumer({"bootstrap.servers": cluster.bootstrap, "group.id": "job"})

    def reset(offset: int) -> None:
        position = confluent_kafka.TopicPartition("orders", 0, offset)
        offsets = confluent_kafka.ConsumerGroupTopicPartitions("job", [position])
        other.alter_consumer_group_offsets([offsets])["job"].result()

    reset(1)
    reset(0)
    for offset in (2, 3, 4):
        position = confluent_kafka.TopicPartition("orders", 0, offset, leader_epoch=0)
        consumer.commit(offsets=[position], asynchronous=False)
    consumer.close()
    reset(9)
    with Admin(cluster.bootstrap) as admin:
        admin.delete_groups(["job"])
    previous = [
        entry["change"]["previous_offsets"]["orders"]["0"]
        for entry in wait_for_entry(cluster, "DELETE_GROUPS", "job")
        if (entry["api"], entry["resource_name"]) == ("OFFSET_COMMIT", "job")
    ]
    assert previous == [None, 1, 0, 4]


@pytest.mark.xfail(
    strict=True,
    reason="The audit log omits a reset that skips records, if the same librdkafka connection has "
    "reset the group before and no consumer has committed since.",
)
def test_a_second_reset_that_skips_records_is_recorded(cluster: Cluster) -> None:
    other = confluent_kafka.admin.AdminClient({"bootstrap.servers": cluster.bootstrap})
    for offset in (0, 7):
        position = confluent_kafka.TopicPartition("orders", 0, offset)
        offsets = confluent_kafka.ConsumerGroupTopicPartitions("skip", [position])
        other.alter_consumer_group_offsets([offsets])["skip"].result()
    with Admin(cluster.bootstrap) as admin:
        admin.delete_groups(["skip"])
    entries = wait_for_entry(cluster, "DELETE_GROUPS", "skip")
    assert [entry["api"] for entry in entries if entry["resource_name"] == "skip"].count(
        "OFFSET_COMMIT"
    ) == 2


def test_each_broker_records_the_topics_that_it_creates_on_demand(cluster: Cluster) -> None:
    for node_id in cluster.node_ids:
        settings = {"bootstrap.servers": cluster.address(node_id)}
        confluent_kafka.Producer(settings).list_topics(f"new-{node_id}", 30)
        wait_for_entry(cluster, "METADATA", f"new-{node_id}")


def test_the_history_can_be_deleted_and_then_begins_with_that_deletion(cluster: Cluster) -> None:
    with Admin(cluster.bootstrap) as admin:
        admin.delete_topic(AUDIT_TOPIC)
    assert len(wait_for_entry(cluster, "DELETE_TOPICS", AUDIT_TOPIC)) == 1


def test_changes_succeed_while_the_history_lacks_its_replicas_and_are_recorded_later(
    cluster: Cluster,
) -> None:
    with Admin(cluster.bootstrap) as admin:
        change = ConfigChange("min.insync.replicas", ConfigOperation.SET, "3")
        admin.alter_configs(ConfigResource(ResourceKind.TOPIC, AUDIT_TOPIC), [change])
        wait_for_entry(cluster, "INCREMENTAL_ALTER_CONFIGS", AUDIT_TOPIC)
        leader_id = admin.describe_topic(AUDIT_TOPIC).partitions[0].leader_id
    assert leader_id is not None
    cluster.stop(leader_id)
    with Admin(cluster.bootstrap) as admin:
        admin.delete_topic("orders")
    cluster.start(leader_id)
    wait_for_entry(cluster, "DELETE_TOPICS", "orders")


def test_a_test_cluster_records_nothing() -> None:
    with Cluster(brokers=1) as cluster, Admin(cluster.bootstrap) as admin:
        admin.create_topic("orders", 1)
        cluster.stop(1)  # writes the entries that wait
        assert not [*cluster.directory.rglob(f"{AUDIT_TOPIC}*")]
