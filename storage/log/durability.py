"""Syncs a log, and raises the offsets that say which part of it is durable (offsets.py).

- The *synced end*: the batches below it survive a power cut. A round of syncs raises it
  (sync_round.py), and so does a flush.
- The *recovery point*: everything below it is synced. A flush raises it. A truncation below the
  recovery point first lowers the point. The lower value is written to the disk first if the
  checkpoints may contain a higher value.
- The *index point*: segments that end at or below it have their indexes saved and synced. The index
  point lags behind the recovery point. If it lies within a segment, that segment's index entries
  below it are saved.

A flush syncs the files, then the folder, then the manifest, and then raises the points.

`flush` and `lock_unsynced_appends` run in worker threads, and all other methods run in the event
loop's thread.

The *checkpoints* are the broker's database of each log's offsets and leader epochs, outside the
log's folder. The log's *manifest* is the file that lists its segments and its deliberate deletions.
"""

from __future__ import annotations

import os
import threading
import weakref
from collections.abc import Callable
from contextlib import ExitStack
from functools import partial
from typing import NamedTuple

from storage import names
from storage.errors import DISK_FULL_ERRNOS, OUT_OF_DESCRIPTORS_ERRNOS, IndexesNotSaved
from storage.log.offsets import LogOffsets
from storage.log.snapshots import LogSnapshots
from storage.log.state import SharedLogState
from storage.segments.entries import ManifestSegmentEntry
from storage.segments.segment import Segment
from storage.vfs import OpenMode, VfsFile


class UnsyncedAppends(NamedTuple):
    """The batches of a log below `end_offset` are durable once `file` is synced."""

    file: VfsFile
    end_offset: int
    truncations: int
    """The log's count of truncations before `end_offset` was read."""


class LogFlusher:
    """Flushes one log, and tracks which of its files and directory entries need a sync."""

    def __init__(self, log: SharedLogState, offsets: LogOffsets, snapshots: LogSnapshots) -> None:
        self._log: SharedLogState = weakref.proxy(log)
        self._offsets: LogOffsets = weakref.proxy(offsets)
        self._snapshots = snapshots
        self._vfs = log.vfs
        self._folder = log.folder
        self._recorder = log.recorder
        self.flushed_ms = log.clock.now_ms()
        self.names_dirty = True  # the folder's entries have changed since the last sync
        self._is_metadata_file_dirty = (
            True  # partition.metadata or the folder's own name is not synced
        )
        self._flush_lock = threading.Lock()  # one flush at a time
        # Another folder whose entries must be synced before anything in this log counts as durable.
        self.extra_folder_to_sync: str | None = None

    @property
    def has_unsynced_sealed_segments(self) -> bool:
        """Whether `Log.flush_sealed_segments` has anything to sync."""
        if self.names_dirty or self._recorder.is_dirty:
            return True
        return any(segment.dirty for segment in self._log.segment_list.rolled())

    def lock_unsynced_appends(self, locks: ExitStack) -> UnsyncedAppends | None:
        """Return the unsynced appends, and keep flushes out until `locks` is closed.

        Returns None if the log needs a flush: more than its active segment's file has changed, or a
        flush is under way. Two syncs of one file must not overlap, because the kernel reports a
        failed write to only one of them.
        """
        log, offsets = self._log, self._offsets
        if not log.health.usable or not self._flush_lock.acquire(blocking=False):
            return None
        locks.callback(self._flush_lock.release)
        truncations = log.truncations
        # Read the end first, so that the checks below notice each roll and new file before it.
        end_offset = min(offsets.written_end_offset, log.log_end_offset)
        active = log.segment_list.active
        if (
            self.names_dirty
            or self._recorder.is_dirty
            or self.extra_folder_to_sync is not None
            or offsets.synced_end_offset < active.base_offset
            or (file := active.files.log) is None
        ):
            return None
        return UnsyncedAppends(file, end_offset, truncations)

    def take_recovery_snapshot(self, producers: bytes | None = None) -> Callable[[], None]:
        """Snapshot the log, so that recovery can begin at the present log end (replay_limit.py).

        `producers` is the encoded producer state. Returns a function with the work that blocks.
        """
        log = self._log
        active, end_offset = log.segment_list.active, log.log_end_offset
        self._snapshots.take(producers)
        # Recovery has nothing to read again below this snapshot.
        log.replay.work = 0
        if log.index_point >= end_offset:
            return lambda: None
        active.add_max_timestamp_to_index()
        save = partial(self._save_indexes, active, active.entry, log.truncations)
        return partial(self.flush, everything=True, then=save)

    def flush(
        self, *, everything: bool, closing: bool = False, then: Callable[[], None] | None = None
    ) -> None:
        """Sync the log, and then call `then`. Without `everything`, the active segment is left out.
        With `closing`, the active segment's indexes are saved too.

        Blocks. Raises KAFKA_STORAGE_ERROR if the disk fails.
        """
        log = self._log
        log.health.check_usable()
        try:
            self._sync(everything=everything, closing=closing)
            if then is not None:
                then()
        except OSError as error:
            if isinstance(error, IndexesNotSaved) or error.errno in OUT_OF_DESCRIPTORS_ERRNOS:
                log.health.raise_disk_error(error)
            if isinstance(error, FileNotFoundError) and log.health.fault is not None:
                return  # the log was deleted meanwhile
            # Fail the directory even if the disk is only full: the kernel may have dropped pages
            # that it could not write.
            log.directory.fail(error)
            log.health.raise_disk_error(error)
        if everything:
            self.flushed_ms = log.clock.now_ms()
        log.note_changed()

    def _sync(self, *, everything: bool, closing: bool) -> None:
        """Sync the whole log, or all but its active segment, and raise the points. Blocks.

        Raises OSError if a sync fails. It is then unknown what is on disk, and the caller must not
        retry the flush (SAFETY.md, rule 18).
        """
        log = self._log
        with self._flush_lock:
            truncations = log.truncations
            # Read the log end before the list of segments. In the other order, the log end could
            # include an append to a new segment that this flush does not sync.
            log_end_offset = log.log_end_offset
            segments = log.segments
            log.write_queued()
            active_base_offset = segments[-1].base_offset  # of the active segment
            synced_offset = log_end_offset if everything else active_base_offset
            try:
                self._sync_segments(segments if everything else segments[:-1], closing=closing)
                if self.names_dirty or closing or self._recorder.is_dirty:
                    tail = (
                        segments[-1].entry
                        if closing
                        else self._recorder.active_segment_entry(active_base_offset)
                    )
                    self._sync_and_update_manifest(segments, tail, truncations)
                else:
                    self._sync_folders()
            except IndexesNotSaved:
                # Recovery needs only the batches and their files' names, so a full disk does not
                # keep them from counting. The next flush saves the rest.
                self._sync_folders()
                self.names_dirty = True
                self._offsets.raise_synced_end_offset(synced_offset, truncations=truncations)
                raise
            self._offsets.raise_recovery_point(
                synced_offset,
                index_point=synced_offset if closing else active_base_offset,
                truncations=truncations,
            )

    def _sync_segments(self, segments: list[Segment], *, closing: bool) -> None:
        """Sync the changed segments. Raises IndexesNotSaved only after all batches are synced."""
        unsaved: IndexesNotSaved | None = None
        for segment in segments:
            # Only the active segment can have unsaved indexes without being dirty.
            if segment.dirty or (closing and segment is segments[-1]):
                try:
                    if segment.flush(closing=closing):
                        self.names_dirty = True
                except IndexesNotSaved as error:
                    unsaved = error
        if unsaved is not None:
            raise unsaved

    def _save_indexes(
        self, segment: Segment, entry: ManifestSegmentEntry, truncations: int
    ) -> None:
        """Raise the index point to the end of `entry` in a growing segment, after a flush. Blocks.

        `truncations` is the number of truncations at the time when the log ended at
        `entry.end_offset`.
        """
        log, end_offset = self._log, entry.end_offset
        with self._flush_lock:
            if segment.save_indexes():
                self.names_dirty = True
            segments = log.segments
            log.write_queued()
            if segment is segments[-1] and not any(rolled.dirty for rolled in segments[:-1]):
                self._sync_and_update_manifest(segments, entry, truncations)
            else:
                self._sync_folders()
            self._offsets.advance_index_point(end_offset, truncations=truncations)

    def _sync_and_update_manifest(
        self, segments: list[Segment], tail: ManifestSegmentEntry, truncations: int
    ) -> None:
        """Sync the folder, and record the synced segments in the manifest.

        `tail` is the synced part of the last segment. The other segments are synced completely.
        """
        # Read before the folder's sync, so that the sync covers the file's name.
        has_file = segments[-1].files.is_created
        self.names_dirty = True
        self._sync_folders()
        if not segments[-1].next_offset and not self._recorder.has_manifest:
            return  # writing manifests for thousands of empty logs would slow down a stop
        is_current = partial(self._offsets.is_untruncated_since, truncations)
        try:
            self._recorder.note_synced(segments, tail if has_file else None, is_current)
        except OSError as error:
            if error.errno not in DISK_FULL_ERRNOS | OUT_OF_DESCRIPTORS_ERRNOS:
                raise
            raise IndexesNotSaved(error.errno, error.strerror, self._folder) from error

    def _sync_folders(self) -> None:
        """Sync the directory entries that have changed, and the file partition.metadata once."""
        other_folder = self.extra_folder_to_sync
        if other_folder is not None:
            self._vfs.fsync_dir(other_folder)
            self.extra_folder_to_sync = None
        if self._is_metadata_file_dirty:
            path = os.path.join(self._folder, names.PARTITION_METADATA)
            if self._vfs.exists(path):
                self._vfs.open(path, OpenMode.WRITE).fsync()
            self._vfs.fsync_dir(os.path.dirname(self._folder))
        if self.names_dirty:
            self.names_dirty = False  # before the sync: a segment created meanwhile sets it again
            try:
                self._vfs.fsync_dir(self._folder)
            except OSError:
                self.names_dirty = True
                raise
        self._is_metadata_file_dirty = False
        # `used_logs` is the directory's record of which logs have had records.
        if (used_logs := self._log.directory.used_logs) is not None:
            used_logs.note_synced((self._log.key.topic_id, self._log.key.partition))
