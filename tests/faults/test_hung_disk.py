"""The disk of the active controller hangs: a real file system is frozen (SAFETY.md, rule 25)."""

from __future__ import annotations

import contextlib
import http.client
import json
from collections.abc import Iterator
from pathlib import Path

import confluent_kafka

from ottla.client import Admin
from ottla.testing import Cluster
from tests.support.cluster.topics import create_topic
from tests.support.machine.mounts import Ext4, frozen
from tests.support.waiting import wait_until


@contextlib.contextmanager
def cluster_on_disks(top: Path, *folder_settings: str) -> Iterator[Cluster]:
    """Three nodes. Each has the folders of these settings on its own disk, `top`/id."""
    settings: dict[str, str | int | bool] = {
        name: f"{top}/{{node.id}}/{name}" for name in folder_settings
    }
    settings["ottla.log.min.free.bytes"] = 1 << 20
    with contextlib.ExitStack() as stack:
        for node_id in (1, 2, 3):
            stack.enter_context(Ext4(top / str(node_id), 64).mounted())
        yield stack.enter_context(Cluster(3, settings=settings, directory=top / "cluster"))


def readiness(cluster: Cluster, node_id: int) -> dict[str, object]:
    with contextlib.closing(http.client.HTTPConnection(cluster.http_address(node_id))) as node:
        node.request("GET", "/health/ready")
        return dict(json.load(node.getresponse()))


def test_brokers_follow_the_successor_and_none_is_fenced(tmp_path: Path) -> None:
    with cluster_on_disks(tmp_path, "metadata.log.dir") as cluster:
        stuck = cluster.controller()
        healthy = next(one for one in cluster.node_ids if one != stuck)
        with frozen(tmp_path / str(stuck)):
            create_topic(cluster.address(healthy), "first")
            wait_until(lambda: "controller_stuck" in str(readiness(cluster, stuck)))
            create_topic(cluster.address(healthy), "second")
        wait_until(lambda: readiness(cluster, stuck)["status"] == "ready")
        assert not any(": fence it" in cluster.log(one) for one in cluster.node_ids)


def test_a_node_with_one_disk_for_both_roles_loses_both(tmp_path: Path) -> None:
    """Its event loop goes on, so it is not fenced. Its old and its new replicas give way."""
    with cluster_on_disks(tmp_path, "metadata.log.dir", "log.dirs") as cluster:
        create_topic(cluster.bootstrap, "orders")
        cluster.wait_in_sync("orders")
        stuck = cluster.controller()
        healthy = next(one for one in cluster.node_ids if one != stuck)
        producer = confluent_kafka.Producer({"bootstrap.servers": cluster.address(healthy)})
        producer.list_topics("orders")
        errors: list[object] = []
        with frozen(tmp_path / str(stuck)):
            for partition in range(3):
                producer.produce(
                    "orders", b"x", partition=partition, on_delivery=lambda e, _: errors.append(e)
                )
            producer.flush(60)
            assert errors == [None] * 3
            with Admin(cluster.address(healthy), timeout_seconds=60) as admin:
                admin.create_topic("more", 3, 3)
            for partition in range(3):
                producer.produce(
                    "more", b"x", partition=partition, on_delivery=lambda e, _: errors.append(e)
                )
            producer.flush(60)
            assert errors == [None] * 6
        wait_until(lambda: readiness(cluster, stuck)["status"] == "ready")


def logs_of_others(cluster: Cluster, node_id: int) -> str:
    return "".join(cluster.log(one) for one in cluster.node_ids if one != node_id)
