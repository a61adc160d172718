"""Lets client requests and the broker's startup wait for logs that are still being opened."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Container

from broker.control.metadata_cache import MetadataCache
from broker.replication.health.missing_logs import MissingUndeletedLogs
from broker.replication.logs.replica_logs import PartitionKey, ReplicaLogs

OPEN_WAIT_MS_MAX = 1_000


class LogOpeningProgress:
    """Owns the events that report how far this broker is with opening its assigned logs.

    AssignedPartitions calls the `note_…` methods. `partitions` are the replicas that exist.
    """

    def __init__(
        self,
        node_id: int,
        metadata: MetadataCache,
        partitions: Container[PartitionKey],
        replica_logs: ReplicaLogs,
        missing_logs: MissingUndeletedLogs,
    ) -> None:
        self.opened = asyncio.Event()
        """Set once this broker is registered and has opened its logs, so that it can lead."""
        self._node_id = node_id
        self._metadata = metadata
        self._partitions = partitions
        self._replica_logs = replica_logs
        self._missing_logs = missing_logs
        self._is_settled = asyncio.Event()
        """Set while no metadata waits to be applied, and no log waits to be opened."""
        self._is_settled.set()
        self._has_progressed = asyncio.Event()
        """Wakes its waiters whenever a log has opened or metadata was applied."""

    def note_work_pending(self) -> None:
        self._is_settled.clear()

    def note_all_work_done(self, *, is_registered: bool) -> None:
        self._is_settled.set()
        if is_registered:
            self.opened.set()

    def note_progress(self) -> None:
        self._has_progressed.set()
        self._has_progressed.clear()

    def is_opening_to_lead(self, key: PartitionKey) -> bool:
        """Whether the metadata names this broker as leader, and the log has yet to open.

        Returns False for a log that will not open soon: one that must first be restored from the
        archive, has failed to open, or has lost its folder.
        """
        info = self._metadata.state.partition(*key)
        if info is None or info.leader_id != self._node_id:
            return False
        return not (
            key in self._partitions
            or key in self._replica_logs.unseeded
            or key in self._replica_logs.failed
            or key in self._missing_logs.missing
        )

    async def wait_while_opening_to_lead(self, key: PartitionKey) -> None:
        while self.is_opening_to_lead(key):
            await self._has_progressed.wait()

    async def wait_until_open(self) -> None:
        """Wait until all assigned logs are open, for OPEN_WAIT_MS_MAX at most."""
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(OPEN_WAIT_MS_MAX / 1000):
                await self._is_settled.wait()
