"""Syncs many files at once, which is faster than one after the other."""

from __future__ import annotations

import io
from collections.abc import Callable, Iterable, Iterator
from itertools import islice
from typing import Final

from ottla.core.system import operating_system
from storage.vfs.interface import Vfs, VfsFile

BACKGROUND_GROUP_SIZE: Final = 32
"""How many files background work syncs together. Producers' syncs queue behind such a group."""


def in_groups[T](items: Iterable[T]) -> Iterator[list[T]]:
    """Yield the items in lists of BACKGROUND_GROUP_SIZE at most."""
    iterator = iter(items)
    while group := [*islice(iterator, BACKGROUND_GROUP_SIZE)]:
        yield group


def sync_together(
    files: Iterable[VfsFile], before_call: Callable[[], object] = lambda: None
) -> None:
    """Make the files durable. Blocks. `before_call` runs before each call that may wait for a disk.

    The write-back of all files starts first, so the disk receives their bytes together. Raises
    OSError if a sync fails. It is then unknown which files are durable (SAFETY.md, rule 18).
    """
    for file in _begin_all(files, _begin_file_sync, before_call):
        before_call()
        file.fsync()


def sync_folders_together(
    vfs: Vfs, paths: Iterable[str], before_call: Callable[[], object]
) -> None:
    """Like `sync_together`, for the names in folders."""
    for path in _begin_all(paths, vfs.begin_dir_sync, before_call):
        before_call()
        vfs.fsync_dir(path)


def _begin_all[T](
    items: Iterable[T], begin: Callable[[T], int | None], before_call: Callable[[], object]
) -> Iterable[T]:
    """Begin the sync of each item, and return those that still need a sync of their own."""
    remaining: dict[int | T, T] = {}
    for item in dict.fromkeys(items):
        before_call()
        device = begin(item)
        remaining[item if device is None else device] = item
    return remaining.values()


def _begin_file_sync(file: VfsFile) -> int | None:
    try:
        return operating_system.begin_sync(file.fileno())
    except io.UnsupportedOperation:  # a file in memory
        return None
