"""Counts the space that XFS has reserved beyond the ends of this process's files.

XFS reserves blocks after the end of a growing file, up to about twice the file's size (speculative
preallocation). statvfs reports them as used, but XFS releases them as soon as a write needs them.
They are therefore free space.

Only XFS is examined. On other file systems, such as ZFS, a file's extra blocks are really in use.
"""

from __future__ import annotations

import os
from typing import Final

from ottla.core.system import operating_system

_STAT_BLOCK_BYTES: Final = 512
_RESERVED_BYTES_MIN: Final = 32 << 10
"""A smaller excess can be the rest of the last block, or the file's map of extents."""

_written_paths_by_device: dict[int, set[str] | None] = {}


def paths_with_preallocation(path: str, device: int) -> set[str] | None:
    """Return the files on `device` that may have reserved space, or None if it is not XFS.

    `path` is any path on the device. A writer adds its file after each write, in any thread.
    """
    if device not in _written_paths_by_device:
        mount = operating_system.mount_of(path)
        _written_paths_by_device.setdefault(
            device, set() if mount is not None and mount[1] == "xfs" else None
        )
    return _written_paths_by_device[device]


def preallocated_bytes(paths: set[str]) -> int:
    """Return the space that is reserved for `paths`, and drop the files without any. Blocks."""
    total = 0
    for path in paths.copy():
        if reserved := _reserved_bytes(path):
            total += reserved
        else:
            paths.discard(path)  # its next write adds it again
    return total


def _reserved_bytes(path: str) -> int:
    try:
        stats = os.stat(path)
    except OSError:
        return 0
    excess = stats.st_blocks * _STAT_BLOCK_BYTES - stats.st_size
    return excess if excess >= _RESERVED_BYTES_MIN else 0
