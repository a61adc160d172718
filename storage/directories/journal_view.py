"""Shows the segments of a stopped log directory as its next start will leave them.

After a power cut, the newest records may be only in the directory's journal. Tools that must not
change the directory read through this view instead of replaying the journal.
"""

from __future__ import annotations

import io
import os
from typing import Any, cast

from storage import names
from storage.directories.journal_replay import Restoration, pending_restorations
from storage.vfs import OpenMode, Vfs, VfsFile


def with_journals(vfs: Vfs) -> Vfs:
    """Return a file system whose segments include the bytes of their directory's journal.

    Opening a segment for reading also raises the OSError or NewerFormat of reading that journal.
    """
    return cast(Vfs, _JournalView(vfs))


class _JournalView:
    def __init__(self, vfs: Vfs) -> None:
        self._vfs = vfs
        self._by_directory: dict[str, dict[str, list[Restoration]]] = {}

    def __getattr__(self, name: str) -> Any:
        return getattr(self._vfs, name)

    def open(self, path: str, mode: OpenMode) -> VfsFile:
        file = self._vfs.open(path, mode)
        if mode is not OpenMode.READ or not path.endswith(names.LOG_SUFFIX):
            return file
        path = os.path.abspath(path)
        restorations = self._restorations_in(os.path.dirname(os.path.dirname(path))).get(path)
        return cast(VfsFile, _RestoredFile(file, restorations)) if restorations else file

    def _restorations_in(self, directory: str) -> dict[str, list[Restoration]]:
        if directory not in self._by_directory:
            by_path: dict[str, list[Restoration]] = {}
            has_journal = self._vfs.exists(os.path.join(directory, names.JOURNAL_FILE))
            # The files of a running broker have everything, and change while they are read.
            if has_journal and not self._vfs.lock_held(os.path.join(directory, names.LOCK_FILE)):
                for restoration in pending_restorations(self._vfs, directory):
                    by_path.setdefault(restoration.path, []).append(restoration)
            self._by_directory[directory] = by_path
        return self._by_directory[directory]


class _RestoredFile:
    """A file that is open for reading, with the restorations laid over its content."""

    def __init__(self, file: VfsFile, restorations: list[Restoration]) -> None:
        self.path = file.path
        self.close = file.close
        self._file = file
        self._restorations = restorations

    def fileno(self) -> int:
        raise io.UnsupportedOperation("a part of the file is in the journal")

    def size(self) -> int:
        return max(
            self._file.size(), *(part.position + len(part.data) for part in self._restorations)
        )

    def pread(self, size: int, position: int) -> bytes:
        content = bytearray(self._file.pread(size, position))
        for _, start, data, _ in self._restorations:
            if start < position + size:
                part = data[max(position - start, 0) : position + size - start]
                at = max(start - position, 0)
                content[at : at + len(part)] = part
        return bytes(content)
