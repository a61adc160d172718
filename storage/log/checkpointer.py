"""Saves a log's offsets and leader epochs in the checkpoints, and then unlinks its removed files.

The *checkpoints* are the broker's database of each log's offsets and leader epochs, outside the
log's folder. To *note* a value is to update the checkpoints in memory; a *commit* writes them to
the disk. The *recovery point* is the offset below which the log is synced to the disk.

The checkpoints must never claim that more is synced than the files contain. A higher recovery point
is therefore saved only after the flush, and a lower recovery point before the truncation.
"""

from __future__ import annotations

import weakref

from storage.checkpoints.cache import Checkpoints, LogCheckpoint
from storage.log.facts import ManifestUpdater
from storage.log.snapshots import LogSnapshots
from storage.log.state import SharedLogState


class Checkpointer:
    """Saves a log's state in the checkpoints.

    `commit` and `unlink_removed` run in worker threads.
    """

    def __init__(
        self,
        log: SharedLogState,
        checkpoints: Checkpoints,
        snapshots: LogSnapshots,
        facts: ManifestUpdater,
    ) -> None:
        self._log: SharedLogState = weakref.proxy(log)
        self._checkpoints = checkpoints
        self._snapshots = snapshots
        self._facts = facts
        self.noted = checkpoints.log(log.key)
        """This log's entry in the checkpoints, as it is on disk or will be after the next commit.
        """

    def note(self) -> None:
        """Note the recovery point, the log start offset and the leader epochs in
        the checkpoints."""
        log = self._log
        checkpoint = LogCheckpoint(
            log.recovery_point,
            log.index_point,
            log.log_start_offset,
            log.epochs.entries,
        )
        if checkpoint != self.noted:
            self.noted = checkpoint
            self._checkpoints.set_log_checkpoint(log.key, checkpoint)
            self._snapshots.stored.drop_old(log.recovery_point, log.segment_list.base_offsets)
        # The checkpoints also keep a summary of the log's manifest, the file that lists its
        # segments.
        cached = log.recorder.cached(log.log_start_offset, log.deleted_below, self._facts.trust)
        self._checkpoints.note_manifest(log.key, cached)

    def commit(self) -> None:
        """Commit the noted state of all logs to the checkpoints on disk. Blocks. Raises OSError."""
        self._checkpoints.commit()

    def may_hold_offset_above(self, offset: int) -> bool:
        """Whether the checkpoints may hold a recovery point or log start above `offset`."""
        noted = self.noted
        return noted is not None and max(noted.recovery_point, noted.log_start_offset) > offset

    @property
    def has_files_awaiting_unlink(self) -> bool:
        """Whether files wait for `unlink_removed`."""
        log = self._log
        return log.segment_list.has_files_awaiting_unlink or log.recorder.has_start_marker

    def unlink_removed(self, now_ms: int) -> None:
        """Unlink the removed files whose delay has passed. Blocks. Raises OSError if the disk
        fails.

        The new log start offset is first committed to the checkpoints, because a log without a
        manifest file depends on that value. If the disk is too full for the commit, the files are
        unlinked anyway, and the commit is tried again.
        """
        log = self._log
        unlinkable_count, noted = log.segment_list.count_files_due_for_unlink(now_ms), self.noted
        is_noted = noted is None or noted.log_start_offset >= log.segment_list.base_offsets[0]
        if is_noted and (unlinkable_count or log.recorder.has_start_marker):
            is_committed = self._checkpoints.try_commit()
            log.segment_list.unlink_removed(unlinkable_count)
            is_committed = is_committed or self._checkpoints.try_commit()
            start_offset = noted.log_start_offset if noted else 0
            log.recorder.on_log_start_checkpointed(start_offset, is_saved=is_committed)
