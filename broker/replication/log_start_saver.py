"""Saves log start offsets in batches, off the event loop."""

from __future__ import annotations

import asyncio
from collections.abc import Callable

lazy from broker.replication.partition import Partition
lazy from storage.manager.manager import LogManager

RETRY_MS = 1_000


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
