"""Names whose addresses a test changes: an /etc/hosts of its own for one thread and what it starts.

Needs root: it is a mount in a namespace that only this thread is in.
"""

from __future__ import annotations

import ctypes
import os
import subprocess
from collections.abc import Callable, Mapping
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

_CLONE_NEWNS = 0x00020000


class Names:
    """What `/etc/hosts` says, for whoever `run` runs."""

    def __init__(self, folder: Path, addresses: Mapping[str, str]) -> None:
        self._file = folder / "hosts"
        self._file.touch()
        self._addresses: dict[str, str] = {}
        self.set(addresses)

    def set(self, addresses: Mapping[str, str]) -> None:
        """From now on these names have these addresses; others stay."""
        self._addresses |= addresses
        lines = ["127.0.0.1 localhost", *(f"{at} {name}" for name, at in self._addresses.items())]
        self._file.write_text("\n".join(lines) + "\n")  # the same file, which is mounted

    def run(self, work: Callable[[], None]) -> None:
        """Call it in a thread that reads these names, as do the processes that it starts."""

        def inside() -> None:
            libc = ctypes.CDLL(None, use_errno=True)
            if libc.unshare(_CLONE_NEWNS):
                raise OSError(ctypes.get_errno(), "no mount namespace of its own")
            for command in (
                ("mount", "--make-rprivate", "/"),
                ("mount", "--bind", os.fspath(self._file), "/etc/hosts"),
            ):
                subprocess.run(command, check=True)
            work()

        with ThreadPoolExecutor(1) as thread:  # which ends, and the namespace with it
            thread.submit(inside).result()
