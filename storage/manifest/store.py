"""Stores a log manifest: in the file `manifest`, or in the marker files of old metadata versions.

The manifest lists a log's segments and its deliberate deletions. *Marker files* are the small files
that replace the manifest below `metadata.version` 29; they are unrelated to transaction markers. A
*start marker* is the marker file that records a new log start offset, until the broker's checkpoint
database has saved that offset. A *swap* replaces segments with a rewritten one, whose files are
first written as `*.cleaned`.

`ManifestRecorder` (recorder.py) chooses the store, and calls it with its lock held. All methods
block, and raise OSError.
"""

from __future__ import annotations

import os
from collections.abc import Callable
from dataclasses import replace
from typing import Protocol, TypeAlias

from storage import names
from storage.manifest.file import ManifestFile
from storage.manifest.manifest import Manifest
from storage.segments import swap
from storage.segments.entries import ManifestSegmentEntry
from storage.vfs import Vfs, read_uncached
from storage.vfs.syncing import Phases

ManifestEdit: TypeAlias = Callable[[Manifest], Manifest]


class ManifestStore(Protocol):
    """The place that holds a log's manifest: a `FileStore` or `MarkerFiles` (marker_files.py)."""

    @property
    def has_swap_files_pending(self) -> bool:
        """Whether a swap is under way that is recorded only by file names (`*.swap`).

        The manifest must not be written until that swap ends.
        """

    @property
    def has_pending_start_marker(self) -> bool:
        """Whether a start marker is waiting for `on_log_start_checkpointed` to remove it."""

    def with_next_generation(self, manifest: Manifest) -> Manifest:
        """Return `manifest` with the generation of the next write."""

    def write(self, manifest: Manifest, *, is_durable: bool) -> Phases[bool]:
        """Write `manifest`, and return whether it counts as committed."""

    def write_log_start_marker(self, offset: int) -> None:
        """Record that the broker removes the segments below `offset`, even on a full disk."""

    def on_log_start_checkpointed(self, offset: int, *, is_saved: bool) -> None:
        """Note the outcome of writing the log start `offset` to the checkpoints."""

    def begin_swap(self, entry: ManifestSegmentEntry, *, is_one_file: bool) -> ManifestEdit:
        """Prepare the swap to the `*.cleaned` files of `entry`, and return the manifest's change.

        The swap takes effect once the caller has committed that change.
        """

    def finish_swap(self, base_offset: int) -> ManifestEdit | None:
        """Rename the `*.cleaned` files to their final names.

        Returns the change of the manifest that is still to be committed, or None.
        """

    def find_damaged(self, manifest: Manifest, *, is_written: bool) -> list[str]:
        """Return the paths of the files that the next `write` replaces because they are wrong."""


class FileStore:
    """Stores a log manifest in the file `manifest`, with the log start and a pending swap."""

    __slots__ = ("_file", "_folder", "_vfs")

    has_swap_files_pending = False
    has_pending_start_marker = False

    def __init__(self, vfs: Vfs, folder: str, file: ManifestFile) -> None:
        self._vfs = vfs
        self._folder = folder
        self._file = file

    @property
    def exists(self) -> bool:
        return self._vfs.exists(self._file.path)

    def with_next_generation(self, manifest: Manifest) -> Manifest:
        return replace(manifest, generation=manifest.generation + 1)

    def write(self, manifest: Manifest, *, is_durable: bool) -> Phases[bool]:
        yield from self._file.write(manifest, is_durable=is_durable)
        return is_durable

    def write_log_start_marker(self, offset: int) -> None:
        pass

    def on_log_start_checkpointed(self, offset: int, *, is_saved: bool) -> None:
        pass

    def begin_swap(self, entry: ManifestSegmentEntry, *, is_one_file: bool) -> ManifestEdit:
        self._vfs.fsync_dir(self._folder)
        pending = entry.base_offset, entry.end_offset
        return lambda manifest: manifest.with_segments_swapped(entry).changed(pending_swap=pending)

    def finish_swap(self, base_offset: int) -> ManifestEdit:
        swap.install(self._vfs, os.path.join(self._folder, names.segment_name(base_offset)))
        self._vfs.fsync_dir(self._folder)
        return lambda manifest: manifest.changed(pending_swap=None)

    def find_damaged(self, manifest: Manifest, *, is_written: bool) -> list[str]:
        if not is_written or self._file_matches(manifest):
            return []
        self._file.forget()
        return [self._file.path]

    def _file_matches(self, manifest: Manifest) -> bool:
        stored = ManifestFile(self._vfs, self._folder).read(read_uncached)
        # A full disk may have left the last segments out.
        return stored is not None and stored == manifest.changed(
            segments=manifest.segments[: len(stored.segments)]
        )
