"""Tracks which part of a log is durable, and what the checkpoints may state about it.

- The *recovery point*: everything below it is synced. A flush raises it. A truncation below it
  first lowers it, and does so durably if the checkpoints may hold a higher one.
- The *index point*: segments that end at or below it have their indexes saved and synced. It lags
  behind the recovery point, and may lie within a segment: the entries below it are then saved.

A flush lists the synced segments in the manifest before it raises a point.

`flush` runs in a worker thread, and all other methods run in the event loop's thread.
"""

from __future__ import annotations

import os
import threading
from functools import partial
from typing import Protocol

from storage import names
from storage.checkpoints.cache import Checkpoints, LogCheckpoint, LogKey
from storage.errors import DISK_FULL, NO_DESCRIPTOR, IndexesNotSaved
from storage.manifest.recorder import Recorder
from storage.segments.entries import SegmentEntry
from storage.segments.segment import Segment
from storage.vfs import OpenMode, Vfs


class Flushable(Protocol):
    """The part of a log that a flush needs."""

    recovery_point: int

    @property
    def log_end_offset(self) -> int: ...
    @property
    def segments(self) -> list[Segment]: ...
    def write_queued(self) -> None: ...


class Durability:
    """The durable points of one log. The recovery point is a field of the log itself."""

    def __init__(
        self,
        vfs: Vfs,
        folder: str,
        key: LogKey,
        checkpoints: Checkpoints,
        recorder: Recorder,
        index_point: int,
    ) -> None:
        self.index_point = index_point
        self.names_dirty = True  # the folder's entries have changed since the last sync
        # What the checkpoints hold, or will hold after the next commit.
        self.noted = checkpoints.log(key)
        self._identity_dirty = True  # partition.metadata or the folder's own name is not synced
        self._vfs = vfs
        self._folder = folder
        self._key = key
        self._checkpoints = checkpoints
        self._recorder = recorder
        self._flush_lock = threading.Lock()  # one flush at a time
        self._point_lock = threading.Lock()  # guards the points and the number of truncations
        self._truncations = 0
        self._is_truncating = False
        # Another folder whose entries must be synced before anything in this log counts as durable.
        self.sync_also: str | None = None

    @property
    def truncations(self) -> int:
        """How often the points were lowered."""
        return self._truncations

    def flush(self, log: Flushable, *, everything: bool, closing: bool = False) -> None:
        """Sync the whole log, or all but its active segment, and raise the points. Blocks.

        Raises OSError if a sync fails. It is then unknown what is on disk, and the caller must not
        retry the flush (SAFETY.md, rule 18).
        """
        with self._flush_lock:
            truncations = self._truncations
            # Read the log end first: a later append may go to a segment that the list does not
            # have.
            log_end_offset = log.log_end_offset
            segments = log.segments
            log.write_queued()
            start = segments[-1].base_offset  # of the active one
            for segment in segments if everything else segments[:-1]:
                growing = segment is segments[-1]  # only this one still has to save its indexes
                if (segment.dirty or (closing and growing)) and segment.flush(closing=closing):
                    self.names_dirty = True
            if self.names_dirty or closing or self._recorder.is_dirty:
                tail = segments[-1].entry if closing else self._recorder.tail_entry(start)
                self._sync_and_record(segments, tail, truncations)
            else:
                self._sync_names()
            with self._point_lock:
                if self._is_untruncated(truncations):
                    target = log_end_offset if everything else start
                    log.recovery_point = max(log.recovery_point, target)
                    self.index_point = max(self.index_point, target if closing else start)

    def save_indexes(
        self, log: Flushable, segment: Segment, entry: SegmentEntry, truncations: int
    ) -> None:
        """Raise the index point to the end of `entry` in a growing segment, after a flush. Blocks.

        `truncations` is that number at the time when the log ended there.
        """
        end_offset = entry.end_offset
        with self._flush_lock:
            if segment.save_indexes():
                self.names_dirty = True
            segments = log.segments
            log.write_queued()
            if segment is segments[-1] and not any(one.dirty for one in segments[:-1]):
                self._sync_and_record(segments, entry, truncations)
            else:
                self._sync_names()
            with self._point_lock:
                if truncations == self._truncations and end_offset <= log.recovery_point:
                    self.index_point = max(self.index_point, end_offset)

    def _is_untruncated(self, truncations: int) -> bool:
        return truncations == self._truncations and not self._is_truncating

    def _sync_and_record(
        self, segments: list[Segment], tail: SegmentEntry, truncations: int
    ) -> None:
        """`tail` is the synced part of the last segment. The others are synced whole."""
        has_file = segments[-1].files.is_created  # before the sync, which then covers its name
        self.names_dirty = True
        self._sync_names()
        if not segments[-1].next_offset and not self._recorder.has_manifest:
            return  # thousands of logs without records would slow down a stop
        is_current = partial(self._is_untruncated, truncations)
        try:
            self._recorder.note_synced(segments, tail if has_file else None, is_current)
        except OSError as error:
            if error.errno not in DISK_FULL | NO_DESCRIPTOR:
                raise
            raise IndexesNotSaved(error.errno, error.strerror, self._folder) from error

    def lower(self, log: Flushable, offset: int, *, is_truncating: bool = False) -> None:
        """Lower the points to `offset`. A flush that is under way does not raise them again.

        With `is_truncating`, no other flush raises them either, until the next call of `lower` ends
        the truncation. Such a flush would count records as synced that are about to be removed.
        """
        with self._point_lock:
            self._truncations += 1
            self._is_truncating = is_truncating
            log.recovery_point = min(log.recovery_point, offset)
            self.index_point = min(self.index_point, offset)

    def may_be_noted_above(self, offset: int) -> bool:
        """Whether the checkpoints may hold a recovery point or log start above `offset`."""
        noted = self.noted
        return noted is not None and max(noted.recovery_point, noted.log_start_offset) > offset

    def note(
        self, log: Flushable, log_start_offset: int, epochs: tuple[tuple[int, int], ...]
    ) -> bool:
        """Note the points in the checkpoints. Returns whether anything has changed."""
        checkpoint = LogCheckpoint(log.recovery_point, self.index_point, log_start_offset, epochs)
        if checkpoint == self.noted:
            return False
        self.noted = checkpoint
        self._checkpoints.note_log(self._key, checkpoint)
        return True

    def _sync_names(self) -> None:
        also = self.sync_also
        if also is not None:
            self._vfs.fsync_dir(also)
            self.sync_also = None
        if self._identity_dirty:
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
        self._identity_dirty = False
