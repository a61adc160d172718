"""Syncs many files at once, which is faster than one after the other."""

from __future__ import annotations

import io
from collections.abc import Callable, Iterable, Iterator
from itertools import islice
from typing import Final, TypeVar

from ottla.core.system import operating_system
from storage.vfs.interface import VfsFile

T = TypeVar("T")

BACKGROUND_GROUP_SIZE: Final = 32
"""How many files background work syncs together. Producers' syncs queue behind such a group."""


def in_groups(items: Iterable[T]) -> Iterator[list[T]]:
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
