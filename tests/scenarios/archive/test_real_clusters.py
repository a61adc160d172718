"""What the simulation lacks: real processes, compaction and unclean elections."""

from __future__ import annotations

import re
import shutil
from pathlib import Path

import confluent_kafka
import pytest

from controller.partitions.elections import LOST_OFFSETS_MAX
from ottla.client import Admin, Consumer, Producer
from ottla.client.model import OffsetSpec
from ottla.protocol.calls.backup import RestoreRequest
from ottla.testing import Cluster
from ottla.tools.local import processes
from ottla.tools.local.cluster import LocalCluster
from tests.support.cluster.shell import run_in_child
from tests.support.paths import existing_module
from tests.support.waiting import wait_until

LAG = {"ottla.archive.lag.max.ms": 500}
OF_THE_ARCHIVE = (
    "broker.archive",
    "storage.archive",
    "obstore",
    "broker.generated.archiving_pb2",
    "storage.generated.archive_pb2",
)
TIERED = {"remote.storage.enable": True, "local.retention.ms": 100, "segment.ms": 100}
TOPICS = {
    "tiered": TIERED,
    "only-tiered": {**TIERED, "ottla.backup.enable": False},
    "backed-up": {},
    "compacted": {"cleanup.policy": "compact"},
}


def send(cluster: Cluster, topic: str, records: list[tuple[bytes | None, bytes]]) -> None:
    with Producer(cluster.bootstrap) as producer:
        for key, value in records:
            producer.send(topic, value, key)


def read(cluster: Cluster, topic: str) -> list[tuple[int, bytes | None, bytes | None]]:
    """The offsets, keys and values of the topic's only partition."""
    with Admin(cluster.bootstrap) as admin, Consumer(cluster.bootstrap) as consumer:
        end = admin.list_offsets({(topic, 0): OffsetSpec.LATEST})[topic, 0].offset
        consumer.assign_topic(topic, "earliest")
        found = []
        while not found or found[-1][0] < end - 1:
            records = consumer.poll(60)
            assert records
            found += [(record.offset, record.key, record.value) for record in records]
        return found


def restored(cluster: Cluster, topic: str, point: str) -> list[tuple]:
    request = RestoreRequest(point_name=point, topic=topic, new_name=f"{topic}-{point}")
    with Admin(cluster.bootstrap) as admin:
        admin.restore(request)
        wait_until(lambda: all(one.is_finished for one in admin.restore_progress()))
    return read(cluster, f"{topic}-{point}")


def test_a_node_without_an_archive_imports_nothing_of_it(monkeypatch):
    def start_unforked(cluster: LocalCluster, **options) -> None:
        cluster.start(1, **options)

    python, *arguments = processes.server_command()
    monkeypatch.setattr(processes, "server_command", lambda: [python, "-Ximporttime", *arguments])
    monkeypatch.setattr(LocalCluster, "start_all", start_unforked)
    monkeypatch.setattr("ottla.tools.local.cluster.start_node", processes.start_node)
    with Cluster(1) as cluster:
        topic = cluster.fresh_topic(partitions=1)
        send(cluster, topic, [(None, b"value")])
        assert read(cluster, topic) == [(0, None, b"value")]
        assert cluster.stop(1)
        imported = re.findall(r"^import time:.*\| +(\S+)$", cluster.log(1), re.MULTILINE)
    assert "broker.server.broker" in imported
    assert {*map(existing_module, OF_THE_ARCHIVE)} & {*imported} == set()


def test_a_restore_point_keeps_what_compaction_has_removed(tmp_path: Path):
    """trap 24"""
    settings = {**LAG, "ottla.backup.retention.ms": 0, "log.cleaner.backoff.ms": 100}
    compacted = {"cleanup.policy": "compact", "segment.ms": 100, "min.cleanable.dirty.ratio": "0"}
    with (
        Cluster(1, archive=tmp_path, settings=settings) as cluster,
        Admin(cluster.bootstrap) as admin,
    ):
        topic = cluster.fresh_topic(partitions=1, settings=compacted)
        send(cluster, topic, [(b"kept", b"old"), (b"other", b"once")])
        admin.create_restore_point("before")
        send(cluster, topic, [(b"kept", bytes([n]) * 100_000) for n in range(30)])

        def is_rewritten() -> bool:
            send(cluster, topic, [(b"kept", b"new")])
            return admin.backup_status().records_bytes < 1_000_000

        admin.create_restore_point("large")
        wait_until(is_rewritten)
        admin.forget_restore_point("large")
        admin.prune_archive()
        assert sum(path.stat().st_size for path in tmp_path.glob("*/data/*")) < 1_000_000
        admin.create_restore_point("after")
        assert restored(cluster, topic, "before") == [(0, b"kept", b"old"), (1, b"other", b"once")]
        after = restored(cluster, topic, "after")
        assert {key: value for _, key, value in after} == {b"other": b"once", b"kept": b"new"}


def test_a_stale_leader_continues_from_the_archive(tmp_path: Path):
    unclean = {"unclean.leader.election.enable": True, "min.insync.replicas": 1}
    with Cluster(3, archive=tmp_path, settings=LAG) as cluster, Admin(cluster.bootstrap) as admin:
        topic = cluster.fresh_topic(partitions=1, replication_factor=2, settings=unclean)
        leader, follower = admin.describe_topic(topic).partitions[0].replicas
        send(cluster, topic, [(None, b"both")])
        cluster.stop(follower)
        send(cluster, topic, [(None, b"lost")] * 2)
        admin.create_restore_point("before")
        cluster.kill(leader)
        cluster.start(follower)
        wait_until(lambda: admin.describe_topic(topic).partitions[0].leader_id == follower)
        cluster.start(leader)
        send(cluster, topic, [(None, b"new")] * 2)
        admin.create_restore_point("after")
        wait_until(lambda: len(admin.describe_topic(topic).partitions[0].isr) == 2)
        assert not [*cluster.directory.glob("**/*-diverged")]
        for point, later in (("before", []), ("after", [b"new"] * 2)):
            found = [value for _, _, value in restored(cluster, topic, point)]
            assert found == [b"both", b"lost", b"lost", *later]


def elect(cluster: Cluster, option: str) -> str:
    command = ["leader", "elect", "--unclean", option]
    return run_in_child(*command, "--bootstrap", cluster.bootstrap, code=0).output


@pytest.mark.parametrize("loss", ["new disk", "old disk", "cut files", "cut after a stop"])
def test_archived_records_and_group_offsets_return(tmp_path: Path, loss: str) -> None:
    settings = {**LAG, "log.retention.check.interval.ms": 200}
    records = [(b"%d" % number, b"value") for number in range(21)]
    with Cluster(1, archive=tmp_path / "archive", settings=settings) as cluster:
        logs = cluster.directory / "node-1" / "log"
        group = {"bootstrap.servers": cluster.bootstrap, "group.id": "group", "log_level": 0}
        topics = [cluster.fresh_topic(partitions=1, settings=one) for one in TOPICS.values()]
        for topic in topics:
            send(cluster, topic, records[:10])
        if loss == "old disk":
            cluster.stop(1)
            shutil.copytree(logs, tmp_path / "old")
            cluster.start(1)
        for topic in topics:
            send(cluster, topic, records[10:20])
        position = confluent_kafka.TopicPartition(topics[0], 0, 17)
        with confluent_kafka.Consumer(group) as consumer, Admin(cluster.bootstrap) as admin:
            consumer.commit(offsets=[position], asynchronous=False)
            admin.create_restore_point("before")
        wait_until(lambda: not (logs / f"{topics[1]}-0" / f"{0:020}.log").exists())
        (cluster.stop if loss == "cut after a stop" else cluster.kill)(1)
        if loss.startswith("cut"):
            for topic in topics[2:]:
                path = logs / f"{topic}-0" / f"{0:020}.log"
                path.write_bytes(path.read_bytes()[:-30])
        else:
            shutil.rmtree(logs)
        if loss == "old disk":
            shutil.copytree(tmp_path / "old", logs)
        cluster.start(1)
        if loss == "new disk":
            assert "in the archive return" in elect(cluster, "--dry-run")
        elect(cluster, "--execute")
        gap = 0 if loss.startswith("cut") else LOST_OFFSETS_MAX
        offsets = [*range(20), *range(20 + gap, len(records) + gap)]
        for topic in topics:
            send(cluster, topic, records[20:])
            assert read(cluster, topic) == [
                (n, *one) for n, one in zip(offsets, records, strict=True)
            ]
        with confluent_kafka.Consumer(group) as consumer, Admin(cluster.bootstrap) as admin:
            assert consumer.committed([position], 60)[0].offset == 17
            admin.create_restore_point("after")
        assert "its leader lacks the archived" not in cluster.log(1)
