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

`take_recovery_snapshot` runs in the event loop's thread. Flushes and the methods for a round run in
worker threads.

The *checkpoints* are the broker's database of each log's offsets and leader epochs, outside the
log's folder. The log's *manifest* is the file that lists its segments and its deliberate deletions.
"""

from __future__ import annotations

import os
import threading
import weakref
from collections.abc import Callable
from functools import partial
from typing import NamedTuple

from storage import names
from storage.directories.journal import JournalAppend
from storage.directories.journal_format import SegmentIdentity
from storage.errors import DISK_FULL_ERRNOS, OUT_OF_DESCRIPTORS_ERRNOS, IndexesNotSaved
from storage.log.offsets import LogOffsets
from storage.log.snapshots import LogSnapshots
from storage.log.state import SharedLogState
from storage.segments.entries import ManifestSegmentEntry
from storage.segments.segment import Segment
from storage.segments.write_queue import QueuedFile
from storage.vfs import OpenMode, VfsFile


class UnsyncedFiles(NamedTuple):
    """The batches of a log below `end_offset` are durable once `files` and `folders` are synced."""

    files: list[VfsFile]
    folders: list[str]
    end_offset: int
    truncations: int
    """The log's count of truncations before `end_offset` was read."""
    folder_change: object
    """The last change of the log's folder that the sync covers."""
    is_flush: bool
    """Whether nothing else is unsaved, so that the sync raises the recovery point too."""


class LogFlusher:
    """Flushes one log, and tracks which of its files and directory entries need a sync."""

    def __init__(self, log: SharedLogState, offsets: LogOffsets, snapshots: LogSnapshots) -> None:
        self._log: SharedLogState = weakref.proxy(log)
        self._offsets: LogOffsets = weakref.proxy(offsets)
        self._snapshots = snapshots
        self._vfs = log.vfs
        self._folder = log.folder
        self._metadata_path = os.path.join(log.folder, names.PARTITION_METADATA)
        self._recorder = log.recorder
        self.flushed_ms = log.clock.now_ms()
        self.names_dirty = True  # the folder's entries have changed since the last sync
        self._is_metadata_file_dirty = (
            True  # partition.metadata or the folder's own name is not synced
        )
        self._flush_lock = threading.Lock()  # one flush at a time
        # Another folder whose entries must be synced before anything in this log counts as durable.
        self.extra_folder_to_sync: str | None = None
        # A token for the last change of the files other than an append, and for the last one that
        # is synced. Unlike `names_dirty`, the second one changes only after the sync.
        self._folder_change, self._synced_folder_change = object(), object()
        self._is_folder_synced_at_start = False
        self._journal_identity: tuple[object, bytes] = (None, b"")
        """The encoded identity of the active segment, and the change of the folder before it."""
        self._folder_name = os.path.basename(log.folder)

    @property
    def has_unsynced_sealed_segments(self) -> bool:
        """Whether `Log.flush_sealed_segments` has anything to sync."""
        if self.names_dirty or self._recorder.is_dirty:
            return True
        return any(segment.dirty for segment in self._log.segment_list.rolled())

    def note_folder_changed(self) -> None:
        """Note a change of the files other than an append. Any thread may call this."""
        self.names_dirty, self._is_folder_synced_at_start = True, False
        self._folder_change = object()

    def note_folder_synced(self) -> None:
        """Note that an earlier process has synced all that is in the log's folder."""
        self._is_folder_synced_at_start = True

    # Rounds of syncs (sync_round.py)

    def journal_append(self, truncations: int) -> JournalAppend | None:
        """Return the unsynced batches for the journal, if they are few and all else is synced.

        The caller holds the journal's lock, and has read `truncations` from the log just before.
        """
        log = self._log
        active = log.segment_list.active
        file = active.files.log
        if not isinstance(file, QueuedFile) or (tail := file.unsynced_tail()) is None:
            return None
        position, data, end_offset = tail
        # Check after reading the batches, so that each change before them is noticed.
        if (
            not (log.health.usable and self._offsets.is_untruncated_since(truncations))
            or (change := self._folder_change) is not self._synced_folder_change
            or self._offsets.synced_end_offset < active.base_offset
            or self._recorder.has_uncommitted_edits
            or self.extra_folder_to_sync is not None
            or active.damage
        ):
            return None
        if self._journal_identity[0] is not change:
            if (first_batch := active.first_batch) is None or not position:
                return None
            identity = SegmentIdentity(self._folder_name, log.key.topic_id, *first_batch)
            self._journal_identity = change, identity.encode()
        # The writer's thread may be ahead of the event loop (offsets.py).
        end_offset = min(end_offset, log.log_end_offset)
        return JournalAppend(
            self._folder_name, self._journal_identity[1], file, position, data, end_offset
        )

    def unsynced_files(self) -> UnsyncedFiles | None:
        """Return what has to be synced for the written batches. Returns None if that takes a flush.

        Indexes and a first manifest can wait for the next flush, since recovery needs neither. A
        roll cannot: only the manifest would show that somebody has removed the new segment.
        """
        log = self._log
        truncations = log.truncations
        # Read the end first, so that the checks below notice each roll and new file before it.
        end_offset = min(self._offsets.written_end_offset, log.log_end_offset)
        if log.writes.has_slow_steps or self._recorder.has_uncommitted_edits:
            return None
        change, active = self._folder_change, log.segment_list.active
        synced_offset = self._offsets.synced_end_offset
        if synced_offset <= active.base_offset < end_offset and len(log.segments) > 1:
            return None
        segments, folders = [active], []
        if change is not self._synced_folder_change or synced_offset < active.base_offset:
            # A segment that ends at the synced end may have been truncated.
            segments = [segment for segment in log.segments if segment.next_offset >= synced_offset]
            folders = [] if self._is_folder_synced_at_start else [self._folder]
        files = [segment.files.log for segment in segments if segment.files.log is not None]
        if len(files) < len(segments) or self.extra_folder_to_sync is not None:
            return None
        if self._is_metadata_file_dirty and change is not self._synced_folder_change:
            folders.append(os.path.dirname(self._folder))
            if not self._is_folder_synced_at_start:
                try:
                    files.append(self._vfs.open(self._metadata_path, OpenMode.WRITE))
                except OSError:
                    return None
        is_flush = not (
            self.names_dirty
            or self._recorder.is_dirty
            or log.recovery_point < active.base_offset
            or active.transactions.unsaved
            or self._flush_lock.locked()  # last: a flush resets the others before it has synced
        )
        return UnsyncedFiles(files, folders, end_offset, truncations, change, is_flush)

    def note_synced(self, synced: UnsyncedFiles) -> None:
        """Raise the log's offsets after the result of `unsynced_files` was synced."""
        self._synced_folder_change = synced.folder_change
        end_offset, truncations = synced.end_offset, synced.truncations
        if synced.is_flush:
            self._offsets.raise_recovery_point(end_offset, index_point=0, truncations=truncations)
            self.flushed_ms = self._log.clock.now_ms()
        else:
            self._offsets.raise_synced_end_offset(end_offset, truncations=truncations)

    # Flushes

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
            folder_change = self._folder_change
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
            if everything:
                self._synced_folder_change = folder_change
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
            if self._vfs.exists(self._metadata_path):
                self._vfs.open(self._metadata_path, OpenMode.WRITE).fsync()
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
