"""The only broker loses power, while a transactional producer runs on another machine."""

from __future__ import annotations

import subprocess
from collections.abc import Iterator
from pathlib import Path

import confluent_kafka as ck
import pytest

from ottla.client.admin import Admin
from ottla.testing import Cluster
from tests.support.machine.mounts import Ext4
from tests.support.waiting import SECONDS_MAX, wait_until

FLUSHED = {"flush.messages": "1"}


def start_producer(cluster: Cluster) -> ck.Producer:
    settings = {"bootstrap.servers": cluster.bootstrap, "transactional.id": "billing"}
    producer = ck.Producer(settings | {"reconnect.backoff.max.ms": 500, "log_level": 0})
    producer.init_transactions(SECONDS_MAX)
    return producer


def commit(producer: ck.Producer, topic: str, value: str) -> None:
    producer.begin_transaction()
    producer.produce(topic, value)
    producer.commit_transaction(SECONDS_MAX)


@pytest.fixture
def disk(tmp_path: Path) -> Iterator[Ext4]:
    with Ext4(tmp_path / "disk", 1024).mounted() as mounted:
        yield mounted


@pytest.fixture
def cluster(tmp_path: Path, disk: Ext4) -> Iterator[Cluster]:
    settings = {"log.dirs": str(disk.path / "log"), "transaction.state.log.num.partitions": 1}
    with Cluster(brokers=1, settings=settings, directory=tmp_path / "cluster") as running:
        yield running


def values(cluster: Cluster, topic: str) -> list[str]:
    return [record.value for record in cluster.records(topic)]


def commit_to_disk(cluster: Cluster, disk: Ext4, topic: str) -> ck.Producer:
    """Commit a first transaction, sync all files, and return the producer."""
    producer = start_producer(cluster)
    commit(producer, topic, "on the disk")
    with Admin(cluster.bootstrap) as admin:
        wait_until(
            lambda: admin.describe_transaction("billing").state == "CompleteCommit",
            "the commit is complete",
        )
    subprocess.run(["sync", "--file-system", disk.path], check=True)
    return producer


def cut_power(cluster: Cluster, disk: Ext4) -> None:
    disk.shut_down()
    cluster.kill(1)
    disk.mount_again()
    cluster.start(1)


def test_a_producer_whose_epoch_is_lost_is_fenced_and_its_successor_commits(
    cluster: Cluster, disk: Ext4
) -> None:
    topic = cluster.fresh_topic(partitions=1)
    commit_to_disk(cluster, disk, topic)
    survivor = start_producer(cluster)
    cut_power(cluster, disk)

    with pytest.raises(ck.KafkaException) as raised:
        commit(survivor, topic, "refused")
    assert raised.value.args[0].fatal()
    commit(start_producer(cluster), topic, "after")
    wait_until(lambda: values(cluster, topic) == ["on the disk", "after"], "the successor's commit")


def test_a_successor_does_not_commit_the_open_transaction_that_a_flushed_topic_has_kept(
    cluster: Cluster, disk: Ext4
) -> None:
    topic = cluster.fresh_topic(partitions=1, settings=FLUSHED)
    producer = commit_to_disk(cluster, disk, topic)
    producer.begin_transaction()
    producer.produce(topic, "never committed")
    assert producer.flush(SECONDS_MAX) == 0
    cut_power(cluster, disk)

    commit(start_producer(cluster), topic, "after")
    wait_until(lambda: "after" in values(cluster, topic), "the successor's commit")
    assert values(cluster, topic) == ["on the disk", "after"]


@pytest.mark.parametrize("settings", [FLUSHED, {}], ids=["flush.messages=1", "defaults"])
def test_the_first_batch_of_a_successor_does_not_pass_for_a_retry(
    cluster: Cluster, disk: Ext4, settings: dict[str, str]
) -> None:
    topic = cluster.fresh_topic(partitions=1, settings=settings)
    commit_to_disk(cluster, disk, topic)
    commit(start_producer(cluster), topic, "before")
    wait_until(lambda: "before" in values(cluster, topic), "the commit has its marker")
    subprocess.run(["sync", *disk.path.glob(f"log/{topic}-0/*.log")], check=True)
    cut_power(cluster, disk)

    commit(start_producer(cluster), topic, "after")
    expected = ["on the disk", "before", "after"]
    wait_until(lambda: values(cluster, topic) == expected, "the successor's commit")
