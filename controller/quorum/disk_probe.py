"""Writes to a controller's metadata disk at regular intervals, to detect a disk that hangs.

An idle controller writes nothing to its Raft log, so it would not notice the hang. Another thread
can detect it by watching `write_number`, which then keeps the same number. The probe has its own
thread: on the thread that runs Raft, each slow write would delay heartbeats and cause elections.
"""

from __future__ import annotations

import contextlib
import itertools
import threading

from storage.vfs import OpenMode, Vfs

PROBE_SECONDS = 2.0


class DiskProbe:
    """Overwrites and syncs one byte of the existing file `path`."""

    def __init__(self, vfs: Vfs, path: str) -> None:
        self.write_number: int | None = None
        """The number of the write that is under way. Any thread may read it."""
        self._vfs = vfs
        self._path = path
        self._stopped = threading.Event()

    def start(self) -> None:
        threading.Thread(target=self._run, name="quorum-probe", daemon=True).start()

    def stop(self) -> None:
        """Stop the probe, without waiting for a write that is under way."""
        self._stopped.set()

    def _run(self) -> None:
        numbers = itertools.count()
        while not self._stopped.wait(PROBE_SECONDS):
            self.write_number = next(numbers)
            # Errors are ignored, because the probe only looks for hangs. The Raft log handles
            # the errors of its own writes.
            with (
                contextlib.suppress(OSError),
                contextlib.closing(self._vfs.open(self._path, OpenMode.WRITE)) as file,
            ):
                file.pwrite(b"\n", 0)
                file.fsync()
            self.write_number = None
