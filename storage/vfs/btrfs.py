"""System calls that help when a btrfs disk is full.

Other file systems reject them without effect.
"""

from __future__ import annotations

import contextlib
import os
from collections.abc import Callable

from ottla.core.system.operating_system import (
    forbid_copy_on_write,
    start_btrfs_commit,
    unflushed_btrfs_bytes,
)


def disable_copy_on_write(fileno: Callable[[], int]) -> None:
    """Let a file be overwritten in place, as `chattr +C` does, and thus on a full disk too.

    `fileno` returns the descriptor of an empty file, or of a folder for its future files. btrfs
    keeps no checksums for such a file, so the file must have its own.
    """
    with contextlib.suppress(OSError):
        forbid_copy_on_write(fileno())


def commit_freed_space(fileno: Callable[[], int]) -> None:
    """Start a btrfs commit, so that freed space shows as free. This does not wait for the commit.

    `fileno` returns the descriptor of any file on that file system. By default, btrfs commits every
    30 s.
    """
    with contextlib.suppress(OSError):
        start_btrfs_commit(fileno())


def delayed_allocation_bytes(path: str) -> int:
    """Return how many bytes of the file system of `path` are used, but still reported as free.

    btrfs counts written data only after the kernel has written it back, by default within 30 s.
    """
    try:
        descriptor = os.open(path, os.O_RDONLY | os.O_CLOEXEC)
        try:
            return unflushed_btrfs_bytes(descriptor)
        finally:
            os.close(descriptor)
    except OSError:
        return 0


def disable_copy_on_write_in(folder: str) -> None:
    """Turn off copy on write for the files that will be created in a folder."""
    descriptor = os.open(folder, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
    try:
        disable_copy_on_write(lambda: descriptor)
    finally:
        os.close(descriptor)
