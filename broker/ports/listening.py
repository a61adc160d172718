"""Resolves the addresses to bind, accepts connections under load, and explains bind errors."""

from __future__ import annotations

import asyncio
import contextlib
import errno
import ipaddress
import logging
import socket
from typing import Any, Final

logger = logging.getLogger(__name__)

ACCEPTS_PER_LOOP_ITERATION_MAX: Final = 32


class BacklogAcceptor:
    """Accepts the connections that wait at a listening socket, many per event loop iteration.

    uvloop's `sock_accept` takes two iterations (turns) for each connection. On an overloaded node,
    iterations are slow, and callers time out and reconnect faster than the node accepts them. The
    node then accepts only abandoned connections, and stays unreachable.

    `listening` must be a non-blocking socket.
    """

    def __init__(self, listening: socket.socket) -> None:
        self._listening = listening
        self._accepted = 0

    async def accept(self) -> tuple[socket.socket, Any]:
        """Return the next connection as a non-blocking socket, and its address. Raises OSError."""
        self._accepted += 1
        if self._accepted % ACCEPTS_PER_LOOP_ITERATION_MAX == 0:
            await asyncio.sleep(0)
        try:
            connection, address = self._listening.accept()
        except BlockingIOError:
            return await asyncio.get_running_loop().sock_accept(self._listening)
        connection.setblocking(False)
        return connection, address


async def hosts_to_bind(host: str) -> str | list[str] | None:
    """Return the `host` argument for `create_server`. An empty `host` means every interface.

    A name can also resolve to addresses that this machine lacks: in a container without IPv6,
    `localhost` is 127.0.0.1 and ::1. uvloop would fail at such an address, so it is left out. If no
    address remains, `create_server` reports the error. Raises OSError if the name is unknown.
    """
    if not host:
        return None
    with contextlib.suppress(ValueError):
        ipaddress.ip_address(host)
        return host
    resolved = await asyncio.get_running_loop().getaddrinfo(host, 0, type=socket.SOCK_STREAM)
    numeric = socket.NI_NUMERICHOST | socket.NI_NUMERICSERV  # keeps the scope of an IPv6 address
    return [
        socket.getnameinfo(address, numeric)[0]
        for family, *_, address in resolved
        if not _is_address_unavailable(family, address)
    ] or host


async def hosts_of_listener(host: str, port: int, *, ipv6_loopback: bool) -> str | list[str] | None:
    """Return `hosts_to_bind`. With `ipv6_loopback`, add ::1 to 127.0.0.1 if `port` is free there.

    If `port` is 0, ::1 is not added, because the system would choose a different port for each
    address.
    """
    if not ipv6_loopback or host != "127.0.0.1" or not port:
        return await hosts_to_bind(host)
    try:
        with socket.socket(socket.AF_INET6) as probe:
            probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            probe.bind(("::1", port))
    except OSError as error:
        if error.errno == errno.EADDRINUSE:
            logger.warning("[::1]:%d is taken; clients of localhost may reach that program", port)
        return host
    return [host, "::1"]


def _is_address_unavailable(family: int, address: tuple[Any, ...]) -> bool:
    try:
        with socket.socket(family) as probe:
            probe.bind(address)
    except OSError as error:
        return error.errno in (errno.EADDRNOTAVAIL, errno.EAFNOSUPPORT)
    return False


def bind_failure_message(host: str, port: int, error: OSError, setting: str) -> str:
    """Describe a failed bind, with advice.

    An empty `host` means every interface. `setting` names the setting that contains the address.
    """
    address = f"{host or '*'}:{port}"
    if isinstance(error, socket.gaierror) or error.errno == errno.EADDRNOTAVAIL:
        return f"{address} is no address of this machine: correct {setting}"
    if error.errno == errno.EADDRINUSE:
        return f"{address} is taken: stop what listens there, or choose another port in {setting}"
    if error.errno == errno.EACCES:
        return f"this user may not bind {address}: choose a port of 1024 or above in {setting}"
    return f"cannot bind {address}: {error.strerror or error}"
