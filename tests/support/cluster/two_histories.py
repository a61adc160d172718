"""A producer outlives its cluster, and meets a new producer in another history of the same data."""

import contextlib
import shutil

from ottla.tools.local.ports import free_ports
from tests.support.archive.restores import committed_records, restore
from tests.support.machine.lines import Lines
from tests.support.mirror.pair import Side, two_clusters

TOPICS = ("clicks", "payments")


def create_topics(cluster):
    with cluster.admin() as admin:
        for topic in TOPICS:
            admin.create_topic(topic, 1)


# Each of these yields the first cluster, ends it, and yields its successor.


def failover(folder):
    with two_clusters() as pair:
        create_topics(pair.source)
        yield pair.source
        pair.create("main")
        pair.wait_copied(*TOPICS)
        pair.source.kill_all()
        pair.target.well("mirror", "failover", "main")
        yield pair.target


def two_restores(folder):
    with Side(1, archive=folder / "first") as old, old.admin() as admin:
        create_topics(old)
        admin.create_restore_point("last")
    shutil.copytree(folder / "first", folder / "second")
    for name in ("first", "second"):
        with Side(1, archive=folder / name) as restored:
            restore(restored)
            yield restored


def rolled_back_disks(folder):
    with Side(1, directory=folder / "data") as cluster:
        create_topics(cluster)
        cluster.stop_all()
        shutil.copytree(folder / "data", folder / "snapshot")
    for _ in range(2):
        shutil.rmtree(folder / "data")
        shutil.copytree(folder / "snapshot", folder / "data")
        with Side(1, directory=folder / "data") as cluster:
            yield cluster


HISTORIES = (failover, two_restores, rolled_back_disks)


def assert_both_producers_keep_their_records(clusters, producer):
    """`producer(bootstrap)` is a context manager for an idempotent producer. Its value sends a
    record to a topic, and returns whether it is acknowledged."""
    (port,) = free_ports(1)
    with (
        contextlib.closing(clusters),
        Lines() as lines,
        producer(f"{next(clusters).bootstrap},127.0.0.1:{port}") as running,
    ):
        assert running("clicks", "before")
        successor = next(clusters)
        lines.lead(port, int(successor.bootstrap.rpartition(":")[2]))
        assert running("payments", "running")
        with producer(successor.bootstrap) as restarted:
            assert restarted("payments", "restarted")
        stored = committed_records(successor, [("payments", 0)])
        assert [one.value() for one in stored] == [b"running", b"restarted"]
