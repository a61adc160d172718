"""Lets the Raft listener accept connections with and without TLS on one port."""

from __future__ import annotations

import contextlib
import socket
import threading
import time
from typing import Final

TLS_HANDSHAKE_FIRST_BYTE: Final = 0x16
"""The first byte of every TLS connection (RFC 8446, 5.1). HTTP/2 without TLS begins with 'P'."""
CONNECTIONS_MAX: Final = 64
"""The most open connections. Further callers wait. Each connection has two threads."""
FIRST_BYTE_TIMEOUT_SECONDS: Final = 10.0
_COPY_BUFFER_BYTES: Final = 64 * 1024
_ACCEPT_RETRY_SECONDS: Final = 0.1


class TlsOrPlaintextPort:
    """One port for connections with and without TLS, while a running cluster changes to TLS.

        caller ─▶ this port ─┬─ first byte 0x16, a TLS handshake ─▶ a port of this machine with TLS
                             └─ any other byte ─▶ a port of this machine without TLS

    gRPC's server speaks either one or the other on a port. This module only copies bytes, so a
    caller that uses TLS proves itself to the server as usual. A node uses it only with the setting
    ``internal.ssl.migration``.

    `tls_port` and `plain_port` are ports of this machine."""

    def __init__(self, tls_port: int, plain_port: int) -> None:
        self._ports = {True: tls_port, False: plain_port}
        self._listener: socket.socket | None = None
        self._free_slots = threading.Semaphore(CONNECTIONS_MAX)
        self._lock = threading.Lock()
        self._open_sockets: set[socket.socket] = set()
        self._closed = False

    def start(self, host: str, port: int) -> int:
        """Listen, and return the port number. With port 0, the system chooses a port.

        Raises OSError if the address is unavailable.
        """
        is_ipv6 = ":" in host or (not host and socket.has_dualstack_ipv6())
        self._listener = socket.create_server(
            (host, port),
            family=socket.AF_INET6 if is_ipv6 else socket.AF_INET,
            dualstack_ipv6=not host and is_ipv6,
        )
        threading.Thread(target=self._accept, name="quorum-mixed-port", daemon=True).start()
        number: int = self._listener.getsockname()[1]
        return number

    def close(self) -> None:
        """End all connections and release the port."""
        with self._lock:
            self._closed = True
            connections = [*self._open_sockets]
        if self._listener is not None:
            _shut_down(self._listener)
            self._listener.close()
        for connection in connections:
            _shut_down(connection)

    def _accept(self) -> None:
        assert self._listener is not None
        while True:
            self._free_slots.acquire()
            try:
                caller, _ = self._listener.accept()
            except OSError:
                self._free_slots.release()
                if self._closed:
                    return
                time.sleep(_ACCEPT_RETRY_SECONDS)  # most often, the process has no descriptors left
                continue
            threading.Thread(target=self._serve, args=(caller,), daemon=True).start()

    def _serve(self, caller: socket.socket) -> None:
        try:
            with caller, contextlib.suppress(OSError):
                caller.settimeout(FIRST_BYTE_TIMEOUT_SECONDS)
                first = caller.recv(1, socket.MSG_PEEK)
                if not first:
                    return
                caller.settimeout(None)
                port = self._ports[first[0] == TLS_HANDSHAKE_FIRST_BYTE]
                with socket.create_connection(("127.0.0.1", port)) as server:
                    self._relay(caller, server)
        finally:
            self._free_slots.release()

    def _relay(self, caller: socket.socket, server: socket.socket) -> None:
        """Copy in both directions until one of them ends."""
        connections = {caller, server}
        for connection in connections:
            connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        with self._lock:
            if self._closed:
                return
            self._open_sockets |= connections
        reverse_thread = threading.Thread(target=_copy, args=(server, caller), daemon=True)
        reverse_thread.start()
        _copy(caller, server)
        reverse_thread.join()
        with self._lock:
            self._open_sockets -= connections


def _copy(source: socket.socket, target: socket.socket) -> None:
    with contextlib.suppress(OSError):
        while data := source.recv(_COPY_BUFFER_BYTES):
            target.sendall(data)
    _shut_down(source)
    _shut_down(target)


def _shut_down(connection: socket.socket) -> None:
    """Wake the threads that read or accept on a socket."""
    with contextlib.suppress(OSError):
        connection.shutdown(socket.SHUT_RDWR)
