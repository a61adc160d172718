"""Detection of TLS on the Raft listener."""

from __future__ import annotations

import contextlib
import socket
import threading
import time
from typing import Final

TLS_HANDSHAKE: Final = 0x16
"""The first byte of every TLS connection (RFC 8446, 5.1). HTTP/2 without TLS begins with 'P'."""
CONNECTIONS_MAX: Final = 64
"""The most open connections. Further callers wait. Each connection has two threads."""
FIRST_BYTE_SECONDS_MAX: Final = 10.0
_COPIED_BYTES: Final = 64 * 1024
_PAUSE_SECONDS: Final = 0.1


class MixedPort:
    """One port for connections with and without TLS, while a running cluster changes to TLS.

        caller ─▶ this port ─┬─ first byte 0x16, a TLS handshake ─▶ a port of this machine with TLS
                             └─ any other byte ─▶ a port of this machine without TLS

    gRPC's server speaks either one or the other on a port. This module only copies bytes, so a
    caller that uses TLS proves itself to the server as usual. A node uses it only with the setting
    ``internal.ssl.migration``.

    `tls_port` and `plain_port` are ports of this machine."""

    def __init__(self, tls_port: int, plain_port: int) -> None:
        self._ports = {True: tls_port, False: plain_port}
        self._listening: socket.socket | None = None
        self._free = threading.Semaphore(CONNECTIONS_MAX)
        self._lock = threading.Lock()
        self._open: set[socket.socket] = set()
        self._closed = False

    def start(self, host: str, port: int) -> int:
        """Listen, and return the port number. With port 0, the system chooses a port.

        Raises OSError if the address is unavailable.
        """
        is_ipv6 = ":" in host or (not host and socket.has_dualstack_ipv6())
        self._listening = socket.create_server(
            (host, port),
            family=socket.AF_INET6 if is_ipv6 else socket.AF_INET,
            dualstack_ipv6=not host and is_ipv6,
        )
        threading.Thread(target=self._accept, name="quorum-mixed-port", daemon=True).start()
        number: int = self._listening.getsockname()[1]
        return number

    def close(self) -> None:
        """End all connections and release the port."""
        with self._lock:
            self._closed = True
            ending = [*self._open]
        if self._listening is not None:
            _end(self._listening)
            self._listening.close()
        for one in ending:
            _end(one)

    def _accept(self) -> None:
        assert self._listening is not None
        while True:
            self._free.acquire()
            try:
                caller, _ = self._listening.accept()
            except OSError:
                self._free.release()
                if self._closed:
                    return
                time.sleep(_PAUSE_SECONDS)  # most often, the process has no descriptors left
                continue
            threading.Thread(target=self._serve, args=(caller,), daemon=True).start()

    def _serve(self, caller: socket.socket) -> None:
        try:
            with caller, contextlib.suppress(OSError):
                caller.settimeout(FIRST_BYTE_SECONDS_MAX)
                first = caller.recv(1, socket.MSG_PEEK)
                if not first:
                    return
                caller.settimeout(None)
                port = self._ports[first[0] == TLS_HANDSHAKE]
                with socket.create_connection(("127.0.0.1", port)) as server:
                    self._join(caller, server)
        finally:
            self._free.release()

    def _join(self, caller: socket.socket, server: socket.socket) -> None:
        """Copy in both directions until one of them ends."""
        both = {caller, server}
        for one in both:
            one.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        with self._lock:
            if self._closed:
                return
            self._open |= both
        back = threading.Thread(target=_copy, args=(server, caller), daemon=True)
        back.start()
        _copy(caller, server)
        back.join()
        with self._lock:
            self._open -= both


def _copy(source: socket.socket, target: socket.socket) -> None:
    with contextlib.suppress(OSError):
        while data := source.recv(_COPIED_BYTES):
            target.sendall(data)
    _end(source)
    _end(target)


def _end(one: socket.socket) -> None:
    """Wake the threads that read or accept on a socket."""
    with contextlib.suppress(OSError):
        one.shutdown(socket.SHUT_RDWR)
