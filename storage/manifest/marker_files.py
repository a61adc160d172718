"""The files that replace the log manifest below `metadata.version` 29. Older releases read them.

The *marker files* below store the manifest's other fields, mostly in their names. They are
unrelated to transaction markers. N is an offset.

    compaction.state    crc32c of the rest uint32 | Removed, 2 × int64 | Pending, 4 × int64
    N.txnsum            size of N.txnindex uint32 | its CRC-32C uint32; empty: it is damaged
    N.start.deleted     empty: the broker itself has removed the segments below N
    N.damage, N.replay, N.gap, refilling    empty: the fields of `Manifest` with these names
    unclean             empty: the log was not opened since an unclean stop; only read
    N.*.swap            the finished files of a compaction

None of them lists the segments. `read` imports their facts as a manifest without segments, and
`remove_all` ends the import once that manifest is durable. No other module reads or writes these
files.

A compaction replaces its sources by renames without a sync, so a crash may interrupt this sequence
at any point: `*.cleaned` to `*.swap`, the sources to `*.deleted`, and `*.swap` to the final names.
The .log file is the last of each step, so recovery completes the compaction if `N.log.swap` exists.

The *checkpoints* are the broker's database of each log's offsets and leader epochs, outside the
log's folder.
"""

from __future__ import annotations

import contextlib
import errno
import logging
import os
from collections.abc import Collection, Sequence
from struct import Struct
from typing import Final

from crc32c import crc32c

from ottla.core.errors import DecodeError
from storage import names
from storage.errors import DISK_FULL_ERRNOS
from storage.manifest.deletions import PendingTombstones, RemovedTombstones, TombstoneState
from storage.manifest.manifest import Manifest
from storage.manifest.store import ManifestEdit
from storage.segments import swap
from storage.segments.entries import (
    DAMAGED_INDEX_CHECKSUM,
    ManifestSegmentEntry,
    TransactionIndexChecksum,
)
from storage.segments.scan import read_filling_bad_pages, walk_headers
from storage.vfs import OpenMode, Vfs, read_file, read_file_uncached, replace_file, write_all
from storage.vfs.syncing import Phases

logger = logging.getLogger(__name__)

COMPACTION_STATE_FILE: Final = "compaction.state"
REFILLING_FILE: Final = "refilling"
_COMPACTION_STATE_STRUCT: Final = Struct(">6q")
_INDEX_CHECKSUM_STRUCT: Final = Struct(">II")
_LOG_SWAP_SUFFIX: Final = names.LOG_SUFFIX + names.SWAP_SUFFIX
_MARKER_SUFFIXES: Final = (
    names.TRANSACTION_CHECKSUM_SUFFIX,
    names.DELETED_START_SUFFIX,
    *names.DAMAGE_SUFFIXES,
    names.GAP_SUFFIX,
    COMPACTION_STATE_FILE,
    REFILLING_FILE,
    names.UNCLEAN_MARKER,
)
_MARKER_EXPLANATIONS: Final = {
    names.DAMAGE_SUFFIX: "damage was found at this offset; a start looks again",
    names.REPLAY_SUFFIX: "a start reads the producers again from this offset",
    REFILLING_FILE: "the log may lack records that the archive has",
    names.UNCLEAN_MARKER: "the log was not opened since an unclean stop",
}


def encode_state(state: TombstoneState) -> bytes:
    fields = _COMPACTION_STATE_STRUCT.pack(*state.removed, *state.pending)
    return crc32c(fields).to_bytes(4, "big") + fields


def decode_state(data: bytes) -> TombstoneState:
    """Decode what `encode_state` returned. Raises DecodeError if `data` is anything else."""
    if len(data) != 4 + _COMPACTION_STATE_STRUCT.size or int.from_bytes(data[:4], "big") != crc32c(
        data[4:]
    ):
        raise DecodeError("its size or its CRC is wrong")
    fields = _COMPACTION_STATE_STRUCT.unpack_from(data, 4)
    return TombstoneState(RemovedTombstones(*fields[:2]), PendingTombstones(*fields[2:]))


class MarkerFiles:
    """Stores the fields of a log's manifest in marker files. It implements `ManifestStore`
    (store.py), which documents the methods.

    All methods block, and raise OSError.
    """

    __slots__ = ("_folder", "_starts", "_sums", "_vfs", "_written", "has_swap_files_pending")

    def __init__(self, vfs: Vfs, folder: str) -> None:
        self._vfs = vfs
        self._folder = folder
        self._written = Manifest(b"", 0)
        self._sums: dict[int, TransactionIndexChecksum] = {}
        self._starts: list[int] = []  # the marked start offsets, the current one last
        self.has_swap_files_pending = False

    # Importing

    def read(self, found: Collection[str], empty: Manifest) -> Manifest:
        """Return the manifest `empty`, filled in from the marker files among the file names
        `found`. Changes no file.
        """
        found = [name for name in found if is_marker(name)]
        start_offset = max(
            names.offsets_in_file_names(found, names.DELETED_START_SUFFIX), default=0
        )
        self._written = empty.changed(
            start_offset=start_offset,
            deleted_below=start_offset,
            is_refilling=REFILLING_FILE in found,
            gap_offset=max(names.offsets_in_file_names(found, names.GAP_SUFFIX), default=0),
            replay_offset=min(
                names.offsets_in_file_names(found, names.REPLAY_SUFFIX), default=None
            ),
            damaged_offsets=tuple(names.offsets_in_file_names(found, names.DAMAGE_SUFFIX)),
            deletions=self._read_state() if COMPACTION_STATE_FILE in found else TombstoneState(),
        )
        return self._written

    def _read_state(self) -> TombstoneState | None:
        path = self._path(COMPACTION_STATE_FILE)
        try:
            return decode_state(read_file(self._vfs, path))
        except (DecodeError, OSError) as error:
            if isinstance(error, OSError) and error.errno != errno.EIO:
                raise
            logger.warning("%s is damaged, and is replaced: %s", path, error)
            return None

    def read_index_checksums(self, found: Collection[str]) -> dict[int, TransactionIndexChecksum]:
        """Return the checksums of the transaction indexes, by base offset."""
        for base_offset in names.offsets_in_file_names(found, names.TRANSACTION_CHECKSUM_SUFFIX):
            file = self._vfs.open(self._index_checksum_path(base_offset), OpenMode.READ)
            data = read_filling_bad_pages(
                file, min(file.size(), _INDEX_CHECKSUM_STRUCT.size + 1), 0
            )
            is_whole = len(data) == _INDEX_CHECKSUM_STRUCT.size
            self._sums[base_offset] = (
                TransactionIndexChecksum(*_INDEX_CHECKSUM_STRUCT.unpack(data))
                if is_whole
                else DAMAGED_INDEX_CHECKSUM
            )
        return dict(self._sums)

    def remove_all(self) -> None:
        for name in self._vfs.listdir(self._folder):
            if is_marker(name):
                self._unlink(name)

    # Writing

    def with_next_generation(self, manifest: Manifest) -> Manifest:
        return manifest

    def write(self, manifest: Manifest, *, is_durable: bool) -> Phases[bool]:
        """Write the fields that have changed.

        The state of the deletions, the index checksums and `is_refilling` are always made durable.
        """
        self._write_index_checksums(manifest)
        written = self._written
        if manifest.deletions is not None and manifest.deletions != written.deletions:
            self._write_compaction_state(encode_state(manifest.deletions))
        if manifest.is_refilling != written.is_refilling:
            self._create_or_remove_marker(REFILLING_FILE, manifest.is_refilling)
            yield [self._folder]
        self._written = written.changed(
            deletions=manifest.deletions, is_refilling=manifest.is_refilling
        )
        try:
            self._write_recovery_hint_files(manifest)
        except OSError as error:
            # A full disk must not block the log's write queue, whose later steps free space.
            if error.errno not in DISK_FULL_ERRNOS:
                raise
            logger.warning("%s: the disk has no room for a marker file", self._folder)
        return True

    def _write_recovery_hint_files(self, manifest: Manifest) -> None:
        """Create and remove the marker files for the damaged, replay and gap offsets."""
        old_names, new_names = _hint_file_names(self._written), _hint_file_names(manifest)
        for name in sorted(new_names - old_names):
            self._create_or_remove_marker(name, True)
        for name in sorted(old_names - new_names):
            self._create_or_remove_marker(name, False)
        self._written = manifest

    def _write_index_checksums(self, manifest: Manifest) -> None:
        """Write the `N.txnsum` files whose checksums have changed."""
        listed_checksums = {entry.base_offset: entry.transactions for entry in manifest.segments}
        self._sums = {
            base: checksum for base, checksum in self._sums.items() if base in listed_checksums
        }
        has_created = False
        for base_offset, new_checksum in listed_checksums.items():
            if new_checksum is not None and new_checksum != self._sums.get(base_offset):
                has_created |= base_offset not in self._sums
                self._write_index_checksum(
                    base_offset,
                    b""
                    if new_checksum == DAMAGED_INDEX_CHECKSUM
                    else _INDEX_CHECKSUM_STRUCT.pack(*new_checksum),
                )
                self._sums[base_offset] = new_checksum
        if has_created:
            self._vfs.fsync_dir(self._folder)

    def _write_index_checksum(self, base_offset: int, data: bytes) -> None:
        file = self._vfs.open(self._index_checksum_path(base_offset), OpenMode.CREATE)
        if file.size() != len(data) or file.pwrite(data, 0) < len(data):
            file.truncate(0)
            write_all(file, data)
        file.fsync()

    def _write_compaction_state(self, data: bytes) -> None:
        """Write the state of the deletions.

        On a full disk the file is overwritten in place, since the steps that free space wait behind
        this write.
        """
        path = self._path(COMPACTION_STATE_FILE)
        try:
            replace_file(self._vfs, path, data)
        except OSError as error:
            if error.errno not in DISK_FULL_ERRNOS or not self._vfs.exists(path):
                raise
            with contextlib.closing(self._vfs.open(path, OpenMode.WRITE)) as file:
                if file.pwrite(data, 0) < len(data):
                    raise
                file.fsync()

    @property
    def has_pending_start_marker(self) -> bool:
        return bool(self._starts)

    def write_log_start_marker(self, offset: int) -> None:
        self._starts.append(offset)
        self.on_log_start_checkpointed(0, is_saved=False)

    def on_log_start_checkpointed(self, offset: int, *, is_saved: bool) -> None:
        """Remove the outdated start markers.

        The newest marker stays until the checkpoints have a log start at or above it.
        """
        if not self._starts:
            return
        newest_start = self._starts[-1]
        kept_starts = [] if is_saved and newest_start <= offset else [newest_start]
        with contextlib.suppress(OSError):  # the next call tries again
            for start in kept_starts:
                self._create_or_remove_marker(
                    names.segment_name(start) + names.DELETED_START_SUFFIX, True
                )
            for start in {*self._starts} - {*kept_starts}:
                self._unlink(names.segment_name(start) + names.DELETED_START_SUFFIX)
            self._starts = kept_starts

    def find_damaged(self, manifest: Manifest, *, is_written: bool) -> list[str]:
        try:
            with contextlib.suppress(FileNotFoundError):
                decode_state(read_file_uncached(self._vfs, self._path(COMPACTION_STATE_FILE)))
        except DecodeError:
            self._written = self._written.changed(deletions=None)
            return [self._path(COMPACTION_STATE_FILE)]
        return []

    # Compaction

    def begin_swap(self, entry: ManifestSegmentEntry, *, is_one_file: bool) -> ManifestEdit:
        self.has_swap_files_pending = True
        if not is_one_file:
            self.stage(entry.base_offset)
        return lambda manifest: manifest.with_segments_swapped(entry)

    def stage(self, base_offset: int) -> None:
        """Rename the `*.cleaned` files of a segment to `*.swap`."""
        path = self._path(names.segment_name(base_offset))
        for suffix in swap.SUFFIXES_IN_RENAME_ORDER:
            self._vfs.rename(
                path + suffix + names.CLEANED_SUFFIX, path + suffix + names.SWAP_SUFFIX
            )
        self._sums.pop(base_offset, None)

    def finish_swap(self, base_offset: int) -> None:
        path = self._path(names.segment_name(base_offset))
        swap.install(self._vfs, path, names.SWAP_SUFFIX)
        swap.install(self._vfs, path, names.CLEANED_SUFFIX)
        self.has_swap_files_pending = False

    def complete_swaps(self, found: Sequence[str]) -> bool:
        """Complete or undo the swaps that a crash has interrupted. Returns whether there were any.

        Raises DecodeError if a cleaned segment is damaged. Its files are unchanged then.
        """
        staged = [name for name in found if name.endswith(names.SWAP_SUFFIX)]
        for base_offset in names.offsets_in_file_names(staged, _LOG_SWAP_SUFFIX):
            stem = names.segment_name(base_offset)
            end_offset = self._end_offset(stem + _LOG_SWAP_SUFFIX)
            for suffix in names.VERIFICATION_SUFFIXES:
                self._unlink(stem + suffix)
            swap.complete(self._vfs, self._folder, base_offset, end_offset, names.SWAP_SUFFIX)
        for name in staged:
            self._unlink(name)
        if staged:
            self._vfs.fsync_dir(self._folder)
        return bool(staged)

    def _end_offset(self, name: str) -> int:
        file = self._vfs.open(self._path(name), OpenMode.READ)
        end_offset = None
        for _, header in walk_headers(file, 0, file.size()):
            end_offset = header.next_offset
        if end_offset is None:
            raise DecodeError(f"{file.path} contains no batch")
        return end_offset

    def _create_or_remove_marker(self, name: str, exists: bool) -> None:
        """Create or remove the empty marker file `name`."""
        if exists:
            self._vfs.open(self._path(name), OpenMode.CREATE).close()
        else:
            self._unlink(name)

    def _unlink(self, name: str) -> None:
        if self._vfs.exists(path := self._path(name)):
            self._vfs.unlink(path)

    def _index_checksum_path(self, base_offset: int) -> str:
        return self._path(names.segment_name(base_offset) + names.TRANSACTION_CHECKSUM_SUFFIX)

    def _path(self, name: str) -> str:
        return os.path.join(self._folder, name)


def is_marker(name: str) -> bool:
    return name.endswith(_MARKER_SUFFIXES)


def has_unclean_marker(found: Collection[str]) -> bool:
    """Whether the files `found` say that the log was not opened since an unclean stop."""
    return names.UNCLEAN_MARKER in found


def is_transient_marker(name: str) -> bool:
    """Whether this marker is needed only until the checkpoints contain the same information."""
    return name == names.UNCLEAN_MARKER or name.endswith(names.DELETED_START_SUFFIX)


def is_obsolete_marker(name: str, imported: Manifest, saved_start_offset: int | None) -> bool:
    """Whether recovery removes the transient marker `name`.

    `imported` is the manifest that was read from the marker files, and `saved_start_offset` is the
    log start in the checkpoints.
    """
    if name == names.UNCLEAN_MARKER:
        return True
    return saved_start_offset is not None and saved_start_offset >= imported.start_offset


def unreadable_paths(folder: str, imported: Manifest) -> list[str]:
    """Return the damaged files among those from which `MarkerFiles.read` made `imported`."""
    return [os.path.join(folder, COMPACTION_STATE_FILE)] if imported.deletions is None else []


def is_routine_marker(name: str) -> bool:
    """Whether a healthy log has this marker, so that `log verify` does not mention it."""
    return name == COMPACTION_STATE_FILE or os.path.splitext(name)[1] == names.GAP_SUFFIX


def explain_marker(name: str, found: Collection[str]) -> str | None:
    """Return what a marker among the files `found` means, for `log verify`."""
    stem, suffix = os.path.splitext(name)
    if suffix != names.SWAP_SUFFIX:
        return _MARKER_EXPLANATIONS.get(suffix if "." in name else name)
    if stem.partition(".")[0] + _LOG_SWAP_SUFFIX in found:
        return "a finished file of a compaction; the next start puts it in place"
    return "a file of an interrupted compaction; removed at the next start"


def _hint_file_names(manifest: Manifest) -> set[str]:
    """Return the names of the marker files that point recovery to an offset."""
    hints = {
        names.segment_name(offset) + names.DAMAGE_SUFFIX for offset in manifest.damaged_offsets
    }
    if manifest.replay_offset is not None:
        hints.add(names.segment_name(manifest.replay_offset) + names.REPLAY_SUFFIX)
    if manifest.gap_offset:
        hints.add(names.segment_name(manifest.gap_offset) + names.GAP_SUFFIX)
    return hints
