"""Connects a protocol to a new transport, in a task that may be cancelled at any moment."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Self, cast


class PendingConnection[ProtocolT: asyncio.BaseProtocol](asyncio.Protocol):
    """A temporary protocol that creates the real one when the connection is ready.

        with PendingConnection(make_protocol) as pending:
            await loop.create_connection(lambda: pending, host, port)

    If such a call is cancelled after `connection_made`, uvloop closes a plain socket without
    calling `connection_lost`. The protocol would keep its timers and its place in the connection
    limits. Leaving the `with` block therefore calls `connection_lost` if the loop has not, so the
    protocol gets exactly one such call on every kind of event loop.
    """

    protocol: ProtocolT
    transport: asyncio.Transport

    def __init__(self, make_protocol: Callable[[], ProtocolT]) -> None:
        self._make_protocol = make_protocol
        self._has_plain_transport = False

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.transport = cast(asyncio.Transport, transport)
        self.protocol = self._make_protocol()
        self._has_plain_transport = transport.get_extra_info("sslcontext") is None
        transport.set_protocol(self.protocol)
        self.protocol.connection_made(transport)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, error_type: type[BaseException] | None, *_: object) -> None:
        if error_type is not asyncio.CancelledError or not self._has_plain_transport:
            return
        # A transport drops its protocol after calling `connection_lost`. If it still has the
        # protocol, that call has not happened.
        if self.transport.get_protocol() is self.protocol:
            self.transport.set_protocol(asyncio.Protocol())
            self.protocol.connection_lost(None)
