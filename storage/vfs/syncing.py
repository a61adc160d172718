"""Syncs many files at once, which is faster than one after the other."""

from __future__ import annotations

import io
from collections.abc import Callable, Iterable

from ottla.core.system import operating_system
from storage.vfs.interface import VfsFile


def sync_together(files: Iterable[VfsFile], before_call: Callable[[], object]) -> None:
    """Make the files durable. Blocks. `before_call` runs before each call that may wait for a disk.

    The write-back of all files starts first, so the disk receives their bytes together. Raises
    OSError if a sync fails. It is then unknown which files are durable (SAFETY.md, rule 18).
    """
    remaining: dict[int | VfsFile, VfsFile] = {}
    for file in files:
        before_call()
        try:
            device = operating_system.begin_sync(file.fileno())
        except io.UnsupportedOperation:  # a file in memory
            device = None
        remaining[file if device is None else device] = file
    for file in remaining.values():
        before_call()
        file.fsync()
