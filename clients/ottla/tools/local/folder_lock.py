"""The lock of a cluster's folder: one command at a time changes a cluster."""

from __future__ import annotations

import contextlib
import os
import time
from collections.abc import Iterator
from pathlib import Path
from typing import IO

from ottla.core.errors import ConfigError, OttlaError
from ottla.core.system.operating_system import lock_file

LOCK_FILE = "cluster.lock"
_POLL_SECONDS = 0.05


def private(path: str, flags: int) -> int:
    """An `opener` for files that only their owner may read."""
    return os.open(path, flags, 0o600)


@contextlib.contextmanager
def locked(directory: Path, wait_seconds: float = 0.0) -> Iterator[None]:
    """Lock the folder against other commands that change the same cluster."""
    deadline = time.monotonic() + wait_seconds
    while (file := _try_lock(directory)) is None:
        if time.monotonic() >= deadline:
            raise OttlaError(f"another ottla command is changing {directory}; wait for it")
        time.sleep(_POLL_SECONDS)
    with file:
        yield


def _why_unwritable(directory: Path, error: OSError) -> str:
    if directory.is_symlink() and not directory.exists():
        return f"{directory} is a link to {directory.readlink()}, which does not exist"
    if directory.exists() and not directory.is_dir():
        return f"{directory} is a file, not a folder"
    return f"cannot write in {directory}: {error.strerror}"


def _try_lock(directory: Path) -> IO[str] | None:
    path = directory / LOCK_FILE
    try:
        str(directory.resolve()).encode()  # the nodes' settings files will contain it
        directory.mkdir(mode=0o700, parents=True, exist_ok=True)
        file = open(path, "w", opener=private)  # noqa: SIM115
    except UnicodeEncodeError:
        raise ConfigError(
            f"the path of {directory} is not valid UTF-8; choose another folder with --data"
        ) from None
    except OSError as error:
        raise ConfigError(
            f"{_why_unwritable(directory, error)}; fix that, or choose another folder with --data"
        ) from None
    try:
        lock_file(file.fileno())
        # The previous holder of the lock may have deleted the cluster, including this lock file.
        # The lock is valid only if the open file is still the one at `path`.
        if os.path.samestat(os.fstat(file.fileno()), path.stat()):
            return file
    except OSError:
        pass
    file.close()
    return None
