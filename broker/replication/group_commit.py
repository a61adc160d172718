"""Syncs logs and saves log start offsets in batches, off the event loop.

A partition requests a sync when `flush.messages` records are unsynced. If it requests more syncs
while one is running, a single further sync serves them all. Producers wait for the sync only if
`flush.messages=1` (SAFETY rule 9).
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING

from ottla.core.clock import Clock
from ottla.core.errors import ProtocolError

if TYPE_CHECKING:
    from broker.replication.partition import Partition
    from storage.directories.directory import LogDirectory
    from storage.manager.manager import LogManager
    from storage.work_counts import WorkCounts

RETRY_MS = 1_000


class FsyncBatcher:
    """Runs the requested fsyncs, one at a time per log directory. Calls `flushed` after each."""

    def __init__(
        self,
        directories: Sequence[LogDirectory],
        flushed: Callable[[Partition], None],
        counts: WorkCounts,
        clock: Clock,
    ) -> None:
        self._on_flushed = flushed
        self._counts = counts
        self._clock = clock
        self._dirty: dict[LogDirectory, dict[Partition, None]] = {
            directory: {} for directory in directories
        }
        self._woken = {directory: asyncio.Event() for directory in directories}

    def request(self, partition: Partition) -> None:
        if partition.log is not None:
            self._dirty[partition.log.directory][partition] = None
            self._woken[partition.log.directory].set()

    async def run(self) -> None:
        """Sync logs until cancelled. A failed fsync is never retried (SAFETY rule 18)."""
        async with asyncio.TaskGroup() as group:
            for directory in self._dirty:
                group.create_task(self._run(directory))

    async def _run(self, directory: LogDirectory) -> None:
        while True:
            await self._woken[directory].wait()
            self._woken[directory].clear()
            partitions, self._dirty[directory] = self._dirty[directory], {}
            for partition in partitions:
                if partition.durable:
                    directory.writer.syncs.begin(self._clock)
                await self._flush(partition)
                directory.writer.syncs.end()

    async def _flush(self, partition: Partition) -> None:
        log = partition.log
        if log is None:
            return
        try:
            if partition.flush_due:  # the previous sync may have covered everything
                began_ns = time.monotonic_ns()
                await asyncio.to_thread(log.flush)
                self._counts.note_flush(time.monotonic_ns() - began_ns)
        except ProtocolError as error:
            partition.note_failure(error)
            # The sync only lacked file descriptors or space, so a retry is safe.
            if log.health.usable:
                asyncio.get_running_loop().call_later(RETRY_MS / 1000, self.request, partition)
        else:
            self._on_flushed(partition)


class LogStartOffsetSaver:
    """Saves the log start offsets of many partitions together, then calls `saved` for each.

    DeleteRecords responds only once the new offset is on disk, so that a crash cannot bring the
    deleted records back. If the disk is full, saving is retried, and the request keeps waiting.
    """

    def __init__(self, logs: LogManager, saved: Callable[[Partition, int], None]) -> None:
        self._logs = logs
        self._on_saved = saved
        self._unsaved: dict[Partition, None] = {}
        self._woken = asyncio.Event()

    def request(self, partition: Partition) -> None:
        self._unsaved[partition] = None
        self._woken.set()

    async def run(self) -> None:
        while True:
            await self._woken.wait()
            self._woken.clear()
            log_starts = [
                (partition, log, log.log_start_offset)
                for partition in self._unsaved
                if (log := partition.log) is not None and log.health.usable
            ]
            self._unsaved.clear()
            if await self._logs.housekeeping.save_log_starts([log for _, log, _ in log_starts]):
                for partition, log, start in log_starts:
                    self._on_saved(partition, min(start, log.log_start_offset))
            else:
                for partition, _, _ in log_starts:
                    self.request(partition)
                await asyncio.sleep(RETRY_MS / 1000)
