"""Temporary folders that are cleaned up even if the process that owns them is killed: a later
process removes them.

The owner holds an flock on a file in the folder, and the kernel releases it when the owner ends. A
folder without that file is never removed: it is being created, or its owner has called `keep`.
"""

from __future__ import annotations

import contextlib
import os
import shutil
import tempfile
from pathlib import Path
from typing import Final

from ottla.core.system.operating_system import lock_file

_LOCK_NAME: Final = "owner.lock"


class TemporaryFolder:
    """A new private folder. Creating it removes the abandoned ones with the same prefix."""

    def __init__(self, prefix: str, parent: str | None = None) -> None:
        self.path = Path(tempfile.mkdtemp(prefix=prefix, dir=parent))
        unpublished = self.path / f"{_LOCK_NAME}.new"
        self._lock: int | None = os.open(unpublished, os.O_CREAT | os.O_RDWR, 0o600)
        with contextlib.suppress(OSError):  # without file locks, no later run removes the folder
            lock_file(self._lock)
            # The file gets its name after it is locked, or the folder would look abandoned.
            unpublished.rename(self.path / _LOCK_NAME)
        for other in self.path.parent.glob(f"{prefix}*"):
            if other != self.path:
                _remove_if_abandoned(other)

    def remove(self) -> None:
        shutil.rmtree(self.path, ignore_errors=True)
        self._unlock()

    def keep(self) -> None:
        """Let the folder outlive this process."""
        (self.path / _LOCK_NAME).unlink(missing_ok=True)
        self._unlock()

    def _unlock(self) -> None:
        if self._lock is not None:
            os.close(self._lock)
            self._lock = None


def _remove_if_abandoned(folder: Path) -> None:
    with contextlib.suppress(OSError):
        if folder.is_symlink() or folder.stat().st_uid != os.getuid():
            return
        with (folder / _LOCK_NAME).open("r+b") as lock:
            lock_file(lock.fileno())
            if (folder / _LOCK_NAME).exists():  # the owner may have kept the folder meanwhile
                shutil.rmtree(folder, ignore_errors=True)
