"""Disk faults."""

from __future__ import annotations

import errno
import os
import threading
import time
import weakref
from collections.abc import Mapping, Sequence
from typing import Any, Final

from broker.node.testing.controlled import ControlledNode
from ottla.tools.local.control import HitCounter
from storage.vfs import Buffer, OpenMode
from storage.vfs.real import OsFile, OsVfs

_LOOK_SECONDS: Final = 0.02


def slow_disks(node: ControlledNode, faults: Sequence[Mapping[str, Any]]) -> None:
    """Slow exactly these disks down. Each fault has an `id`, a `node` and `seconds`."""
    disk = node.state(Disk)
    disk.delays = [
        (HitCounter(node.folder, fault["id"]), fault["seconds"])
        for fault in faults
        if fault["node"] == node.parts.settings.node_id
    ]
    disk.apply_faults()


def full_disks(node: ControlledNode, faults: Sequence[Mapping[str, Any]]) -> None:
    """Fill exactly these disks. Each fault has a `node`."""
    disk = node.state(Disk)
    was_full = disk.is_full
    disk.is_full = any(fault["node"] == node.parts.settings.node_id for fault in faults)
    disk.apply_faults()
    if was_full and not disk.is_full and node.running is not None:
        for directory in node.running.logs.directories:
            if not directory.offline:
                directory.free_space.retry_now()  # else the next test would find the disk full


class Disk(OsVfs):
    """Slow and full disks: the file system of a test node, whose log directories obey the test.

    It must exist before the node starts. Any thread may use it."""

    def __init__(self, node: ControlledNode) -> None:
        identity = node.parts.settings.identity
        self.is_full = False
        self.delays: Sequence[tuple[HitCounter, float]] = ()
        self._logs = tuple(map(_as_prefix, identity.log_dirs))
        self._metadata = _as_prefix(identity.metadata_log_dir)
        self._files: weakref.WeakSet[_File] = weakref.WeakSet()
        self._file_class = _File
        self._lock = threading.Lock()
        node.parts.vfs = self

    def apply_faults(self) -> None:
        """Call this after a change of `is_full` or `delays`. Without a fault, the files write
        exactly like those of a real node."""
        with self._lock:
            self._file_class = _FaultyFile if self.is_full or self.delays else _File
            for file in self._files:
                file.__class__ = self._file_class

    def open(self, path: str, mode: OpenMode) -> OsFile:
        file = _File(path, mode, self)
        with self._lock:
            file.__class__ = self._file_class
            self._files.add(file)
        return file

    def mkdirs(self, path: str) -> None:
        if self.is_full and not self.is_dir(path):
            self.obey(path, needs_space=True)
        super().mkdirs(path)

    def free_bytes(self, path: str) -> int:
        return 0 if self.is_full and self._has(path) else super().free_bytes(path)

    def obey(self, path: str, *, needs_space: bool) -> None:
        """Apply the faults to one operation: block the thread, or raise ENOSPC."""
        if not self._has(path):
            return
        for counter, seconds in self.delays:
            deadline = time.monotonic() + seconds
            # A loop that waits here cannot receive the command that ends the fault.
            while counter.is_open() and (left := deadline - time.monotonic()) > 0:
                time.sleep(min(left, _LOOK_SECONDS))
        if needs_space and self.is_full:
            raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC), path)

    def _has(self, path: str) -> bool:
        """Whether the innermost of the node's folders around `path` is a log directory."""
        inner = _as_prefix(path)
        around = [one for one in (*self._logs, self._metadata) if inner.startswith(one)]
        return max(around, key=len, default="") in self._logs


def _as_prefix(path: str) -> str:
    return os.path.join(os.path.realpath(path), "")


class _File(OsFile):
    __slots__ = ("__weakref__", "_disk")

    def __init__(self, path: str, mode: OpenMode, disk: Disk) -> None:
        super().__init__(path, mode)
        self._disk = disk


class _FaultyFile(_File):
    __slots__ = ()

    def write(self, data: Buffer) -> int:
        self._disk.obey(self.path, needs_space=len(data) > 0)
        return OsFile.write(self, data)

    def pwrite(self, data: Buffer, position: int) -> int:
        self._disk.obey(self.path, needs_space=position + len(data) > self.size())
        return OsFile.pwrite(self, data, position)

    def fsync(self) -> None:
        self._disk.obey(self.path, needs_space=False)
        OsFile.fsync(self)
