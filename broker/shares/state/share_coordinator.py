"""The share coordinator of one broker: the partitions of __share_group_state that it leads.

A *share partition* is one partition as one share group (KIP-932) consumes it. The share coordinator
stores its delivery state in that topic, and serves the reads and writes of that state. To *prune* a
log is to write fresh snapshots of all states, and delete the records before them.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Sequence
from typing import Final

from broker.coordinators.runtime.internal_topic import InternalTopic, TopicCreator
from broker.coordinators.runtime.runtime import CoordinatorRuntime
from broker.coordinators.runtime.shard import ShardLimits
from broker.coordinators.runtime.topic_settings import MetadataSource
from broker.shares.state import wire
from broker.shares.state.interfaces import parse_key, state_partition
from broker.shares.state.pruning import prune
from broker.shares.state.settings import ShareStateSettings
from controller.metadata.state import SHARE_STATE_TOPIC, PartitionMetadata, TopicMetadata
from ottla.core.errors import ErrorCode, ProtocolError
lazy from broker.replication.interfaces import LeadershipChange
lazy from broker.replication.manager import ReplicaManager
lazy from broker.shares.state.interfaces import SharePartitionKey
lazy from broker.shares.state.machine import ShareCoordinatorMachine
lazy from broker.shares.state.operations import Operation, Outcome
lazy from ottla.core.clock import Clock

logger = logging.getLogger(__name__)
PRUNE_CHECK_INTERVAL_MS: Final = 1_000
"""How often the lengths of the logs are checked."""


class StateTopic(InternalTopic):
    """The topic __share_group_state.

    `replication_factor` applies if the settings have none.
    """

    __slots__ = ()

    def __init__(
        self,
        settings: ShareStateSettings,
        replication_factor: int,
        metadata: MetadataSource,
        controller: TopicCreator,
    ) -> None:
        if settings.topic_replication_factor > 0:
            replication_factor = settings.topic_replication_factor
        super().__init__(
            SHARE_STATE_TOPIC,
            settings.topic_num_partitions,
            replication_factor,
            metadata,
            controller,
            replication_setting="share.coordinator.state.topic.replication.factor",
            min_isr=settings.topic_min_isr,
            settings={
                "segment.bytes": str(settings.topic_segment_bytes),
                **settings.explicit_topic_settings,
            },
        )

    @property
    def metadata(self) -> TopicMetadata | None:
        """The topic's metadata, or None if it does not exist.

        A user's topic of this name does not count, because the coordinator must not prune it.
        """
        topic = self._metadata.state.topic_named(self.name)
        return topic if topic is not None and topic.internal and topic.partitions else None

    async def ensure(self) -> TopicMetadata:
        """Return the topic, and create it if it does not exist.

        Raises the errors of `InternalTopic.ensure`.
        """
        topic = self._metadata.state.topic_named(self.name)
        if topic is not None and not topic.internal:
            raise ProtocolError(
                ErrorCode.COORDINATOR_NOT_AVAILABLE,
                f"{self.name} was created as an ordinary topic before the upgrade: delete it",
            )
        return await super().ensure()


class ShareCoordinator:
    """Runs share state operations on the coordinator runtime.

    `replication_factor` applies if the settings have none.
    """

    def __init__(
        self,
        replicas: ReplicaManager,
        metadata: MetadataSource,
        controller: TopicCreator,
        settings: ShareStateSettings,
        clock: Clock,
        *,
        replication_factor: int = 3,
    ) -> None:
        self.settings = settings
        self._replicas = replicas
        self._metadata = metadata
        self._clock = clock
        self.topic = StateTopic(settings, replication_factor, metadata, controller)
        self.runtime: CoordinatorRuntime[ShareCoordinatorMachine] = CoordinatorRuntime(
            SHARE_STATE_TOPIC,
            self._make_machine,
            lambda index: replicas.partition(SHARE_STATE_TOPIC, index),
            clock,
            ShardLimits(settings.write_timeout_ms),
        )
        self._has_led = asyncio.Event()
        self._pruning: set[int] = set()
        replicas.add_leadership_listener(self._on_leadership)

    def partition_of(self, key: str) -> PartitionMetadata | None:
        """Return the partition of a key of FindCoordinator, or None if the topic does not exist.

        Raises INVALID_REQUEST if the key does not name a share partition.
        """
        share_key, topic = parse_key(key), self.topic.metadata
        if topic is None:
            return None
        return topic.partitions[state_partition(share_key, len(topic.partitions))]

    def exists(self, key: SharePartitionKey) -> bool:
        """Whether this broker's metadata has the partition of `key`."""
        return self._metadata.state.partition(key.topic_id, key.index) is not None

    def _exists_or_can_be_undeleted(self, key: SharePartitionKey) -> bool:
        """Whether the partition of `key` exists or can be undeleted."""
        return self.exists(key) or key.topic_id in self._metadata.state.deleted_partitions

    async def execute(self, index: int, operations: Sequence[Operation]) -> list[Outcome]:
        """Decide operations whose keys belong to partition `index`, with one append.

        Raises the errors of `CoordinatorRuntime.submit`.
        """
        topic = self.topic.metadata
        partition_metadata = (
            None if topic is None else self._metadata.state.partition(topic.topic_id, index)
        )
        # Accept writes only while this broker's metadata shows its own leader epoch. Every stored
        # key then refers to a topic that was created before the next leader's election. If the next
        # leader does not know such a topic, the topic was deleted, and it may safely drop the
        # state.
        if (
            partition_metadata is None
            or partition_metadata.leader_epoch != self.runtime.leader_epoch(index)
        ):
            raise ProtocolError(
                ErrorCode.NOT_COORDINATOR, f"the broker does not lead {SHARE_STATE_TOPIC}-{index}"
            )
        outcomes: list[Outcome] = await self.runtime.submit(
            index,
            lambda machine, ticket, turn: turn.respond(ticket, machine.execute(operations, turn)),
        )
        return outcomes

    async def serve(self, request: bytes) -> bytes:
        """Execute the encoded operations of another broker, and return the encoded outcomes."""
        index, operations, coordinator_epoch = wire.decode_request(request)
        # Reject a request that was sent to an earlier leader epoch. It may be delayed, and must not
        # be applied after newer requests that another coordinator has served.
        if coordinator_epoch not in (None, self.runtime.leader_epoch(index)):
            raise ProtocolError(
                ErrorCode.NOT_COORDINATOR,
                f"the broker does not lead {SHARE_STATE_TOPIC}-{index} in that leader epoch",
            )
        return wire.encode_response(await self.execute(index, operations))

    async def run(self) -> None:
        """Load and prune partitions until cancelled."""
        interval_ms = self.settings.prune_interval_ms
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(self.runtime.run())
            await self._has_led.wait()
            due_ms = self._clock.now_ms() + interval_ms
            while True:
                await asyncio.sleep(min(PRUNE_CHECK_INTERVAL_MS, interval_ms) / 1000)
                if is_due := self._clock.now_ms() >= due_ms:
                    due_ms = self._clock.now_ms() + interval_ms
                for index in self.runtime.indexes:
                    if index not in self._pruning and self._needs_pruning(index, is_due=is_due):
                        self._pruning.add(index)
                        tasks.create_task(self._prune(index, is_due=is_due))
                    if is_due:
                        await asyncio.sleep(0)  # yield, because the check has read all keys

    def _needs_pruning(self, index: int, *, is_due: bool) -> bool:
        """Return whether to prune partition `index`.

        If the interval has passed (`is_due`), any outdated record or unneeded state suffices.
        """
        machine = self.runtime.active_state_machine(index)
        try:
            partition = self._replicas.partition(SHARE_STATE_TOPIC, index)
            record_count = partition.log_end_offset - partition.log_start_offset
        except ProtocolError:
            return False
        if machine is None:
            return False
        outdated = record_count - len(machine.states)
        if is_due:
            return outdated > 0 or not all(map(self._exists_or_can_be_undeleted, machine.states))
        return outdated > max(self.settings.outdated_records_max, len(machine.states))

    async def _prune(self, index: int, *, is_due: bool) -> None:
        try:
            # Check again as a coordinator decision. The first check may have counted records that
            # were appended but not yet replayed.
            if await self.runtime.submit(
                index,
                lambda _, ticket, turn: turn.respond(
                    ticket, self._needs_pruning(index, is_due=is_due)
                ),
            ):
                await prune(self.runtime, index, self._replicas.partition(SHARE_STATE_TOPIC, index))
        except (ProtocolError, TimeoutError) as error:
            reason = str(error) or "it took too long"
            logger.warning("%s-%d is not pruned: %s", SHARE_STATE_TOPIC, index, reason)
            await asyncio.sleep(self.settings.write_timeout_ms / 1000)
        finally:
            self._pruning.discard(index)

    def _make_machine(self, _index: int) -> ShareCoordinatorMachine:
        return ShareCoordinatorMachine(
            self.settings.updates_per_snapshot, self._exists_or_can_be_undeleted
        )

    def _on_leadership(self, change: LeadershipChange) -> None:
        if change.topic == SHARE_STATE_TOPIC:
            leads = change.is_leader and self.topic.metadata is not None
            self.runtime.on_leadership(change.index, change.leader_epoch, leads)
            self._has_led.set()
