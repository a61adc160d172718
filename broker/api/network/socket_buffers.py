"""The kernel's buffers of client connections. They count against a container's limit in cgroup v2.

TCP carries at most one buffer in each round trip, so a distant client needs large ones. The node's
memory limit may not allow large buffers for all connections. In that case, the connections that
transfer much data get large buffers, and the buffers of idle connections are shrunk.
"""

from __future__ import annotations

import asyncio
import contextlib
import fcntl
import socket
import struct
import termios
from collections import OrderedDict
from typing import Final

from broker.api.network.limits import AUTOMATIC_BUFFER_SIZE, NetworkLimits
from ottla.core.clock import Clock
from ottla.core.system.operating_system import enable_buffer_autotuning
from storage.process.memory import BufferKind, MemoryBudget

AUTOTUNED_BUFFER_BYTES: Final = 4 * 1024 * 1024
"""About the size to which Linux grows the buffers of a busy connection."""
SMALL_BUFFER_BYTES: Final = 100 * 1024
"""Kafka's default for each direction. Linux doubles every size that a program sets."""
LARGE_BUFFERS_KEPT_MS: Final = 2_000
"""A connection keeps large buffers for at least this time after it has needed them."""


class SocketBuffers:
    """Assigns large or small socket buffers to connections. A *large* buffer has the size from the
    settings, or is auto-tuned by the kernel.

    A new connection begins with large buffers if the budget allows it, or if an idle connection's
    buffers can be shrunk instead. Only Linux 5.14 and later can resume auto-tuning after a size was
    set.
    """

    def __init__(self, limits: NetworkLimits, budget: MemoryBudget, clock: Clock) -> None:
        self._budget = budget
        self._clock = clock
        self._sizes = {
            socket.SO_SNDBUF: limits.send_buffer_bytes,
            socket.SO_RCVBUF: limits.receive_buffer_bytes,
        }
        self._large_bytes = max(
            AUTOTUNED_BUFFER_BYTES if size == AUTOMATIC_BUFFER_SIZE else 2 * size
            for size in self._sizes.values()
        )
        self._unused: OrderedDict[asyncio.BaseTransport, None] = OrderedDict()
        """Connections that have large buffers and have never needed them, the oldest first."""
        self._needed_ms: OrderedDict[asyncio.BaseTransport, int] = OrderedDict()
        """When each other connection with large buffers last needed them, the earliest first."""

    def prepare(self, listening: socket.socket) -> None:
        """Set the buffer sizes of a listening socket.

        Connections inherit the sizes, early enough for the window of TCP's handshake.
        """
        for option, size in self._sizes.items():
            if size != AUTOMATIC_BUFFER_SIZE:
                with contextlib.suppress(OSError):  # `size_warnings` reports it
                    listening.setsockopt(socket.SOL_SOCKET, option, size)

    def add(self, transport: asyncio.BaseTransport) -> None:
        """Give a new connection large buffers if the budget allows it, and otherwise small ones."""
        if self._try_free_large_buffers():
            self._unused[transport] = None
        else:
            self._shrink(transport)

    def discard(self, transport: asyncio.BaseTransport) -> None:
        self._unused.pop(transport, None)
        self._needed_ms.pop(transport, None)

    def request_large_buffers(self, transport: asyncio.BaseTransport) -> None:
        """Record that a connection needs large buffers, because it transfers a request or a
        response in several pieces.
        """
        if transport not in self._needed_ms and transport not in self._unused:
            if not self._try_free_large_buffers():
                return
            self._enlarge(transport)
        self.discard(transport)
        self._needed_ms[transport] = self._clock.now_ms()

    def _try_free_large_buffers(self) -> bool:
        """Return whether one more connection may have large buffers. This may shrink those of an
        idle connection.
        """
        count_max = self._budget.item_limit_for(BufferKind.SOCKETS, self._large_bytes)
        while len(self._unused) + len(self._needed_ms) >= count_max:
            oldest = next(iter(self._unused or self._needed_ms))
            if (
                not self._unused
                and self._clock.now_ms() - self._needed_ms[oldest] < LARGE_BUFFERS_KEPT_MS
            ):
                return False
            if queued_bytes(oldest) > 2 * SMALL_BUFFER_BYTES:  # a smaller size would free nothing
                self.request_large_buffers(oldest)
            else:
                self.discard(oldest)
                self._shrink(oldest)
        return True

    def _shrink(self, transport: asyncio.BaseTransport) -> None:
        for option, size in self._sizes.items():
            if size == AUTOMATIC_BUFFER_SIZE or size > SMALL_BUFFER_BYTES:
                _set_option(transport, option, SMALL_BUFFER_BYTES)

    def _enlarge(self, transport: asyncio.BaseTransport) -> None:
        sock = _socket_of(transport)
        can_grow = sock is not None and enable_buffer_autotuning(sock)
        for option, size in self._sizes.items():
            if size != AUTOMATIC_BUFFER_SIZE:
                _set_option(transport, option, size)
            elif not can_grow:
                _set_option(transport, option, AUTOTUNED_BUFFER_BYTES // 2)


def size_warnings(limits: NetworkLimits) -> list[str]:
    """Return a warning for each buffer size that the system does not grant.

    Linux silently lowers a size to its own maximum, which is often 208 KiB.
    """
    warnings = []
    for direction, option, size, sysctl_name in (
        ("send", socket.SO_SNDBUF, limits.send_buffer_bytes, "net.core.wmem_max"),
        ("receive", socket.SO_RCVBUF, limits.receive_buffer_bytes, "net.core.rmem_max"),
    ):
        if size == AUTOMATIC_BUFFER_SIZE:
            continue
        with socket.socket() as probe:
            with contextlib.suppress(OSError):
                probe.setsockopt(socket.SOL_SOCKET, option, size)
            granted = probe.getsockopt(socket.SOL_SOCKET, option)
        if granted < size:
            warnings.append(
                f"socket.{direction}.buffer.bytes is {size}, but the system grants only {granted}; "
                f"remove the setting, so that buffers grow as needed, or raise {sysctl_name}"
            )
    return warnings


def discard_unsent_at_close(transport: asyncio.BaseTransport) -> None:
    """Make the kernel discard unsent bytes when the connection closes. Otherwise it keeps them for
    minutes.
    """
    _set_option(transport, socket.SO_LINGER, struct.pack("ii", 1, 0))


def queued_bytes(transport: asyncio.BaseTransport) -> int:
    """Return the bytes in the kernel's send and receive buffers, as far as the system
    reports them.
    """
    total = 0
    if (sock := _socket_of(transport)) is not None:
        with contextlib.suppress(OSError, ValueError):
            for request in (termios.FIONREAD, termios.TIOCOUTQ):
                (count,) = struct.unpack("i", fcntl.ioctl(sock.fileno(), request, bytes(4)))
                total += count
    return total


def _socket_of(transport: asyncio.BaseTransport) -> socket.socket | None:
    return None if transport.is_closing() else transport.get_extra_info("socket")


def _set_option(transport: asyncio.BaseTransport, option: int, value: int | bytes) -> None:
    if (sock := _socket_of(transport)) is not None:
        with contextlib.suppress(OSError):
            sock.setsockopt(socket.SOL_SOCKET, option, value)
