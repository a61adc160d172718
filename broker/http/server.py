"""The HTTP server: Starlette on uvicorn, on the node's own loop.

The first connection loads both libraries. A node that receives no HTTP request saves the time and
the memory for them.

The server has small *routes* for health probes and Prometheus, and the *site*: the web console, the
HTTP API and the schema registry. If the site has a certificate, the server detects TLS from the
first byte of each connection. Probes and scrapes can therefore use plain HTTP on the same port.

The *head* of a request is its request line and headers. Everything has a limit:

    connections        CONNECTIONS_MAX, and those of the site while they leave descriptors for
                       logs; a new one displaces another (connection_slots.py), or receives a 503
    a request          HEAD_BYTES_MAX for its head, BODY_BYTES_MAX for the body that a route
                       ignores, REQUEST_SECONDS_MAX to receive all of it
    the response       `RESPONSE_SECONDS_MAX` until it begins,
                       SEND_SECONDS_MAX for a peer to receive it
    between requests   IDLE_SECONDS_MAX, then the connection is closed
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import os
import socket
import ssl
from collections.abc import Mapping
from functools import partial
from typing import Final

from broker.api.network.descriptors import FileDescriptorBudget
from broker.http.connection_slots import ConnectionSlot, ConnectionSlots
from broker.http.routes import HttpLimits, WebSiteApp
from broker.http.routes import HttpRequest as HttpRequest
from broker.http.routes import HttpResponse as HttpResponse
from broker.http.routes import Route as Route
from broker.ports.listening import BacklogAcceptor, bind_failure_message, hosts_of_listener
from ottla.core.errors import ConfigError
from ottla.core.system.installed_files import FilesReplaced, require_unchanged_files
from storage.process.interpreter import compute_in_thread
lazy from broker.http.app import HttpApp
lazy from broker.http.connection import ConnectionServer

logger = logging.getLogger(__name__)

CONNECTIONS_MAX: Final = 32
HEAD_BYTES_MAX: Final = 16 * 1024
BODY_BYTES_MAX: Final = 64 * 1024
REQUEST_SECONDS_MAX: Final = 10.0
RESPONSE_SECONDS_MAX: Final = 20.0
STARTUP_RESPONSE_SECONDS_MAX: Final = 60.0
"""The time limit for a request that arrives before the site is ready.

The site starts slowly on a busy machine.
"""
SEND_SECONDS_MAX: Final = 20.0
IDLE_SECONDS_MAX: Final = 120.0
_ACCEPT_RETRY_SECONDS: Final = 1.0
"""The pause after a failed accept. Most often, the process has no file descriptors left."""
_LOOP_TURNS_TO_CLOSE: Final = 3
"""The event loop iterations that a connection needs to release its descriptor when evicted."""
_TLS_HANDSHAKE_FIRST_BYTE: Final = b"\x16"


class HttpServer:
    """The HTTP listener.

    `start()` binds, `run()` serves until cancelled."""

    def __init__(
        self,
        host: str,
        port: int,
        routes: Mapping[str, Route],
        site: WebSiteApp | None = None,
        *,
        ipv6_loopback: bool = False,
    ) -> None:
        self._host = host
        self._ipv6_loopback = ipv6_loopback
        self._routes = dict(routes)
        self._site = site
        self._sockets: list[socket.socket] = []
        self._slots = ConnectionSlots(CONNECTIONS_MAX)
        self._connection_server: ConnectionServer | None = None
        self._load_lock = asyncio.Lock()
        self.port = port
        """After `start()`, the port that is bound."""

    async def start(self) -> None:
        """Bind the port. Raises ConfigError if that fails."""
        try:
            hosts = await hosts_of_listener(
                self._host, self.port, ipv6_loopback=self._ipv6_loopback
            )
            bound_server = await asyncio.get_running_loop().create_server(
                asyncio.Protocol, hosts, self.port, start_serving=False
            )
        except OSError as error:
            raise ConfigError(
                bind_failure_message(self._host, self.port, error, "http.listener")
            ) from error
        # asyncio only binds the sockets. This class accepts connections on duplicates of them.
        self._sockets = [
            socket.socket(fileno=os.dup(listening.fileno())) for listening in bound_server.sockets
        ]
        bound_server.close()
        try:
            for listening in self._sockets:
                listening.setblocking(False)
                listening.listen(self._connections_max() * 2)
        except OSError as error:
            self._close_sockets()
            raise ConfigError(
                bind_failure_message(self._host, self.port, error, "http.listener")
            ) from error
        self.port = self._sockets[0].getsockname()[1]

    async def run(self) -> None:
        """Serve until cancelled. If a route fails, log the error and respond with 500."""
        try:
            async with asyncio.TaskGroup() as tasks:
                for listening in self._sockets:
                    tasks.create_task(self._accept(listening, tasks))
        finally:
            self._close_sockets()

    def _close_sockets(self) -> None:
        for listening in self._sockets:
            listening.close()

    def _connections_max(self) -> int:
        return CONNECTIONS_MAX + (0 if self._site is None else self._site.connections_max)

    async def _accept(self, listening: socket.socket, tasks: asyncio.TaskGroup) -> None:
        backlog = BacklogAcceptor(listening)
        while True:
            try:
                client, peer = await backlog.accept()
            except OSError as error:
                logger.error("http.listener cannot accept connections: %s", error)
                await asyncio.sleep(_ACCEPT_RETRY_SECONDS)
                continue
            address, count = str(peer[0]), len(self._slots)
            # If file descriptors are short, only CONNECTIONS_MAX connections are allowed.
            is_full = count >= self._connections_max() or (
                count >= CONNECTIONS_MAX and FileDescriptorBudget().shortage() is not None
            )
            if is_full and not self._slots.evict_for(address):
                _refuse(client, f"{count} connections are open: close some, or try again later")
                continue
            slot = self._slots.add(address)
            task = tasks.create_task(self._serve(client, slot))
            # The cancellation is deferred so that the task starts first. A task that is cancelled
            # before it starts never runs, and so would never close its socket.
            slot.end = partial(task.get_loop().call_soon, task.cancel)
            for _ in range(_LOOP_TURNS_TO_CLOSE if is_full else 0):
                await asyncio.sleep(0)

    async def _serve(self, client: socket.socket, slot: ConnectionSlot) -> None:
        """Serve one connection until its peer or a limit ends it."""
        try:
            with contextlib.ExitStack() as undo:
                undo.callback(client.close)
                client.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                try:
                    connection_server = await self._load_connection_server()
                except FilesReplaced as error:
                    _refuse(client, str(error))
                    return
                tls = await self._detect_tls(client)
                undo.pop_all()
            await connection_server.serve(client, tls, slot)
        except OSError as error:  # also time-outs and failed handshakes
            logger.debug("an HTTP connection ended: %s", error)
        except Exception:
            logger.exception("an HTTP connection failed")
        finally:
            self._slots.discard(slot)

    async def _detect_tls(self, client: socket.socket) -> ssl.SSLContext | None:
        """Return the context for a connection that begins with a TLS handshake."""
        if self._site is None or self._site.tls() is None:
            return None
        loop = asyncio.get_running_loop()
        readable = asyncio.Event()
        loop.add_reader(client.fileno(), readable.set)
        try:
            async with asyncio.timeout(IDLE_SECONDS_MAX):
                await readable.wait()
        finally:
            loop.remove_reader(client.fileno())
        return (
            self._site.tls()
            if client.recv(1, socket.MSG_PEEK) == _TLS_HANDSHAKE_FIRST_BYTE
            else None
        )

    async def _load_connection_server(self) -> ConnectionServer:
        async with self._load_lock:
            if self._connection_server is None:
                self._connection_server = await compute_in_thread(self._build_connection_server)
        return self._connection_server

    def _build_connection_server(self) -> ConnectionServer:
        require_unchanged_files()
        limits = HttpLimits(
            HEAD_BYTES_MAX,
            BODY_BYTES_MAX,
            REQUEST_SECONDS_MAX,
            RESPONSE_SECONDS_MAX,
            STARTUP_RESPONSE_SECONDS_MAX,
            SEND_SECONDS_MAX,
            IDLE_SECONDS_MAX,
        )
        return ConnectionServer(HttpApp(self._routes, self._site, limits), limits)


def _refuse(client: socket.socket, reason: str) -> None:
    """Send a 503 response with `reason`, and close the socket."""
    text = f"{reason}\n"
    head = (
        "HTTP/1.1 503 Service Unavailable\r\ncontent-type: text/plain; charset=utf-8\r\n"
        f"content-length: {len(text)}\r\ncache-control: no-store\r\nconnection: close\r\n\r\n"
    )
    with client, contextlib.suppress(OSError):
        client.send((head + text).encode())
        client.recv(HEAD_BYTES_MAX)  # unread bytes would turn the close into a reset
