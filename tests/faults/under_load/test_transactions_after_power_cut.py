"""Three nodes lose their power under an exactly-once application (SAFETY.md, rule 64).

The Java application runs only if OTTLA_KAFKA_JARS names the folder of Kafka's jars.
"""

from __future__ import annotations

import contextlib
import os
import subprocess
from collections.abc import Iterator
from pathlib import Path

import confluent_kafka as ck
import pytest

from ottla.client.admin import Admin
from ottla.client.model import NewTopic, OffsetSpec
from ottla.testing import Cluster
from tests.chaos.exactly_once.application import INPUT, OUTPUT
from tests.chaos.exactly_once.campaign import (
    PARTITIONS,
    SETTLE_SECONDS_MAX,
    Applications,
    application_command,
    is_settled,
    read_output,
)
from tests.chaos.exactly_once.checker import judge
from tests.support.kafka.apache_kafka import JARS_VARIABLE
from tests.support.machine.mounts import Ext4
from tests.support.waiting import wait_until

NODE_IDS = (1, 2, 3)
SETTINGS = {"offsets.topic.num.partitions": 1, "transaction.state.log.num.partitions": 1}
INTERNAL_TOPICS = ("__consumer_offsets", "__transaction_state")
OUTPUT_PARTITIONS = [(OUTPUT, index) for index in range(PARTITIONS)]
JAVA = pytest.param(
    "java", marks=pytest.mark.skipif(JARS_VARIABLE not in os.environ, reason="needs Kafka's jars")
)


@pytest.fixture
def disks(tmp_path: Path) -> Iterator[list[Ext4]]:
    with contextlib.ExitStack() as stack:
        folders = [tmp_path / "cluster" / f"node-{node_id}" for node_id in NODE_IDS]
        yield [stack.enter_context(Ext4(folder, 256).mounted()) for folder in folders]


@pytest.fixture
def cluster(tmp_path: Path, disks: list[Ext4]) -> Iterator[Cluster]:
    directory = tmp_path / "cluster"
    with Cluster(3, settings=SETTINGS, directory=directory, start_seconds_max=120) as running:
        yield running


def feed(cluster: Cluster, numbers: range) -> list[tuple[bytes, bytes]]:
    """Write numbered records to the input, and return their keys and values."""
    producer = ck.Producer({"bootstrap.servers": cluster.bootstrap, "enable.idempotence": True})
    records = [(b"k%d" % (number % PARTITIONS), b"%09d" % number) for number in numbers]
    for key, value in records:
        producer.produce(INPUT, value, key, partition=int(value) % PARTITIONS)
    assert producer.flush(SETTLE_SECONDS_MAX) == 0
    return records


def wait_for_output(admin: Admin, count: int) -> None:
    """Wait until the output has grown by `count` offsets."""

    def size() -> int:
        ends = admin.list_offsets(dict.fromkeys(OUTPUT_PARTITIONS, OffsetSpec.LATEST))
        return sum(end.offset or 0 for end in ends.values())

    wanted = size() + count
    wait_until(lambda: size() >= wanted, "more output", seconds_max=SETTLE_SECONDS_MAX)


def cut_power(cluster: Cluster, disks: list[Ext4]) -> None:
    """Cut the power just after the kernels have written the output back, and nothing else."""
    for node_id in NODE_IDS:
        cluster.pause(node_id)
    cluster.kill_all()
    for disk in disks:
        subprocess.run(["sync", *disk.path.glob(f"log/{OUTPUT}-*/*.log")], check=True)
        disk.shut_down()
        disk.mount_again()


def abort_hanging(admin: Admin) -> int:
    """Abort the transactions that no coordinator knows, and return their number."""
    producers = admin.describe_producers([*OUTPUT_PARTITIONS, (INTERNAL_TOPICS[0], 0)])
    hanging = admin.find_hanging_transactions(producers, 0)
    for producer in hanging:
        admin.abort_transaction(producer)
    return len(hanging)


@pytest.mark.parametrize("is_flushed", [True, False], ids=["flush.messages=1", "defaults"])
@pytest.mark.parametrize("client", ["confluent", JAVA])
def test_applications_that_start_after_a_power_cut_commit_only_their_own_records(
    cluster: Cluster, disks: list[Ext4], tmp_path: Path, client: str, is_flushed: bool
) -> None:
    def applications(log: str) -> contextlib.closing[Applications]:
        command = application_command(client)
        return contextlib.closing(Applications(command, cluster.bootstrap, 1, tmp_path / log))

    configs = {"flush.messages": "1"} if is_flushed else {}
    with Admin(cluster.bootstrap) as admin:
        admin.create_topics([NewTopic(name, PARTITIONS, 3, configs) for name in (INPUT, OUTPUT)])
        earlier = feed(cluster, range(4_000))
        with applications("before.log"):
            wait_for_output(admin, 200)
            subprocess.run(["sync", "--file-system", *(disk.path for disk in disks)], check=True)
            wait_for_output(admin, 400)
            cut_power(cluster, disks)

    cluster.start_all()
    for topic in (INPUT, OUTPUT, *INTERNAL_TOPICS):
        cluster.wait_in_sync(topic)
    with Admin(cluster.bootstrap) as admin:
        hanging_count = abort_hanging(admin)
        later = feed(cluster, range(4_000, 4_300))
        with applications("after.log") as successors:

            def is_done() -> bool:
                successors.tend()
                assert not successors.restarts, (tmp_path / "after.log").read_text()
                return is_settled(admin)

            wait_until(is_done, "the applications reach the end", seconds_max=SETTLE_SECONDS_MAX)

    def output_after_last_markers() -> list[tuple[bytes, bytes]]:
        output = read_output(cluster.bootstrap)
        return output if set(output).issuperset(later) else []

    output = wait_until(output_after_last_markers, "consumers receive the later records")
    verdict = judge(earlier + later, output)
    if is_flushed:
        assert verdict.is_good
        assert hanging_count == 0
    else:  # the output of the lost offsets is repeated
        assert (verdict.lost, verdict.aborted, verdict.strangers) == (0, 0, 0)
        assert [record for record in output if record in later and output.count(record) > 1] == []
