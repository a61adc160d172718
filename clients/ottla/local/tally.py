"""Counts the hits of one fault in all nodes of a test cluster.

The count is the length of a file in the folder of the control channel. A node appends one byte,
and its position in the file is the number of its hit. This needs no lock, which a paused node could
keep, and a killed node loses no count. The fault is over when the file is gone.
"""

from __future__ import annotations

import os
from pathlib import Path


class Tally:
    """See the module. `times` limits the hits; None is no limit."""

    def __init__(self, folder: Path, fault_id: int, times: int | None = None) -> None:
        self._path = folder / f"{fault_id}.hits"
        self._times = times
        self._count = 0

    def open(self) -> None:
        self._path.touch(0o600)

    def is_open(self) -> bool:
        return self._path.exists()

    def close(self) -> None:
        """End the fault. `hits` keeps its value."""
        with self._path.open("rb") as file:
            self._path.unlink()
            self._count = file.seek(0, os.SEEK_END)

    def hits(self) -> int:
        count = self._path.stat().st_size if self.is_open() else self._count
        return count if self._times is None else min(count, self._times)

    def take(self) -> bool:
        """Count one hit. False: the fault is used up or over, and must not be applied."""
        if self._times is not None and self._count >= self._times:
            return False
        try:
            descriptor = os.open(self._path, os.O_WRONLY | os.O_APPEND)
        except FileNotFoundError:
            return False
        try:
            os.write(descriptor, b".")
            self._count = os.lseek(descriptor, 0, os.SEEK_CUR)
        finally:
            os.close(descriptor)
        return self._times is None or self._count <= self._times
