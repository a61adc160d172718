"""The encoded responses of one connection, until its peer has received them.

A *round* is one pass in which the connection dispatches the requests that it has received
(connection.py). The *writer* sends bytes and file ranges to the socket (transfer.py).
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from time import perf_counter_ns
from typing import Final

from broker.api.network.connection_account import ConnectionMemoryReservation
from broker.api.network.exchange import Exchange
from broker.api.network.host import ConnectionServer
from broker.api.network.mute import ThrottlePause
from broker.api.network.transfer import ResponseWriter
from broker.api.network.unsent import EvictableConnection

_FLUSH_THRESHOLD_BYTES: Final = 256 * 1024
"""When the encoded responses of a round reach this size, they are passed to the writer."""


class SendBuffer:
    """Collects the responses of a round, so that they are sent in one write.

    It owns these bytes and the writer, and reports the unsent bytes to the node (unsent.py), which
    may close `connection` if unsent responses use too much memory. `resume` is called when bytes
    that had to wait were sent.
    """

    __slots__ = (
        "_account",
        "_connection",
        "_encode",
        "_host",
        "_mute",
        "_out",
        "_resume",
        "is_backed_up",
        "transport",
        "writer",
    )

    def __init__(
        self,
        host: ConnectionServer,
        connection: EvictableConnection,
        account: ConnectionMemoryReservation,
        mute: ThrottlePause,
        resume: Callable[[], None],
    ) -> None:
        self._host = host
        self._encode = host.dispatcher.encode
        self._connection = connection
        self._account = account
        self._mute = mute
        self._resume = resume
        self._out = bytearray()
        self.transport: asyncio.Transport | None = None
        self.writer: ResponseWriter | None = None
        """The transport and the writer exist from `open` until `close`."""
        self.is_backed_up = False
        """Whether more than `unsent_bytes_max` wait for the peer."""

    def open(self, transport: asyncio.Transport, on_failure: Callable[[str], None]) -> None:
        """Begin to send on a transport. `on_failure` receives the reason if the rest of a response
        cannot be sent.
        """
        self.transport = transport
        self.writer = ResponseWriter(
            asyncio.get_running_loop(),
            transport,
            self._host.executor,
            on_drained=self._on_sent,
            on_failure=on_failure,
        )

    def close(self) -> None:
        """Discard the unsent bytes, and drop the references to the transport, so that it is freed
        without a garbage collection.
        """
        self.transport = None
        if self.writer is not None:
            self.writer.close()
            self.writer = None
            self._host.unsent.note(self._connection, 0)

    def append(self, exchange: Exchange, in_round: bool) -> None:
        """Encode the next response.

        With `in_round`, the connection is already measuring the client's use of the event loop.
        Otherwise this method adds the encoding time to `Session.used_ns`.
        """
        if exchange.reply.__class__ is bytes:
            self._encode(exchange, self._out)
        elif exchange.reply is not None:
            self._append_message(exchange, in_round)
        if len(self._out) >= _FLUSH_THRESHOLD_BYTES:
            self.flush()

    def flush(self) -> None:
        """Pass the encoded responses to the writer."""
        if self._out and self.writer is not None:
            out, self._out = self._out, bytearray()
            if not self.writer.write(out):
                self._update_backpressure()

    def _append_message(self, exchange: Exchange, in_round: bool) -> None:
        """Encode a reply that is not bytes yet.

        If the response has a throttle time, this may also pause (*mute*) the connection.
        """
        if isinstance(exchange.reply, BaseException):
            exchange.reply = self._host.dispatcher.failure(exchange, exchange.reply)
        if exchange.route.api_entry.spec.throttles_in_response:
            throttle_ms = getattr(exchange.reply, "throttle_time_ms", 0)
            if throttle_ms:
                self._mute.extend(throttle_ms)
        begun_ns = perf_counter_ns()
        parts = self._encode(exchange, self._out)
        if parts is not None:
            self._out = bytearray()
            if self.writer is not None:
                self.writer.write_parts(parts)
                self._update_backpressure()
        if not in_round:
            exchange.route.session.used_ns += perf_counter_ns() - begun_ns

    def _update_backpressure(self, *, has_sent: bool = False) -> None:
        """Report the unsent bytes to the node.

        `has_sent` means that the peer has just received some.
        """
        if self.writer is not None:
            self.is_backed_up = self.writer.unsent_bytes > self._host.limits.unsent_bytes_max
            self._host.unsent.note(self._connection, self.writer.held_bytes, has_sent=has_sent)
            self._account.request_socket_buffers(self.transport)

    def _on_sent(self) -> None:
        self._update_backpressure(has_sent=True)
        self._resume()
