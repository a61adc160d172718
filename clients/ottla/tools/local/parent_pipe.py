"""Makes the nodes of a local cluster exit together with `ottla up`, even if another command has
restarted them.

`ottla up` in the foreground gives each node a pipe as its standard input, and a node ends when that
pipe closes. A node that `ottla restart` starts has a different parent process, and cannot inherit
that pipe. Its standard input is instead the named pipe `cluster.pipe` in the cluster's folder,
which the foreground command holds open as long as it lives. The pipe has no other use, and nothing
is written to it.
"""

from __future__ import annotations

import contextlib
import os
from collections.abc import Iterator
from pathlib import Path

PIPE = "cluster.pipe"


@contextlib.contextmanager
def held(directory: Path) -> Iterator[None]:
    """Create the named pipe, and keep it open inside the block.

    If the file system has no named pipes, the nodes are still stopped when the command ends
    normally.
    """
    path = directory / PIPE
    descriptor = None
    with contextlib.suppress(OSError):
        if path.is_fifo():  # left by a command that was killed
            path.unlink()
        os.mkfifo(path, 0o600)
        # Open the pipe for reading and writing: opening it only for writing would wait for a
        # reader.
        descriptor = os.open(path, os.O_RDWR | os.O_CLOEXEC)
    try:
        yield
    finally:
        if descriptor is not None:
            with contextlib.suppress(OSError):
                path.unlink()
            os.close(descriptor)


def tied_input(directory: Path) -> int | None:
    """Return a descriptor for a node's standard input, or None if no `ottla up` runs in the
    foreground.
    """
    try:
        descriptor = os.open(directory / PIPE, os.O_RDONLY | os.O_NONBLOCK | os.O_CLOEXEC)
    except OSError:
        return None
    try:
        os.read(descriptor, 1)  # returns at once, with no data, if no process holds the pipe open
    except BlockingIOError:
        return descriptor
    except OSError:
        pass
    os.close(descriptor)
    return None
