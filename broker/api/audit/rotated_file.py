"""The file of the audit log: whole lines, and older files beside it as FILE.1, FILE.2, …

The file is opened and locked for each write. It may therefore be moved or deleted at any time, and
several nodes of a machine may share it. Only its owner may read it.
"""

from __future__ import annotations

import fcntl
import os
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress

from ottla.core.errors import ConfigError


class RotatedFile:
    """A file that is rotated before it exceeds `bytes_max`, and keeps `backups` older files.

    A device, such as /dev/stdout, is not rotated.
    """

    def __init__(self, path: str, bytes_max: int, backups: int) -> None:
        """Check that the file can be written, and raise ConfigError if it cannot."""
        self._is_device = path.startswith("/dev/")
        self._path = path if self._is_device else os.path.realpath(path)
        self._bytes_max = bytes_max
        self._backups = backups
        try:
            with self._open_locked():
                pass
        except OSError as error:
            raise ConfigError(
                f"audit.log.file: cannot write {path} ({error.strerror}); choose another file"
            ) from None

    def write(self, lines: Sequence[bytes]) -> int:
        """Append the first lines, as many as fit into the file, and return how many (at least 1).

        A line that is larger than a file gets a file of its own. Raises OSError if no line was
        appended.
        """
        while True:
            with self._open_locked() as file:
                if self._is_device:
                    self._append(file, b"".join(lines))
                    return len(lines)
                if not self._is_current(file):
                    continue  # another node has rotated it in the meantime
                size = os.fstat(file).st_size
                if size and size + len(lines[0]) > self._bytes_max:
                    self._rotate()
                    continue
                count = 1
                end = size + len(lines[0])
                while count < len(lines) and end + len(lines[count]) <= self._bytes_max:
                    end += len(lines[count])
                    count += 1
                try:
                    self._append(file, b"".join(lines[:count]))
                except OSError:
                    os.ftruncate(file, size)  # a full disk may have stored part of a line
                    raise
                return count

    @contextmanager
    def _open_locked(self) -> Iterator[int]:
        """Open the file for appending, lock it unless it is a device, and yield its descriptor."""
        file = os.open(self._path, os.O_WRONLY | os.O_APPEND | os.O_CREAT | os.O_CLOEXEC, 0o600)
        try:
            if not self._is_device:
                fcntl.flock(file, fcntl.LOCK_EX)
            yield file
        finally:
            os.close(file)

    def _is_current(self, file: int) -> bool:
        """Return whether the open descriptor `file` is still the file at the configured path."""
        with suppress(FileNotFoundError):
            return os.path.samestat(os.fstat(file), os.stat(self._path))
        return False

    @staticmethod
    def _append(file: int, data: bytes) -> None:
        view = memoryview(data)
        while view:
            view = view[os.write(file, view) :]

    def _rotate(self) -> None:
        for number in range(self._backups - 1, 0, -1):
            with suppress(FileNotFoundError):
                os.replace(f"{self._path}.{number}", f"{self._path}.{number + 1}")
        os.replace(self._path, f"{self._path}.1")
