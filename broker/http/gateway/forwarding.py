"""Serves the Kafka requests that the console and the HTTP API send for their users.

The *gateway* (gateway.py) delivers each request as a `Forward` message, from this broker or from
the broker that received the HTTP request. A user is *cut off* if an administrator has revoked the
user's access to the cluster.
"""

from __future__ import annotations

import asyncio
import os
from collections.abc import Coroutine
from functools import lru_cache
from time import perf_counter_ns
from typing import Any, Final

from broker.api.handlers.spec import CloseConnection
from broker.api.network.exchange import Exchange
from broker.api.network.framing import SIZE_PREFIX_BYTES
from broker.api.network.listener import Server
from broker.api.network.pending import CapturedException
from broker.api.network.transfer import ResponsePart
from broker.api.network.usage_tracker import usage_tracker
from broker.api.security.session import Session
from broker.control.commands import run_with_disconnect_check
from broker.control.metadata_cache import MetadataCache
from broker.generated.gateway_pb2 import Forward
from ottla.core.errors import DecodeError, ErrorCode, ProtocolError
from ottla.core.health.client_usage import Usage

CACHED_SESSIONS_MAX: Final = 1_000
"""How many sessions are kept, so that the authorizer remembers its decisions about their users."""


class ForwardedRequestHandler:
    """Serves a Kafka request in the name of an HTTP user.

    The request passes through the same dispatcher as those of client connections. Rights, quotas,
    metrics and the audit log therefore apply, with the user's principal, groups and address.
    """

    def __init__(self, server: Server, metadata: MetadataCache) -> None:
        self._server = server
        self._metadata = metadata
        self.session = lru_cache(CACHED_SESSIONS_MAX)(_new_session)

    async def serve(self, forward: Forward) -> tuple[memoryview, int]:
        """Serve a request. Returns the response without its length prefix, and the throttle time in
        ms.

        Raises NETWORK_EXCEPTION in every case in which the broker would close the connection of an
        ordinary Kafka client.
        """
        if not self._server.is_serving:
            raise not_serving_error()
        self._check_user_not_revoked(forward.principal)
        dispatcher = self._server.dispatcher
        session = self.session(
            forward.principal, forward.host, forward.listener_name, frozenset(forward.groups)
        )
        frame = memoryview(bytearray(forward.frame))  # an append writes offsets into it
        response_buffer = bytearray()
        try:
            # An exchange is one request together with its reply, which may still be pending.
            begun_ns = perf_counter_ns()
            exchange = dispatcher.dispatch(session, frame, 0, len(frame))
            session.used_ns += perf_counter_ns() - begun_ns
            if not exchange.has_response:
                await self._complete(exchange)
            if exchange.reply is None:
                raise CloseConnection("the request has no response")
            parts = dispatcher.encode(exchange, response_buffer)
            response = (
                response_buffer
                if parts is None
                else await asyncio.to_thread(_read_and_join_response_parts, parts)
            )
        except (CloseConnection, DecodeError, OSError) as error:
            raise ProtocolError(ErrorCode.NETWORK_EXCEPTION, str(error)) from error
        finally:
            usage_tracker.collect(session)  # the tracker visits only the sessions of connections
        self._check_user_not_revoked(forward.principal)  # the user may have been cut off meanwhile
        throttle_ms = max(exchange.throttle_ms, getattr(exchange.reply, "throttle_time_ms", 0))
        if throttle_ms:
            usage_tracker.add(session, Usage(throttled_ms=throttle_ms))
        return memoryview(response)[SIZE_PREFIX_BYTES:], throttle_ms

    def _check_user_not_revoked(self, principal: str) -> None:
        """Raise NETWORK_EXCEPTION if the user is cut off.

        The forwarding broker checks this too, but its metadata may not contain the cut-off yet.
        """
        if not self._metadata.state.admits(principal):
            raise ProtocolError(ErrorCode.NETWORK_EXCEPTION, "the user is cut off")

    async def _complete(self, exchange: Exchange) -> None:
        """Await the pending `exchange.reply`, a coroutine or a future, and replace it with the
        response.
        """
        pending: Any = exchange.reply
        if isinstance(pending, Coroutine):
            # If the caller is cancelled, the handler's task still runs to its end, but sends no
            # further commands to the controller. The same happens when a Kafka client disconnects.
            abandoned = asyncio.Event()
            if exchange.route.api_entry.needs_controller:
                pending = run_with_disconnect_check(abandoned.is_set, pending)
            task = self._server.start_task(pending)
            if task is None:
                raise not_serving_error()
            try:
                await asyncio.wait([task])
            finally:
                abandoned.set()
            if task.cancelled():
                raise not_serving_error()
            response = task.result()
        else:
            try:
                response = await pending
            except Exception as error:
                response = CapturedException(error)
        if isinstance(response, CapturedException):
            response = self._server.dispatcher.failure(exchange, response.error)
        exchange.reply = response


def not_serving_error() -> ProtocolError:
    return ProtocolError(ErrorCode.NETWORK_EXCEPTION, "the broker is starting or stopping")


def _new_session(principal: str, host: str, listener_name: str, groups: frozenset[str]) -> Session:
    session = Session("http", listener_name, host)
    session.authenticate(principal, "HTTP", None, groups=groups)
    session.client_software = "HTTP"
    return session


def _read_and_join_response_parts(parts: list[ResponsePart]) -> bytes:
    """Join the parts of a response, reading those that are slices of log files.

    This function blocks on the disk.
    """
    pieces = []
    for part in parts:
        if isinstance(part, bytes | bytearray | memoryview):
            pieces.append(part)
            continue
        pieces.append(os.pread(part.fileno(), part.size, part.position))
        if len(pieces[-1]) != part.size:
            raise CloseConnection("the log was truncated while it was read")
    return b"".join(pieces)
