"""A simulated broker with two log directories, repair, compaction and scrubbing."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator, Callable, Iterator
from typing import TYPE_CHECKING, Any

from broker.api.handlers.calls.scrub import damaged_range_problems
from ottla.core.health.problems import Problem
from storage.compaction.cleaner import clean
from storage.compaction.compactor import Compactor
from storage.compaction.job import CompactionJob, Outcome
from storage.manager.manager import LogManager
from storage.scrubbing.scrubber import Scrubber
from tests.simulation.archive.node import ArchiveNode
from tests.simulation.broker_node import BrokerNode

if TYPE_CHECKING:
    from tests.simulation.files.world import FileWorld


class FileNode(BrokerNode):
    """The services are connected as in broker/node/roles/broker.py."""

    world: FileWorld
    # The scripts choose by timestamps what expires. A topic cannot have this setting at level 31.
    topic_defaults = (("ottla.retention.basis", "timestamp"),)
    retention_interval_ms = 500
    compacts_at_start = False

    def _open_logs(self) -> LogManager:
        """Open logs that use the formats of release 0.4.0 while the world has old files."""
        logs = super()._open_logs()

        def unless_old(enable: Callable[..., None]) -> Callable[..., None]:
            return lambda **options: None if self.world.has_old_files else enable(**options)

        for name in ("enable_manifests", "start_recording_used_logs"):
            setattr(logs, name, unless_old(getattr(logs, name)))
        return logs

    def add_log_work(self, tasks: asyncio.TaskGroup, logs: LogManager) -> None:
        self.compactor = Compactor(
            logs,
            self.disk,
            self.process,
            run_job=self._compact,
            backoff_ms=300,
            dedupe_buffer_bytes=1 << 12,
            limits=self.replicas.compaction_limits,
        )
        self.scrubber = Scrubber(
            logs, self.process, interval_ms=0, bytes_per_second=1 << 30, cpu=None
        )
        if self.compacts_at_start:
            tasks.create_task(self.compactor.run())
        tasks.create_task(self.scrubber.run(self.replicas.opened))

    async def _compact(self, job: CompactionJob) -> AsyncGenerator[Outcome]:
        outcomes = clean(self.disk, CompactionJob.decode(job.encode()))
        while (outcome := await asyncio.to_thread(next, outcomes, None)) is not None:
            yield outcome

    def problems(self) -> Iterator[Problem]:
        """What `ottla doctor` shows of this broker's logs."""
        yield from self.client.problems()
        yield from self.replicas.log_manager.problems()
        yield from self.replicas.problems()
        yield from damaged_range_problems(self.repair.ranges())
        yield from self.scrubber.problems(self.broker_id)

    async def serve(self, kind: str, request: Any) -> Any:
        if kind == "list offsets":  # also before the broker serves clients
            return await self._serve_kafka(kind, request)
        return await BrokerNode.serve(self, kind, request)


class TieredNode(FileNode, ArchiveNode):
    """The same with an archive."""
