"""A run in which a share group consumes the topic, on the same cluster and under the same
faults."""

from __future__ import annotations

import asyncio
import itertools
from contextlib import ExitStack, suppress
from typing import Any
from unittest import mock

from broker.coordinators.runtime import runtime, shard
from broker.replication.leader.record_deletion import delete_before
from broker.replication.partition import Partition
from broker.shares.delivery import loaded, partition
from broker.shares.state import client, pruning, wire
from broker.shares.state.interfaces import SharePartitionKey, state_partition
from broker.shares.state.operations import Operation, OperationKind
from controller.metadata.state import GROUP, SHARE_STATE_TOPIC
from ottla.core.configs import group_configs
from ottla.core.configs.config_changes import ConfigChange, ConfigOperation
from ottla.core.errors import ProtocolError
from tests.simulation.ledger import Violation
from tests.simulation.report import EventLog, Report
from tests.simulation.settings import Settings
from tests.simulation.shares.node import Calls, ShareNode
from tests.simulation.shares.oracle import ObservedPartition, ShareOracle
from tests.simulation.shares.settings import DEAD_LETTER_TOPIC, GROUP_ID, TOPIC
from tests.simulation.shares.workers import Worker
from tests.simulation.world import World

_RETRY_MS_MAX = 2_000
"""Replaces the product's limit, so that writes of the state also fail for good in a short run."""


class ShareWorld(World):
    """A World with a share group.

    The world acts as the group coordinator: it initializes the state, and resets or deletes it
    while the group has no members.
    """

    def __init__(self, seed: int, settings: Settings, log: EventLog | None = None) -> None:
        super().__init__(seed, settings, log)
        assert settings.share_group is not None
        self.group = settings.share_group
        self.shares = ShareOracle(self.ledger, self.group, self.counts)
        self.topic_id = b""
        self.barrier = 0
        """Calls between brokers are lost if this number changes on their way. It changes around a
        deletion of the state, which also deletes the epochs that would fence such calls."""
        self._knew_deleted: set[tuple[SharePartitionKey, int]] = set()  # with a leader epoch
        self._workers: list[Worker] = []
        self._numbers = itertools.count()

    def new_broker(self, *arguments: Any) -> ShareNode:
        node = ShareNode(*arguments)
        node.world = self
        return node

    def run(self) -> Report:
        observed = type("WatchedPartition", (ObservedPartition,), {"oracle": self.shares})
        with ExitStack() as undo:
            undo.enter_context(mock.patch.object(loaded, "SharePartition", observed))
            undo.enter_context(mock.patch.object(pruning, "delete_before", self._prune))
            undo.enter_context(mock.patch.object(client, "RETRY_MS_MAX", _RETRY_MS_MAX))
            for module in (client, partition, runtime, shard):
                undo.enter_context(mock.patch.object(module.logger, "error", self._bug_logged))
            return super().run()

    def _prune(self, replica: Partition, offset: int) -> asyncio.Future[None]:
        if (log := self.ledger.of(replica.topic_id, replica.index)) is not None:
            log.deleted_to = max(log.deleted_to, offset)
        self.counts["share state: prunings"] += 1
        return delete_before(replica, offset)

    # ---- the story

    async def before_trouble(self) -> None:
        self.topic_id = self.oracle.state.topic_ids[TOPIC]
        node = self.brokers[1]
        assert isinstance(node, ShareNode)
        values = {group_configs.SHARE_AUTO_OFFSET_RESET: self.group.auto_offset_reset}
        if self.group.has_dead_letters:
            values[group_configs.DEAD_LETTER_TOPIC_NAME] = DEAD_LETTER_TOPIC
            values[group_configs.DEAD_LETTER_COPY_RECORD_ENABLE] = "true"
        else:
            values[group_configs.DEAD_LETTER_TOPIC_NAME] = ""
        changes = [
            ConfigChange(key=key, operation=ConfigOperation.SET, value=value)
            for key, value in values.items()
        ]
        await node.process.spawn(
            node.client.configs.alter(GROUP, GROUP_ID, changes, timeout_ms=5_000)
        )
        await node.process.spawn(node.coordinator.topic.ensure())
        self.admin.process.spawn(self._coordinate()).add_done_callback(_raise_failure)

    async def after_recovery(self) -> None:
        deadline = self.loop.now + self.settings.recovery_s
        while (waiting := self._unfinished()) or not self._workers:
            if self.loop.now > deadline:
                raise Violation(f"the share group does not finish: {'; '.join(waiting)}")
            await asyncio.sleep(0.05)
        self._stop_workers()
        await self.wait_healthy()

    def _unfinished(self) -> list[str]:
        return [
            f"{history.log.name} is at {history.start_offset} of {history.log.committed_end}"
            for history in self.shares.current.values()
            if history.start_offset != history.log.committed_end
        ]

    # ---- the group

    def leader_reads(self, key: SharePartitionKey, leader_epoch: int) -> None:
        """A leader's writes to a deleted state do not arrive after its read of the new one."""
        if (key, leader_epoch) in self._knew_deleted:
            self._knew_deleted.remove((key, leader_epoch))
            self.barrier += 1

    def replace_worker(self, worker: Worker) -> None:
        worker.process.kill()
        self._workers.remove(worker)
        self._start_worker()

    def _start_worker(self) -> None:
        worker = Worker(self, self.new_client(f"w{next(self._numbers)}"))
        self._workers.append(worker)
        worker.process.spawn(worker.run()).add_done_callback(
            _raise_failure, context=worker.process.context
        )

    def _stop_workers(self) -> None:
        while self._workers:
            self._workers.pop().process.kill()

    async def _coordinate(self) -> None:
        chance = self.random()
        keys = [
            SharePartitionKey(GROUP_ID, self.topic_id, index)
            for index in range(self.settings.partitions)
        ]
        for key in keys:
            await self._execute(Operation(OperationKind.INITIALIZE, key))
        while True:
            for _ in range(self.group.workers):
                self._start_worker()
            if self.group.reset_pause_s is None:
                return
            await asyncio.sleep(chance.expovariate(1 / self.group.reset_pause_s))
            if not self.troubled:
                return
            self._stop_workers()
            key = chance.choice(keys)
            if chance.random() < 0.3:
                self.faults["share offsets deleted"] += 1
                self.barrier += 1
                await self._execute(Operation(OperationKind.DELETE, key))
                self.barrier += 1
                latest = self.ledger.partitions[key.topic_id, key.index].leader_epoch
                self._knew_deleted |= {(key, leader_epoch) for leader_epoch in range(latest + 1)}
                await self._execute(Operation(OperationKind.INITIALIZE, key))
            else:
                self.faults["share offsets reset"] += 1
                history = self.shares.current[key.index]
                offset = max(0, history.log.committed_end - chance.randrange(40))
                await self._execute(
                    Operation(
                        OperationKind.INITIALIZE, key, history.state_epoch + 1, start_offset=offset
                    )
                )

    async def _execute(self, operation: Operation) -> None:
        """Retry until the share coordinator reports success."""
        index = state_partition(operation.key, self.settings.partitions)
        request = wire.encode_request(index, [operation])
        while True:
            topic = self.oracle.state.topic_named(SHARE_STATE_TOPIC)
            if topic is not None and (leader_id := topic.partitions[index].leader_id) is not None:
                with suppress(ProtocolError):
                    response = await Calls(self, "share state").call(leader_id, request)
                    if wire.decode_response(response, 1) == [None]:
                        return
            await self.admin.pause()


def _raise_failure(task: asyncio.Task[None]) -> None:
    if not task.cancelled():
        task.result()
