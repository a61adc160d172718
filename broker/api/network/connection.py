"""One client connection: an asyncio.BufferedProtocol that reads requests and serves them.

Theory of operation. After each read, the connection dispatches all complete frames in order, and
sends the responses that are ready in one write. One such pass is a *round*. A request whose
response is not ready gets a *slot*, which is a place in the connection's response queue. From then
on, all later responses also wait in slots, so that responses are sent in request order. The
connection stops serving requests while

- the next request must not begin before the earlier ones have their responses (order.py), or
- the connection or the node has too many waiting requests or bytes (limits.py), or
- too many bytes of responses wait until the peer receives them (`unsent_bytes_max`), or
- the client exceeds a quota and has to pause (KIP-219), or
- the client is authenticating, and the response to its last request is not ready, or
- the node's account has no capacity for a large frame, or
- the work for its last request continues in later turns of the loop (`Session.busy`), or
- it has used its share of this turn of the loop: READ_BYTES_PER_LOOP_ITERATION received, or TURN_MS
  of serving.

The connection then also stops reading, so that TCP slows the peer down. Frames that were already
received stay in the buffer. When the reason for such a stop ends, `_serve` is called again.

If a peer breaks the protocol, it gets the responses to its earlier requests. Then the connection is
closed, with one log line.

`Connection` decides when to read, to serve and to close. Its parts own the rest of the state:

    FrameBuffer        the received bytes
    SaslLogin          the authentication and its deadline, on a SASL listener
    ConnectionMemoryReservation  the memory that is reserved in the node's accounts
    ResponseQueue      the slots
    SendBuffer         the encoded responses
    Mute               the pause for a quota

A *frame* is one length-prefixed request, and an `Exchange` is a request with its response. A *turn*
is one iteration of the event loop. An *account* counts the memory of waiting requests against a
limit (accounts.py). A *guest* is a client that has not authenticated yet. The *host* is the server
that owns the connection.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable
from functools import partial
from time import perf_counter_ns
from typing import Final, Protocol, cast

from broker.api.handlers.spec import CloseConnection
from broker.api.network.connection_account import ConnectionMemoryReservation
from broker.api.network.exchange import Exchange
from broker.api.network.framing import (
    PLAINTEXT_READ_BYTES_MAX,
    READ_BYTES_PER_LOOP_ITERATION,
    FrameBuffer,
)
from broker.api.network.host import ConnectionServer
from broker.api.network.login import SaslLogin, log_in_by_certificate
from broker.api.network.mute import ThrottlePause
from broker.api.network.response_queue import ResponseQueue
from broker.api.network.send_buffer import SendBuffer
from broker.api.network.socket_buffers import discard_unsent_at_close, queued_bytes
from broker.api.network.usage_tracker import usage_tracker
from broker.api.security.principal_rules import PrincipalRules
from broker.api.security.sasl.authentication import SaslListener
from broker.api.security.session import Session
from broker.ports.addresses import Address
from broker.ports.fair_share import fair_share_owner
from broker.tls.peers import close_when_peer_revoked
from ottla.core.errors import DecodeError
from ottla.core.system.operating_system import has_peer_closed
from storage.process.slicing import TURN_MS, current_work

logger = logging.getLogger(__name__)

_EXPIRED_SESSION_GRACE_MS: Final = 300_000
"""How long a request may keep waiting after its SASL session has expired.

A consumer that waits for a rebalance cannot authenticate again meanwhile, and by default that wait
is at most 5 minutes.
"""


class ConnectionCountingServer(ConnectionServer, Protocol):
    """The server, which also counts the open connections."""

    def admit(self, connection: Connection, address: str) -> str | None:
        """Count the connection as open, or return why it is refused."""
        ...

    def assign(self, connection: Connection, owner: str) -> None:
        """Count an admitted connection for this user or address, and not as a guest."""
        ...

    def forget(self, connection: Connection, address: str) -> None: ...


class Connection(asyncio.BufferedProtocol):
    """The protocol object of one accepted connection.

    With `principal_rules`, the client's principal is derived from its TLS certificate. With `sasl`,
    the client authenticates by SASL. With neither, it is anonymous. `peer` overrides the socket's
    peer address, for a client behind a proxy. `is_pooled` means that a proxy spreads one client's
    requests over several connections.
    """

    def __init__(
        self,
        host: ConnectionCountingServer,
        listener_name: str,
        connection_id: str,
        principal_rules: PrincipalRules | None = None,
        sasl: SaslListener | None = None,
        peer: Address | None = None,
        *,
        is_pooled: bool = False,
    ) -> None:
        self._host = host
        self._peer = peer
        self._dispatch = host.dispatcher.dispatch
        self._loop = asyncio.get_running_loop()
        self._frames = FrameBuffer(host.pool, host.limits.request_bytes_max)
        self._session = Session(connection_id, listener_name)
        self._session.is_pooled = is_pooled
        self._session.new_connections = 1
        self._session.warn = self._log
        self._session.end = self.end
        self._session.has_client_disconnected = self._has_client_disconnected
        self._principal_rules = principal_rules
        self._login: SaslLogin | None = None
        if sasl is not None:
            self._login = SaslLogin(
                host,
                sasl,
                self._session,
                self._frames,
                on_login=self._assign_owner,
                end_later=self._drain_and_close_later,
            )
        resume = self._resume
        self._mute = ThrottlePause(self._loop, resume)
        self._session.take_throttled_ms = self._mute.take_paused_ms
        self._account = ConnectionMemoryReservation(
            host, self._session, self._frames, self._login, resume
        )
        self._send_buffer = SendBuffer(host, self, self._account, self._mute, resume)
        self._responses = ResponseQueue(
            host,
            self._account,
            self._send_buffer,
            on_response=self._on_response,
            on_failure=self._drain_and_close_after_error,
        )
        self._transport: asyncio.Transport | None = None
        self._received_bytes = 0  # since the last yield to other connections
        self._is_reading = True
        self._is_serving = False  # a write inside a round may call `_serve` again
        self._is_flush_scheduled = False
        self._is_ending = False  # serve no more frames; close after the last response
        self._is_admitted = False
        self._on_closed: Callable[[], None] | None = None
        self.quiet_since_ms: int | None = None
        """The time since which the connection has received nothing.

        The server's periodic check for idle connections sets this time, and every read resets it to
        None.
        """

    # --- asyncio's callbacks ---

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        # uvloop's transport has the methods, but is not a subclass
        transport = cast(asyncio.Transport, transport)
        self._transport = transport
        self._session.uses_tls = transport.get_extra_info("sslcontext") is not None
        if not self._session.uses_tls:
            self._frames.read_bytes_max = PLAINTEXT_READ_BYTES_MAX
        if self._peer is not None:
            self._session.host, self._session.port = self._peer.host, self._peer.port
        elif peer_name := transport.get_extra_info("peername"):
            host, port, *_ = peer_name
            self._session.host, self._session.port = str(host), int(port)
        refusal = self._host.admit(self, self._session.host)
        if refusal is not None:
            self._log(f"refused: {refusal}")
            self._is_ending = True
            transport.abort()
            return
        self._is_admitted = True
        self._host.socket_buffers.add(transport)
        # Abort the connection if the client's certificate is revoked later.
        close_when_peer_revoked(transport, self.abort)
        self._send_buffer.open(transport, self._on_send_failure)
        if self._principal_rules is not None and not self._is_ending:
            log_in_by_certificate(self._host, self._session, transport, self._principal_rules)
        self._account.assign(self._session.host)
        if self._login is None:
            self._assign_owner()
        else:
            self._login.start_deadline(self._loop)

    def _assign_owner(self) -> None:
        """Count the connection and its requests for its user."""
        owner = fair_share_owner(self._session.principal, self._session.host)
        self._account.assign(owner)
        self._host.assign(self, owner)

    def get_buffer(self, sizehint: int) -> memoryview:
        return self._frames.writable()

    def buffer_updated(self, nbytes: int) -> None:
        self.quiet_since_ms = None
        # A read that does not fill the buffer has emptied the socket.
        is_drained = self._frames.received(nbytes)
        self._serve()
        if is_drained and not self._session.uses_tls:
            # After a short read, the loop moves on to other connections by itself.
            self._received_bytes = 0
        else:
            self._pause_if_read_budget_spent(nbytes)

    def _pause_if_read_budget_spent(self, nbytes: int) -> None:
        """Stop reading for one turn after READ_BYTES_PER_LOOP_ITERATION. Otherwise the loop would
        read from a fast peer up to 32 times in a row, and delay other connections.
        """
        if self._account.large_frame_bytes and not self._session.uses_tls:
            # The bytes of a large frame are only copied, so they count less.
            nbytes //= PLAINTEXT_READ_BYTES_MAX // READ_BYTES_PER_LOOP_ITERATION
        self._received_bytes += nbytes
        if self._received_bytes >= READ_BYTES_PER_LOOP_ITERATION:
            self._received_bytes = 0
            if self._is_reading:
                self._set_reading(False)
                self._loop.call_soon(self._resume)

    def eof_received(self) -> bool:
        return False  # as in Kafka: a peer that closes its sending side gets no responses

    def pause_writing(self) -> None:
        if self._send_buffer.writer is not None:
            self._send_buffer.writer.pause()

    def resume_writing(self) -> None:
        if self._send_buffer.writer is not None:
            self._send_buffer.writer.resume()

    def connection_lost(self, exc: Exception | None) -> None:
        if self._frames.pending_bytes and not self._is_ending:
            logger.info(
                "%s was closed by its peer in the middle of a request (%d bytes of it received)",
                self._session,
                self._frames.pending_bytes,
            )
        self._is_ending = True
        if self._transport is not None:
            self._host.socket_buffers.discard(self._transport)
        self._transport = None
        self._send_buffer.close()
        self._account.discard_frames()
        self._responses.discard()
        self._session.close()
        usage_tracker.collect(self._session)
        self._mute.cancel()
        if self._login is not None:
            self._login.cancel_deadline()
        if self._is_admitted:
            self._host.forget(self, self._session.host)
        if self._on_closed is not None:
            self._on_closed()

    # --- for the server ---

    @property
    def session(self) -> Session:
        return self._session

    @property
    def responses(self) -> ResponseQueue:
        return self._responses

    @property
    def is_idle(self) -> bool:
        """Whether no request waits, and no response is being sent."""
        writer = self._send_buffer.writer
        return not self._responses.slots and (writer is None or writer.is_empty)

    @property
    def has_partial_frame(self) -> bool:
        return self._frames.pending_bytes > 0

    def _has_client_disconnected(self) -> bool:
        if self._transport is None or self._transport.is_closing():
            return True
        client_socket = self._transport.get_extra_info("socket")
        return client_socket is not None and has_peer_closed(client_socket)

    def memory_bytes(self) -> int:
        """Estimate the memory of the requests and responses, in this process and in the kernel."""
        writer = self._send_buffer.writer
        if self._transport is None or writer is None or self._transport.is_closing():
            return 0
        return (
            max(self._account.large_frame_bytes, self._frames.pending_bytes)
            + self._responses.memory_bytes
            + writer.held_bytes
            + queued_bytes(self._transport)
        )

    def shed(self, reason: str) -> None:
        """Close at once, to free memory."""
        if self._transport is not None and self._send_buffer.writer is not None:
            self._log(f"closed: {reason}")
            self._send_buffer.writer.close()
            discard_unsent_at_close(self._transport)
            self.abort()

    def close_if_credential_expired(self, now_ms: int) -> None:
        """Close the connection if the client's credential has expired.

        A connection with an expired certificate is closed here. A SASL client may still
        authenticate again, so as in Kafka its connection closes only when it sends a request that
        is not part of a login. Requests that already wait get `_EXPIRED_SESSION_GRACE_MS` more.
        """
        expires_ms = self._session.expires_ms
        if expires_ms is None or now_ms < expires_ms or self._is_ending:
            return
        if self._login is None:
            self._responses.discard()
            self.end("the client's certificate has expired")
        elif self._responses.slots and now_ms - expires_ms >= _EXPIRED_SESSION_GRACE_MS:
            self._responses.discard()
            self.end("its session expired while a request waited")

    def end(self, reason: str | None, on_closed: Callable[[], None] | None = None) -> None:
        """Serve no more requests, and close once the responses to all waiting requests are sent.

        `on_closed` is called when the connection is closed, or at once if it is already closed.
        """
        if on_closed is not None:
            if self._transport is None:
                on_closed()
                return
            self._on_closed = on_closed
        if not self._is_ending:
            self._is_ending = True
            if reason is not None:
                self._log(f"closed: {reason}")
            self._account.discard_frames()
            self._set_reading(False)
        self._close_if_idle()

    def _drain_and_close_later(self, reason: str, delay_ms: int) -> None:
        """Serve no more requests, and close after `delay_ms`, once waiting responses are sent."""
        self._is_ending = True
        self._log(f"closed: {reason}")
        self._account.discard_frames()
        self._set_reading(False)
        self._loop.call_later(delay_ms / 1000, self._close_if_idle)

    def close_after_delay(self, delay_ms: int) -> None:
        """Serve nothing, and close after `delay_ms`."""
        self._is_ending = True
        self._set_reading(False)
        self._loop.call_later(delay_ms / 1000, self.abort)

    def displace(self) -> None:
        """Close at once, so that another client can connect."""
        self.end("the broker has no place for a new connection, and this client has the most")
        self.abort()

    def abort(self) -> None:
        """Close at once. Unsent data is lost."""
        self._is_ending = True
        if self._transport is not None:
            self._transport.abort()

    # --- serving ---

    def _serve(self) -> None:
        """Dispatch complete frames until none is left or a limit is reached."""
        if self._is_ending or self._is_serving:
            return
        self._is_serving, begun_ns = True, perf_counter_ns()
        try:
            self._serve_buffered_frames()
        except Exception as error:
            self._drain_and_close_after_error(error, "serving a request failed")
        self._is_serving = False
        self._session.used_ns += perf_counter_ns() - begun_ns

    def _serve_buffered_frames(self) -> None:
        """Run one round, for about TURN_MS at most, and then decide whether to keep reading."""
        round_deadline_ms, login = None, self._login
        while self._has_capacity():
            frame = self._frames.next_frame()
            if frame is None:
                self._send_buffer.flush()
                self._set_reading(self._account.adjust_reservation(self._transport))
                return
            if not self._serve_frame(*frame):
                break
            is_logged_in = login is None or login.is_complete()
            if is_logged_in and self._is_reading and self._frames.release_if_served():
                # This is the usual end of a round. The next read checks the limits.
                self._send_buffer.flush()
                return
            now_ms = self._host.clock.now_ms()
            round_deadline_ms = round_deadline_ms or now_ms + TURN_MS
            if now_ms >= round_deadline_ms:
                self._loop.call_soon(self._resume)
                break
        self._send_buffer.flush()
        self._set_reading(False)

    def _serve_frame(self, start: int, end: int) -> bool:
        """Serve one frame. Return whether the connection may serve the next one."""
        session, login = self._session, self._login
        if self._responses.slots and not self._responses.may_begin_concurrently(
            self._frames.view, start
        ):
            self._frames.put_back(start)  # `_run_scheduled_flush` retries this frame
            return False
        if session.expires_ms is None and (login is None or login.is_complete()):
            exchange = self._dispatch(session, self._frames.view, start, end, direct=True)
        elif login is None:  # the client's certificate can expire
            self.close_if_credential_expired(self._host.clock.now_ms())
            if self._is_ending:
                return False
            exchange = self._dispatch(session, self._frames.view, start, end, direct=True)
        elif (login_exchange := login.dispatch(start, end)) is not None:
            exchange = login_exchange
        else:
            return False
        if exchange.throttle_ms:
            self._mute.extend(exchange.throttle_ms)
        if exchange.is_done and not self._responses.slots:
            self._send_buffer.append(exchange, in_round=True)
        else:
            self._responses.add(exchange, end - start)
        if session.busy is not None:
            session.busy.add_done_callback(partial(self._on_work_done, exchange))
        return session.busy is None

    def _drain_and_close_after_error(self, error: Exception, what: str) -> None:
        """Send the responses to the earlier requests, and close."""
        is_expected = isinstance(error, DecodeError | CloseConnection)
        if not is_expected:
            logger.error("%s closed: %s", self._session, what, exc_info=error)
        self._send_buffer.flush()
        self.end(str(error) if is_expected else None)

    def _on_work_done(self, exchange: Exchange, _: asyncio.Future[None]) -> None:
        """Continue after a request whose work took several turns of the event loop."""
        self._session.busy = None
        if exchange.throttle_ms:
            self._mute.extend(exchange.throttle_ms)
        self._resume()

    def _has_capacity(self) -> bool:
        """Return whether one more request may be served.

        If not, `_resume` is called once the obstacle is gone.
        """
        if self._is_ending or self._mute.is_on or self._session.busy is not None:
            return False
        login, slots = self._login, self._responses.slots
        if login and not (login.is_complete() or login.advance(has_waiting_request=bool(slots))):
            return False
        if self._send_buffer.is_backed_up:
            return False
        return not slots or self._responses.has_capacity_for_request()

    def _resume(self) -> None:
        """Continue, because a reason for which the connection stopped may have ended."""
        if self._is_ending:
            self._close_if_idle()
        elif not self._is_reading:
            self._serve()

    def _set_reading(self, is_reading: bool) -> None:
        if is_reading == self._is_reading or self._transport is None:
            return
        self._is_reading = is_reading
        if not self._transport.is_closing():
            if is_reading:
                self._transport.resume_reading()
            else:
                self._transport.pause_reading()

    # --- responses that wait ---

    def _on_response(self, exchange: Exchange) -> None:
        """Send the response of a waiting request, at once or at the end of this turn.

        This is called synchronously by whatever completed the request, such as the advance of a
        high watermark. Sending at once is safe only if it has no side effects on that caller. It
        must not start serving buffered requests, overtake the responses of a running round, or
        pause the caller's `Work` (a function that can yield to the event loop).
        """
        is_alone = len(self._responses.slots) == 1 and self._is_reading and not self._is_serving
        if is_alone and (exchange.reply.__class__ is bytes or current_work() is None):
            self._responses.send_ready()
        elif exchange is self._responses.slots[0] and not self._is_flush_scheduled:
            # Send at the end of this turn of the loop, since one advance of a high watermark
            # completes many requests.
            self._is_flush_scheduled = True
            self._loop.call_soon(self._run_scheduled_flush)

    def _run_scheduled_flush(self) -> None:
        self._is_flush_scheduled = False
        self._responses.send_ready()
        self._resume()

    # --- closing ---

    def _on_send_failure(self, reason: str) -> None:
        if self._transport is not None:
            if not self._is_ending:
                self._log(f"closed: {reason}")
            self.abort()

    def _log(self, what: str) -> None:
        self._host.client_log.warning(self._session.host, self._session, what)

    def _close_if_idle(self) -> None:
        """Close the connection if no request waits and all responses are sent."""
        if self._transport is not None and self.is_idle and not self._transport.is_closing():
            self._transport.close()
