"""A simulated broker with everything that reads, rewrites or repairs its logs."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator
from typing import TYPE_CHECKING

from broker.coordinators.groups.group_coordinator import GroupCoordinator
from broker.coordinators.groups.settings import GroupSettings
from broker.coordinators.transactions.marker_writer import MarkerWriter
from broker.coordinators.transactions.settings import TransactionSettings
from broker.generated.repair_pb2 import Copy, Request
from storage.compaction.cleaner import clean
from storage.compaction.compactor import Compactor
from storage.compaction.job import CompactionJob, Outcome
from storage.manager.manager import LogManager
from storage.scrubbing.scrubber import Scrubber
from tests.simulation.archive.node import ArchiveNode
from tests.simulation.shares.node import ShareNode

if TYPE_CHECKING:
    from tests.simulation.ageing.world import AgeingWorld


class AgeingNode(ArchiveNode, ShareNode):
    """The services are connected as in broker/server/broker.py and broker/node/roles/broker.py."""

    world: AgeingWorld
    transaction_settings = TransactionSettings(
        topic_num_partitions=1, commit_timeout_ms=1_000, cleanup_interval_ms=2_000
    )

    def add_services(self, tasks: asyncio.TaskGroup) -> None:
        super().add_services(tasks)
        self.groups = GroupCoordinator(
            self.replicas,
            self.cache,
            self.client,
            GroupSettings(
                offsets_topic_num_partitions=1,
                offsets_retention_minutes=30 * 24 * 60,
                offsets_retention_check_interval_ms=2_000,
                commit_timeout_ms=1_000,
            ),
            self.process,
            self.world.random(),
            node_id=self.broker_id,
        )
        self._services.groups, self._services.transactions = self.groups, self.transactions
        self.markers = MarkerWriter(self.replicas, self.groups)
        tasks.create_task(self.groups.run())

    async def call_repair(self, broker_id: int, request: bytes, on_transit=None) -> bytes:
        """A source must never send damaged bytes."""
        world, asked = self.world, Request.FromString(request)
        response = await super().call_repair(broker_id, request)
        if asked.HasField("read") and (ledger := world.ledger.of(asked.topic_id, asked.partition)):
            copied = world.ledger.originals(ledger, Copy.FromString(response).batches, "a repair")
            world.counts["batches sent for a repair"] += len([*copied])
        return response

    def add_log_work(self, tasks: asyncio.TaskGroup, logs: LogManager) -> None:
        plan = self.world.ageing
        compactor = Compactor(
            logs,
            self.disk,
            self.process,
            run_job=self._compact,
            backoff_ms=plan.compaction_pause_ms,
            dedupe_buffer_bytes=plan.dedupe_buffer_bytes,
            limits=self.replicas.compaction_limits,
        )
        self.scrubber = Scrubber(
            logs,
            self.process,
            interval_ms=plan.scrub_interval_ms,
            bytes_per_second=1 << 24,
            cpu=None,
        )
        tasks.create_task(compactor.run())
        tasks.create_task(self.scrubber.run(self.replicas.opened))

    async def _compact(self, job: CompactionJob) -> AsyncGenerator[Outcome]:
        """In place of the child process. Each segment takes as long as a job of the disk."""
        self.world.counts["compactions"] += 1
        outcomes = clean(self.disk, CompactionJob.decode(job.encode()))
        while (outcome := await asyncio.to_thread(next, outcomes, None)) is not None:
            yield outcome
