"""Makes the disks of a node slow or full, on a test's command.

Each command carries the complete list of the cluster's current faults, so a fault that is missing
from the list has ended. A fault's `HitCounter` is shared with the test through a file, and tells
whether the fault is still active.
"""

from __future__ import annotations

import errno
import os
import time
from collections.abc import Mapping, Sequence
from typing import Any, Final

from broker.node.testing.controlled import ControlledNode
from ottla.tools.local.control import HitCounter
from storage.vfs import Buffer, OpenMode
from storage.vfs.real import OsFile, OsVfs

_POLL_SECONDS: Final = 0.02


def slow_disks(node: ControlledNode, faults: Sequence[Mapping[str, Any]]) -> None:
    """Replace the slow-disk faults by `faults`.

    Each has an `id`, a `node` and a delay in `seconds`.
    """
    disk = node.state(FaultyDisk)
    disk.delays = [
        (HitCounter(node.folder, fault["id"]), fault["seconds"])
        for fault in faults
        if fault["node"] == node.parts.settings.node_id
    ]


def full_disks(node: ControlledNode, faults: Sequence[Mapping[str, Any]]) -> None:
    """Make the disks of the nodes in `faults` appear full, and all others not.

    Each fault has a `node`.
    """
    disk = node.state(FaultyDisk)
    was_full = disk.is_full
    disk.is_full = any(fault["node"] == node.parts.settings.node_id for fault in faults)
    if was_full and not disk.is_full and node.running is not None:
        for directory in node.running.logs.directories:
            if not directory.offline:
                # Check the space again at once, or the next test would find the disk full.
                directory.free_space.retry_now()


class FaultyDisk(OsVfs):
    """The file system of a test node. It applies slow and full disks to the log directories.

    It must exist before the node starts. Any thread may use it."""

    def __init__(self, node: ControlledNode) -> None:
        identity = node.parts.settings.identity
        self.is_full = False
        self.delays: Sequence[tuple[HitCounter, float]] = ()
        self._logs = tuple(map(_directory_path_prefix, identity.log_dirs))
        self._metadata = _directory_path_prefix(identity.metadata_log_dir)
        node.parts.vfs = self

    def open(self, path: str, mode: OpenMode) -> OsFile:
        return _FaultyFile(path, mode, self)

    def mkdirs(self, path: str) -> None:
        if self.is_full and not self.is_dir(path):
            self.apply_faults(path, needs_space=True)
        super().mkdirs(path)

    def free_bytes(self, path: str) -> int:
        return 0 if self.is_full and self._is_in_log_directory(path) else super().free_bytes(path)

    def apply_faults(self, path: str, *, needs_space: bool) -> None:
        """Apply the faults to one operation: block the thread, or raise ENOSPC."""
        if not self._is_in_log_directory(path):
            return
        for counter, seconds in self.delays:
            deadline = time.monotonic() + seconds
            # Poll the shared counter. If this thread is the event loop, it cannot receive the
            # command that ends the fault while it sleeps.
            while counter.is_open() and (left := deadline - time.monotonic()) > 0:
                time.sleep(min(left, _POLL_SECONDS))
        if needs_space and self.is_full:
            raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC), path)

    def _is_in_log_directory(self, path: str) -> bool:
        """Whether `path` belongs to a log directory and not to the metadata folder.

        One may be nested in the other, so the innermost enclosing folder decides.
        """
        inner = _directory_path_prefix(path)
        enclosing = [folder for folder in (*self._logs, self._metadata) if inner.startswith(folder)]
        return max(enclosing, key=len, default="") in self._logs


def _directory_path_prefix(path: str) -> str:
    """Return the resolved path with a trailing separator."""
    return os.path.join(os.path.realpath(path), "")


class _FaultyFile(OsFile):
    """A file whose writes and syncs suffer the faults of its disk."""

    __slots__ = ("_disk",)

    def __init__(self, path: str, mode: OpenMode, disk: FaultyDisk) -> None:
        super().__init__(path, mode)
        self._disk = disk

    def write(self, data: Buffer) -> int:
        if self._disk.is_full or self._disk.delays:
            self._disk.apply_faults(self.path, needs_space=len(data) > 0)
        return super().write(data)

    def pwrite(self, data: Buffer, position: int) -> int:
        if self._disk.is_full or self._disk.delays:
            self._disk.apply_faults(self.path, needs_space=position + len(data) > self.size())
        return super().pwrite(data, position)

    def fsync(self) -> None:
        if self._disk.delays:
            self._disk.apply_faults(self.path, needs_space=False)
        super().fsync()
