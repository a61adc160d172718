"""A broker starts while nothing is mounted at the mount point of its disk."""

import contextlib
from collections.abc import Iterator
from pathlib import Path

from ottla.core.errors import OttlaError
from ottla.testing import Cluster
from ottla.tools.local.readiness import problems_at
from tests.support.cluster.operating import ottla, read, reported, write
from tests.support.machine.mounts import Tmpfs, bound


@contextlib.contextmanager
def stopped_without_its_disk(tmp_path: Path) -> Iterator[tuple[Cluster, str, Tmpfs]]:
    """Yield a cluster, a topic with ten records, and the unmounted disk of stopped broker 2."""
    disk = Tmpfs(tmp_path / "disk-2", 64)
    settings: dict[str, str | int | bool] = {
        "log.dirs": str(tmp_path / "disk-{node.id}" / "log"),
        "ottla.log.min.free.bytes": 1 << 20,
    }
    with contextlib.ExitStack() as mounts:
        mounts.enter_context(disk.mounted())
        with Cluster(brokers=3, settings=settings, directory=tmp_path / "cluster") as cluster:
            topic = cluster.fresh_topic(partitions=1)
            write(cluster, topic, range(10))
            cluster.stop(2)
            mounts.close()
            yield cluster, topic, disk


def test_a_forgotten_mount_is_reported_until_a_disk_is_mounted(tmp_path: Path) -> None:
    with stopped_without_its_disk(tmp_path) as (cluster, topic, disk):
        for _ in range(2):  # a restart does not end the problem
            cluster.start(2)
            finding = reported(cluster, 2, "directory_missing")
            assert f"no disk is mounted at {disk.path}" in finding
            cluster.stop(2)

        with disk.mounted():  # an empty one, as after a replacement
            cluster.start(2)
            cluster.wait_in_sync(topic)
            assert problems_at(cluster.http_address(2), "") == []
            ottla(cluster, "ottla doctor", code=0)
            assert read(cluster, topic) == list(enumerate(range(10)))
            cluster.stop(2)


def test_a_missing_mount_is_noticed_after_a_start_with_the_failed_disk(tmp_path: Path) -> None:
    disk = Tmpfs(tmp_path / "disk", 256)
    settings: dict[str, str | int | bool] = {"log.dirs": f"{disk.path}/log,{tmp_path}/other"}
    with contextlib.ExitStack() as mounts:
        mounts.enter_context(disk.mounted())
        with Cluster(brokers=1, settings=settings, directory=tmp_path / "cluster") as cluster:
            cluster.stop(1)
            (disk.path / "log").rename(disk.path / "lost")
            (disk.path / "log").touch()  # the broker cannot open this as a directory
            cluster.start(1)
            reported(cluster, 1, "log_directory_offline")
            cluster.stop(1)
            mounts.close()
            cluster.start(1)
            finding = reported(cluster, 1, "directory_missing")
            assert f"no disk is mounted at {disk.path}" in finding


def test_a_broker_copies_no_records_to_the_file_system_below_its_mount(tmp_path: Path) -> None:
    with stopped_without_its_disk(tmp_path) as (cluster, topic, disk):
        cluster.start(2)
        with contextlib.suppress(OttlaError):
            cluster.wait_in_sync(topic, seconds_max=10)
        assert not list(disk.path.glob(f"log/{topic}-0/*.log"))


def test_a_volume_whose_disk_the_host_has_not_mounted_receives_no_records(tmp_path: Path) -> None:
    host, disk = Tmpfs(tmp_path / "host", 256), Tmpfs(tmp_path / "disk", 256)
    volume, host_folder = tmp_path / "volume", host.path / "data"
    settings: dict[str, str | int | bool] = {"log.dirs": f"{volume}/log"}
    with host.mounted(), disk.mounted(), contextlib.ExitStack() as mounts:
        host_folder.mkdir()
        mounts.enter_context(bound(disk.path, volume))
        with Cluster(brokers=1, settings=settings, directory=tmp_path / "cluster") as cluster:
            topic = cluster.fresh_topic(partitions=1)
            write(cluster, topic, range(10))
            for _ in range(2):  # the second time, the host's folder is not empty
                cluster.stop(1)
                with bound(host_folder, volume):
                    cluster.start(1, wait=False)
                    reported(cluster, 1, "directory_missing")
                    problems = problems_at(cluster.http_address(1), "") or ()
                    assert any(f"at the folder behind {volume}," in p.remedy for p in problems)
                    cluster.stop(1)
                assert not list(host_folder.glob(f"log/{topic}-0"))
                cluster.start(1)
                assert read(cluster, topic) == list(enumerate(range(10)))
