"""The kernel's buffers of a connection, which count against a container's limit in cgroup v2."""

from __future__ import annotations

import asyncio
import contextlib
import fcntl
import socket
import struct
import termios
from typing import Final

GROWN_BYTES: Final = 4 * 1024 * 1024
"""About the size to which Linux grows the buffers of a busy connection."""
FIXED_BYTES: Final = 100 * 1024
"""Kafka's default for each direction. Linux doubles it."""


def fix_size(transport: asyncio.BaseTransport) -> None:
    for option in (socket.SO_SNDBUF, socket.SO_RCVBUF):
        _set(transport, option, FIXED_BYTES)


def discard_at_close(transport: asyncio.BaseTransport) -> None:
    """Otherwise the kernel keeps unsent bytes for minutes after the close."""
    _set(transport, socket.SO_LINGER, struct.pack("ii", 1, 0))


def queued_bytes(transport: asyncio.BaseTransport) -> int:
    """In both directions, as far as the system reports them."""
    total = 0
    if (found := transport.get_extra_info("socket")) is not None:
        with contextlib.suppress(OSError, ValueError):
            for request in (termios.FIONREAD, termios.TIOCOUTQ):
                total += struct.unpack("i", fcntl.ioctl(found.fileno(), request, bytes(4)))[0]
    return total


def _set(transport: asyncio.BaseTransport, option: int, value: int | bytes) -> None:
    if not transport.is_closing() and (found := transport.get_extra_info("socket")) is not None:
        with contextlib.suppress(OSError):
            found.setsockopt(socket.SOL_SOCKET, option, value)
