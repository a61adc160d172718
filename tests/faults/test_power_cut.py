"""A machine with all nodes of a cluster loses power. The clients run on another machine."""

from __future__ import annotations

import contextlib
import random
import signal
import subprocess
from collections.abc import Iterator
from pathlib import Path

import confluent_kafka as ck
import pytest

from ottla.client import Admin, ShareConsumer
from ottla.testing import Cluster
from ottla.tools.local.cluster import LocalCluster
from tests.support.cluster.shell import OTTLA, first_port
from tests.support.machine.mounts import Ext4
from tests.support.machine.power import Machines
from tests.support.waiting import SECONDS_MAX, attempts, wait_until

ONE_PARTITION_EACH = {
    "offsets.topic.num.partitions": 1,
    "transaction.state.log.num.partitions": 1,
    "share.coordinator.state.topic.num.partitions": 1,
}


@pytest.fixture
def machines(tmp_path: Path) -> Iterator[Machines]:
    with Machines(tmp_path, 1, random.Random(0)).mounted() as mounted:
        yield mounted


@pytest.fixture
def cluster(tmp_path: Path, machines: Machines) -> Iterator[Cluster]:
    settings = {**ONE_PARTITION_EACH, **machines.settings}
    with Cluster(brokers=1, settings=settings, directory=tmp_path / "cluster") as running:
        yield running


def cut_power_and_start(cluster: Cluster, machines: Machines) -> None:
    machines.cut_power(cluster)
    cluster.start_all()


def send(bootstrap: str, topic: str, values: list[str]) -> None:
    """Send the values with acks=all, and wait for their acknowledgements."""
    errors: list[ck.KafkaError | None] = []
    producer = ck.Producer({"bootstrap.servers": bootstrap, "enable.idempotence": True})
    for value in values:
        producer.produce(topic, value, key=value, on_delivery=lambda error, _: errors.append(error))
    producer.flush(SECONDS_MAX)
    assert errors == [None] * len(values)


def values(cluster: Cluster, topic: str) -> list[str]:
    return [record.value for record in cluster.records(topic)]


def kill_nodes(folder: Path) -> None:
    """Kill the nodes of `ottla up`. `LocalCluster.kill_all` would sync a file on their disk."""
    if local := LocalCluster.load(folder):
        processes = [process for node_id in local.running() if (process := local.process(node_id))]
        for process in processes:
            process.send(signal.SIGKILL)
        assert all(process.wait_ended(SECONDS_MAX) for process in processes)


def test_ottla_up_keeps_acknowledged_records_and_committed_offsets(tmp_path: Path) -> None:
    sent = [f"payment {number}" for number in range(600)]
    with Ext4(tmp_path / "disk", 2048).mounted() as disk, contextlib.ExitStack() as stack:
        folder, port = disk.path / "data", first_port(3)
        stack.callback(kill_nodes, folder)
        subprocess.run([OTTLA, "up", "--detach", "--port", port, "--data", folder], check=True)
        with Admin(f"127.0.0.1:{port}") as admin:
            admin.create_topic("payments", 6)
            send(f"127.0.0.1:{port}", "payments", sent)
            admin.set_offsets("billing", {("payments", 0): 30})
        kill_nodes(folder)
        disk.shut_down()
        disk.mount_again()

        with Cluster(directory=folder) as cluster, Admin(cluster.bootstrap) as admin:
            assert sorted(values(cluster, "payments")) == sorted(sent)
            assert admin.committed_offsets("billing") == {("payments", 0): 30}


def test_groups_skip_no_record_of_a_topic_that_asks_for_no_syncs(
    cluster: Cluster, machines: Machines
) -> None:
    def read_until(last: str) -> tuple[list[bytes | None], list[bytes | None]]:
        """Return what a consumer group and a share group receive. Both save their positions."""
        consumed: list[bytes | None] = []
        shared: list[bytes | None] = []
        consumer = ck.Consumer({**cluster.client_config, "group.id": "report"})
        consumer.assign([ck.TopicPartition(topic, 0)])
        with (
            contextlib.closing(consumer),
            ShareConsumer(cluster.bootstrap, group="workers") as worker,
        ):
            worker.subscribe([topic])
            for _ in attempts(lambda: f"{last}: {consumed}, {shared}", pause_seconds=0):
                consumed.extend(message.value() for message in consumer.consume(200, 0.1))
                for record in worker.poll(0.1):
                    shared.append(record.value)
                    worker.accept(record)
                if last.encode() in consumed and last.encode() in shared:
                    break
        return consumed, shared

    topic = cluster.fresh_topic(partitions=1, settings={"flush.messages": 2**63 - 1})
    with Admin(cluster.bootstrap) as admin:
        admin.set_offsets("report", {(topic, 0): 0})
        admin.set_share_offsets("workers", {(topic, 0): 0})
    send(cluster.bootstrap, topic, [f"old {number}" for number in range(100)])
    read_until("old 99")
    cut_power_and_start(cluster, machines)

    new = [f"new {number}" for number in range(120)]
    send(cluster.bootstrap, topic, new)
    expected = [value.encode() for value in new]
    assert read_until(new[-1]) == (expected, expected)


def start_producer(cluster: Cluster) -> ck.Producer:
    settings = {"bootstrap.servers": cluster.bootstrap, "transactional.id": "billing"}
    producer = ck.Producer(settings | {"reconnect.backoff.max.ms": 500, "log_level": 0})
    producer.init_transactions(SECONDS_MAX)
    return producer


def commit(producer: ck.Producer, topic: str, value: str) -> None:
    producer.begin_transaction()
    producer.produce(topic, value)
    producer.commit_transaction(SECONDS_MAX)


def test_a_successor_commits_its_own_record_and_not_the_open_transaction(
    cluster: Cluster, machines: Machines
) -> None:
    topic = cluster.fresh_topic(partitions=1)
    producer = start_producer(cluster)
    commit(producer, topic, "before")
    producer.begin_transaction()
    producer.produce(topic, "never committed")
    assert producer.flush(SECONDS_MAX) == 0
    cut_power_and_start(cluster, machines)

    commit(start_producer(cluster), topic, "after")
    wait_until(lambda: "after" in values(cluster, topic), "the successor's commit")
    assert values(cluster, topic) == ["before", "after"]


def test_a_producer_whose_epoch_is_lost_is_fenced_and_its_successor_commits(
    cluster: Cluster, machines: Machines
) -> None:
    cluster.configure({"ottla.log.write.caching": True})
    topic = cluster.fresh_topic(partitions=1)
    commit(start_producer(cluster), topic, "on the disk")
    with Admin(cluster.bootstrap) as admin:
        wait_until(
            lambda: admin.describe_transaction("billing").state == "CompleteCommit",
            "the commit is complete",
        )
    subprocess.run(["sync", "--file-system", machines.disks[1].path], check=True)
    survivor = start_producer(cluster)
    cut_power_and_start(cluster, machines)

    with pytest.raises(ck.KafkaException) as raised:
        commit(survivor, topic, "refused")
    assert raised.value.args[0].fatal()
    commit(start_producer(cluster), topic, "after")
    wait_until(lambda: values(cluster, topic) == ["on the disk", "after"], "the successor's commit")
