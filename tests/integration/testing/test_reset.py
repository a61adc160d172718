"""`Cluster.reset` and `fresh_topic`."""

from __future__ import annotations

import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from pathlib import Path

import pytest
from confluent_kafka import TopicPartition

from ottla.client import Admin
from ottla.client.configs import ConfigResource, ResourceKind
from ottla.client.quotas import QuotaEntity
from ottla.core.configs.config_changes import ConfigChange, ConfigOperation
from ottla.core.errors import ErrorCode, OttlaError
from ottla.testing import Cluster
from tests.support.cluster.one_partition import (
    SECONDS_MAX,
    consumer_of,
    first_record,
    open_transaction,
    write,
)
from tests.support.coordinators.members import KINDS, Member
from tests.support.waiting import wait_until

pytestmark = pytest.mark.default_leases


def test_topics_groups_and_transactions_are_deleted_for_good(
    cluster: Cluster, admin: Admin
) -> None:
    topic = cluster.fresh_topic()
    admin.set_offsets("offsets", {(topic, 0): 0})
    members = [Member(cluster.bootstrap, kind, topic) for kind in KINDS]
    producer = open_transaction(cluster, topic)
    with consumer_of(cluster) as consumer:
        producer.send_offsets_to_transaction(
            [TopicPartition(topic, 0, 1)], consumer.consumer_group_metadata(), SECONDS_MAX
        )
    del producer
    assert len(admin.list_groups()) == 6
    cluster.reset()
    assert (admin.list_topics(), admin.list_groups(), admin.list_transactions()) == ([], [], [])
    for member in members:
        member.close()
    cluster.kill_all()
    cluster.start_all()
    assert (admin.list_topics(), admin.list_groups(), admin.list_transactions()) == ([], [], [])


def test_a_member_that_waits_in_a_rebalance_is_removed(cluster: Cluster, admin: Admin) -> None:
    with closing(Member(cluster.bootstrap, "classic", "")), ThreadPoolExecutor(1) as pool:
        waiting = pool.submit(Member, cluster.bootstrap, "classic", "")
        wait_until(lambda: admin.list_groups()[0].state == "PreparingRebalance")
        cluster.reset()
        assert getattr(waiting.exception(), "code", None) is ErrorCode.UNKNOWN_MEMBER_ID
        assert admin.list_groups() == []


def test_a_kept_topic_loses_its_transaction_and_its_groups(cluster: Cluster, admin: Admin) -> None:
    topic = cluster.fresh_topic()
    open_transaction(cluster, topic)
    write(cluster, topic, b"kept")
    admin.set_offsets("readers", {(topic, 0): 1})
    admin.set_share_offsets("share", {(topic, 0): 1})
    Member(cluster.bootstrap, "share", topic).close()
    cluster.reset(keep_topics=[topic])
    assert admin.list_groups() == []
    assert first_record(cluster, topic).value() == b"kept"


def test_settings_and_quotas_return_to_those_of_the_start(cluster: Cluster, admin: Admin) -> None:
    admin.set_offsets("readers", {(cluster.fresh_topic(), 0): 0})
    changes = {
        ConfigResource(ResourceKind.BROKER, ""): ("min.insync.replicas", "3"),
        ConfigResource(ResourceKind.BROKER, "2"): ("max.connections", "500"),
        ConfigResource(ResourceKind.GROUP, "g"): ("share.auto.offset.reset", "earliest"),
        ConfigResource(ResourceKind.CLIENT_METRICS, "m"): ("interval.ms", "1000"),
        ConfigResource(ResourceKind.TOPIC, "__consumer_offsets"): ("max.message.bytes", "10"),
    }
    before = [admin.describe_configs(resource) for resource in changes]
    for resource, (name, value) in changes.items():
        admin.alter_configs(resource, [ConfigChange(name, ConfigOperation.SET, value)])
    admin.alter_quotas(QuotaEntity({"client-id": "slow"}), {"producer_byte_rate": 1})
    cluster.reset()
    assert [admin.describe_configs(resource) for resource in changes] == before
    assert admin.describe_quotas(QuotaEntity({})) == []


def test_a_broken_cluster_is_healthy_and_on_real_time_again(cluster: Cluster, admin: Admin) -> None:
    cluster.advance(days=8)
    admin.set_offsets("readers", {(cluster.fresh_topic(), 0): 0})
    cluster.fail("Produce", ErrorCode.INVALID_RECORD)
    cluster.fill_disk(3)
    cluster.partition(3)
    cluster.kill(1)
    cluster.pause(2)
    cluster.reset()
    assert (admin.list_topics(), admin.list_groups()) == ([], [])
    topic = cluster.fresh_topic(
        settings={"message.timestamp.type": "LogAppendTime", "min.insync.replicas": 3}
    )
    write(cluster, topic, b"value")
    assert first_record(cluster, topic).timestamp()[1] / 1000 == pytest.approx(time.time(), abs=120)


def test_fresh_topics_differ_and_have_the_wanted_shape(cluster: Cluster, admin: Admin) -> None:
    topic = cluster.fresh_topic("orders", partitions=2, replication_factor=1)
    assert topic.startswith("orders-")
    assert topic != cluster.fresh_topic("orders")
    assert [len(one.replicas) for one in admin.describe_topic(topic).partitions] == [1, 1]


def test_a_cluster_that_existed_before_is_not_reset(tmp_path: Path) -> None:
    with Cluster(1, directory=tmp_path) as cluster:
        topic = cluster.fresh_topic()
    with Cluster(1, directory=tmp_path) as cluster:
        with pytest.raises(OttlaError, match="would delete data"):
            cluster.reset()
        assert cluster.leader(topic, 0) == 1
