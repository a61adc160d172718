"""Checks and finds free ports on this machine."""

from __future__ import annotations

import random
import socket
from collections import deque
from collections.abc import Sequence

from ottla.core.errors import ConfigError

# These ports are below the range that systems use for outgoing connections. So no such connection
# takes the port of a stopped node before the node starts again.
_FIRST, _LAST = 10_000, 30_000
_TRIES_MAX = 1_000
_CLAIMED_MAX = 2_000

# A port is free until its node starts, and whenever the node is stopped. Without this list, another
# cluster of the same process could receive the port meanwhile.
_claimed: deque[int] = deque(maxlen=_CLAIMED_MAX)


def port_is_free(port: int, host: str = "127.0.0.1") -> bool:
    """Whether a server could bind the port now (ports in TIME_WAIT count as free)."""
    with socket.socket() as probe:
        probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        try:
            probe.bind((host, port))
        except OSError:
            return False
        return True


def claim_ports(ports: Sequence[int]) -> bool:
    """Claim all of `ports` or none. False: one is in use, or this process claimed it recently."""
    if any(port in _claimed or not port_is_free(port) for port in ports):
        return False
    _claimed.extend(ports)
    return True


def free_ports(count: int) -> list[int]:
    """Claim `count` different ports that are free now; another program may still take one first."""
    found: set[int] = set()
    chooser = random.SystemRandom()
    for _ in range(_TRIES_MAX):
        if len(found) == count:
            break
        port = chooser.randint(_FIRST, _LAST)
        if claim_ports([port]):
            found.add(port)
    if len(found) < count:
        raise ConfigError(f"no {count} free ports between {_FIRST} and {_LAST}")
    return sorted(found)
