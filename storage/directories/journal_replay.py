"""Writes the entries of a directory's journal to their segments, before any log is opened.

A replay only restores bytes that the same file had at the same position (SAFETY.md, rule 72). It
creates no segment, and leaves no hole. It skips a file that somebody has removed or replaced, and
recovery then reports that file as it would without a journal. Batches behind a hole are saved in a
`.cut` file, from which an operator can send them again.
"""

from __future__ import annotations

import os
from collections.abc import Iterator, Sequence
from contextlib import closing
from functools import partial
from itertools import groupby
from operator import attrgetter
from typing import NamedTuple

from ottla.core.errors import DecodeError
from ottla.record.batch import HEADER_SIZE, read_header
from storage import names
from storage.ballast import retry_freeing_ballast
from storage.directories import marks
from storage.directories.directory import StopState
from storage.directories.journal import write_ring
from storage.directories.journal_format import (
    JournalContent,
    JournalEntry,
    SegmentIdentity,
    decode_journal,
    encode_round,
)
from storage.vfs import OpenMode, Vfs, VfsFile, pwrite_all, read_file, replace_file
from storage.vfs.syncing import in_groups, sync_together


class Restoration(NamedTuple):
    """The bytes that the segment's file at `path` has to have from `position` on."""

    path: str
    position: int
    data: bytes
    follows_hole: bool
    """Whether the file ends before `position`, because earlier bytes are lost."""


class JournalReplay(NamedTuple):
    """What a replay could not restore. Batches that have counted may be lost there."""

    is_whole: bool
    """False if the directory's mark names a journal that is missing or damaged."""
    shortened_folders: set[str]
    """The names of the folders whose newest entry found its file removed, replaced or shortened."""


def replay_journal(vfs: Vfs, directory: str, timestamp_ms: int) -> JournalReplay:
    """Replay the journal, sync the segments, and empty the journal. Blocks.

    Raises OSError and NewerFormat.
    """
    content, is_whole = read_journal(vfs, directory)
    stop_state, _ = marks.read_stop_state(vfs, directory)
    restore = partial(_restore, vfs, directory, trusts_cache=stop_state is StopState.PROCESS_CRASH)
    restorations = [] if content is None else [*_restorations(vfs, directory, content)]
    for group in in_groups(part for part in restorations if not part.follows_hole):
        sync_together([restore(restoration) for restoration in group])
    for restoration in restorations:
        if restoration.follows_hole:
            save = partial(_save_as_cut_file, vfs, restoration, timestamp_ms)
            retry_freeing_ballast(vfs, directory, save)
    path = os.path.join(directory, names.JOURNAL_FILE)
    if not is_whole and vfs.exists(path):  # emptied, it would look whole to the next start
        vfs.rename(path, os.path.join(directory, names.DAMAGED_JOURNAL_FILE))
        vfs.fsync_dir(directory)
    elif content is not None and content.entries:
        _empty(vfs, directory, content)
    is_restored = {part.path: not part.follows_hole for part in restorations}
    shortened_folders = {
        name
        for name, entries in (content.entries if content else {}).items()
        if not is_restored.get(_path_of(directory, entries[-1].segment))
    }
    return JournalReplay(is_whole, shortened_folders)


def pending_restorations(vfs: Vfs, directory: str) -> list[Restoration]:
    """Return what `replay_journal` would write. Blocks. Raises OSError and NewerFormat."""
    content, _ = read_journal(vfs, directory)
    restorations = () if content is None else _restorations(vfs, directory, content)
    return [part for part in restorations if not part.follows_hole]


def read_journal(vfs: Vfs, directory: str) -> tuple[JournalContent | None, bool]:
    """Return the content of the last process's journal, and whether it has all that it should.

    A journal from before the mark is ignored, because the files may have changed since.
    """
    path = os.path.join(directory, names.JOURNAL_FILE)
    is_required = marks.names_journal(vfs, directory)
    content = decode_journal(path, read_file(vfs, path)) if vfs.exists(path) else None
    marked_epoch = marks.read_broker_epoch(vfs, directory)
    if content is None or (marked_epoch is not None and content.header.broker_epoch < marked_epoch):
        return None, not is_required
    return content, not (is_required and content.is_damaged)


def _restorations(vfs: Vfs, directory: str, content: JournalContent) -> Iterator[Restoration]:
    """Yield what to write to each segment that is still the file that its entries were made for."""
    for folder_entries in content.entries.values():
        for segment, entries in groupby(folder_entries, attrgetter("segment")):
            path = _path_of(directory, segment)
            if (size := _size_of_same_file(vfs, path, segment)) is None:
                continue
            for position, data in _contiguous_parts([*entries]):
                yield Restoration(path, position, data, follows_hole=position > size)
                if position <= size:
                    size = max(size, position + len(data))


def _path_of(directory: str, segment: SegmentIdentity) -> str:
    file_name = names.segment_name(segment.base_offset) + names.LOG_SUFFIX
    return os.path.join(directory, segment.folder_name, file_name)


def _size_of_same_file(vfs: Vfs, path: str, segment: SegmentIdentity) -> int | None:
    """Return the size of the file at `path`. Returns None if it is missing or another file."""
    if not vfs.exists(path):
        return None
    if marks.read_partition_metadata(vfs, os.path.dirname(path)) not in (None, segment.topic_id):
        return None
    with closing(vfs.open(path, OpenMode.READ)) as file:
        try:
            first_batch = read_header(file.pread(HEADER_SIZE, 0))
        except DecodeError:
            return None
        return file.size() if first_batch.crc == segment.first_crc else None


def _contiguous_parts(entries: Sequence[JournalEntry]) -> list[tuple[int, bytes]]:
    """Join the entries of one file. A gap lies where the file has been synced by itself."""
    parts: list[tuple[int, bytearray]] = []
    for _, position, data in entries:
        if parts and position == parts[-1][0] + len(parts[-1][1]):
            parts[-1][1].extend(data)
        else:
            parts.append((position, bytearray(data)))
    return [(position, bytes(data)) for position, data in parts]


def _restore(vfs: Vfs, directory: str, restoration: Restoration, *, trusts_cache: bool) -> VfsFile:
    """Write the bytes, unless the file has them. A write would renew the time of their arrival.

    Without `trusts_cache`, they are always written: after a failed sync, they may be only cached.
    """
    path, position, data, _ = restoration
    file = vfs.open(path, OpenMode.WRITE)
    if not trusts_cache or file.pread(len(data), position) != data:
        retry_freeing_ballast(vfs, directory, partial(pwrite_all, file, data, position))
    return file


def _save_as_cut_file(vfs: Vfs, restoration: Restoration, timestamp_ms: int) -> None:
    name = f"{timestamp_ms}-{read_header(restoration.data).base_offset}{names.CUT_SUFFIX}"
    path = os.path.join(os.path.dirname(restoration.path), name)
    replace_file(vfs, path, restoration.data)


def _empty(vfs: Vfs, directory: str, content: JournalContent) -> None:
    """Add a round that needs no earlier one, since recovery is about to change the files."""
    header, position = content.header, content.end_position
    data = encode_round(header.salt, position, position, ())
    with closing(vfs.open(os.path.join(directory, names.JOURNAL_FILE), OpenMode.WRITE)) as file:
        retry_freeing_ballast(vfs, directory, partial(write_ring, file, header, position, data))
        file.fsync()
