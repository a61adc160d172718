"""The server's side of TLS, for ports with many connections.

The event loop's own TLS keeps three buffers for each connection: 256 KiB for reads, and OpenSSL's
two memory BIOs, which grow to their largest content and never shrink. Here, all connections read
into one buffer, and a BIO never contains more than one TLS record.

The transport reads about as much from the socket as its protocol can take. A connection that pauses
reading therefore buffers few bytes. Its protocol also receives all data before it is told that the
peer has closed.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import socket
import ssl
import threading
from collections.abc import Callable
from typing import Any, Final, cast

from broker.ports.connecting import PendingConnection

TLS_RECORD_PLAINTEXT_BYTES_MAX: Final = 16 * 1024
"""The most plaintext in one record (RFC 8446, section 5.1)."""
_ENCRYPTED_RECORD_BYTES: Final = TLS_RECORD_PLAINTEXT_BYTES_MAX + 128
"""The size of a full TLS record after encryption with the usual suites. A longer record is passed
to OpenSSL in two pieces.
"""
READ_BYTES_MAX: Final = 256 * 1024
_RECORDS_PER_WRITE_MAX: Final = 64
CLOSE_SECONDS_MAX: Final = 30.0
"""How long a closing connection waits for its peer to read the remaining data and close too."""


class _SharedLoopBuffers(threading.local):
    """The buffers that all connections of one event loop share. No data stays in them after a
    callback.
    """

    def __init__(self) -> None:
        self.encrypted = memoryview(bytearray(READ_BYTES_MAX + _ENCRYPTED_RECORD_BYTES))
        self.plain = memoryview(bytearray(4 * TLS_RECORD_PLAINTEXT_BYTES_MAX))


_buffers: Final = _SharedLoopBuffers()


async def accept(
    make_protocol: Callable[[], asyncio.BaseProtocol],
    client: socket.socket,
    context: ssl.SSLContext | None,
    seconds_max: float,
) -> asyncio.Transport:
    """Take over an accepted socket, and do the handshake unless `context` is None.

    Raises ssl.SSLError if the handshake fails, and OSError if the peer leaves or is too slow.
    """
    if context is None:
        return await _connect(make_protocol(), client)
    handshake: asyncio.Future[Exception | None] = asyncio.get_running_loop().create_future()
    tls = TlsTransport(make_protocol(), context, handshake)
    await _connect(tls, client)
    try:
        async with asyncio.timeout(seconds_max):
            if (error := await handshake) is not None:
                raise error
    except BaseException:
        tls.abort()
        raise
    return tls


async def _connect(protocol: asyncio.BaseProtocol, client: socket.socket) -> asyncio.Transport:
    with PendingConnection(lambda: protocol) as pending:
        await asyncio.get_running_loop().connect_accepted_socket(lambda: pending, client)
    return pending.transport


class TlsTransport(asyncio.Transport, asyncio.BufferedProtocol):
    """Acts as the protocol of a plain transport, and as the transport of `protocol`.

    `handshake` receives the handshake's error, or None after a success. `protocol` is connected
    only after a success.
    """

    def __init__(
        self,
        protocol: asyncio.BaseProtocol,
        context: ssl.SSLContext,
        handshake: asyncio.Future[Exception | None],
    ) -> None:
        self._loop = handshake.get_loop()
        self._protocol: Any = protocol
        self._is_buffered = isinstance(protocol, asyncio.BufferedProtocol)
        self._handshake: asyncio.Future[Exception | None] | None = handshake
        self._incoming, self._outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
        self._tls = context.wrap_bio(self._incoming, self._outgoing, server_side=True)
        self._encrypted = _buffers.encrypted
        self._plain_transport: asyncio.Transport
        self._undelivered_bytes = b""
        """The bytes that were received before a pause, and are not yet in `_incoming`."""
        self._last_write_bytes = 0
        self._is_paused = False
        self._is_closing = False
        self._closing_timer: asyncio.TimerHandle | None = None

    # --- as a protocol ---

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._plain_transport = cast(asyncio.Transport, transport)
        self._descriptor: int = transport.get_extra_info("socket").fileno()

    def get_buffer(self, sizehint: int) -> memoryview:
        if self._handshake is not None or self._is_closing:
            return self._encrypted[:_ENCRYPTED_RECORD_BYTES]
        space = self._protocol.get_buffer(-1) if self._is_buffered else _buffers.plain
        return self._encrypted[: len(space) + _ENCRYPTED_RECORD_BYTES]

    def buffer_updated(self, nbytes: int) -> None:
        if self._is_closing:
            return
        if self._handshake is None:
            self._decrypt_and_deliver(self._encrypted[:nbytes])
        else:
            self._continue_handshake(self._encrypted[:nbytes])

    def eof_received(self) -> bool:
        return False

    def pause_writing(self) -> None:
        if self._handshake is None:
            self._protocol.pause_writing()

    def resume_writing(self) -> None:
        if self._handshake is None:
            self._protocol.resume_writing()

    def connection_lost(self, exc: Exception | None) -> None:
        protocol, self._protocol = self._protocol, None
        self._is_closing, self._undelivered_bytes = True, b""
        if self._closing_timer is not None:
            self._closing_timer.cancel()
        if self._handshake is None:
            protocol.connection_lost(exc)
            return
        # Free OpenSSL's memory at once. The error's traceback keeps this object alive until the
        # next garbage collection.
        del self._tls, self._incoming, self._outgoing
        if not self._handshake.done():
            self._handshake.set_result(exc or ConnectionResetError())

    def _continue_handshake(self, data: memoryview) -> None:
        """Feed received bytes into the handshake. When it succeeds, connect the protocol."""
        assert self._handshake is not None
        if self._handshake.done():  # it has failed, or was cancelled
            return
        self._incoming.write(data)
        try:
            self._tls.do_handshake()
        except ssl.SSLWantReadError:
            self._plain_transport.write(self._outgoing.read())
        except ssl.SSLError as error:
            self._handshake.set_result(error)
        else:
            self._plain_transport.write(self._outgoing.read())
            self._handshake.set_result(None)
            self._handshake = None
            self._protocol.connection_made(self)
            self._decrypt_and_deliver(data[:0])

    def _decrypt_and_deliver(self, data: memoryview) -> None:
        """Decrypt the bytes that OpenSSL still holds, and then `data`, and pass them to the
        protocol. If the protocol pauses reading, the remaining bytes are kept in
        `_undelivered_bytes`.
        """
        incoming, protocol = self._incoming, self._protocol
        openssl: Any = self._tls  # the stubs lack the form of `read` that fills a buffer
        has_more = True
        while has_more and not self._is_paused and not self._is_closing:
            space = protocol.get_buffer(-1) if self._is_buffered else _buffers.plain
            size, filled = len(space), 0
            has_ended = False
            while has_more and filled < size:
                if data:
                    data = data[
                        incoming.write(data[: _ENCRYPTED_RECORD_BYTES - incoming.pending]) :
                    ]
                try:
                    count = openssl.read(size - filled, space[filled:] if filled else space)
                except ssl.SSLWantReadError:
                    has_more = bool(data)
                    continue
                except ssl.SSLError:
                    self.abort()
                    return
                if not count:
                    has_ended = True
                    break
                filled += count
                has_more = bool(data or incoming.pending or (filled == size and openssl.pending()))
            if filled and self._is_buffered:
                protocol.buffer_updated(filled)
            elif filled:
                protocol.data_received(space[:filled].tobytes())
            # If the protocol has paused, the read after the pause detects the end again.
            if has_ended and not self._is_paused:
                self._on_close_notify()
        if data:
            self._undelivered_bytes = data.tobytes()
        if self._outgoing.pending and not self.is_closing():  # OpenSSL responds to some messages
            if self._plain_transport.get_write_buffer_size() > 16 * READ_BYTES_MAX:
                self.abort()
            else:
                self._plain_transport.write(self._outgoing.read())

    def _on_close_notify(self) -> None:
        """Close the connection, because the peer has ended its TLS stream."""
        self._protocol.eof_received()
        self.close()
        self._plain_transport.close()

    # --- as a transport ---

    def get_extra_info(self, name: str, default: Any = None) -> Any:
        if name == "ssl_object":
            return self._tls
        if name == "sslcontext":
            return self._tls.context
        return self._plain_transport.get_extra_info(name, default)

    def write(self, data: bytes | bytearray | memoryview[Any]) -> None:
        if self._is_closing or self._plain_transport.is_closing() or not data:
            return
        self._last_write_bytes = 0
        encrypt, read_encrypted = self._tls.write, self._outgoing.read
        try:
            if len(data) <= TLS_RECORD_PLAINTEXT_BYTES_MAX:
                encrypt(data)
                self._plain_transport.write(read_encrypted())
                return
            view, records = memoryview(data), []
            for start in range(0, len(view), TLS_RECORD_PLAINTEXT_BYTES_MAX):
                encrypt(view[start : start + TLS_RECORD_PLAINTEXT_BYTES_MAX])
                records.append(read_encrypted())
        except ssl.SSLError:
            self.abort()
        else:
            self._send(records)

    def _send(self, records: list[bytes]) -> None:
        """Write TLS records directly to the socket, and pass only the rest to the plain transport.

        This avoids memory that nothing accounts for. If the plain transport needs two attempts to
        send the data, it reports an empty buffer afterwards, but keeps all the data until the end
        of the event loop's iteration.
        """
        if not self._plain_transport.get_write_buffer_size():
            # After an error, the plain transport's write fails too, and reports it.
            with contextlib.suppress(OSError):
                while records:
                    sent = os.writev(self._descriptor, records[:_RECORDS_PER_WRITE_MAX])
                    while records and sent >= len(records[0]):
                        sent -= len(records.pop(0))
                    if sent:
                        records[0] = records[0][sent:]
        if records:
            self._last_write_bytes = sum(map(len, records))
            self._plain_transport.writelines(records)

    def get_write_buffer_size(self) -> int:
        """Return how many bytes the write buffer occupies.

        The plain transport frees the records of a write only when it has sent them all.
        """
        unsent_bytes = self._plain_transport.get_write_buffer_size()
        return unsent_bytes and max(unsent_bytes, self._last_write_bytes)

    def set_write_buffer_limits(self, high: int | None = None, low: int | None = None) -> None:
        self._plain_transport.set_write_buffer_limits(high, low)

    def pause_reading(self) -> None:
        if not self.is_closing():
            self._is_paused = True
            self._plain_transport.pause_reading()

    def resume_reading(self) -> None:
        if self._is_paused:
            self._is_paused = False
            self._loop.call_soon(self._resume)

    def _resume(self) -> None:
        """Deliver the data that arrived before the pause, and only then resume reading
        the socket.
        """
        rest, self._undelivered_bytes = self._undelivered_bytes, b""
        try:
            self._decrypt_and_deliver(memoryview(rest))
        except Exception:
            self.abort()
            raise
        if not self._is_paused and not self.is_closing():
            self._plain_transport.resume_reading()

    def is_closing(self) -> bool:
        return self._is_closing or self._plain_transport.is_closing()

    def close(self) -> None:
        """Close the connection, and discard incoming data until the peer closes too.

        Closing a socket that has unread bytes sends a TCP reset, and the peer could then lose the
        last response.
        """
        was_closing, self._is_closing = self.is_closing(), True
        if was_closing:
            return
        self._closing_timer = self._loop.call_later(CLOSE_SECONDS_MAX, self.abort)
        self._incoming.read()
        with contextlib.suppress(ssl.SSLError):
            self._tls.unwrap()
        self._plain_transport.write(self._outgoing.read())
        if not self._plain_transport.is_closing():
            self._plain_transport.resume_reading()
            self._plain_transport.write_eof()

    def abort(self) -> None:
        self._is_closing = True
        self._plain_transport.abort()
