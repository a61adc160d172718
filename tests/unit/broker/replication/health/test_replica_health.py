from __future__ import annotations

import asyncio
import errno
from dataclasses import replace
from typing import Any, cast

import pytest

from broker.control.requests import ReplicaState
from broker.replication.follower.follower_stream import FollowerStreams
from broker.replication.health.replica_health import ReplicaHealth
from broker.replication.logs.replica_logs import PartitionKey, ReplicaLogs
from broker.replication.partition import Partition
from broker.replication.state.partition_machine import Role
from ottla.core.errors import DecodeError, ProtocolError
from storage.log.log import Log
from storage.vfs import OpenMode
from tests.support.broker.partitions import TOPIC_ID, Host, batch_of, fill


class Streams:
    def __init__(self) -> None:
        self.unfollowed: list[PartitionKey] = []
        self.left = 0

    def unfollow(self, key: PartitionKey) -> None:
        self.unfollowed.append(key)

    def pause_full_partitions(self) -> None:
        self.left += 1


class TwoDiskHost(Host):
    """Broker 1 with two log directories; partition 0 is in the first, 1 in the second."""

    def __init__(self) -> None:
        super().__init__(paths=("/a", "/b"))
        self.partitions: dict[PartitionKey, Partition] = {}
        self.replica_logs = ReplicaLogs(1, self.logs, cast(Any, self), lambda: None, lambda _: None)
        self.streams = Streams()
        self.changed = asyncio.Event()
        self.ended = 0
        self.health = ReplicaHealth(
            self.logs,
            self.replica_logs,
            self.partitions,
            cast("FollowerStreams", self.streams),
            self.changed,
            self.on_all_failed,
        )
        for index in (0, 1):
            self.partitions[TOPIC_ID, index] = self.partition(index, replicas=(1,))

    def assigned_topic(self, key: PartitionKey) -> None:
        return None

    def on_all_failed(self) -> None:
        self.ended += 1

    def log_failed(self, partition: Partition) -> None:
        self.health.log_failed(partition)

    def log(self, index: int) -> Log:
        log = self.partitions[TOPIC_ID, index].log
        assert log is not None
        return log

    def roles(self) -> list[Role]:
        return [partition.machine.role for partition in self.partitions.values()]

    def states(self) -> dict[int, ReplicaState]:
        return {key[1]: state for key, state in self.health.states().items()}


def test_where_all_is_well_nothing_is_told() -> None:
    host = TwoDiskHost()
    host.health.check_replicas()
    assert host.states() == {}
    assert not host.changed.is_set()


def test_a_directory_that_fails_takes_its_own_partitions_offline() -> None:
    host = TwoDiskHost()
    host.vfs.fail("write", errno.EIO, path="/a")
    with pytest.raises(ProtocolError, match="KAFKA_STORAGE_ERROR"):
        fill(host.partitions[TOPIC_ID, 0], b"x")
    assert host.roles() == [Role.OFFLINE, Role.LEADER]
    assert host.states() == {0: ReplicaState.OFFLINE}
    assert host.changed.is_set()
    assert host.streams.unfollowed == [(TOPIC_ID, 0)]
    fill(host.partitions[TOPIC_ID, 1], b"x")
    assert host.ended == 0


def test_a_directory_that_failed_in_the_background_is_found() -> None:
    host = TwoDiskHost()
    host.log(1).directory.fail(OSError(errno.EIO, "sync"))
    host.health.check_replicas()
    assert host.roles() == [Role.LEADER, Role.OFFLINE]
    assert host.states() == {1: ReplicaState.OFFLINE}
    assert host.changed.is_set()
    host.log(0).directory.fail(OSError(errno.EIO, "sync"))
    host.health.check_replicas()
    assert host.ended == 1


def test_a_full_directory_keeps_its_partitions_and_says_so() -> None:
    host = TwoDiskHost()
    room = host.log(0).directory.free_space
    room.refused()
    host.health.check_replicas()
    assert host.roles() == [Role.LEADER, Role.LEADER]
    assert host.states() == {0: ReplicaState.FULL}
    assert host.streams.left == 1
    assert host.changed.is_set()
    host.changed.clear()
    host.health.check_replicas()
    assert not host.changed.is_set()
    assert host.streams.left == 1
    host.check_free_space()
    host.health.check_replicas()
    assert host.states() == {}
    assert host.changed.is_set()
    assert host.streams.left == 1


def test_a_refused_append_is_told_at_once() -> None:
    host = TwoDiskHost()
    host.vfs.capacity = 0
    with pytest.raises(ProtocolError, match="the disk is full"):
        fill(host.partitions[TOPIC_ID, 1], b"x")
    assert host.states() == {1: ReplicaState.FULL}
    assert host.changed.is_set()
    assert host.streams.left == 1


def test_a_damaged_batch_takes_no_replica_offline() -> None:
    host = TwoDiskHost()
    partition = host.partitions[TOPIC_ID, 0]
    log = host.log(0)
    for _ in range(5):
        fill(partition, b"x" * 100)
    log.configure(replace(log.config, segment_bytes=log.size_bytes))
    fill(partition, b"x")  # into a new segment: those before are read by their indexes
    host.vfs.open(f"/a/topic-0/{0:020}.log", OpenMode.WRITE).pwrite(bytes(40), 0)
    with pytest.raises(ProtocolError, match="REPLICA_NOT_AVAILABLE"):
        partition.read(0, 100, committed_only=False, at_least_one=True)
    host.health.check_replicas()
    assert partition.read(2, 100, committed_only=False, at_least_one=True).read()
    assert host.roles() == [Role.LEADER, Role.LEADER]
    assert host.states() == {}


def test_damage_that_was_found_in_the_background_is_told() -> None:
    host = TwoDiskHost()
    host.log(1).reader.report_decode_error(DecodeError("a pass of compaction found it"))
    assert host.states() == {}
    host.health.check_replicas()
    assert host.roles() == [Role.LEADER, Role.OFFLINE]
    assert host.states() == {1: ReplicaState.DAMAGED}
    assert host.streams.unfollowed == [(TOPIC_ID, 1)]
    assert host.changed.is_set()


def test_a_log_that_is_of_no_use_for_another_reason_is_offline() -> None:
    host = TwoDiskHost()
    host.log(0).abandon("a truncation failed")
    with pytest.raises(ProtocolError, match="KAFKA_STORAGE_ERROR"):
        host.partitions[TOPIC_ID, 0].append(batch_of(b"x"), acks=1)
    assert host.states() == {0: ReplicaState.OFFLINE}
