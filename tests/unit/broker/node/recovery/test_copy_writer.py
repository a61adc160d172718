"""A broker's copies of the metadata: when they are replaced, and when they are not."""

from __future__ import annotations

import asyncio
import errno

import pytest

from broker.control.metadata_cache import MetadataCache
from broker.node.recovery.copy_writer import MetadataCopyWriter
from broker.node.recovery.metadata_copy import (
    COPY_FILE_NAME,
    PREVIOUS_COPY_FILE_NAME,
    read_copy,
    write_min_controller_epoch,
)
from controller.generated import metadata_pb2 as pb
from controller.metadata.state import ClusterState
from ottla.core.clock import ManualClock
from storage.directories.directory import LogDirectory, StopState
from storage.vfs import replace_file
from tests.support.controller.cluster_states import CLUSTER, Cluster
from tests.support.controller.lost_quorum import copy_of, log_directory
from tests.support.storage.memory_vfs import MemoryVfs

PATHS = ("/a", "/b")


class Broker:
    """One process of a broker with two log directories."""

    def __init__(self, vfs: MemoryVfs) -> None:
        self.cache = MetadataCache()
        self.directories = [LogDirectory(path, bytes(16), StopState.CLEAN) for path in PATHS]
        self.writer = MetadataCopyWriter(vfs, self.cache, ManualClock())
        self.writer.open(self.directories)

    def receive(self, cluster: Cluster) -> None:
        self.cache.install(copy_of(cluster).state(), cluster.index, cluster.state.controller_epoch)

    def write(self, cluster: Cluster) -> None:
        self.receive(cluster)
        asyncio.run(self.writer.write_changes())


@pytest.fixture
def vfs() -> MemoryVfs:
    vfs = MemoryVfs()
    for path in PATHS:
        log_directory(vfs, path)
    return vfs


@pytest.fixture
def cluster() -> Cluster:
    cluster = Cluster(1)
    cluster.do(5, activate_controller=pb.ActivateController(controller_id=2, cluster_id=CLUSTER))
    cluster.topic("t", (1,))
    return cluster


def stored(vfs: MemoryVfs, path: str = "/a", name: str = COPY_FILE_NAME) -> ClusterState | None:
    copy = read_copy(vfs, path, name)
    return None if copy is None else copy.state()


def test_each_directory_has_the_metadata_after_a_power_cut(
    vfs: MemoryVfs, cluster: Cluster
) -> None:
    Broker(vfs).write(cluster)
    vfs.power_cut()
    assert [stored(vfs, path) for path in PATHS] == [cluster.state] * 2


def test_the_next_process_knows_the_highest_controller_epoch(
    vfs: MemoryVfs, cluster: Cluster
) -> None:
    Broker(vfs).write(cluster)
    assert Broker(vfs).writer.controller_epoch_min == 5
    write_min_controller_epoch(vfs, "/b", 9)
    assert Broker(vfs).writer.controller_epoch_min == 9


@pytest.mark.parametrize(("controller_epoch", "offset"), [(2, 1000), (9, 2)])
def test_older_metadata_replaces_no_copy(
    vfs: MemoryVfs, cluster: Cluster, controller_epoch: int, offset: int
) -> None:
    Broker(vfs).write(cluster)
    other = Cluster()
    other.do(
        controller_epoch,
        activate_controller=pb.ActivateController(controller_id=2, cluster_id=CLUSTER),
    )
    other.index = offset
    Broker(vfs).write(other)
    assert stored(vfs) == cluster.state


def test_a_copy_with_topics_that_the_quorum_lacks_is_kept(vfs: MemoryVfs, cluster: Cluster) -> None:
    Broker(vfs).write(cluster)
    emptier = Cluster(1)
    emptier.do(9, activate_controller=pb.ActivateController(controller_id=2, cluster_id=CLUSTER))
    for emptier.index in (100, 200):
        Broker(vfs).write(emptier)
    assert (stored(vfs), stored(vfs, name=PREVIOUS_COPY_FILE_NAME)) == (
        emptier.state,
        cluster.state,
    )


def test_a_process_without_metadata_writes_nothing(vfs: MemoryVfs) -> None:
    asyncio.run(Broker(vfs).writer.write_changes())
    assert stored(vfs) is None


def test_a_damaged_copy_is_replaced(vfs: MemoryVfs, cluster: Cluster) -> None:
    replace_file(vfs, f"/a/{COPY_FILE_NAME}", b"damaged")
    Broker(vfs).write(cluster)
    assert stored(vfs) == cluster.state


def test_a_full_disk_keeps_its_old_copy_until_a_write_succeeds(
    vfs: MemoryVfs, cluster: Cluster
) -> None:
    broker = Broker(vfs)
    broker.write(cluster)
    before, files = stored(vfs), vfs.listdir("/a")
    cluster.topic("later", (1,))
    vfs.fail("write", errno.ENOSPC, path="/a/")
    broker.write(cluster)

    assert (stored(vfs), stored(vfs, "/b")) == (before, cluster.state)
    assert vfs.listdir("/a") == files
    assert not broker.directories[0].offline
    asyncio.run(broker.writer.write_changes())
    assert stored(vfs) == cluster.state


def test_changes_during_the_pause_share_one_write(
    vfs: MemoryVfs, cluster: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def scenario() -> None:
        pausing, pause_over = asyncio.Event(), asyncio.Event()

        async def pause(seconds: float) -> None:
            assert seconds >= 1
            pausing.set()
            await pause_over.wait()
            pause_over.clear()

        monkeypatch.setattr(asyncio, "sleep", pause)
        broker = Broker(vfs)
        task = asyncio.create_task(broker.writer.run())
        broker.receive(cluster)
        await pausing.wait()
        first = copy_of(cluster).state()
        for name in ("a", "b"):
            cluster.topic(name, (1,))
            broker.receive(cluster)
        assert stored(vfs) == first
        pausing.clear()
        pause_over.set()
        await pausing.wait()
        assert stored(vfs) == cluster.state
        task.cancel()

    asyncio.run(scenario())
