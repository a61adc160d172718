"""One broker with a disk in memory follows the decisions of a controller about deleted topics."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass, replace
from typing import Any

import pytest

from broker.control.metadata_cache import MetadataCache
from broker.control.requests import ReplicaState
from broker.replication.logs import folder_cleanup
from broker.replication.manager import ReplicaManager
from broker.replication.settings import ReplicationSettings
from broker.rpc.stream import StreamClosed
from controller.generated import metadata_pb2 as pb
from controller.metadata.codec import decode_snapshot, encode_snapshot
from ottla.core.health.problems import ProblemKind
from ottla.protocol.extensions.deleted_topics import deleted_name
from storage import names
from storage.directories.directory import StopState
from storage.log.log import Log
from storage.vfs.interface import FileSystemCapacity, InodeCounts
from tests.support.broker.replica_manager import IsrController
from tests.support.controller.cluster_states import Cluster
from tests.support.in_loop import in_loop
from tests.support.storage.disk import Disk, fill, read_all
from tests.support.storage.housekeeping import do_round
from tests.support.waiting import async_wait_until


@asynccontextmanager
async def refused(host: str, port: int) -> AsyncIterator[Any]:
    raise StreamClosed("nobody there")
    yield


@dataclass
class Broker:
    """Broker 1 while it runs."""

    node: StoredNode
    metadata: MetadataCache
    controller: IsrController
    replicas: ReplicaManager

    def learn(self) -> None:
        cluster = self.node.cluster
        state, offset = decode_snapshot(encode_snapshot(cluster.state, cluster.index))
        self.metadata.install(state, offset, 1)

    async def log(self, name: str = "t") -> Log:
        topic_id = self.node.cluster.state.topic_ids[name]
        await async_wait_until(
            lambda: (one := self.replicas.maybe_partition(name, 0)) and one.topic_id == topic_id
        )
        return self.replicas.partition(name, 0).usable_log


class StoredNode:
    """The metadata of two brokers, and the disk of the first."""

    def __init__(self, level: int = 27) -> None:
        self.cluster = Cluster(2, level=level, min_insync=1)
        self.disk = Disk()
        self.disk.manager.close()

    def folders(self) -> list[str]:
        """The folders of logs, without the unique parts of their names."""
        found = [name for name in self.disk.vfs.listdir("/data") if "-0" in name]
        return sorted(
            name.split(".")[0] + name[name.rindex("-") :] if "." in name else name for name in found
        )

    def delete(self, name: str = "t", undelete_ms: int = 1000) -> None:
        topics = [pb.TopicName(name=name)]
        self.cluster.do(delete_topics=pb.DeleteTopics(topics=topics, undelete_ms=undelete_ms))

    def undelete(self, topic_id: bytes, name: str = "t") -> None:
        command = pb.UndeleteTopic(topic_id=topic_id, deleted_name="t", name=name)
        assert not self.cluster.do(undelete_topic=command).error_code

    @asynccontextmanager
    async def running(self, *, is_unfenced: bool = True) -> AsyncIterator[Broker]:
        logs, metadata, controller = self.disk.start(), MetadataCache(), IsrController()
        settings = ReplicationSettings(1, "cluster")
        replicas = ReplicaManager(
            logs, metadata, controller, settings, self.disk.clock, dial=refused
        )
        broker = Broker(self, metadata, controller, replicas)
        controller.broker_epoch = self.cluster.epoch(1)
        broker.learn()
        task = asyncio.create_task(replicas.run())
        try:
            await async_wait_until(replicas.opened.is_set)
            if is_unfenced:
                controller.unfenced.set()
            yield broker
        finally:
            task.cancel()
            await asyncio.wait([task])
            logs.close()
            assert task.cancelled(), task.exception()

    async def filled(self, *replicas: int, name: str = "t", size: int = 100) -> bytes:
        """Create a topic with five records, and return its id. The broker is down afterwards."""
        topic_id = self.cluster.topic(name, replicas or [1]).topic_id
        async with self.running() as broker:
            fill(await broker.log(name), 5, size)
        return topic_id


@pytest.fixture(autouse=True)
def quick_checks(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(folder_cleanup, "SPACE_CHECK_MS", 5)


@pytest.mark.parametrize("is_created_again", [False, True])
@in_loop
async def test_a_topic_that_was_deleted_meanwhile_leaves_the_disk(
    is_created_again: bool, caplog: pytest.LogCaptureFixture
) -> None:
    node = StoredNode()
    await node.filled()
    node.delete(undelete_ms=0)
    if is_created_again:
        node.cluster.topic("t", [1])
    async with node.running() as broker:
        await async_wait_until(lambda: "t-0-delete" in node.folders())
        await do_round(node.disk.manager.housekeeping)
        assert node.folders() == ["t-0"] * is_created_again
        assert not is_created_again or (await broker.log()).log_end_offset == 0
    assert "is removed: its topic is deleted" in caplog.text


@in_loop
async def test_a_folder_of_an_unknown_topic_stays_until_a_new_topic_needs_its_name() -> None:
    node = StoredNode()
    await node.filled()
    node.cluster = Cluster(2)
    async with node.running() as broker:
        await async_wait_until(lambda: [*node.disk.manager.problems()])
        (problem,) = node.disk.manager.problems()
        assert problem.kind is ProblemKind.UNKNOWN_LOGS
        assert "/data/t-0" in problem.cause
        assert node.folders() == ["t-0"]
        node.cluster.fence(2)  # so that the new topic has another id
        node.cluster.topic("t", [1])
        broker.learn()
        await async_wait_until(lambda: node.folders() == ["t-0", "t-0-stray"])
        await async_wait_until(lambda: not [*node.disk.manager.problems()])


@in_loop
async def test_an_open_log_that_the_metadata_forgets_stays_on_the_disk() -> None:
    node = StoredNode()
    await node.filled()
    async with node.running() as broker:
        index = node.cluster.index
        node.cluster = Cluster(2)
        node.cluster.index = index
        broker.learn()
        await async_wait_until(lambda: [*node.disk.manager.problems()])
        assert node.folders() == ["t-0"]
        node.disk.vfs.rmtree("/data/t-0")
        await async_wait_until(lambda: not [*node.disk.manager.problems()])


@pytest.mark.parametrize("name", ["t", "other"])
@pytest.mark.parametrize("away", ["never", "at the deletion", "in between", "all the time"])
@in_loop
async def test_an_undeleted_log_has_its_records_and_its_start(away: str, name: str) -> None:
    node = StoredNode()
    topic_id = node.cluster.topic("t", [1]).topic_id

    async def check(broker: Broker) -> None:
        log = await broker.log(name)
        assert [header.base_offset for header in read_all(log)] == [2, 3, 4]
        assert node.folders() == [f"{name}-0"]

    async with node.running() as broker:
        fill(await broker.log(), 5)
        (await broker.log()).raise_log_start(2, deleted_below=0)
        if away in ("never", "in between"):
            node.delete()
            broker.learn()
            await async_wait_until(lambda: node.folders() == ["t-0-kept"])
        if away == "never":
            node.undelete(topic_id, name)
            broker.learn()
            await check(broker)
    if away in ("at the deletion", "all the time"):
        node.delete()
    if away == "at the deletion":
        async with node.running():
            await async_wait_until(lambda: node.folders() == ["t-0-kept"])
    if away != "never":
        node.undelete(topic_id, name)
    async with node.running() as broker:
        assert node.disk.manager.directories[0].stop_state is StopState.CLEAN
        await check(broker)


@in_loop
async def test_one_change_can_undelete_a_topic_and_give_its_name_to_another() -> None:
    node = StoredNode()
    topic_id = await node.filled()
    async with node.running() as broker:
        node.delete()
        node.cluster.topic("t", [1])
        node.undelete(topic_id, "old")
        broker.learn()
        assert (await broker.log("old")).log_end_offset == 5
        assert (await broker.log("t")).log_end_offset == 0


@in_loop
async def test_a_kept_folder_is_synced_and_goes_when_its_topic_is_purged() -> None:
    node = StoredNode()
    topic_id = node.cluster.topic("t", [1]).topic_id
    async with node.running() as broker:
        log = await broker.log()
        fill(log, 5)
        node.delete()
        broker.learn()
        await async_wait_until(lambda: node.folders() == ["t-0-kept"])
        assert log.recovery_point == 5
        node.delete(deleted_name("t", topic_id))
        broker.learn()
        await async_wait_until(lambda: node.folders() == ["t-0-delete"])
        assert node.disk.manager.checkpoints.log(log.key) is None


@in_loop
async def test_a_filling_disk_takes_the_oldest_deleted_topic_and_no_more() -> None:
    node = StoredNode()
    for name in ("a", "b", "c"):
        await node.filled(name=name, size=10_000)
    node.delete("b")
    node.delete("a")
    async with node.running():
        await async_wait_until(lambda: node.folders() == ["a-0-kept", "b-0-kept", "c-0"])
        vfs = node.disk.vfs
        vfs.capacity = vfs.used_bytes() + folder_cleanup.FREE_SPACE_MARGIN_BYTES_MIN - 1
        await async_wait_until(lambda: node.folders() == ["a-0-kept", "c-0"])
        await asyncio.sleep(0.05)
        assert node.folders() == ["a-0-kept", "c-0"]


async def without_folder(node: StoredNode, *replicas: int) -> bytes:
    topic_id = await node.filled(*replicas)
    node.delete()
    node.disk.vfs.rmtree("/data/t-0")
    node.undelete(topic_id)
    return topic_id


@in_loop
async def test_a_replica_without_its_folder_follows_one_that_has_the_records() -> None:
    node = StoredNode()
    topic_id = await without_folder(node, 1, 2)
    assert node.cluster.partition().leader_id == 1
    async with node.running() as broker:
        assert broker.replicas.replica_states() == {(topic_id, 0): ReplicaState.DAMAGED}
        assert not broker.replicas.partitions
        node.cluster.tell(1, pb.REPLICA_STATE_DAMAGED)
        broker.learn()
        assert (await broker.log()).log_end_offset == 0
        assert not broker.replicas.partition("t", 0).is_leader
        assert not broker.replicas.replica_states()


@in_loop
async def test_the_last_replica_without_its_folder_leads_only_if_the_loss_is_accepted() -> None:
    node = StoredNode()
    await without_folder(node, 1)
    async with node.running() as broker:
        node.cluster.tell(1, pb.REPLICA_STATE_DAMAGED)
        broker.learn()
        assert not broker.replicas.replica_states()
        node.cluster.tell(1, pb.REPLICA_STATE_ABLE)
    async with node.running() as broker:
        assert node.cluster.partition().leader_id is None
        assert node.folders() == []
        (problem,) = broker.replicas.problems()
        assert (problem.kind, "t-0" in problem.cause) == (ProblemKind.UNDELETED_LOG_MISSING, True)
        node.cluster.do(elect_leaders=pb.ElectLeaders(unclean=True, all=True))
        broker.learn()
        await broker.log()
        assert broker.replicas.partition("t", 0).is_leader
        assert not [*broker.replicas.problems()]


@in_loop
async def test_a_disk_that_runs_out_of_inodes_loses_the_oldest_deleted_topic(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    node = StoredNode()
    for name in ("a", "b"):
        await node.filled(name=name)
        node.delete(name)

    def capacity_of(*_: object) -> FileSystemCapacity:
        return FileSystemCapacity(inodes=InodeCounts(1_000, 49 if len(node.folders()) > 1 else 50))

    async with node.running():
        await async_wait_until(lambda: node.folders() == ["a-0-kept", "b-0-kept"])
        monkeypatch.setattr(type(node.disk.vfs), "capacity_of", capacity_of)
        await async_wait_until(lambda: node.folders() == ["b-0-kept"])
        await asyncio.sleep(0.05)
        assert node.folders() == ["b-0-kept"]


async def with_set_aside_folder(node: StoredNode, name: str, ending: str) -> bytes:
    topic_id = await node.filled(name=name)
    new_name = names.retired_folder_name(name, 0, bytes(16), ending)
    node.disk.vfs.rename(f"/data/{name}-0", f"/data/{new_name}")
    return topic_id


@pytest.mark.parametrize("ending", ["-stray", "-damaged", "-diverged"])
@in_loop
async def test_a_set_aside_folder_stays_until_its_topic_is_purged(ending: str) -> None:
    node = StoredNode()
    await with_set_aside_folder(node, "z", ending)
    topic_id = await with_set_aside_folder(node, "t", ending)
    node.delete()
    node.delete("z", undelete_ms=0)  # while the broker is down
    async with node.running() as broker:
        await async_wait_until(lambda: f"z-0{ending}" not in node.folders())
        assert f"t-0{ending}" in node.folders()
        node.delete(deleted_name("t", topic_id))
        broker.learn()
        await async_wait_until(lambda: f"t-0{ending}" not in node.folders())
        await do_round(node.disk.manager.housekeeping)
        assert not [name for name in node.folders() if name.endswith(ending)]


@in_loop
async def test_a_set_aside_folder_of_an_unknown_topic_survives_the_purge_of_its_name() -> None:
    node = StoredNode()
    await with_set_aside_folder(node, "t", "-stray")
    node.cluster = Cluster(2, level=27, min_insync=1)
    node.cluster.fence(2)  # so that the new topics have other ids
    await with_set_aside_folder(node, "z", "-stray")
    node.cluster.topic("t", [1])
    node.delete(undelete_ms=0)
    node.delete("z", undelete_ms=0)
    async with node.running():
        await async_wait_until(lambda: "z-0-stray" not in node.folders())
        assert "t-0-stray" in node.folders()


@in_loop
async def test_a_given_up_replica_stays_while_its_topic_can_be_undeleted() -> None:
    node = StoredNode()
    topic_id = await node.filled()
    node.delete()
    partitions = node.cluster.state.deleted_partitions
    moved = replace(partitions[topic_id][0], replicas=(2,), given_up_replicas=(1,))
    partitions[topic_id] = (moved,)
    async with node.running():
        await async_wait_until(lambda: node.folders() != ["t-0"])
        assert node.folders() == ["t-0-stray"]
