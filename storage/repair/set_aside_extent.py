"""Finds the offsets of a set-aside folder, and marks a folder as one to keep. All of it blocks."""

from __future__ import annotations

import os
from collections import deque
from contextlib import closing
from dataclasses import dataclass

from storage import names
from storage.repair.set_aside import intact_batches
from storage.vfs import OpenMode, Vfs


@dataclass(frozen=True, slots=True)
class FolderExtent:
    """The offsets [base_offset, end_offset) of a folder, and the leader epoch of its last batch."""

    base_offset: int
    end_offset: int
    leader_epoch: int


def read_extent(vfs: Vfs, folder: str) -> FolderExtent | None:
    """Return a folder's offsets, or None if damage hides its end. Raises OSError."""
    base_offsets = names.offsets_in_file_names(vfs.listdir(folder), names.LOG_SUFFIX)
    for base_offset in reversed(base_offsets):
        path = os.path.join(folder, names.segment_name(base_offset) + names.LOG_SUFFIX)
        with closing(vfs.open(path, OpenMode.READ)) as file:
            if not (size := file.size()):
                continue
            last = deque(intact_batches(vfs, folder, base_offset), maxlen=1)
            if not last:
                return None
            header, batch = last[0]
            if file.pread(len(batch), size - len(batch)) != batch:
                return None
            return FolderExtent(base_offsets[0], header.next_offset, header.leader_epoch)
    return FolderExtent(base_offsets[-1], base_offsets[-1], -1) if base_offsets else None


def has_keep_marker(vfs: Vfs, folder: str) -> bool:
    """Whether the folder is marked as one that only an operator or a purge may remove."""
    return names.KEEP_MARKER in vfs.listdir(folder)


def write_keep_marker(vfs: Vfs, folder: str) -> None:
    """Durably mark the folder as one that only an operator or a purge may remove."""
    if not has_keep_marker(vfs, folder):
        vfs.open(os.path.join(folder, names.KEEP_MARKER), OpenMode.CREATE_NEW).close()
        vfs.fsync_dir(folder)
