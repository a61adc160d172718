"""Keeps the number of unwritten audit entries across a stop or a crash of the broker.

The number is in the name of an empty file in a log directory, such as `unwritten-audit.7`. Entries
often wait because the disk is full, and an empty file needs no data block and cannot be torn. The
file exists only while entries wait. It is not synced, because a failed sync must take the whole
directory offline. Release 0.9.0 ignores the file.
"""

from __future__ import annotations

import logging
import os
from collections.abc import Callable, Iterable
from contextlib import suppress
from functools import partial

from storage import names
from storage.ballast import retry_freeing_ballast
from storage.vfs import OpenMode, Vfs

logger = logging.getLogger(__name__)


class UnwrittenCountFile:
    """The stored number. `folders` returns the paths of the online log directories.

    The methods block, and only one thread at a time may call them.
    """

    def __init__(self, vfs: Vfs, folders: Callable[[], Iterable[str]]) -> None:
        self._vfs = vfs
        self._folders = folders
        self._paths: list[str] = []
        """The existing files. There are several only if a directory has been offline."""
        self._has_warned = False

    def load(self) -> int:
        """Return the number that earlier processes have left, or 0."""
        total = 0
        for folder in self._folders():
            with suppress(OSError):  # the next use of the directory reports it
                for name in self._vfs.listdir(folder):
                    if (count := names.parse_unwritten_audit_name(name)) is not None:
                        self._paths.append(os.path.join(folder, name))
                        total += count
        return total

    def store(self, count: int) -> bool:
        """Replace the number. Returns False if no log directory accepts the change."""
        for folder in self._folders():
            try:
                replace = partial(self._replace, folder, count)
                retry_freeing_ballast(self._vfs, folder, replace, is_routine=True)
            except OSError as error:
                if not self._has_warned:
                    logger.warning("%s cannot count unwritten audit entries: %s", folder, error)
                self._has_warned = True
            else:
                return True
        return False

    def _replace(self, folder: str, count: int) -> None:
        path = os.path.join(folder, names.unwritten_audit_name(count))
        if count:
            previous = next((old for old in self._paths if os.path.dirname(old) == folder), None)
            if previous is not None and self._vfs.exists(previous):
                self._vfs.rename(previous, path)
            else:
                self._vfs.open(path, OpenMode.CREATE).close()
        online = {*self._folders()}
        for old in self._paths:
            if old != path and os.path.dirname(old) in online:
                with suppress(OSError):  # a file that stays only repeats a report
                    self._vfs.unlink(old)
        self._paths = [path] if count else []
