"""A request on the way through the broker that a connection chooses for it."""

from __future__ import annotations

import asyncio
import struct
from typing import Any

from broker.api.audit.audit import Audit
from broker.api.handlers import handlers
from broker.api.handlers.services import BrokerServices
from broker.api.network.dispatch import Dispatcher
from broker.api.security.session import Session
from ottla.core.errors import ProtocolError
from ottla.protocol.api import ApiKey, api_spec, request_header_version, response_header_version


def ask(
    services: BrokerServices,
    key: ApiKey,
    version: int,
    request: Any,
    audit: Audit | None = None,
    session: Session | None = None,
) -> Any:
    """The response as a client gets it, through the dispatcher and both codecs; waits for it."""
    session = session or Session("c-1", "CLIENTS", "127.0.0.1")
    header = struct.pack(">hhih", key, version, 1, -1)
    header += b"\0" * (request_header_version(key, version) - 1)
    frame = memoryview(header + request.encode(version))
    dispatcher = Dispatcher(handlers(telemetry=True), services, audit=audit)

    async def answered() -> bytes:
        exchange = dispatcher.dispatch(session, frame, 0, len(frame), direct=True)
        if not exchange.is_done:
            done = asyncio.Event()
            exchange.on_done = lambda _: done.set()
            if exchange.reply is not None:
                exchange.wait_for(asyncio.ensure_future(exchange.reply))
            await done.wait()
        if isinstance(exchange.reply, ProtocolError):
            exchange.reply = dispatcher.failure(exchange, exchange.reply)
        elif isinstance(exchange.reply, Exception):
            raise exchange.reply
        out = bytearray()
        assert dispatcher.encode(exchange, out) is None
        return bytes(out)

    body = 8 + response_header_version(key, version)
    return api_spec(key).response_type.decode(asyncio.run(answered()), version, body)
