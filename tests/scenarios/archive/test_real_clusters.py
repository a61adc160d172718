"""What the simulation lacks: real processes, compaction and unclean elections."""

from __future__ import annotations

import re
from pathlib import Path

from ottla.client import Admin, Consumer, Producer
from ottla.client.model import OffsetSpec
from ottla.core.backup import RestoreRequest
from ottla.local import processes
from ottla.local.cluster import LocalCluster
from ottla.testing import Cluster
from tests.support.waiting import wait_until

LAG = {"ottla.archive.lag.max.ms": 500}
OF_THE_ARCHIVE = re.compile(r"broker\.archive|storage\.archive|obstore|.*\.archiv(e|ing)_pb2")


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
    monkeypatch.setattr("ottla.local.cluster.start_node", processes.start_node)
    with Cluster(1) as cluster:
        topic = cluster.fresh_topic(partitions=1)
        send(cluster, topic, [(None, b"value")])
        assert read(cluster, topic) == [(0, None, b"value")]
        assert cluster.stop(1)
        imported = re.findall(r"^import time:.*\| +(\S+)$", cluster.log(1), re.MULTILINE)
    assert "broker.server.broker" in imported
    assert [name for name in imported if OF_THE_ARCHIVE.match(name)] == []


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


def test_the_archive_follows_an_unclean_election_and_keeps_the_lost_records(tmp_path: Path):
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
        for point, value in (("before", b"lost"), ("after", b"new")):
            found = [value for _, _, value in restored(cluster, topic, point)]
            assert found == [b"both", value, value]
