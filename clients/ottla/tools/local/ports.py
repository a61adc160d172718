"""Checks and finds free ports on this machine.

To *claim* a port is to reserve it among the Ottla processes of this user, such as parallel test
workers. A claim does not bind the port, so an unrelated program can still take it.
"""

from __future__ import annotations

import contextlib
import os
import random
import socket
import tempfile
from collections import deque
from collections.abc import Sequence
from functools import cache

from ottla.core.errors import ConfigError
from ottla.core.system.operating_system import lock_byte, require_posix

# These ports are below the range that systems use for outgoing connections. So no such connection
# takes the port of a stopped node before the node starts again.
_FIRST, _LAST = 10_000, 30_000
_TRIES_MAX = 1_000
_CLAIMED_PORTS_MAX = 2_000

# The ports that this process has claimed. A port is unbound until its node starts, and whenever the
# node is stopped. Without this list, another cluster of the same process could receive the port
# meanwhile.
_claimed_ports: deque[int] = deque()


def port_is_free(port: int, host: str = "127.0.0.1") -> bool:
    """Return whether a server could bind the port. A port in TIME_WAIT counts as free."""
    with socket.socket() as probe:
        probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        try:
            probe.bind((host, port))
        except OSError:
            return False
        return True


def claim_ports(ports: Sequence[int]) -> bool:
    """Claim all of `ports` or none.

    Returns False if a port is in use, or if a live process has claimed it recently.
    """
    if any(port in _claimed_ports or not port_is_free(port) for port in ports):
        return False
    try:
        _lock_port_claims(ports)
    except BlockingIOError, PermissionError:
        _lock_port_claims(ports, release=True)
        return False
    _claimed_ports.extend(ports)
    while len(_claimed_ports) > _CLAIMED_PORTS_MAX:
        _lock_port_claims([_claimed_ports.popleft()], release=True)
    return True


def _lock_port_claims(ports: Sequence[int], *, release: bool = False) -> None:
    if (descriptor := _open_port_claims_file()) is not None:
        for port in ports:
            lock_byte(descriptor, port, release=release)


@cache
def _open_port_claims_file() -> int | None:
    """Open the empty file that this user's processes share, such as the workers of a test run.

    A lock on byte N claims port N until the process ends. Returns None if the machine offers no
    such file.
    """
    require_posix()
    with contextlib.suppress(OSError):
        path = os.path.join(tempfile.gettempdir(), f"ottla-ports-{os.getuid()}")
        descriptor = os.open(path, os.O_RDWR | os.O_CREAT | os.O_NOFOLLOW, 0o600)
        lock_byte(descriptor, 0, release=True)  # fails if the file system has no locks
        return descriptor
    return None


def free_ports(count: int) -> list[int]:
    """Claim `count` different ports that are free now; another program may still take one first."""
    ports: set[int] = set()
    chooser = random.SystemRandom()
    for _ in range(_TRIES_MAX):
        if len(ports) == count:
            break
        port = chooser.randint(_FIRST, _LAST)
        if claim_ports([port]):
            ports.add(port)
    if len(ports) < count:
        raise ConfigError(f"no {count} free ports between {_FIRST} and {_LAST}")
    return sorted(ports)
