"""The only broker loses power, while a transactional producer on another machine keeps running."""

from __future__ import annotations

import subprocess
from pathlib import Path

import confluent_kafka as ck
import pytest

from ottla.testing import Cluster
from tests.support.machine.mounts import Ext4
from tests.support.waiting import SECONDS_MAX, wait_until


def start_producer(cluster: Cluster) -> ck.Producer:
    settings = {"bootstrap.servers": cluster.bootstrap, "transactional.id": "billing"}
    producer = ck.Producer(settings | {"reconnect.backoff.max.ms": 500, "log_level": 0})
    producer.init_transactions(SECONDS_MAX)
    return producer


def commit(producer: ck.Producer, topic: str, value: str) -> None:
    producer.begin_transaction()
    producer.produce(topic, value)
    producer.commit_transaction(SECONDS_MAX)


def test_a_producer_whose_epoch_is_lost_is_fenced_and_its_successor_commits(tmp_path: Path) -> None:
    with Ext4(tmp_path / "disk", 1024).mounted() as disk:
        settings = {"log.dirs": str(disk.path / "log"), "transaction.state.log.num.partitions": 1}
        with Cluster(brokers=1, settings=settings, directory=tmp_path / "cluster") as cluster:
            topic = cluster.fresh_topic(partitions=1)

            def values() -> list[str]:
                return [record.value for record in cluster.records(topic)]

            commit(start_producer(cluster), topic, "on the disk")
            wait_until(values, "the commit has its marker")
            subprocess.run(["sync", "--file-system", disk.path], check=True)
            survivor = start_producer(cluster)
            disk.shut_down()
            cluster.kill(1)
            disk.mount_again()
            cluster.start(1)

            with pytest.raises(ck.KafkaException) as raised:
                commit(survivor, topic, "refused")
            assert raised.value.args[0].fatal()
            commit(start_producer(cluster), topic, "after")
            wait_until(lambda: values() == ["on the disk", "after"], "the successor's commit")
