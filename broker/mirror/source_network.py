"""The sockets to a mirrored cluster. They send only requests that change nothing.

The check inspects the bytes of each request, so it covers every function of the client.
FindCoordinator is not allowed, because it makes a cluster create an internal topic.

A link has several connections. On a slow network, a large response fills the routers' queues, and
delays the link's other connections. Fetches therefore request only as many bytes as the network
carries in a second. A single batch can still be larger. While such a batch arrives, the other
connections keep waiting beyond their timeouts. A read times out only if no bytes arrive, however
long the whole response takes.

No socket sets its receive buffer, because the kernel would then stop adapting the buffer to the
latency.
"""

from __future__ import annotations

import contextlib
import math
import socket
import ssl
import threading
import weakref
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from struct import Struct
from time import monotonic
from typing import Final

from ottla.client.network import CLOSED, SocketNetwork, SocketTransport
from ottla.core.checks import check
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.protocol.api import ApiKey, request_header_version
from ottla.protocol.header import RequestHeader
from ottla.protocol.messages.incremental_alter_configs_request import IncrementalAlterConfigsRequest
from ottla.protocol.messages.metadata_request import MetadataRequest
from ottla.protocol.messages.ottla_call_request import OttlaCallRequest

SLOW_RESPONSE_SECONDS: Final = 1.0
"""A response is slow if its bytes take longer than this to arrive."""
BUSY_NETWORK_WAIT_MS_MAX: Final = 60_000
"""The longest that a connection without traffic waits while slow responses occupy the network.

The wait is limited because the connection may be broken.
"""
INITIAL_FETCH_BYTES: Final = 512 << 10
RESPONSE_BYTES_MIN: Final = 32 << 10
_FETCH_SIZE_GROWTH_FACTOR_MAX: Final = 4
"""The largest factor by which one response raises the fetch size.

A traffic shaper lets a small burst pass at full speed, so a fast response proves little.
"""
_SOCKET_WRITE_BYTES_MAX: Final = 16 << 10
"""The most bytes in one write, because TLS applies a time-out to the whole write."""
_API_KEY_AND_VERSION_STRUCT: Final = Struct(">4xhh")
_READ_ONLY_APIS: Final = frozenset(
    {
        *(ApiKey.API_VERSIONS, ApiKey.SASL_HANDSHAKE, ApiKey.SASL_AUTHENTICATE),
        *(ApiKey.FETCH, ApiKey.OFFSET_FETCH, ApiKey.OFFSET_FOR_LEADER_EPOCH),
        *(key for key in ApiKey if "DESCRIBE" in key.name or key.name.startswith("LIST_")),
    }
)


class SourceError(ProtocolError):
    """A call to the source failed. The message is a sentence for the user, without the secret."""

    message: str


@dataclass
class _LinkTraffic:
    """The slow responses on all connections of a link in this process."""

    slow_response_byte_count: int = 0
    last_arrival_seconds: float = -math.inf

    def received_recently(self, within_ms: int) -> bool:
        return monotonic() - self.last_arrival_seconds < within_ms / 1000


_traffic_by_link: weakref.WeakValueDictionary[str, _LinkTraffic] = weakref.WeakValueDictionary()


def slow_response_bytes(link_name: str) -> int:
    """Return a count that grows while this process receives a slow response for the link."""
    return _traffic_by_link.get(link_name, _LinkTraffic()).slow_response_byte_count


class InterruptibleSockets:
    """The sockets of one `Source`, which another thread can interrupt, and their traffic."""

    def __init__(self, link_name: str) -> None:
        self.is_closed = False
        self.traffic = _traffic_by_link.setdefault(link_name, _LinkTraffic())
        self.response_bytes = INITIAL_FETCH_BYTES
        """The largest response that is not expected to be slow."""
        self._lock = threading.Lock()
        self._open: weakref.WeakSet[socket.socket] = weakref.WeakSet()

    def note_response(self, size: int, seconds: float) -> None:
        """Adapt `response_bytes` to the speed of a response.

        `seconds` counts from the first byte, so a round trip or a long poll does not matter.
        """
        fitting_bytes = int(
            size / max(seconds / SLOW_RESPONSE_SECONDS, 1 / _FETCH_SIZE_GROWTH_FACTOR_MAX)
        )
        if seconds > SLOW_RESPONSE_SECONDS or fitting_bytes > self.response_bytes:
            self.response_bytes = max(fitting_bytes, RESPONSE_BYTES_MIN)

    def check_open(self) -> None:
        if self.is_closed:
            raise SourceError(ErrorCode.NETWORK_EXCEPTION, "the connection to the source is closed")

    def add(self, connected: socket.socket) -> None:
        with self._lock:
            if self.is_closed:
                connected.close()
            self._open.add(connected)

    def remove(self, connected: socket.socket) -> None:
        # Without the lock, `close` could hit another socket that reuses the descriptor.
        with self._lock:
            connected.close()

    def close(self) -> None:
        with self._lock:
            self.is_closed = True
            for open_socket in self._open:
                with contextlib.suppress(OSError):
                    # Bypass `SSLSocket.shutdown`. It drops the TLS layer, so the thread that uses
                    # the socket could send plain text.
                    socket.socket.shutdown(open_socket, socket.SHUT_RDWR)


class ReadOnlyNetwork(SocketNetwork):
    """Opens read-only connections.

    While slow responses occupy the network, it retries a connection that timed out.
    """

    def __init__(self, context: ssl.SSLContext | None, sockets: InterruptibleSockets) -> None:
        super().__init__(context)
        self._sockets = sockets

    def connect(self, host: str, port: int, timeout_ms: int) -> SocketTransport:
        self._sockets.check_open()
        try:
            return _ReadOnlyTransport(super().connect(host, port, timeout_ms).socket, self._sockets)
        except UnicodeError as error:
            raise socket.gaierror from error
        except TimeoutError:
            if (
                2 * timeout_ms > BUSY_NETWORK_WAIT_MS_MAX
                or not self._sockets.traffic.received_recently(timeout_ms)
            ):
                raise
        return self.connect(host, port, 2 * timeout_ms)


class _ReadOnlyTransport(SocketTransport):
    def __init__(self, connected: socket.socket, sockets: InterruptibleSockets) -> None:
        super().__init__(connected)
        self._sockets = sockets
        self._timeout_ms = 0
        sockets.add(connected)

    def send(self, frame: bytes | bytearray, timeout_ms: int) -> None:
        check(_is_read_only(frame), "a mirror only reads its source", api_key=frame[5])
        self._set_timeout(timeout_ms)
        view = memoryview(frame)
        while view:
            count = self._retry_while_link_busy(
                partial(self.socket.send, view[:_SOCKET_WRITE_BYTES_MAX])
            )
            view = view[count:]

    def receive(self, timeout_ms: int) -> bytearray:
        self._set_timeout(timeout_ms)
        return super().receive(timeout_ms)

    def close(self) -> None:
        self._sockets.remove(self.socket)

    def _set_timeout(self, timeout_ms: int) -> None:
        if timeout_ms != self._timeout_ms:
            self.socket.settimeout(timeout_ms / 1000)
            self._timeout_ms = timeout_ms

    def _read(self, size: int, deadline: float) -> bytearray:
        """Read `size` bytes, ignoring the deadline.

        A slow network would otherwise never deliver a large response.
        """
        sockets, traffic = self._sockets, self._sockets.traffic
        data = bytearray(size)
        view, first_seconds, seconds = memoryview(data), math.inf, 0.0
        while view:
            if not (count := self._retry_while_link_busy(partial(self.socket.recv_into, view))):
                raise ConnectionResetError(CLOSED)
            view, now_seconds = view[count:], monotonic()
            first_seconds = min(first_seconds, now_seconds)
            if (seconds := now_seconds - first_seconds) > SLOW_RESPONSE_SECONDS:
                traffic.slow_response_byte_count += count
                traffic.last_arrival_seconds = now_seconds
        sockets.note_response(size, seconds)
        return data

    def _retry_while_link_busy[T](self, operation: Callable[[], T]) -> T:
        """Run a socket operation, and repeat it after a timeout while the link receives a slow
        response.
        """
        waited_ms = 0
        while True:
            try:
                return operation()
            except TimeoutError:
                waited_ms += self._timeout_ms
                if (
                    waited_ms >= BUSY_NETWORK_WAIT_MS_MAX
                    or not self._sockets.traffic.received_recently(self._timeout_ms)
                ):
                    raise


def _is_read_only(frame: bytes | bytearray) -> bool:
    """Return whether the encoded request cannot change the source."""
    key, version = _API_KEY_AND_VERSION_STRUCT.unpack_from(frame)
    if key in _READ_ONLY_APIS:
        return True
    _, body = RequestHeader.decode_from(frame, 4, request_header_version(key, version))
    if key == ApiKey.METADATA:
        return not MetadataRequest.decode(frame, version, body).allow_auto_topic_creation
    if key == ApiKey.OTTLA_CALL:
        return OttlaCallRequest.decode(frame, version, body).validate_only
    if key == ApiKey.INCREMENTAL_ALTER_CONFIGS:  # the old form of Ottla's own calls
        return IncrementalAlterConfigsRequest.decode(frame, version, body).validate_only
    return False
