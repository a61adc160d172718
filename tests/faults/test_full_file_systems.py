"""Another program fills the disk of a node's records and metadata. The manual's remedy works."""

from __future__ import annotations

import contextlib
import os
import subprocess
from pathlib import Path

import pytest

from ottla.client import Admin, Producer
from ottla.core.errors import OttlaError
from ottla.testing import Cluster
from tests.support.cluster.operating import ottla
from tests.support.machine.mounts import Tmpfs, file_system, fill_up
from tests.support.waiting import wait_until

REMEDIES = {
    "size": "ottla config set retention.bytes=1MB --topic orders",
    "age": "ottla config set retention.ms=1s --topic orders",
    "records": "ottla topic delete-records orders --before end",
    "topic": "ottla topic delete orders",
}


@pytest.mark.parametrize(
    ("kind", "remedy", "stop"),
    [
        ("btrfs", "size", None),
        ("btrfs", "records", "kill"),
        ("btrfs", "topic", "stop"),
        ("btrfs with a snapshot", "age", "stop"),
        ("xfs", "age", "kill"),
        ("xfs", "topic", "stop"),
        ("ext4", "size", "kill"),
    ],
)
def test_the_remedy_frees_space(tmp_path: Path, kind: str, remedy: str, stop: str | None) -> None:
    disk = tmp_path / "disk"
    settings: dict[str, str | int | bool] = {
        "log.dirs": str(disk / "log"),
        "metadata.log.dir": str(disk / "metadata"),
        "ottla.log.min.free.bytes": 4 << 20,
    }
    with (
        file_system(kind.split()[0], disk, 300 if kind == "xfs" else 200),
        Cluster(brokers=1, settings=settings, directory=tmp_path / "cluster") as cluster,
    ):
        with Admin(cluster.bootstrap) as admin:
            admin.create_topic("orders", 1, 1)
            admin.create_topic("other", 1, 1)
        cluster.send("other", "before")
        wait_until((disk / "log/other-0/manifest").exists, "the first sync")
        if kind.endswith("snapshot"):  # every block is shared, so no overwrite is in place
            _snapshot_without_ballast(disk)
        with Producer(cluster.bootstrap) as producer:
            for _ in range(50):
                producer.send("orders", os.urandom(500_000))
        wait_until((disk / "log/ballast/9").exists, "the ballast")
        fill_up(disk)
        if stop is not None:
            getattr(cluster, stop)(1)
            fill_up(disk)
            cluster.start(1)
            fill_up(disk)
        ottla(cluster, REMEDIES[remedy], "--execute", code=0)
        wait_until(lambda: _free_bytes(disk) > 8 << 20, "free space")
        cluster.send("other", "after")
        assert "is offline" not in cluster.log(1)


def test_a_node_keeps_running_when_its_ballast_is_used_up(tmp_path: Path) -> None:
    disk = Tmpfs(tmp_path / "disk", 12)  # too small for a ballast
    settings: dict[str, str | int | bool] = {"metadata.log.dir": str(disk.path / "metadata")}
    with (
        disk.mounted(),
        Cluster(brokers=1, settings=settings, directory=tmp_path / "cluster") as cluster,
    ):
        cluster.pause(1)
        for raft_log in disk.path.rglob("journal"):  # as where blocks are copied on write
            subprocess.run(["fallocate", "--dig-holes", raft_log], check=True)
        disk.fill()
        cluster.resume(1)
        with contextlib.suppress(OttlaError), Admin(cluster.bootstrap, timeout_seconds=10) as admin:
            for _ in range(100):
                admin.create_topic(os.urandom(100).hex(), 1, 1)
        assert "CRITICAL" not in cluster.log(1)
        assert cluster.ended == []
        assert "metadata.log.dir of controller 1 is full" in cluster.log(1)
        disk.clear()
        with Admin(cluster.bootstrap, timeout_seconds=60) as admin:
            admin.create_topic("afterwards", 1, 1)
        cluster.send("afterwards", "a record")


def _snapshot_without_ballast(disk: Path) -> None:
    command = ["btrfs", "subvolume", "snapshot", disk, disk / "snapshot"]
    subprocess.run(command, check=True, capture_output=True)
    for piece in disk.glob("snapshot/*/ballast/*"):
        piece.unlink()


def _free_bytes(disk: Path) -> int:
    found = os.statvfs(disk)
    return found.f_bavail * found.f_frsize
