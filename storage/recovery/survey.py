"""Step 1 of recovery: collects what a log's folder holds, and what was recorded about it.

The result is the *survey*. Taking it changes no file, so `ottla log verify` uses it too. For each
segment that the manifest lists, the first and the last batch header are read.

The *checkpoints* are the broker's database of each log's offsets and leader epochs, outside the
log's folder. They also keep a copy of the manifest. *Marker files* are the small files that replace
the manifest below `metadata.version` 29; they are unrelated to transaction markers. A *swap*
replaces segments with a rewritten one, whose files are first written as `*.cleaned`.
"""

from __future__ import annotations

import contextlib
import os
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from enum import Enum

from ottla.core.errors import DecodeError
from ottla.core.identifiers import Uuid
from ottla.record.batch import ATTRIBUTES_POSITION, HEADER_SIZE
from storage import names
from storage.checkpoints.cache import LogCheckpoint
from storage.directories.directory import StopState
from storage.manifest.file import ManifestFile
from storage.manifest.manifest import Manifest, decode
from storage.manifest.marker_files import MarkerFiles
from storage.segments.checked_batches import BatchWalker
from storage.segments.entries import SegmentFingerprint, TransactionIndexChecksum
from storage.vfs import OpenMode, Vfs


@dataclass(frozen=True, slots=True)
class RecoveryContext:
    """What recovery knows about a log from outside its folder, such as the checkpoints."""

    topic_id: Uuid
    partition: int
    stop: StopState
    """The least clean way in which the broker has stopped since the log was last open."""
    checkpoint: LogCheckpoint | None = None
    cached: bytes | None = None
    """The copy of the manifest in the checkpoints."""
    checkpoints_lost: bool = False
    """Whether the checkpoints are lost, so that the log's recovery point is unknown."""
    expects_manifest: bool = False
    """Whether the log directory uses manifests."""
    expects_blocks: bool = False
    """Whether the directory's new segments get block checksums."""
    is_replicated: bool = False
    compacts: bool = False
    clean_stop_timestamp_ms: int | None = None
    """The time of the last stop, if it was clean and the checkpoints are those of that stop."""


class ManifestSource(Enum):
    """Where recovery has found the newest version of a log's manifest."""

    MANIFEST = "its manifest"
    COPY = "the copy of its manifest in the checkpoints"
    MARKERS = "its marker files"


class BatchMatch(Enum):
    """How a batch in a file compares with the recorded one."""

    SAME = "the same"
    OTHER = "another intact batch"
    UNREADABLE = "no intact batch"


@dataclass(frozen=True, slots=True)
class SegmentFileFacts:
    """The size of a segment's file, and whether its first and last batch are as recorded."""

    size: int
    first: BatchMatch = BatchMatch.SAME
    last: BatchMatch = BatchMatch.SAME
    modified_ms: int | None = None
    first_timestamp_ms: int | None = None
    """The newest timestamp of the file's first batch.

    This field and `modified_ms` are read only for an unlisted file, after a clean stop.
    """


@dataclass(frozen=True, slots=True)
class LogFolderScan:
    """The files in a log's folder, and the newest manifest (`record`) that describes them."""

    circumstances: RecoveryContext
    record: Manifest
    source: ManifestSource
    copy: Manifest | None
    """The manifest's copy in the checkpoints. Below `metadata.version` 29 it holds only the start
    offsets and the trust level.
    """
    names: Sequence[str]
    """The names of all files in the folder."""
    files: Mapping[int, SegmentFileFacts]
    """The segment files by base offset, ascending, as they are once a pending swap is complete."""
    completes_swap: bool
    """Whether the manifest has a pending swap that recovery must complete."""
    transaction_index_checksums: Mapping[int, TransactionIndexChecksum]
    """The checksums of the transaction indexes, by base offset."""
    other_partition: int | None = None
    """The index of another partition of the topic, if the folder holds that partition's log."""


def scan_log_folder(
    vfs: Vfs,
    folder: str,
    circumstances: RecoveryContext,
    *,
    found: Sequence[str] | None = None,
    file: ManifestFile | None = None,
    markers: MarkerFiles | None = None,
) -> LogFolderScan:
    """Read what a log's folder holds, and what was recorded about it.

    A caller that will write afterwards passes its own `file` and `markers`, which remember the
    stored state for those writes. Blocks. Raises NewerFormat and OSError.
    """
    found = vfs.listdir(folder) if found is None else found
    stored = (file or ManifestFile(vfs, folder)).read() if names.MANIFEST_FILE in found else None
    from_file = _manifest_if_ids_match(stored, circumstances)
    paths = {
        base_offset: os.path.join(folder, name)
        for name in found
        if (base_offset := names.base_offset_of(name)) is not None
    }
    copy = _decode_manifest_copy(circumstances)
    other_partition = _other_partition(vfs, stored, copy, circumstances, paths)
    if other_partition is not None:
        copy = None  # it describes a folder that is elsewhere
    if copy is not None and copy.generation > (from_file.generation if from_file else 0):
        record, source, sums = copy, ManifestSource.COPY, _transaction_index_sums(copy)
    elif from_file is not None:
        record, source, sums = (
            from_file,
            ManifestSource.MANIFEST,
            _transaction_index_sums(from_file),
        )
    else:
        markers = markers or MarkerFiles(vfs, folder)
        empty = Manifest(circumstances.topic_id, circumstances.partition)
        record, source, sums = (
            markers.read(found, empty),
            ManifestSource.MARKERS,
            markers.read_index_checksums(found),
        )
    completes_swap = _apply_pending_swap_to_paths(vfs, folder, record, paths)
    contents = {entry.base_offset: entry.content for entry in record.segments}
    files = {
        base: _inspect_segment_file(vfs, paths[base], contents.get(base)) for base in sorted(paths)
    }
    if circumstances.clean_stop_timestamp_ms is not None:
        for base in files.keys() - contents.keys():
            files[base] = _inspect_unlisted_file(vfs, paths[base])
    return LogFolderScan(
        circumstances, record, source, copy, found, files, completes_swap, sums, other_partition
    )


def _other_partition(
    vfs: Vfs,
    stored: Manifest | None,
    copy: Manifest | None,
    circumstances: RecoveryContext,
    paths: Mapping[int, str],
) -> int | None:
    """Return the index of the topic's other partition whose log is in the folder, or None.

    `partition.metadata` names only the topic, so only the `stored` manifest can show this. A
    foreign manifest alone proves nothing about the segments. It must describe them, and the `copy`
    of the log's own manifest must not.
    """
    if stored is None or stored.topic_id != circumstances.topic_id:
        return None
    if stored.partition == circumstances.partition or not _describes(vfs, stored, paths):
        return None
    return None if copy is not None and _describes(vfs, copy, paths) else stored.partition


def _describes(vfs: Vfs, manifest: Manifest, paths: Mapping[int, str]) -> bool:
    """Whether a listed segment begins with its recorded batch, and none with another batch."""
    matches = {
        _inspect_segment_file(vfs, paths[entry.base_offset], entry.content).first
        for entry in manifest.segments
        if entry.content and entry.content.size and entry.base_offset in paths
    }
    return BatchMatch.SAME in matches and BatchMatch.OTHER not in matches


def _transaction_index_sums(manifest: Manifest) -> dict[int, TransactionIndexChecksum]:
    return {
        entry.base_offset: entry.transactions for entry in manifest.segments if entry.transactions
    }


def _manifest_if_ids_match(
    manifest: Manifest | None, circumstances: RecoveryContext
) -> Manifest | None:
    expected_ids = circumstances.topic_id, circumstances.partition
    return (
        manifest if manifest and (manifest.topic_id, manifest.partition) == expected_ids else None
    )


def _decode_manifest_copy(circumstances: RecoveryContext) -> Manifest | None:
    if circumstances.cached is not None:
        with contextlib.suppress(DecodeError):
            return _manifest_if_ids_match(decode(circumstances.cached), circumstances)
    return None


def _apply_pending_swap_to_paths(
    vfs: Vfs, folder: str, record: Manifest, paths: dict[int, str]
) -> bool:
    """Change `paths` as if the pending swap were complete. Returns whether there is a valid one."""
    if record.pending_swap is None:
        return False
    base_offset, end_offset = record.pending_swap
    name = names.segment_name(base_offset) + names.LOG_SUFFIX + names.CLEANED_SUFFIX
    path, entry = os.path.join(folder, name), record.entry_at(base_offset)
    if not vfs.exists(path):
        return False
    # If the manifest's newer slot is damaged, `record` is an older version. The `*.cleaned` file
    # may then belong to a later compaction than the pending swap.
    if entry and entry.content and entry.content.size != vfs.open(path, OpenMode.READ).size():
        return False
    for source in [offset for offset in paths if base_offset <= offset < end_offset]:
        del paths[source]
    paths[base_offset] = path
    return True


def _inspect_segment_file(
    vfs: Vfs, path: str, content: SegmentFingerprint | None
) -> SegmentFileFacts:
    """Compare a file's first and last batch with the `content` that the manifest records."""
    with contextlib.closing(vfs.open(path, OpenMode.READ)) as file:
        size = file.size()
        if content is None or not content.size:
            return SegmentFileFacts(size)
        batches = BatchWalker(file, size, 0, None, window_bytes=HEADER_SIZE)
        return SegmentFileFacts(
            size,
            first=_match_batch(batches, 0, content.first_crc),
            last=_match_batch(batches, content.size - content.last_size, content.last_crc),
        )


def _inspect_unlisted_file(vfs: Vfs, path: str) -> SegmentFileFacts:
    """Read the size and the times of a segment file that the manifest does not list."""
    with contextlib.closing(vfs.open(path, OpenMode.READ)) as file:
        size = file.size()
        header = BatchWalker(file, size, 0, None, window_bytes=HEADER_SIZE).unchecked_header_at(0)
    return SegmentFileFacts(
        size,
        modified_ms=vfs.modified_ms(path),
        first_timestamp_ms=None if header is None else header.max_timestamp,
    )


def _match_batch(batches: BatchWalker, position: int, crc: int) -> BatchMatch:
    """Compare the batch at `position` with a recorded CRC.

    Only the CRC is compared. A flipped bit elsewhere damages one batch, not the whole file.
    """
    header = batches.unchecked_header_at(position)
    if header is None:
        return BatchMatch.UNREADABLE
    if header.crc == crc:
        return BatchMatch.SAME
    end = position + header.size
    is_intact = (
        position + HEADER_SIZE <= end <= batches.size
        and batches.crc_of(position + ATTRIBUTES_POSITION, end) == header.crc
    )
    return BatchMatch.OTHER if is_intact else BatchMatch.UNREADABLE
