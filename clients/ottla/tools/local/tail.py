"""Reads the last lines of log files, and then the lines that are added, across log rotation."""

from __future__ import annotations

import os
import time
from collections import deque
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import BinaryIO

_POLL_SECONDS = 0.2


class Follower:
    """The last lines of one file, and then each new line, as `tail -F` shows them.

    After a rotation, the rest of the old file comes before the new file. No line is lost or
    repeated.
    """

    def __init__(self, path: Path) -> None:
        self.path = path
        self._file: BinaryIO | None = None
        self._partial_line = b""
        self._open()

    def last_lines(self, count: int) -> list[str]:
        """Return the last `count` whole lines that were not read yet, and skip earlier lines."""
        if self._file is None:
            return []
        last: deque[bytes] = deque(maxlen=count)
        for line in self._file:
            if line.endswith(b"\n"):
                last.append(line)
            else:
                self._partial_line = line
        return [line.rstrip(b"\n").decode("utf-8", "replace") for line in last]

    def read_lines(self) -> list[str]:
        """Return the whole lines that were added since the last call."""
        lines = self._read_whole_lines()
        if self._is_rotated():
            lines += self._read_whole_lines()  # lines added between reading and rotation
            self._open()
            lines += self._read_whole_lines()
        return lines

    def _open(self) -> None:
        if self._file is not None:
            self._file.close()
        try:
            self._file = self.path.open("rb")
        except FileNotFoundError:
            self._file = None

    def _is_rotated(self) -> bool:
        try:
            at_path = self.path.stat()
        except FileNotFoundError:
            return False
        if self._file is None:
            return True
        opened = os.fstat(self._file.fileno())
        return (opened.st_dev, opened.st_ino) != (at_path.st_dev, at_path.st_ino)

    def _read_whole_lines(self) -> list[str]:
        if self._file is None:
            return []
        *whole, self._partial_line = (self._partial_line + self._file.read()).split(b"\n")
        return [line.decode("utf-8", "replace") for line in whole]


def follow_files(followers: Sequence[Follower]) -> Iterator[tuple[Path, str]]:
    """Yield lines as they are added. This never ends."""
    while True:
        for follower in followers:
            for line in follower.read_lines():
                yield follower.path, line
        time.sleep(_POLL_SECONDS)
