"""Syncs many files and folders of the machine with as few flushes of the device as possible.

    system   a barrier is
    macOS    an `fsync` of each target, which reaches the drive's cache, and one full sync
    Linux    one `syncfs` for many targets, if the machine has few dirty pages. Otherwise a sync of
             each target, after the write-back of several has started

`syncfs` also writes the pages of all other files, and reports their errors. The error is therefore
no verdict on a target. After one, each target of that file system is synced by itself for good, and
reports its own error, which `syncfs` has left in place.
"""

from __future__ import annotations

import logging
import os
import threading
from collections.abc import Callable, Iterable, Sequence
from itertools import batched
from typing import Final
from weakref import WeakValueDictionary

from ottla.core.system import operating_system
from storage.vfs.interface import SyncTarget, Vfs

logger = logging.getLogger(__name__)

WHOLE_SYNC_TARGETS_MIN: Final = 8
DIRTY_BYTES_PER_TARGET_MAX: Final = 256 << 10
"""A flush of a device takes about as long as a write of this size."""
_WRITE_BACKS_MAX: Final = 32
"""The most files whose write-back starts together. The syncs of producers queue behind them."""

type _Errors = dict[SyncTarget, OSError]


class FileSystem:
    """A file system that can be synced as a whole, while a lock file on it is held.

    `syncfs` reports the errors since its descriptor was opened, and each only once. So the
    descriptor is opened before the first write, and the calls take turns.
    """

    _by_device: Final[WeakValueDictionary[int, FileSystem]] = WeakValueDictionary()

    def __init__(self, lock_path: str) -> None:
        self._file = open(lock_path, "r+b", buffering=0)  # noqa: SIM115
        self._lock = threading.Lock()
        self._is_reliable: bool | None = None

    def __del__(self) -> None:
        if hasattr(self, "_file"):
            self._file.close()

    @classmethod
    def of_lock_file(cls, path: str) -> FileSystem:
        """Return the file system of a lock file. Barriers use it while the caller keeps it."""
        return cls._by_device.setdefault(os.stat(path).st_dev, cls(path))

    @classmethod
    def try_sync(cls, device: int, target_count: int) -> bool:
        """Sync a whole file system if that is cheaper than its targets. Returns whether it did."""
        if target_count < WHOLE_SYNC_TARGETS_MIN or (self := cls._by_device.get(device)) is None:
            return False
        with self._lock:
            if self._is_reliable is None:
                self._is_reliable = operating_system.can_sync_file_system(self._file.name)
            dirty_bytes = operating_system.dirty_bytes() if self._is_reliable else None
            if dirty_bytes is None or dirty_bytes > target_count * DIRTY_BYTES_PER_TARGET_MAX:
                return False
            try:
                operating_system.sync_file_system(self._file.fileno())
            except OSError as error:
                logger.warning("the file system of %s has an error: %s", self._file.name, error)
                self._is_reliable = False
            return self._is_reliable


def sync_targets(
    vfs: Vfs, targets: Sequence[SyncTarget], before_call: Callable[[], object]
) -> _Errors:
    """Implement `Vfs.barrier` for the machine's file systems."""
    errors: _Errors = {}
    if len(targets) >= WHOLE_SYNC_TARGETS_MIN:
        before_call()
        by_device = _group(targets, _device_of, errors)
        unsynced = (
            group for device, group in by_device if not FileSystem.try_sync(device, len(group))
        )
        targets = [target for group in unsynced for target in group]

    def begin(target: SyncTarget) -> int | SyncTarget:
        before_call()
        return target if (device := _begin_sync(target)) is None else device

    size = len(targets) if operating_system.has_full_sync() else _WRITE_BACKS_MAX
    for part in batched(targets, max(size, 1), strict=False):
        for _, group in _group(part, begin, errors):
            before_call()
            errors |= _sync_one_for_all(vfs, group)
    return errors


def _group[Key](
    targets: Iterable[SyncTarget], key_of: Callable[[SyncTarget], Key], errors: _Errors
) -> Iterable[tuple[Key, list[SyncTarget]]]:
    """Group the targets by a key. A target whose key raises an OSError is added to `errors`."""
    groups: dict[Key, list[SyncTarget]] = {}
    for target in targets:
        try:
            groups.setdefault(key_of(target), []).append(target)
        except OSError as error:
            errors[target] = error
    return groups.items()


def _device_of(target: SyncTarget) -> int:
    return os.stat(target if isinstance(target, str) else target.fileno()).st_dev


def _begin_sync(target: SyncTarget) -> int | None:
    """Call `operating_system.begin_sync` for a file or a folder."""
    if not isinstance(target, str):
        return operating_system.begin_sync(target.fileno())
    if not operating_system.has_full_sync():
        return None
    descriptor = os.open(target or ".", os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
    try:
        return operating_system.begin_sync(descriptor)
    except OSError as error:
        if error.errno not in operating_system.NO_FOLDER_SYNC_ERRORS:
            raise
        return None
    finally:
        os.close(descriptor)


def _sync_one_for_all(vfs: Vfs, group: Sequence[SyncTarget]) -> _Errors:
    """Sync the first target that still exists. That makes the whole group durable."""
    errors: _Errors = {}
    for target in group:
        try:
            vfs.fsync_dir(target) if isinstance(target, str) else target.fsync()
        except FileNotFoundError as error:
            errors[target] = error
        except OSError as error:
            return dict.fromkeys(group, error)
        else:
            break
    return errors
