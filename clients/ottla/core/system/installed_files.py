"""Notices when pip or git replaces the files of a running node.

A node notes the stamp and the checksum of each of its files when it starts. If a file differs
later, the node reports that, and starts no more child processes, which would run another release.

The code that writes and replicates logs is imported at the start, so a replacement does not affect
it. A feature that is first used afterwards is imported from the new files, and may fail.
"""

from __future__ import annotations

import os
import sys
import zlib
from collections.abc import Iterable, Iterator
from contextlib import suppress
from importlib.util import find_spec
from typing import Final, NamedTuple

_SKIPPED_SUFFIXES: Final = ("__pycache__", ".md", ".pyi", ".schema")


class FilesReplaced(OSError):
    """The installed files are not those with which this node started."""

    def __init__(self, path: str) -> None:
        super().__init__(
            f"{path} was replaced or removed after this node started; restart the node"
        )


class _KnownFile(NamedTuple):
    stamp: tuple[int, ...]
    """The values of the file's status that change when it is written or replaced."""
    checksum: int
    """Shows whether a file with another stamp has the same content, as after `chown`."""


class InstalledFiles:
    """The files of some packages, as they were at one moment. Any thread may call the methods."""

    def __init__(self, folders: Iterable[str]) -> None:
        self._files: dict[str, _KnownFile] = {}
        self._init_files: list[str] = []
        for folder in folders:
            for path in _files_in(folder):
                with suppress(OSError):  # an import of this file would fail too
                    self._files[path] = _read(path)
            if (init_file := os.path.join(folder, "__init__.py")) in self._files:
                self._init_files.append(init_file)

    def first_replaced_file(self, *, is_thorough: bool) -> str | None:
        """Return the path of a file that was replaced or removed, or None.

        Without `is_thorough`, this first checks only the top `__init__.py` of each package, which
        pip rewrites in every installation. The other files are checked only if one of those has
        changed. Raises OSError if a file cannot be checked.
        """
        if not os.path.exists(sys.executable):
            return sys.executable
        if not is_thorough and all(map(self._has_same_stamp, self._init_files)):
            return None
        return next((path for path in self._files if not self._is_unchanged(path)), None)

    def _has_same_stamp(self, path: str) -> bool:
        with suppress(OSError):
            return _stamp(path) == self._files[path].stamp
        return False

    def _is_unchanged(self, path: str) -> bool:
        if self._has_same_stamp(path):
            return True
        try:
            present = _read(path)
        except FileNotFoundError, NotADirectoryError, IsADirectoryError:
            return False  # other errors, such as a lack of descriptors, prove no change
        if present.checksum != self._files[path].checksum:
            return False
        self._files[path] = present
        return True


_files_at_start: InstalledFiles | None = None


def note_installed_files(packages: Iterable[str]) -> None:
    """Note the files of these top-level packages. A node calls this before it imports them."""
    global _files_at_start
    specs = filter(None, map(find_spec, packages))
    _files_at_start = InstalledFiles(
        os.path.abspath(folder)
        for spec in specs
        for folder in spec.submodule_search_locations or ()
    )


def files_at_start() -> InstalledFiles | None:
    """Return the files with which this node started, or None outside a node."""
    return _files_at_start


def require_unchanged_files() -> None:
    """Raise FilesReplaced if this process is a node whose files were replaced.

    Raises another OSError if that cannot be checked. Blocks for a few milliseconds.
    """
    if _files_at_start and (path := _files_at_start.first_replaced_file(is_thorough=True)):
        raise FilesReplaced(path)


def _files_in(folder: str) -> Iterator[str]:
    with suppress(OSError):
        for entry in list(os.scandir(folder)):
            if not (entry.name.startswith(".") or entry.name.endswith(_SKIPPED_SUFFIXES)):
                if entry.is_dir():
                    yield from _files_in(entry.path)
                elif entry.is_file():
                    yield entry.path


def _read(path: str) -> _KnownFile:
    with open(path, "rb", buffering=0) as file:
        return _KnownFile(_stamp(file.fileno()), zlib.crc32(file.read()))


def _stamp(file: str | int) -> tuple[int, ...]:
    status = os.stat(file)
    return status.st_size, status.st_ino, status.st_mtime_ns, status.st_ctime_ns
