"""Decides what a broker does if the folder of a log is missing.

    the log                                      the broker (SAFETY.md, rule 62)
    was removed on purpose, and returns          forgets the old log, and creates a new one
    had no records                               creates a new one
    had only an unsynced folder at a power cut   creates a new one
    had records                                  creates none until the loss is accepted

After an accepted loss, the new log has a *resume offset*, which lies above all lost records.
Consumer groups may have committed any lower offset, and would skip new records that reused such an
offset. The leader therefore assigns new offsets from the resume offset on.

Whether a log had records is known from its checkpoints, and from the directory's file `used-logs`
(directories/used_logs.py).
"""

from __future__ import annotations

from ottla.core.identifiers import Uuid
from storage.checkpoints.cache import OFFSETS_SINCE_CHECKPOINT_MAX, Checkpoints, LogKey
from storage.directories.directories import Directories
from storage.directories.directory import LogDirectory
from storage.errors import LogDamaged


class LostLogDetector:
    """Detects lost logs, and drops what is recorded about them.

    Its methods run in the threads that open logs.
    """

    def __init__(self, directories: Directories, checkpoints: Checkpoints) -> None:
        self._directories = directories
        self._checkpoints = checkpoints

    def directory_with_synced_records(self, topic_id: Uuid, partition: int) -> LogDirectory | None:
        """Return the online directory in which the log had synced records, if there is one."""
        for directory, key in self._keys(topic_id, partition):
            checkpoint = self._checkpoints.log(key)
            if not directory.offline and checkpoint is not None and checkpoint.recovery_point:
                return directory
        return None

    def directory_with_lost_records(self, topic_id: Uuid, partition: int) -> LogDirectory | None:
        """Return the online directory that should have a folder with records, if there is one."""
        for directory, key in self._keys(topic_id, partition):
            if not directory.offline and self._had_records(directory, key):
                return directory
        return None

    def refusal(self, directory: LogDirectory, name: str, key: LogKey) -> LogDamaged:
        """Return the error for the lost log `name`, and record the loss for later starts."""
        # Flag the entry as synced. Otherwise a start after a power cut would drop it, and create an
        # empty log.
        if directory.used_logs is not None:
            directory.used_logs.note_synced((key.topic_id, key.partition))
        # Record that the log's end is not known exactly. After a clean stop, a later start would
        # otherwise trust the checkpoints.
        if not directory.can_detect_lost_log_tails:
            self._checkpoints.note_unclean(key, True)
        return LogDamaged(
            f"the folder {name} is missing from {directory.path}, although the log had records "
            f"below offset {self._end_offset_lower_bound(directory, key)}. Nothing was changed"
        )

    def forget(self, topic_id: Uuid, partition: int, *, accepts_loss: bool = False) -> None:
        """Forget a log in all directories. With `accepts_loss`, its successor gets a resume offset.

        Only an accepted loss is committed at once. Blocks. Raises OSError if the disk refuses that
        commit, and the log then still counts as lost (SAFETY.md, rule 66).
        """
        keys = self._keys(topic_id, partition)
        for directory, key in keys:
            resume_offset = self._end_offset_upper_bound(directory, key) if accepts_loss else 0
            self._checkpoints.forget(key)
            if resume_offset and self._directories.tracks_used_logs:
                self._checkpoints.note_resume_offset(key, resume_offset)
        if accepts_loss:
            # Commit the resume offset before the `used-logs` entries are removed: they may be the
            # only other trace of the lost records.
            self._checkpoints.commit()
        for directory, _ in keys:
            directory.remove_from_used_logs((topic_id, partition), is_durable=True)

    def commit_pending_removal(self, topic_id: Uuid, partition: int) -> None:
        """Commit the removal of a forgotten log's checkpoints, if it is still pending. Blocks.

        Call this before a new log is created. After a crash, recovery would otherwise compare the
        new log with the old checkpoints.
        """
        keys = self._keys(topic_id, partition)
        if any(self._checkpoints.has_uncommitted_removal(key) for _, key in keys):
            self._checkpoints.try_commit()

    def resume_offset(self, topic_id: Uuid, partition: int) -> int:
        """Return the lowest offset that a new record may get. It is 0 unless a log was lost."""
        keys = self._keys(topic_id, partition)
        return max(self._checkpoints.resume_offset(key) for _, key in keys)

    def _keys(self, topic_id: Uuid, partition: int) -> list[tuple[LogDirectory, LogKey]]:
        """Return each directory with the key under which its checkpoints would store this log."""
        return [
            (directory, LogKey(directory.directory_id, topic_id, partition))
            for directory in self._directories.all
        ]

    def _had_records(self, directory: LogDirectory, key: LogKey) -> bool:
        """Whether the log had records above its start offset in this directory."""
        checkpoint = self._checkpoints.log(key)
        # A high watermark also covers unsynced records, which a power cut may remove with their
        # folder. Use it only if the log has a manifest, which implies that the folder was synced.
        has_synced_folder = self._checkpoints.manifest(key) is not None
        end_offset = self._end_offset_lower_bound(
            directory, key, with_high_watermark=has_synced_folder
        )
        return end_offset > (checkpoint.log_start_offset if checkpoint else 0)

    def _end_offset_lower_bound(
        self, directory: LogDirectory, key: LogKey, *, with_high_watermark: bool = True
    ) -> int:
        """Return an offset that the log's end has certainly reached."""
        checkpoint, used_logs = self._checkpoints.log(key), directory.used_logs
        first_offset = (
            None if used_logs is None else used_logs.first_offset((key.topic_id, key.partition))
        )
        return max(
            checkpoint.recovery_point if checkpoint else 0,
            (self._checkpoints.high_watermark(key) or 0) if with_high_watermark else 0,
            0 if first_offset is None else first_offset + 1,
        )

    def _end_offset_upper_bound(self, directory: LogDirectory, key: LogKey) -> int:
        """Return an upper bound for the end offset of the lost log, or 0 if nothing is known."""
        end_offset = self._end_offset_lower_bound(directory, key)
        is_exact = directory.can_detect_lost_log_tails and not (
            self._checkpoints.is_unclean(key)
            or directory.has_loss_verdict((key.topic_id, key.partition))
        )
        if end_offset and not is_exact:
            end_offset += OFFSETS_SINCE_CHECKPOINT_MAX
        return max(end_offset, self._checkpoints.resume_offset(key))
