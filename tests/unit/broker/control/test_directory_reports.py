"""A broker with two log directories, and the controller's decisions about its reports."""

import asyncio
import contextlib
import errno
from types import SimpleNamespace

import pytest

from broker.control.directory_reports import ReplicaDirectoryReporter
from broker.control.disk_reports import measure_disks
from broker.control.metadata_cache import MetadataCache
from broker.replication import log_moves
from broker.replication.throttle import UNLIMITED_RATE, Throttle
from controller.generated import control_pb2
from controller.generated import metadata_pb2 as pb
from ottla.core.clock import ManualClock
from ottla.core.errors import ErrorCode, ProtocolError
from storage.checkpoints.cache import Checkpoints, MemoryStore
from storage.config import LogConfig
from storage.manager.manager import LogManager
from storage.manager.placement import NewReplicaPlacement
from tests.support.controller.cluster_states import Cluster
from tests.support.in_loop import in_loop
from tests.support.storage.memory_vfs import MemoryVfs
from tests.support.waiting import async_wait_until


class Broker:
    """Broker 1. The topic "t" has its partition 0 there, and its partition 1 on broker 2."""

    def __init__(self, level=30):
        self.logs = LogManager.open(
            ("/a", "/b"),
            cluster_id="c",
            node_id=1,
            clock=ManualClock(),
            vfs=MemoryVfs(),
            checkpoints=Checkpoints(MemoryStore()),
        )
        self.logs.mark_running(1)
        self.a, self.b = self.logs.directories
        self.cluster, self.cache = Cluster(level=level), MetadataCache()
        self.cluster.start(1, directories=[self.a.directory_id, self.b.directory_id])
        self.cluster.start(2)
        self.topic_id = self.cluster.topic("t", [1], [2]).topic_id
        self.reports = ReplicaDirectoryReporter(1, self.logs, self.cache, self._send)
        self.is_cut_off = False
        self.refusal_count = 0
        self.apply()

    def apply(self):
        self.cache.install(self.cluster.state.copy(), self.cluster.index, 1)

    async def _send(self, changes):
        if self.is_cut_off:
            self.refusal_count += 1
            raise ProtocolError(ErrorCode.REQUEST_TIMED_OUT)
        epoch = self.cluster.epoch(1)
        report = pb.ReportDirectories(broker_id=1, broker_epoch=epoch, partitions=changes)
        self.cluster.do(report_directories=report)
        self.apply()

    def open(self, index):
        copy = self.reports.placement_for_new_log(self.topic_id, index)
        log = self.logs.open_log("t", index, self.topic_id, LogConfig(), copy=copy)
        self.logs.notify_placement_changed()
        return log

    def receive(self, directory):
        command = pb.ReassignPartitions()
        command.partitions.add(
            partition=pb.PartitionName(topic="t", index=1),
            target=pb.ReplicaAssignment(replicas=[1]),
            directories=[pb.PlannedDirectory(broker_id=1, directory_id=directory.directory_id)],
        )
        self.cluster.do(reassign_partitions=command)
        self.apply()

    def stored(self):
        return [one.directory_id for one in self.cluster.state.replica_directories.values()]


@contextlib.asynccontextmanager
async def running(*works):
    async with asyncio.TaskGroup() as group:
        tasks = [group.create_task(work) for work in works]
        await asyncio.sleep(0)
        yield
        for task in tasks:
            task.cancel()


@in_loop
async def test_a_log_changes_its_directory_only_after_the_controller_knows_of_the_move(monkeypatch):
    monkeypatch.setattr(log_moves, "SWAP_RETRY_MS", 1)
    broker, replica = (
        Broker(),
        SimpleNamespace(topic="t", index=0, request_flush_if_due=lambda: None),
    )
    replica.on_written, replica.use_log = lambda: None, lambda log: setattr(replica, "log", log)
    moves = log_moves.LogDirectoryMover(
        broker.logs, lambda _: replica, Throttle(UNLIMITED_RATE), ManualClock()
    )
    async with running(broker.reports.run(), moves.run()):
        replica.log = replica.usable_log = broker.open(0)
        await async_wait_until(lambda: broker.stored() == [broker.a.directory_id])
        broker.is_cut_off = True
        moves.request("t", 0, (broker.topic_id, 0), "/b")
        await async_wait_until(lambda: broker.refusal_count >= 3)
        assert replica.log.directory is broker.a
        broker.is_cut_off = False
        await async_wait_until(lambda: broker.stored() == [broker.b.directory_id])
        assert replica.log.directory is broker.b


@pytest.mark.parametrize("name", "ab")
def test_a_new_replica_is_created_in_the_planned_directory(name):
    broker = Broker()
    broker.receive(getattr(broker, name))
    assert broker.open(1).directory is getattr(broker, name)


def test_only_a_replica_that_has_never_had_a_log_is_created_beside_a_failed_directory():
    broker = Broker()
    broker.receive(broker.a)
    assert broker.reports.placement_for_new_log(broker.topic_id, 1).is_first
    broker.cluster.start(1, directories=[broker.b.directory_id])
    broker.apply()
    assert not broker.reports.placement_for_new_log(broker.topic_id, 1).is_first


def test_copies_without_a_plan_follow_the_free_space():
    broker = Broker()
    broker.a.free_space.note(20)
    broker.b.free_space.note(90)
    chosen = [
        broker.logs.opener.choose_directory("t", n, NewReplicaPlacement(None, True)).path
        for n in range(5)
    ]
    assert chosen == ["/b", "/b", "/b", "/b", "/a"]


@in_loop
async def test_a_report_names_failed_directories_and_the_directory_of_each_log():
    broker = Broker()
    broker.a.fail(OSError(errno.EIO, "the disk has failed"))
    broker.open(0)
    report = await measure_disks(1, broker.logs, broker.cache, {})
    found = (
        [(one.directory_id, one.health) for one in report.disks],
        report.logs[0].directory_number,
    )
    failed, good = control_pb2.DIRECTORY_HEALTH_FAILED, control_pb2.DIRECTORY_HEALTH_GOOD
    named = [(broker.a.directory_id, failed), (broker.b.directory_id, good)]
    assert found == (named, 1)
