"""A clock, a sleep and sockets for `ottla.testing` that keep working when a user's test patches the
standard library.

Tests replace `socket.socket` to forbid connections, and freeze or mock the functions of `time`.
Ottla's pytest plugin talks to the cluster while such patches are active. It must neither fail
because of them, nor call the test's mocks.
"""

from __future__ import annotations

import os
import socket
import threading
from typing import Final, cast

from ottla.core.clock import SystemClock


def monotonic() -> float:
    """Return seconds in steps of 10 ms. freezegun stops `time.monotonic`, but not `os.times`."""
    return os.times().elapsed


def sleep(seconds: float) -> None:
    threading.Event().wait(seconds)


class RealClock(SystemClock):
    __slots__ = ()

    def now_ms(self) -> int:
        return round(monotonic() * 1000)


CLOCK: Final = RealClock()


def connect(address: str | tuple[str, int], seconds: float) -> socket.socket:
    """Connect to the path of a Unix socket, or to an IPv4 host and port. Raises OSError.

    The result has the base class of `socket.socket`, so it lacks `makefile` and `__enter__`.
    """
    connection = socket.SocketType(socket.AF_UNIX if isinstance(address, str) else socket.AF_INET)
    try:
        connection.settimeout(seconds)
        connection.connect(address)
    except OSError:
        connection.close()
        raise
    return cast(socket.socket, connection)
