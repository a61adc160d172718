"""Partitions over real logs in memory, with a manager that only takes notes."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Mapping, Sequence
from itertools import count
from types import SimpleNamespace
from typing import Any

from broker.control.metadata_cache import MetadataCache
from broker.replication.compaction import CompactionContext
from broker.replication.feed import BatchCacheBudget
from broker.replication.follower.followed_partition import FollowedPartition
from broker.replication.follower.follower_session import FollowerSession
from broker.replication.interfaces import LeadershipChange
from broker.replication.leader.cold_reads import ReadCallback, SliceReader, read_and_verify_batches
from broker.replication.leader.leader_session import LeaderSession
from broker.replication.partition import Partition
from broker.replication.settings import ReplicationSettings
from broker.replication.state.disk_delay import DiskWriteLatency
from broker.replication.state.isr import IsrChange
from broker.replication.state.partition_machine import PartitionMachine
from broker.replication.state.progress import BrokerView, PartitionView
from broker.replication.stream import frames
from broker.replication.stream.transport import ReplicaStream
from broker.replication.throttle import UNLIMITED_RATE, Throttle
from broker.replication.without_archive import NoRemoteTier
from broker.rpc.stream import StreamClosed
from controller.metadata.rules import finalized_level
from ottla.core.backoff import Backoff
from ottla.core.clock import ManualClock
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.core.identifiers import Uuid
from ottla.record.build import build_batch
from storage.checkpoints.cache import Checkpoints, MemoryStore
from storage.config import LogConfig
from storage.directories.free_space import FAILED_WRITE_BACKOFF_MS
from storage.log.log import Log
from storage.manager.manager import LogManager
from storage.segments.slices import LogSlice
from tests.support.storage.memory_vfs import MemoryVfs

TOPIC_ID: Uuid = bytes(range(16))
LAG_MS_MAX = 1_000
BROKERS = {id: BrokerView(id * 10, True) for id in (1, 2, 3)}


def make_logs(
    node_id: int,
    vfs: MemoryVfs,
    clock: ManualClock,
    *,
    paths: Sequence[str] = ("/logs",),
    store: MemoryStore | None = None,
) -> LogManager:
    logs = LogManager.open(
        paths,
        cluster_id="cluster",
        node_id=node_id,
        clock=clock,
        vfs=vfs,
        checkpoints=Checkpoints(MemoryStore() if store is None else store),
    )
    logs.mark_running(node_id * 10)
    return logs


def open_queued(manager) -> None:
    """Open the logs that wait in a replica manager, without its thread."""
    logs = manager._replica_logs
    for queue in (logs._internal, logs._queue):
        for key in [*queue]:
            wanted = logs._host.assigned_topic(key)
            logs._install_log(
                key, logs._record_open_result(wanted, key[1], logs._make_opener(wanted, key[1])())
            )
            del queue[key]


class Host:
    """PartitionHost that notes what it is asked."""

    def __init__(self, node_id: int = 1, *, paths: Sequence[str] = ("/logs",)) -> None:
        self.node_id = node_id
        self.clock = ManualClock()
        self.vfs = MemoryVfs()
        self.logs = make_logs(node_id, self.vfs, self.clock, paths=paths)
        self.batch_cache_budget = BatchCacheBudget(1 << 20)
        self.remote_tier = NoRemoteTier(MetadataCache())
        self.compaction = CompactionContext(MetadataCache(), self.clock, 60_000)
        self.proposals: list[IsrChange] = []
        self.leaderships: list[LeadershipChange] = []
        self.flushes: list[Partition] = []
        self.log_starts: list[Partition] = []
        self.failed: list[Partition] = []
        self.unproven: list[Partition] = []
        self.sends_placeholders = True
        self.delay = DiskWriteLatency()
        self.watched: list[Partition] = []
        self.replicas_due_for_check: dict[Partition, None] = {}

    @property
    def level(self) -> int:
        return finalized_level(self.compaction.metadata.state)

    def propose(self, partition: Partition, change: IsrChange) -> None:
        self.proposals.append(change)

    def leadership_changed(self, change: LeadershipChange) -> None:
        self.leaderships.append(change)

    def request_flush(self, partition: Partition) -> None:
        self.flushes.append(partition)

    def disk_delay(self, partition: Partition) -> DiskWriteLatency:
        return self.delay

    def watch_disks(self, partition: Partition) -> None:
        self.watched.append(partition)

    def save_log_start(self, partition: Partition) -> None:
        self.log_starts.append(partition)

    def log_failed(self, partition: Partition) -> None:
        self.failed.append(partition)

    def damage_changed(self, partition: Partition) -> None:
        pass

    def on_follower_at_damage(self, partition, damage):
        return self.sends_placeholders

    def log_diverged(self, partition: Partition) -> None:
        partition.go_offline()

    def log_unproven(self, partition: Partition) -> None:
        self.unproven.append(partition)
        partition.go_offline()

    def check_free_space(self) -> None:
        """Time passes, and the free space is measured."""
        self.clock.advance(FAILED_WRITE_BACKOFF_MS)
        room = self.logs.directories[0].free_space
        room.note(room.measure())

    def partition(
        self,
        index: int = 0,
        *,
        leader_id: int | None = 1,
        leader_epoch: int = 0,
        replicas: tuple[int, ...] = (1, 2, 3),
        isr: tuple[int, ...] | None = None,
        min_insync: int = 1,
        configs: Mapping[str, str] | None = None,
        internal: bool = False,
    ) -> Partition:
        log = self.logs.open_log(
            "topic", index, TOPIC_ID, LogConfig.from_topic_configs(configs or {})
        )
        machine = PartitionMachine(
            self.node_id,
            high_watermark=self.logs.high_watermark(log),
            log_end_offset=log.log_end_offset,
            min_insync_replicas=min_insync,
            replica_lag_ms_max=LAG_MS_MAX,
            brokers=BROKERS,
        )
        partition = Partition("topic", TOPIC_ID, index, log, machine, self, internal=internal)
        partition.apply(
            PartitionView(leader_id, leader_epoch, leader_epoch, replicas, isr or replicas)
        )
        return partition


def lead(partition: Partition, leader_id: int | None, leader_epoch: int) -> None:
    """Metadata tells of another leader epoch."""
    machine = partition.machine
    partition.apply(
        PartitionView(
            leader_id,
            leader_epoch,
            machine.partition_epoch + 1,
            machine.replicas,
            machine.isr,
        )
    )


def batch_of(*values: bytes, base_offset: int = 0, leader_epoch: int = -1) -> memoryview:
    return memoryview(
        build_batch(
            [(None, value, (), 1_700_000_000_000) for value in values],
            base_offset=base_offset,
            leader_epoch=leader_epoch,
        )
    )


def fill(partition: Partition, *values: bytes) -> None:
    """Append each value as a batch of its own, with acks=1."""
    for value in values:
        partition.append(batch_of(value), acks=1)


def lose_start(log: Log, offset: int) -> None:
    """The log starts at `offset`, and nothing proves that the records below were deleted."""
    log.advance_start_offsets(offset, deleted_below=log.deleted_below)


class Woken:
    """Counts calls."""

    def __init__(self) -> None:
        self.count = 0

    def __call__(self) -> None:
        self.count += 1

    wake = __call__


class Reads:
    """SliceReader: what is `cold` is read when `complete` is called."""

    def __init__(self, *, cold: bool = False) -> None:
        self.cold = cold
        self.failure: OSError | None = None
        self.waiting: list[tuple[LogSlice, ReadCallback]] = []

    def is_cached(self, found: LogSlice) -> bool:
        return not self.cold

    def read(self, found: LogSlice, done: ReadCallback) -> None:
        self.waiting.append((found, done))

    def complete(self) -> None:
        waiting, self.waiting = self.waiting, []
        for found, done in waiting:
            try:
                read = self.failure or read_and_verify_batches(found)
            except OSError as error:
                read = error
            done(read)


def leader_session(
    host: Host,
    *partitions: Partition,
    follower_id: int = 2,
    credit_bytes: int = 1 << 20,
    partition_credit_bytes: int = 1 << 19,
    message_bytes: int = 1 << 20,
    subscriptions_max: int = 100,
    reader: SliceReader | None = None,
    catch_up: bool = False,
    throttle: Throttle | None = None,
    wake: Callable[[], None] | None = None,
    wake_later: Callable[[], None] = lambda: None,
) -> LeaderSession:
    by_index = {partition.index: partition for partition in partitions}

    def find(topic_id: Uuid, index: int) -> Partition:
        if topic_id != TOPIC_ID or index not in by_index:
            raise ProtocolError(ErrorCode.UNKNOWN_TOPIC_ID)
        return by_index[index]

    return LeaderSession(
        follower_id,
        find=find,
        clock=host.clock,
        wake=wake or Woken(),
        wake_later=wake_later,
        credit_bytes=credit_bytes,
        partition_credit_bytes=partition_credit_bytes,
        message_bytes=message_bytes,
        keepalive_ms=500,
        subscriptions_max=subscriptions_max,
        reader=reader or Reads(),
        catch_up=catch_up,
        throttle=throttle,
    )


def follower_session(host: Host, leader_id: int = 1, **changed: Any) -> FollowerSession:
    """The session in which `host` follows. `changed` has arguments of `FollowerSession`."""
    usual = {
        "broker_epoch": lambda: host.node_id * 10,
        "settings": ReplicationSettings(host.node_id, "cluster"),
        "clock": host.clock,
        "wake": Woken(),
        "requests": count(1),
        "elsewhere": lambda partition: None,
        "throttle": Throttle(UNLIMITED_RATE),
    }
    return FollowerSession(leader_id, **(usual | changed))


def round_trip(follower: FollowerSession, leader: LeaderSession) -> bool:
    """Deliver the follower's next message, and then the leader's. False if neither has one."""
    to_leader = follower.next_message()
    if to_leader is not None:
        leader.receive(b"".join(to_leader))
    to_follower = leader.next_message()
    if to_follower is not None:
        follower.receive(b"".join(to_follower))
    return to_leader is not None or to_follower is not None


def cross_messages(follower: FollowerSession, leader: LeaderSession) -> bool:
    """Like `round_trip`, but both sides send before either receives."""
    to_leader = follower.next_message()
    to_follower = leader.next_message()
    if to_leader is not None:
        leader.receive(b"".join(to_leader))
    if to_follower is not None:
        follower.receive(b"".join(to_follower))
    return to_leader is not None or to_follower is not None


class MemoryStream(ReplicaStream):
    """One end of a stream in memory."""

    def __init__(self) -> None:
        self.incoming: asyncio.Queue[bytes | None] = asyncio.Queue()
        self.peer: MemoryStream | None = None
        self.closed = False

    async def read(self) -> bytes:
        message = await self.incoming.get()
        if message is None:
            self.closed = True
            raise StreamClosed("the other end is gone")
        return message

    async def write(self, *parts: bytes) -> None:
        if self.closed or self.peer is None:
            raise StreamClosed("closed")
        self.peer.incoming.put_nowait(b"".join(parts))
        await asyncio.sleep(0)

    def close(self) -> None:
        self.closed = True
        if self.peer is not None:
            self.peer.incoming.put_nowait(None)


def stream_pair() -> tuple[MemoryStream, MemoryStream]:
    first, second = MemoryStream(), MemoryStream()
    first.peer, second.peer = second, first
    return first, second


async def settled(turns: int = 20) -> None:
    """Let everything that is ready on the loop run."""
    for _ in range(turns):
        await asyncio.sleep(0)


def read_recent(partition, offset, *, leader_epoch=-1, committed_only=False, may_follow=False):
    position = SimpleNamespace(fetch_offset=offset, current_leader_epoch=leader_epoch)
    options = SimpleNamespace(committed_only=committed_only, may_follow=may_follow)
    return partition.consumer_view.read_from_batch_cache(position, options, 999)


def replicate(
    partition: Partition,
    position: int,
    batches: memoryview,
    high_watermark: int,
    deleted_below: int,
) -> None:
    """Pass one DATA frame to a follower, which needs no leader for that."""
    session = follower_session(partition.host, broker_epoch=lambda: None)
    followed = FollowedPartition(partition, Backoff(0, 0))
    followed.subscription = 1
    session._followed[partition.topic_id, partition.index] = session._streaming[1] = followed
    header = frames.encode_data_header(1, position, high_watermark, deleted_below, len(batches))
    session.receive(header + batches)
