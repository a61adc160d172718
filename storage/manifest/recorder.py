"""Tracks the log manifest of an open log in memory, and writes its changes.

To *commit* a change is to write it to the manifest.

The event loop changes a log in memory first, and the log's write queue changes the files later. The
manifest must describe the files, and not the memory. So the manifest changes only in a step of that
queue, or in a flush:

    change                      order
    retention                   commit, then remove the segments
    truncation                  commit, then cut
    compaction                  commit as pending, rename, commit as done (segments/swap.py)
    repair with other batches   commit that the content is unknown, then write
    roll                        sync the segments and their names, then commit

Below `metadata.version` 29 a log has no manifest, and the same changes are written to small *marker
files* (store.py). The first commit at version 29 or above *imports* them: it writes the manifest,
and then removes the marker files.

All methods but `cached` and `close` block, may run in any thread, and raise OSError.

The *checkpoints* are the broker's database of each log's offsets and leader epochs, outside the
log's folder. They also keep a copy of the manifest.
"""

from __future__ import annotations

import contextlib
import os
import threading
from collections.abc import Callable
from dataclasses import replace

from storage.errors import DISK_FULL_ERRNOS
from storage.manifest.file import ManifestFile
from storage.manifest.manifest import Manifest, encode
from storage.manifest.marker_files import MarkerFiles
from storage.manifest.store import FileStore, ManifestEdit, ManifestStore
from storage.manifest.trust import LogTrust
from storage.segments.entries import ManifestSegmentEntry
from storage.vfs import Vfs
from storage.vfs.syncing import Phases, run_alone

__all__ = ["ManifestEdit", "ManifestRecorder"]


class ManifestRecorder:
    """Keeps the manifest of one log, and commits its changes.

    `markers` is None if the folder has a manifest. `may_import` returns whether the folder may get
    a manifest. `written` is the manifest as it is stored on the disk. If `manifest` differs from
    `written`, the next commit writes `manifest`.
    """

    def __init__(
        self,
        vfs: Vfs,
        folder: str,
        manifest: Manifest,
        *,
        written: Manifest | None,
        file: ManifestFile,
        markers: MarkerFiles | None,
        may_import: Callable[[], bool],
    ) -> None:
        self.manifest = manifest
        self._committed = written
        self._file = FileStore(vfs, folder, file)
        self._store: ManifestStore = markers or self._file
        self._may_import = may_import
        self._vfs = vfs
        self._parent = os.path.dirname(folder)
        self._is_closed = False
        self._checkpoint_copy: tuple[object, bytes] = (
            None,
            b"",
        )  # the arguments and the result of `cached`
        self._lock = threading.RLock()

    @property
    def has_manifest(self) -> bool:
        """Whether the log uses a manifest file, and not marker files."""
        return self._store is self._file

    @property
    def is_dirty(self) -> bool:
        """Whether `commit` has something to do."""
        return self.has_uncommitted_edits or self._should_import_marker_files

    @property
    def has_uncommitted_edits(self) -> bool:
        return self.manifest is not self._committed

    @property
    def is_log_start_durable(self) -> bool:
        """Whether the log start is durable.

        Without a manifest this is True, since the checkpoints save the log start.
        """
        committed = self._committed
        return not self.has_manifest or (
            committed is not None and committed.deleted_below >= self.manifest.deleted_below
        )

    @property
    def has_start_marker(self) -> bool:
        """Whether a marker file for a new log start waits until the checkpoints have saved that
        start.
        """
        return self._store.has_pending_start_marker

    @property
    def _should_import_marker_files(self) -> bool:
        return (
            not self.has_manifest and not self._store.has_swap_files_pending and self._may_import()
        )

    def cached(self, start_offset: int, deleted_below: int, trust: LogTrust) -> bytes | None:
        """Return the manifest's copy for the checkpoints, with these newer values.

        Returns None if the checkpoints need no copy.
        """
        committed = self._committed if self.has_manifest else None
        if committed is None and deleted_below == start_offset and trust is LogTrust.SOUND:
            return None
        key = committed.generation if committed else 0, start_offset, deleted_below, trust
        if key != self._checkpoint_copy[0]:
            copy = replace(
                committed or Manifest(self.manifest.topic_id, self.manifest.partition),
                start_offset=start_offset,
                deleted_below=deleted_below,
                trust=trust,
                pending_swap=None,
            )
            self._checkpoint_copy = key, encode(copy)
        return self._checkpoint_copy[1]

    def close(self) -> None:
        """Write nothing more. The folder's name may soon belong to another log."""
        self._is_closed = True

    # Changes

    def change(self, edit: ManifestEdit, *, is_durable: bool = True) -> None:
        """Commit a change. If that fails, the next commit includes it."""
        run_alone(self._vfs, self.change_in_phases(edit, is_durable=is_durable))

    def try_change(self, edit: ManifestEdit, *, is_durable: bool = True) -> None:
        """Commit a change, but ignore a full disk.

        Otherwise a full disk would block the steps that free space.
        """
        try:
            self.change(edit, is_durable=is_durable)
        except OSError as error:
            if error.errno not in DISK_FULL_ERRNOS:
                raise

    def record_truncation(self, edit: ManifestEdit) -> None:
        """Commit the change for a truncation, before the truncation.

        Most truncations concern only the tail, and then nothing is committed.
        """
        with self._lock:
            self.manifest = edit(self.manifest)
            if self.manifest is not self._committed:
                self.commit()

    def note_start(self, start_offset: int, deleted_below: int) -> None:
        """Raise `start_offset` and `deleted_below` with the next commit. The log's write queue must
        be empty.
        """
        with self._lock:
            self.manifest = self.manifest.started_at(start_offset, deleted_below)

    def remove_oldest(self, offset: int) -> None:
        """Record the removal of the segments below `offset`. Call this before they are removed."""
        self.try_change(lambda manifest: manifest.without_segments_below(offset))
        self._write_log_start_marker(offset)

    def reset_to_empty_log(self, start_offset: int, deleted_below: int) -> None:
        """Record a reset of the log.

        Call this after all segments are removed, and before the new one is created.
        """
        self.change(lambda manifest: manifest.with_start_reset(start_offset, deleted_below))
        self._write_log_start_marker(start_offset)

    def _write_log_start_marker(self, offset: int) -> None:
        with self._lock:
            if offset:
                self._store.write_log_start_marker(offset)

    def on_log_start_checkpointed(self, offset: int, *, is_saved: bool) -> None:
        """Note the outcome of writing the log start `offset` to the checkpoints."""
        with self._lock:
            if not self._is_closed:
                self._store.on_log_start_checkpointed(offset, is_saved=is_saved)

    # Swaps

    def begin_swap(self, entry: ManifestSegmentEntry, *, is_one_file: bool = False) -> None:
        """Record that the `*.cleaned` files of `entry` are valid from now on.

        With `is_one_file`, only its .log file is replaced.
        """
        with self._lock:
            self.change(self._store.begin_swap(entry, is_one_file=is_one_file))

    def finish_swap(self, base_offset: int) -> None:
        """Rename the `*.cleaned` files to their final names.

        The caller has removed the files that they replace.
        """
        with self._lock:
            if (edit := self._store.finish_swap(base_offset)) is not None:
                self.change(edit)

    # Writing

    def commit(self) -> None:
        """Write the manifest if it has changed, or import the marker files if that is due."""
        run_alone(self._vfs, self.change_in_phases(None))

    def change_in_phases(
        self, edit: ManifestEdit | None, *, is_durable: bool = True
    ) -> Phases[None]:
        """Apply `edit` if there is one, and commit. Other changes wait until the last phase."""
        with self._lock:
            if edit is not None:
                self.manifest = edit(self.manifest)
            if self._is_closed or self._store.has_swap_files_pending or not self.is_dirty:
                return
            if not (self._should_import_marker_files and (yield from self._import_marker_files())):
                yield from self._write(self._store, is_durable=is_durable)

    def _write(self, store: ManifestStore, *, is_durable: bool) -> Phases[None]:
        self.manifest = store.with_next_generation(self.manifest)
        if (yield from store.write(self.manifest, is_durable=is_durable)):
            self._committed = self.manifest

    def _import_marker_files(self) -> Phases[bool]:
        """Replace the marker files with a manifest.

        Returns False if the disk has no space for the manifest. The markers then stay in use.
        """
        try:
            # A flush syncs the folder's name before it lists a segment. Without that name, a power
            # cut would leave only the copy in the checkpoints, as if somebody had removed the log.
            if not self.manifest.segments:
                yield [self._parent]
            yield from self._write(self._file, is_durable=True)
        except OSError as error:
            if error.errno not in DISK_FULL_ERRNOS or self._file.exists:
                raise
            return False
        markers, self._store = self._store, self._file
        assert isinstance(markers, MarkerFiles)
        with contextlib.suppress(OSError):  # the next start removes them
            markers.remove_all()
        return True

    # Scrubbing

    def find_damaged(self) -> list[str]:
        """Return the paths of the files that differ from the manifest in memory.

        The next `commit` writes them again.
        """
        with self._lock:
            damaged = self._store.find_damaged(self.manifest, is_written=not self.is_dirty)
            if damaged:
                self.manifest = replace(self.manifest)  # a new object makes `is_dirty` true
            return damaged

    def rewrite_lost_manifest(self) -> None:
        """Write the manifest again after somebody has removed the folder's files."""
        with self._lock:
            if self.has_manifest:
                run_alone(self._vfs, self._write(self._file, is_durable=True))
