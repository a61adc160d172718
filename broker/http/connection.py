"""uvicorn's HTTP/1.1 protocol, with the limits that uvicorn lacks.

uvicorn waits without end for the first request, for the rest of a request, and for a peer that
receives nothing. It also lets a request run on after its peer has left.

The *head* of a request is its request line and headers. A connection's *slot* is its entry in the
listener's count of open connections (connection_slots.py).
"""

from __future__ import annotations

import asyncio
import logging
import socket
import ssl
import sys
from collections.abc import Callable
from http import HTTPStatus
from typing import Final

import h11
from starlette.types import ASGIApp
from uvicorn.config import Config
from uvicorn.protocols.http.h11_impl import H11Protocol
from uvicorn.server import ServerState

from broker.http.connection_slots import ConnectionSlot
from broker.http.routes import HttpLimits
from broker.tls.peers import close_when_peer_revoked
from broker.tls.transport import accept as accept_tls

CONNECTION_STATE_KEY: Final = "ottla.connection"
"""The key of a request's `HttpConnection` in the ASGI scope's state."""
BODY_CHUNKS_MAX: Final = 2_048
"""The most chunks in one request body. Each chunk costs 10 µs, however small it is."""
_PARSE_STEP_BYTES: Final = 16 * 1024


class ConnectionServer:
    """Serves accepted sockets with one ASGI application."""

    def __init__(self, app: ASGIApp, limits: HttpLimits) -> None:
        # uvicorn warns of every invalid request, so any peer could fill the log.
        logging.getLogger("uvicorn.error").setLevel(logging.ERROR)
        self._limits = limits
        self._config = Config(
            app,
            http=H11Protocol,
            ws="none",
            lifespan="off",
            interface="asgi3",
            log_config=None,
            access_log=False,
            proxy_headers=False,
            workers=1,  # otherwise uvicorn reads it from an environment variable
            timeout_keep_alive=int(limits.idle_seconds_max),
        )
        self._config.load()

    async def serve(
        self, client: socket.socket, tls: ssl.SSLContext | None, slot: ConnectionSlot
    ) -> None:
        """Serve the socket `client`, and close it when its connection and requests have ended.

        May raise OSError.
        """
        connection = HttpConnection(self._config, self._limits, slot)
        transport = await accept_tls(
            lambda: connection, client, tls, self._limits.request_seconds_max
        )
        try:
            await connection.closed.wait()
            if connection.tasks:
                await asyncio.wait(connection.tasks)
        finally:
            transport.abort()
            for task in connection.tasks:
                task.cancel()
            if connection.tasks:
                await asyncio.wait(connection.tasks)
            connection.release()


class _ChunkCountingParser(h11.Connection):
    """Counts the chunks of a body."""

    _chunks = 0

    def next_event(self) -> h11.Event | type[h11.NEED_DATA] | type[h11.PAUSED]:
        event = super().next_event()
        if isinstance(event, h11.Request):
            self._chunks = 0
        elif isinstance(event, h11.Data) and event.chunk_start:
            self._chunks += 1
            if self._chunks > BODY_CHUNKS_MAX:
                text = f"the body has more than {BODY_CHUNKS_MAX} chunks; send larger ones"
                raise h11.RemoteProtocolError(text, error_status_hint=413)
        return event


class HttpConnection(H11Protocol):
    """One HTTP connection, with time limits for receiving requests and sending responses."""

    def __init__(self, config: Config, limits: HttpLimits, slot: ConnectionSlot) -> None:
        super().__init__(config, ServerState(), {CONNECTION_STATE_KEY: self})
        self.conn = _ChunkCountingParser(h11.SERVER, limits.head_bytes_max)
        self._limits = limits
        self._receive_timer: asyncio.TimerHandle | None = None
        self._send_timer: asyncio.TimerHandle | None = None
        self.closed = asyncio.Event()
        self.on_lost: Callable[[], None] | None = None
        """Ends the current request if the peer leaves."""
        self.slot = slot
        slot.is_idle = self._is_idle

    def set_owner(self, owner: str) -> None:
        """Attribute the connection to `owner`, the user or client address of its current request.

        When the listener is full, it closes a connection of the owner that has the most.
        """
        self.slot.slots.assign(self.slot, owner)

    def _is_idle(self) -> bool:
        """Whether no request is being served, or the connection is waiting for a slow peer."""
        return not self.tasks or self._receive_timer is not None or self._send_timer is not None

    def certificate(self) -> ssl.SSLObject | None:
        """Return the TLS session if the client has presented a certificate, or else None.

        The TLS handshake has already verified that certificate.
        """
        session: ssl.SSLObject | None = self.transport.get_extra_info("ssl_object")
        return session if session is not None and session.getpeercert(True) else None

    def release(self) -> None:
        """Drop the references to the last request, once the connection and its requests
        have ended."""
        # These attributes form reference cycles. Clearing them frees the buffers of the last
        # request at once, without waiting for the garbage collector.
        self.slot.is_idle = lambda: True
        self.app_state = {}
        self.scope = self.cycle = None  # type: ignore[assignment]

    def connection_made(self, transport: asyncio.Transport) -> None:  # type: ignore[override]
        super().connection_made(transport)
        # Abort the connection if the peer's certificate is revoked later.
        close_when_peer_revoked(transport, self.abort)
        self.timeout_keep_alive_task = self.loop.call_later(
            self._limits.idle_seconds_max, transport.close
        )

    def connection_lost(self, exc: Exception | None) -> None:
        super().connection_lost(exc)
        for timer in (self._receive_timer, self._send_timer, self.timeout_keep_alive_task):
            if timer is not None:
                timer.cancel()
        if self.on_lost is not None:
            self.on_lost()
        self.closed.set()

    def abort(self) -> None:
        self.transport.abort()

    def abandon(self) -> None:
        """Close the connection in the middle of a request, which then needs no response."""
        self.cycle.disconnected = True
        self.transport.abort()

    def data_received(self, data: bytes) -> None:
        # h11 checks the size of a request's head only while the head is incomplete. An oversized
        # head that arrived in one read would pass, so the data is fed to h11 in pieces.
        for start in range(0, len(data), _PARSE_STEP_BYTES):
            if not self.transport.is_closing():
                super().data_received(data[start : start + _PARSE_STEP_BYTES])
        self._update_receive_timer()

    def on_response_complete(self) -> None:
        super().on_response_complete()
        self._update_receive_timer()
        self._restart_send_timer()

    def pause_writing(self) -> None:
        super().pause_writing()
        self._restart_send_timer()

    def resume_writing(self) -> None:
        super().resume_writing()
        self._restart_send_timer()

    def send_400_response(self, msg: str) -> None:
        """Respond with h11's status and reason, for example 431 for a head that is too large."""
        error = sys.exception()
        status = error.error_status_hint if isinstance(error, h11.ProtocolError) else 400
        if self.conn.our_state in (h11.IDLE, h11.SEND_RESPONSE):
            body = f"{error}\n".encode()
            head = (
                f"HTTP/1.1 {status} {HTTPStatus(status).phrase}\r\n"
                f"content-type: text/plain; charset=utf-8\r\ncontent-length: {len(body)}\r\n"
                "cache-control: no-store\r\nconnection: close\r\n\r\n"
            )
            self.transport.write(head.encode() + body)
        if self.cycle is not None:
            self.cycle.disconnected = True  # or the application would send a second response
        self.transport.close()
        self._restart_send_timer()

    def _update_receive_timer(self) -> None:
        """Limit the time from the first byte of a request to its last."""
        # `their_state` is the client's state in h11. `trailing_data[0]` is the unparsed input.
        state = self.conn.their_state
        if state is h11.SEND_BODY or (state is h11.IDLE and self.conn.trailing_data[0]):
            if self._receive_timer is None and not self.closed.is_set():
                seconds = self._limits.request_seconds_max
                self._receive_timer = self.loop.call_later(seconds, self.transport.abort)
            return
        if self._receive_timer is not None:
            self._receive_timer.cancel()
            self._receive_timer = None
        if state is h11.IDLE and self.timeout_keep_alive_task is None:
            # The response was sent before the request's body had fully arrived. The body is
            # complete at this point, so the idle timer starts here.
            seconds = self._limits.idle_seconds_max
            self.timeout_keep_alive_task = self.loop.call_later(seconds, self.transport.close)

    def _restart_send_timer(self) -> None:
        """Restart the timer that aborts the connection if the client does not read its response."""
        if self._send_timer is not None:
            self._send_timer.cancel()
            self._send_timer = None
        if not self.closed.is_set() and self.transport.get_write_buffer_size():
            self._send_timer = self.loop.call_later(
                self._limits.send_seconds_max, self._abort_if_response_unsent
            )

    def _abort_if_response_unsent(self) -> None:
        if self.transport.get_write_buffer_size():
            self.transport.abort()
