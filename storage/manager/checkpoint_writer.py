"""Collects the checkpoints of open logs, and writes them in a dedicated thread.

To *note* a checkpoint is to buffer it in memory, and a *commit* writes all buffered checkpoints
(checkpoints/cache.py). A *watched* log is one that housekeeping visits in each of its rounds
(agenda.py).
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

from storage.checkpoints.cache import Checkpoints
from storage.log.log import Log
from storage.manager.open_logs import OpenLogs

_log = logging.getLogger(__name__)


class CheckpointWriter:
    """Owns the thread that writes the checkpoints.

    `note` collects changes, and a commit writes all changes that were noted before it.
    """

    def __init__(self, logs: OpenLogs, checkpoints: Checkpoints) -> None:
        self._logs = logs
        self._checkpoints = checkpoints
        self._executor = ThreadPoolExecutor(1, "checkpoints")
        self._committing: asyncio.Future[bool] | None = None
        self._last_error = ""  # the error of the last failed commit, so that it is logged once

    def note(self, log: Log) -> None:
        """Note the checkpoint of a log, and stop watching the log if it has no work left."""
        if self._logs.is_open(log):  # the checkpoint of a deleted log must not come back
            # Reads normally drop the finished transactions from the producer state. Without this
            # call, they would pile up on a replica that nobody reads.
            log.producers.forget_decided_transactions(self._logs.high_watermark(log))
            log.checkpointer.note()
        if not _has_pending_sync_or_removal(log):
            self._logs.agendas[log.directory].watched.pop(log, None)

    def buffer_all_log_checkpoints(self) -> None:
        """Note the checkpoints of all logs. `commit` writes them."""
        for log in self._logs.all():
            log.checkpointer.note()
        self._logs.checkpoint_high_watermarks()

    def commit(self) -> bool:
        """Write the checkpoints. Returns False if the disk refuses them. Blocks."""
        try:
            self._checkpoints.commit()
        except OSError as error:
            if str(error) != self._last_error:  # a retry follows every few seconds
                self._last_error = str(error)
                _log.error("the checkpoints were not written: %s", error)
            return False
        self._last_error = ""
        return True

    def commit_in_thread(self) -> asyncio.Future[bool]:
        return self.run(self.commit)

    def commit_soon(self) -> None:
        """Start a commit, unless the previous call's commit still runs.

        The caller does not wait for the commit, because the checkpoints may be on another disk, and
        that disk may hang.
        """
        if not self._committing or self._committing.done():
            self._committing = self.commit_in_thread()

    def run[T](self, work: Callable[[], T]) -> asyncio.Future[T]:
        """Call `work` in the thread, in order with the commits."""
        return asyncio.get_running_loop().run_in_executor(self._executor, work)

    def stop(self) -> None:
        """Wait for the work that is under way. Blocks. `commit` still works afterwards."""
        self._executor.shutdown(wait=True)


def _has_pending_sync_or_removal(log: Log) -> bool:
    """Whether a later round has to sync or remove something, even if the log does not change."""
    return (
        log.checkpointer.has_files_awaiting_unlink
        or (log.config.has_flush_limit and log.log_end_offset > log.recovery_point)
        or needs_sealed_flush(log)
    )


def needs_sealed_flush(log: Log) -> bool:
    # The folder of a new log is synced after its first record. Before that, a power cut can lose
    # nothing, and the three syncs cost more than all the rest of opening the log.
    return log.log_end_offset > 0 and log.durability.has_unsynced_sealed_segments
