"""The entry point of replication: `ReplicaManager`, through which the broker finds its replicas.

Unlike Kafka's, Ottla's followers do not fetch. A follower opens a *stream* to each leader, and the
leader pushes batches over it. README.md describes the design.
"""

from __future__ import annotations

import asyncio
import logging
import random
import ssl
from collections.abc import Callable, Coroutine, Iterator, Mapping, Sequence
from itertools import count

from broker.control.metadata_cache import MetadataCache
from broker.control.requests import LogEndPosition, ReplicaState
from broker.replication.assigned_partitions import AssignedPartitions
from broker.replication.compaction import CompactionContext
from broker.replication.feed import BatchCacheBudget
from broker.replication.follower.follower_stream import FollowerStream, FollowerStreams
from broker.replication.health.disk_watch import DiskLatencyMonitor
from broker.replication.health.peer_watch import PeerLivenessMonitor
from broker.replication.health.periodic_checks import PeriodicChecks
from broker.replication.health.replica_health import ReplicaHealth, disk_problems
from broker.replication.interfaces import (
    IsrController,
    LeadershipChange,
    RemoteTier,
)
from broker.replication.isr_proposals import IsrProposalSender
from broker.replication.leader.disputes import last_batch_mismatch_problems
from broker.replication.leader.service import ReplicationService
from broker.replication.leader.uncommitted_damage import Action, decide_damaged_range_action
from broker.replication.log_moves import LogDirectoryMover
from broker.replication.log_start_saver import LogStartOffsetSaver
from broker.replication.logs.log_state import UnusableLogState
from broker.replication.logs.replica_logs import PartitionKey, ReplicaLogs
from broker.replication.partition import Partition
from broker.replication.settings import ReplicationSettings
from broker.replication.state.disk_delay import DiskWriteLatency
from broker.replication.state.isr import IsrChange
from broker.replication.stream.transport import StreamConnector, make_stream_connector
from broker.replication.throttle import Throttle, zero_rate_problems
from broker.replication.traffic import TopicTraffic
from broker.replication.without_archive import NoRemoteTier
from broker.rpc.server import GrpcServer
from controller.metadata.rules import finalized_level
from controller.metadata.state import PartitionMetadata, TopicMetadata
from ottla.core.clock import Clock
from ottla.core.configs.broker_configs import FOLLOWER_THROTTLED_RATE, LEADER_THROTTLED_RATE
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.core.health.problems import Problem
from ottla.core.identifiers import Uuid
from storage.config import LogConfig
from storage.damage.log_damage import Damage
from storage.manifest.deletions import KEEP_ALL_TOMBSTONES, TombstoneRemovalLimits
from storage.process.tasks import start_in_group
lazy from storage.log.log import Log
lazy from storage.manager.manager import LogManager

logger = logging.getLogger(__name__)

LOG_OPEN_RETRY_MS = 5_000
"""How often to retry opening a log after disk space or file descriptors ran out."""


class ReplicaManager:
    """Owns this broker's replicas and runs the tasks of replication.

    It builds the parts of replication, and is their interface for the rest of the broker and for
    each partition. It also opens replication connections (*streams*) to leaders.
    assigned_partitions.py decides which replicas exist.

    `tls` returns the context for a connection to another broker, or None for plaintext. The event
    `replicas_changed` is set when the result of `replica_states` may have changed.
    """

    def __init__(
        self,
        log_manager: LogManager,
        metadata: MetadataCache,
        controller: IsrController,
        settings: ReplicationSettings,
        clock: Clock,
        *,
        tls: Callable[[], ssl.SSLContext | None] = lambda: None,
        dial: StreamConnector | None = None,
        rng: random.Random | None = None,
        replicas_changed: asyncio.Event | None = None,
    ) -> None:
        self.clock = clock
        self.batch_cache_budget = BatchCacheBudget(settings.batch_cache_bytes)
        self.compaction = CompactionContext(metadata, clock, settings.compaction_wait_ms_max)
        self._logs = log_manager
        # Stands in for tiered storage until `use_archive` is called.
        self._no_tier: NoRemoteTier | None = NoRemoteTier(metadata)
        self.remote_tier: RemoteTier = self._no_tier
        # A hold keeps retention from deleting records that are not uploaded yet.
        log_manager.set_archive_constraint_provider(self.remote_tier.hold)
        self._metadata = metadata
        self._controller = controller
        self._settings = settings
        self._dial = dial or make_stream_connector(tls, settings)
        self._rng = rng or random.Random()
        self._proposals = IsrProposalSender(settings.node_id, controller, self._rng, self._spawn)
        self._streams = FollowerStreams(self._stream_to)
        # The numbers for the SUBSCRIBE requests of all streams.
        self._requests = count(1)
        self.throttle_in = Throttle(settings.throttled_rate_in)
        """Limits what throttled replicas of this broker receive, on all streams together."""
        replicas_changed = replicas_changed or asyncio.Event()
        self._assigned = AssignedPartitions(
            log_manager, metadata, controller, settings, self._streams, self, replicas_changed
        )
        self._partitions: Mapping[PartitionKey, Partition] = self._assigned.partitions
        self._by_name: Mapping[tuple[str, int], Partition] = self._assigned.by_name
        self._replica_logs = self._assigned.replica_logs
        self._health = ReplicaHealth(
            log_manager,
            self._replica_logs,
            self._partitions,
            self._streams,
            replicas_changed,
            self._on_all_log_dirs_failed,
        )
        self.on_damage: Callable[[Partition], object] = lambda _: None
        """Notifies broker/repair when damage is found or repaired in a replica's log."""
        self._listeners: list[Callable[[LeadershipChange], None]] = []
        self.log_moves = LogDirectoryMover(
            log_manager, self._partitions.get, Throttle(settings.log_dir_move_rate), clock
        )
        self._log_starts = LogStartOffsetSaver(log_manager, self._log_start_saved)
        self._service = ReplicationService(self.partition_by_id, settings, clock)
        self._peers = PeerLivenessMonitor(
            metadata,
            self._partitions,
            self._service,
            self._streams,
            settings,
            is_opening=lambda: self._replica_logs.waiting,
        )
        self._disks = DiskLatencyMonitor(
            log_manager.directories, metadata, self._partitions, self._streams
        )
        self._checks = PeriodicChecks(
            self._partitions.values(), self._on_tick, clock, settings.replica_lag_ms_max
        )
        self.replicas_due_for_check = self._checks.changed
        self._reopen_at_ms = 0
        self._group: asyncio.TaskGroup | None = None
        self._all_failed: asyncio.Future[None] | None = None

    # ---- public interface

    @property
    def partitions(self) -> tuple[Partition, ...]:
        return tuple(self._partitions.values())

    @property
    def log_manager(self) -> LogManager:
        return self._logs

    @property
    def replica_logs(self) -> ReplicaLogs:
        return self._replica_logs

    @property
    def traffic(self) -> Mapping[Uuid, TopicTraffic]:
        return self._assigned.traffic

    @property
    def opened(self) -> asyncio.Event:
        """Set once this broker is registered and has opened its logs."""
        return self._assigned.opening.opened

    async def wait_until_open(self) -> None:
        """Wait up to a second for the logs of new partitions to open."""
        await self._assigned.opening.wait_until_open()

    def is_opening_to_lead(self, topic_id: Uuid, index: int) -> bool:
        """Whether this broker is the partition's leader, and has yet to open the log."""
        return self._assigned.opening.is_opening_to_lead((topic_id, index))

    async def wait_while_opening_to_lead(self, topic_id: Uuid, index: int) -> None:
        """Wait until `is_opening_to_lead` is false. The caller must bound the wait."""
        await self._assigned.opening.wait_while_opening_to_lead((topic_id, index))

    def partition(self, topic: str, index: int) -> Partition:
        """Return the local replica. Raises UNKNOWN_TOPIC_OR_PARTITION or NOT_LEADER_OR_FOLLOWER."""
        replica = self._by_name.get((topic, index))
        if replica is not None:
            return replica
        topic_metadata = self._metadata.state.topic_named(topic)
        if topic_metadata is None:
            raise ProtocolError(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION)
        raise self._missing_replica_error(topic_metadata, index)

    def log_config(self, topic: TopicMetadata) -> LogConfig:
        """Return the topic's log settings, even if it has no replica here."""
        return self._assigned.log_config(topic)

    def maybe_partition(self, topic: str, index: int) -> Partition | None:
        return self._by_name.get((topic, index))

    def partition_by_id(self, topic_id: Uuid, index: int) -> Partition:
        """Return the local replica by topic id.

        Raises UNKNOWN_TOPIC_ID for an unknown topic, and otherwise the errors of `partition`.
        """
        replica = self._partitions.get((topic_id, index))
        if replica is not None:
            return replica
        topic_metadata = self._metadata.state.topics.get(topic_id)
        if topic_metadata is None:
            raise ProtocolError(ErrorCode.UNKNOWN_TOPIC_ID)
        raise self._missing_replica_error(topic_metadata, index)

    def compaction_limits(self, log: Log) -> TombstoneRemovalLimits:
        """Return which tombstones `log` may drop, and up to which offset it should be compacted.

        A replica normally drops a tombstone only after all replicas have compacted past it. A
        replica that waits for this therefore asks the others to compact that far.

        As a side effect, this sends compaction progress to the other replicas (compaction.py).
        """
        key = (log.topic_id, log.partition)
        partition = self._partitions.get(key)
        if partition is None or partition.log is not log:
            return KEEP_ALL_TOMBSTONES
        limits = partition.compaction.exchange(log)
        self._checks.schedule_compaction_exchange(partition)
        # Removing a tombstone would restart the log's move to another disk.
        if key in self._logs.moving.copies:
            return limits._replace(removable_below_offset=0, removable_if_overdue_offset=0)
        return limits

    def replica_states(self) -> Mapping[PartitionKey, ReplicaState]:
        """Return the replicas of this broker that cannot serve, and why."""
        return self._health.states()

    def log_positions(self, keys: Sequence[PartitionKey]) -> list[LogEndPosition]:
        """Return the last epoch and end offset of each log that is open or too damaged to open."""
        positions = []
        for key in keys:
            if self._replica_logs.is_unreadable(key):
                positions.append(
                    LogEndPosition(*key, last_epoch=-1, log_end_offset=0, is_unreadable=True)
                )
                continue
            try:
                replica = self.partition_by_id(*key)
                log = replica.usable_log
            except ProtocolError:
                continue
            position = LogEndPosition(
                *key,
                last_epoch=-1 if log.last_epoch is None else log.last_epoch,
                log_end_offset=log.log_end_offset,
                directory_id=log.directory_id,
                log_start_offset=log.log_start_offset,
                epoch_starts=log.epochs.entries,
                is_leading=replica.is_leader,
            )
            positions.append(position)
        return positions

    def unreachable_brokers(self) -> frozenset[int]:
        """Return the brokers that do not respond when this broker tries to follow them."""
        return self._peers.unreachable()

    def problems(self) -> Iterator[Problem]:
        yield from disk_problems(
            self._logs,
            self._replica_logs.without_descriptors,
            self._metadata.state,
            self._settings.node_id,
        )
        yield from self._disks.problems()
        yield from self._peers.problems()
        yield from last_batch_mismatch_problems(self._partitions.values(), self._metadata.state)
        waiting = ((partition.topic, partition.compaction) for partition in self._checks.deadlines)
        yield from self.compaction.problems(waiting)
        yield from self._no_tier.problems() if self._no_tier else ()
        yield from self._replica_logs.problems(self._metadata.state)
        yield from self._assigned.missing_logs.problems(self._metadata.state)
        yield from self._paused_replication_problems()
        yield from self.log_moves.problems(self._settings.node_id)

    def _paused_replication_problems(self) -> Iterator[Problem]:
        """Yield a problem for each throttle whose rate of 0 keeps followers out of the ISR."""
        node_id, partitions = self._settings.node_id, self._partitions.values()
        if self._service.throttle.is_paused:
            unsent = (
                f"{partition.topic}-{partition.index}"
                for partition in partitions
                if partition.is_leader
                and partition.throttled.throttles_leader(node_id)
                and partition.machine.followers.keys() - {*partition.isr}
            )
            yield from zero_rate_problems(LEADER_THROTTLED_RATE.name, node_id, unsent)
        if self.throttle_in.is_paused:
            unreceived = (
                f"{partition.topic}-{partition.index}"
                for partition in partitions
                if partition.throttled.throttles_follower(node_id) and node_id not in partition.isr
            )
            yield from zero_rate_problems(FOLLOWER_THROTTLED_RATE.name, node_id, unreceived)

    def add_leadership_listener(self, listener: Callable[[LeadershipChange], None]) -> None:
        """Call `listener` now for each partition led here, and on every leadership change."""
        self._listeners.append(listener)
        for partition in self._partitions.values():
            if partition.is_leader:
                listener(partition.leadership(True))

    def use_archive(self, tier: RemoteTier) -> None:
        """Connect replication to tiered storage. Call this before `run`.

        Clients can then read the archived records of tiered topics, and retention keeps local
        records until they are uploaded.
        """
        self.remote_tier, self._no_tier = tier, None
        self._logs.set_archive_constraint_provider(tier.hold)

    def set_leader_suspension_check(
        self, must_wait: Callable[[Partition, PartitionMetadata], bool]
    ) -> None:
        """Set a check that can keep an elected leader from serving. Call this before `run`.

        `must_wait` is called before a replica applies its partition's metadata. If it returns True,
        the replica is *suspended*: it rejects requests. Call `resume` to repeat the check.

        broker/archive/refill/refilling.py uses this so that a new leader first downloads the
        archived records that are missing from the end of its log.
        """
        self._assigned.must_wait = must_wait

    def resume(self, replica: Partition) -> None:
        """Let a suspended replica serve, unless the check set by `set_leader_suspension_check`
        still objects.
        """
        self._assigned.resume(replica)

    def maybe_recopy_damaged_log(self, partition: Partition) -> None:
        """Replicate a damaged log again from the start, if another in-sync replica can lead.

        broker/repair calls this when it cannot repair the log in place. The damaged log's folder is
        renamed, not deleted.

        If this broker is the leader, the controller must first elect another one. If the other
        in-sync replicas fail before that, this broker keeps using the damaged log.
        """
        state, key = self._metadata.state, (partition.topic_id, partition.index)
        info = state.partition(*key)
        if info is None or info.leader_id is None or self._partitions.get(key) is not partition:
            return
        others = (
            state.brokers.get(broker_id)
            for broker_id in info.isr
            if broker_id != self._settings.node_id
        )
        if any(
            broker and not (broker.fenced or broker.in_controlled_shutdown) for broker in others
        ):
            self._health.log_diverged(partition, UnusableLogState.DAMAGED)

    def set_throttled_rates(self, *, rate_out: int, rate_in: int) -> None:
        """Set the leader and follower throttle rates, in bytes per second (KIP-73)."""
        self._service.throttle.set_rate(rate_out)
        self.throttle_in.set_rate(rate_in)

    def set_log_dir_move_rate(self, rate: int) -> None:
        """Limit moves between log directories to `rate` bytes per second."""
        self.log_moves.set_rate(rate)

    def add_to_server(self, server: GrpcServer) -> None:
        self._service.add_to_server(server)

    @property
    def service(self) -> ReplicationService:
        return self._service

    async def run(self) -> None:
        """Run until cancelled. Raises OSError when the last log directory fails."""
        self._all_failed = asyncio.get_running_loop().create_future()
        unsubscribe = self._metadata.subscribe(self._assigned.on_delta)
        try:
            async with asyncio.TaskGroup() as group:
                self._group = group
                group.create_task(self._replica_logs.run())
                group.create_task(self._log_starts.run())
                group.create_task(self.log_moves.run())
                group.create_task(self._checks.run())
                group.create_task(self._peers.run())
                group.create_task(self._disks.run())
                group.create_task(self._assigned.run())
                group.create_task(self._assigned.removal.clean_up_folders())
                self._assigned.apply_all()
                await self._all_failed
        finally:
            unsubscribe()
            self._group = None
            self._service.close()

    # ---- streams

    def _stream_to(self, leader_id: int, catch_up: bool) -> FollowerStream:
        """Start a stream to a leader.

        A `catch_up` stream carries the partitions that are far behind or throttled.
        """
        stream = FollowerStream(
            leader_id,
            address=lambda: self._address_of(leader_id),
            broker_epoch=lambda: self._controller.broker_epoch,
            dial=self._dial,
            settings=self._settings,
            clock=self.clock,
            rng=self._rng,
            requests=self._requests,
            elsewhere=self._streams.switch,
            catch_up=catch_up,
            throttle=self.throttle_in,
            append_count=lambda: sum(
                directory.writer.append_count for directory in self.log_manager.directories
            ),
        )
        self._spawn(stream.run())
        return stream

    def _address_of(self, broker_id: int) -> tuple[str, int] | None:
        broker = self._metadata.state.brokers.get(broker_id)
        return None if broker is None else (broker.internal_host, broker.internal_port)

    # ---- for the partitions (PartitionHost in partition.py)

    @property
    def level(self) -> int:
        """The cluster's finalized metadata.version."""
        return finalized_level(self._metadata.state)

    def propose(self, partition: Partition, change: IsrChange) -> None:
        self._proposals.propose(partition, change)

    def leadership_changed(self, change: LeadershipChange) -> None:
        if change.is_leader:
            self._peers.on_leader(self._partitions[change.topic_id, change.index])
        for listener in self._listeners:
            listener(change)

    def request_flush(self, partition: Partition) -> None:
        if partition.log is not None:
            partition.log.request_sync()

    def disk_delay(self, partition: Partition) -> DiskWriteLatency:
        return self._disks.write_latency_of(partition)

    def watch_disks(self, partition: Partition) -> None:
        self._disks.watch(partition)

    def save_log_start(self, partition: Partition) -> None:
        self._log_starts.request(partition)

    def log_failed(self, partition: Partition) -> None:
        self._health.log_failed(partition)

    def damage_changed(self, partition: Partition) -> None:
        self.on_damage(partition)

    def on_follower_at_damage(self, partition: Partition, damage: Damage) -> bool:
        """Handle a follower that waits at damaged records of this leader.

        Return whether to send it a placeholder, which marks those offsets as damaged in its log.
        """
        state = self._metadata.state
        action = decide_damaged_range_action(partition, damage, state)
        if action is Action.RESIGN:
            logger.warning(
                "%s-%d: the damaged records below offset %d were never committed, so this leader "
                "resigns",
                partition.topic,
                partition.index,
                damage.end_offset,
            )
            self._health.log_diverged(partition, UnusableLogState.SUSPECT)
        return action is Action.SEND_PLACEHOLDER

    def log_diverged(self, partition: Partition) -> None:
        """Take a follower offline to copy its log again, because it differs from the leader's."""
        self._health.log_diverged(partition, UnusableLogState.DIVERGED)

    def log_unproven(self, partition: Partition) -> None:
        """Take a follower offline to copy its log again, because its files cannot be trusted."""
        self._health.log_diverged(partition, UnusableLogState.DAMAGED)

    # ---- internals

    def _on_all_log_dirs_failed(self) -> None:
        failed = self._all_failed
        if failed is not None and not failed.done():
            failed.set_exception(OSError("every log directory is offline"))

    def _log_start_saved(self, partition: Partition, log_start: int) -> None:
        partition.log_start_saved(log_start)
        self._streams.report_saved_log_start(partition)

    def _on_tick(self, due: list[Partition]) -> None:
        self._health.check_replicas(due)
        if self.clock.now_ms() >= self._reopen_at_ms:
            self._reopen_at_ms = self.clock.now_ms() + LOG_OPEN_RETRY_MS
            self._replica_logs.retry_resource_starved_opens()

    def _spawn(self, work: Coroutine[object, object, None]) -> None:
        start_in_group(self._group, work)

    def _missing_replica_error(self, topic: TopicMetadata, index: int) -> ProtocolError:
        if 0 <= index < len(topic.partitions):
            return ProtocolError(ErrorCode.NOT_LEADER_OR_FOLLOWER)
        return ProtocolError(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION)
