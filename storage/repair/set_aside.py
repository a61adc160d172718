"""Reads batches from folders that end in -stray, -damaged or -diverged. Everything here blocks.

Such a folder is *set aside*: it is a former replica that the broker renamed out of use instead of
deleting it. A repair can take batches from it. The folder is never opened as a log and never
changed. Any of its files may be damaged.
"""

from __future__ import annotations

import contextlib
import os
import struct
from bisect import bisect_left, bisect_right
from collections.abc import Iterable, Iterator
from contextlib import closing
from typing import Final

from ottla.core.errors import DecodeError
from ottla.core.identifiers import Uuid
from ottla.record.batch import HEADER_SIZE, BatchHeader, read_header
from storage import names
from storage.directories import marks
from storage.directories.directory import LogDirectory
from storage.errors import NewerFormat
from storage.segments.checked_batches import BatchWalker, Damage
from storage.vfs import OpenMode, Vfs, VfsFile

_INDEX_ENTRY_STRUCT: Final = struct.Struct(">II")
"""An entry of the offset index: relative offset and position."""


def set_aside_folders(
    vfs: Vfs, directories: Iterable[LogDirectory], topic_id: Uuid, partition: int
) -> Iterator[str]:
    """Yield the paths of a partition's set-aside folders. Unreadable folders are skipped."""
    for directory in directories:
        entries: list[str] = []
        if not (directory.offline or directory.is_hanging):
            with contextlib.suppress(OSError):
                entries = sorted(vfs.listdir(directory.path))
        for name in entries:
            if names.partition_of_set_aside(name) != partition:
                continue
            folder = os.path.join(directory.path, name)
            with contextlib.suppress(OSError, NewerFormat):
                if marks.read_partition_metadata(vfs, folder) == topic_id:
                    yield folder


def intact_batches(vfs: Vfs, folder: str, offset: int) -> Iterator[tuple[BatchHeader, bytes]]:
    """Yield the batches that end after `offset` and pass their checks. Raises OSError."""
    base_offsets = names.offsets_in_file_names(vfs.listdir(folder), names.LOG_SUFFIX)
    first = max(bisect_right(base_offsets, offset) - 1, 0)
    for base_offset in base_offsets[first:]:
        path = os.path.join(folder, names.segment_name(base_offset))
        with closing(vfs.open(path + names.LOG_SUFFIX, OpenMode.READ)) as file:
            start = _find_scan_start(vfs, path, file, base_offset, offset)
            batches = BatchWalker(file, file.size(), base_offset, None)
            for position, item in batches.walk(*start, resolves=True):
                if not isinstance(item, Damage) and item.next_offset > offset:
                    yield item, file.pread(item.size, position)


def _find_scan_start(
    vfs: Vfs, path: str, file: VfsFile, base_offset: int, offset: int
) -> tuple[int, int]:
    """Return the position and base offset of a batch before `offset`.

    Returns the segment's start if the offset index has no valid entry for such a batch.
    """
    with (
        contextlib.suppress(OSError, DecodeError, struct.error),
        closing(vfs.open(path + names.INDEX_SUFFIX, OpenMode.READ)) as index,
    ):

        def entry(number: int) -> tuple[int, ...]:
            return _INDEX_ENTRY_STRUCT.unpack(
                index.pread(_INDEX_ENTRY_STRUCT.size, number * _INDEX_ENTRY_STRUCT.size)
            )

        numbers = range(index.size() // _INDEX_ENTRY_STRUCT.size)
        earlier = bisect_left(numbers, offset - base_offset, key=lambda number: entry(number)[0])
        if earlier:
            _, position = entry(earlier - 1)
            header = read_header(file.pread(HEADER_SIZE, position))
            if base_offset <= header.base_offset <= offset:
                return position, header.base_offset
    return 0, base_offset
