"""The client's access to the network: sends and receives frames over blocking sockets.

`Network` and `Transport` are interfaces, which unit tests implement in memory. A frame is the data
that follows Kafka's four-byte length.
"""

from __future__ import annotations

import selectors
import socket
import ssl
import struct
import time
from collections.abc import Sequence
from typing import Protocol

from ottla.core.errors import DecodeError

FRAME_BYTES_MAX = 256 * 1024 * 1024
"""The largest response that is read. A larger length means that the peer does not speak Kafka's
protocol."""

CLOSED = "the connection was closed"
"""The reason if the other side closed the connection."""

_FRAME_LENGTH_STRUCT = struct.Struct(">i")
_TLS_ALERT_PREFIX = 0x15_03
"""The first two bytes of a TLS alert, which a TLS port sends to a client that does not use TLS."""


class Transport(Protocol):
    """One connection. Every method but `close` may raise OSError, TimeoutError among them."""

    def send(self, frame: bytes | bytearray, timeout_ms: int) -> None:
        """Send the bytes unchanged. They already begin with the length."""
        ...

    def receive(self, timeout_ms: int) -> bytearray:
        """Return the next frame in a new buffer. Raises DecodeError if its length is impossible."""
        ...

    def close(self) -> None: ...


class Network(Protocol):
    """Makes connections and waits for them."""

    def connect(self, host: str, port: int, timeout_ms: int) -> Transport:
        """Open a connection. May raise OSError, TimeoutError among them."""
        ...

    def wait(self, transports: Sequence[Transport], timeout_ms: int) -> list[Transport]:
        """Wait for data, and return the transports that have some, or an empty list after the
        time-out.

        Without transports, sleep for `timeout_ms`.
        """
        ...


class SocketTransport:
    """A TCP or TLS connection."""

    __slots__ = ("socket",)

    def __init__(self, connected: socket.socket) -> None:
        self.socket = connected

    def _monotonic(self) -> float:
        return time.monotonic()

    def send(self, frame: bytes | bytearray, timeout_ms: int) -> None:
        self.socket.settimeout(timeout_ms / 1000)
        self.socket.sendall(frame)

    def receive(self, timeout_ms: int) -> bytearray:
        deadline = self._monotonic() + timeout_ms / 1000
        (length,) = _FRAME_LENGTH_STRUCT.unpack(self._read(4, deadline))
        if length >> 16 == _TLS_ALERT_PREFIX:
            raise DecodeError("this port uses TLS, and the client does not")
        if not 0 <= length <= FRAME_BYTES_MAX:
            raise DecodeError(f"a response claims {length} bytes; this is not Kafka's protocol")
        return self._read(length, deadline)

    def _read(self, size: int, deadline: float) -> bytearray:
        """Read exactly `size` bytes before `deadline`, which is in monotonic seconds."""
        data = bytearray(size)
        view = memoryview(data)
        while view:
            seconds_left = deadline - self._monotonic()
            if seconds_left <= 0:
                raise TimeoutError("timed out")
            self.socket.settimeout(seconds_left)
            count = self.socket.recv_into(view)
            if count == 0:
                raise ConnectionResetError("closed by the other side")
            view = view[count:]
        return data

    def close(self) -> None:
        self.socket.close()


class SocketNetwork:
    """The real network. With `ssl_context` every connection is TLS."""

    def __init__(self, ssl_context: ssl.SSLContext | None = None) -> None:
        self._ssl_context = ssl_context
        self.uses_tls = ssl_context is not None

    def connect(self, host: str, port: int, timeout_ms: int) -> SocketTransport:
        connected = socket.create_connection((host, port), timeout_ms / 1000)
        return SocketTransport(self._prepared(connected, host))

    def _prepared(self, connected: socket.socket, host: str) -> socket.socket:
        """Switch off Nagle's algorithm, and wrap the socket in TLS if TLS is used."""
        try:
            # Each request is written at once. Waiting to merge writes (Nagle) would cost 40 ms per
            # request.
            connected.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            if self._ssl_context is not None:
                connected = _wrap_in_tls(self._ssl_context, connected, host)
        except OSError:
            connected.close()
            raise
        return connected

    def wait(self, transports: Sequence[Transport], timeout_ms: int) -> list[Transport]:
        sockets = [transport for transport in transports if isinstance(transport, SocketTransport)]
        if not sockets:
            time.sleep(max(0, timeout_ms) / 1000)
            return []
        # Decrypted bytes that are buffered inside OpenSSL do not make the descriptor readable.
        ready: list[Transport] = [
            transport
            for transport in sockets
            if isinstance(transport.socket, ssl.SSLSocket) and transport.socket.pending()
        ]
        if ready:
            return ready
        with selectors.DefaultSelector() as selector:
            for transport in sockets:
                selector.register(transport.socket, selectors.EVENT_READ, transport)
            return [key.data for key, _ in selector.select(max(0, timeout_ms) / 1000)]


def _wrap_in_tls(context: ssl.SSLContext, connected: socket.socket, host: str) -> ssl.SSLSocket:
    try:
        return context.wrap_socket(connected, server_hostname=host)
    except ConnectionResetError as error:
        raise ssl.SSLEOFError(error.errno, "closed during the handshake") from error


def reason_of(error: Exception, timeout_ms: int) -> str:
    """Return why a connection failed, in a few words."""
    match error:
        case ConnectionRefusedError():
            return "connection refused"
        case ssl.SSLCertVerificationError():
            return f"its certificate is not trusted: {error.verify_message}"
        case ssl.SSLEOFError():
            return "TLS failed: the connection was closed; the port may not use TLS"
        case ssl.SSLError():
            return f"TLS failed: {getattr(error, 'reason', None) or error}"
        case TimeoutError():
            return f"no answer within {timeout_ms / 1000:g} s"
        case socket.gaierror():
            return "the name does not resolve"
        case ConnectionError():
            return CLOSED
        case OSError():
            return (error.strerror or str(error)).lower()
        case _:
            return str(error)
