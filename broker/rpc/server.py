"""The gRPC server of the internal listener, the port on which nodes call each other.

It runs on the event loop, over Ottla's own HTTP/2 connections (connection.py).
"""

from __future__ import annotations

import asyncio
import logging
import ssl
from collections.abc import Callable, Iterable, Mapping
from typing import Any, Final, NoReturn, TypeAlias, cast

import grpc
import grpc.aio
from google.protobuf.message import DecodeError as ProtobufDecodeError

from broker.ports.fair_share import ItemsByOwner
from broker.rpc.accepting import Acceptor
from broker.rpc.connection import Http2Connection
from broker.rpc.proof import CallerAuthenticator
from broker.rpc.status import CONTENT_TYPE, Headers, response_headers, trailers
from broker.rpc.stream import Http2Stream, StreamClosed

logger = logging.getLogger(__name__)

Handler: TypeAlias = "grpc.RpcMethodHandler[Any, Any]"
UserAgentFilter: TypeAlias = Callable[[Http2Connection, str], bool]
"""Returns whether a call with this user agent is served. A refused call receives no response."""

CONNECTIONS_MAX: Final = 1_000
"""The most connections.

At the limit, a new connection closes the oldest connection of the address that has the most. If the
new connection's address has about as many, it is refused instead.
"""
FLOW_CONTROL_WINDOW_BYTES: Final = 1024 * 1024


class GrpcServer:
    """Routes each call to its handler.

    It serves the two kinds of calls that this project's services have: calls with one request and
    one response, and calls whose handler reads and writes messages through its context. Services
    register their usual grpc handlers, and `CallContext` implements the part of
    grpc.aio.ServicerContext that they use. The grpc library's server is not used, because it works
    in other threads, which costs ten thread switches per replicated batch.

    If a caller cancels its call or disconnects, the handler is cancelled.

    `message_bytes_max` limits each request and each message of a stream.
    `node_name_required` is the setting internal.ssl.node.name.required.
    """

    def __init__(
        self,
        *,
        message_bytes_max: int,
        node_name_required: bool | None = False,
        admits: UserAgentFilter | None = None,
    ) -> None:
        self._admits = admits
        self._message_bytes_max = message_bytes_max
        self.proof = CallerAuthenticator(node_name_required=node_name_required)
        self._generic_handlers: list[grpc.GenericRpcHandler] = []
        self._acceptor = Acceptor(self._connection)
        self._connections: set[Http2Connection] = set()
        self._by_host: ItemsByOwner[Http2Connection] = ItemsByOwner()
        self._calls: set[asyncio.Task[None]] = set()

    @property
    def registry(self) -> grpc.aio.Server:
        """This server, typed as the generated code expects it to register services."""
        return cast(grpc.aio.Server, self)

    def add_generic_rpc_handlers(
        self, generic_rpc_handlers: Iterable[grpc.GenericRpcHandler]
    ) -> None:
        """Serve the methods of these handlers too. Call this before `start`."""
        self._generic_handlers += generic_rpc_handlers

    def add_registered_method_handlers(
        self, service_name: str, method_handlers: Mapping[str, Handler]
    ) -> None:
        """Do nothing, because the generated code also adds the handlers as generic ones."""

    @property
    def port(self) -> int:
        """The port on which the server listens; available after `start`."""
        return self._acceptor.port

    async def start(
        self,
        host: str,
        port: int,
        tls: ssl.SSLContext | None = None,
        *,
        accepts_plaintext: bool = False,
    ) -> None:
        """Listen and serve. Port 0 chooses a free port. Raises OSError if the address is
        unavailable.

        With `accepts_plaintext`, callers may also connect without TLS.
        """
        self._acceptor.tls = tls
        self._acceptor.accepts_plaintext = accepts_plaintext
        await self._acceptor.start(host, port)

    async def renew_tls(self, tls: ssl.SSLContext | None) -> None:
        """Use `tls` for new connections. Open connections continue."""
        self._acceptor.tls = tls

    async def stop(self, grace_seconds: float) -> None:
        """Accept no more connections, and cancel the calls that still run after `grace_seconds`."""
        await self._acceptor.close()
        if self._calls:
            await asyncio.wait(self._calls, timeout=grace_seconds)
        calls = [*self._calls]
        for call in calls:
            call.cancel()
        if calls:
            await asyncio.wait(calls)
        for connection in [*self._connections]:
            connection.close()

    def _connection(self, host: str) -> Http2Connection:
        """Create the connection for a caller from `host`, and enforce CONNECTIONS_MAX."""
        connection = Http2Connection(
            window_bytes=FLOW_CONTROL_WINDOW_BYTES,
            message_bytes_max=self._message_bytes_max,
            on_call=self._begin_call,
            on_lost=self._remove_connection,
        )
        is_full = len(self._connections) >= CONNECTIONS_MAX
        if is_full and (displaced := self._by_host.displaced_by(host)) is not None:
            self._remove_connection(displaced)
            displaced.close()
        if len(self._connections) < CONNECTIONS_MAX:
            self._connections.add(connection)
            self._by_host.add(connection, host)
        else:
            logger.warning(
                "refused a connection to the internal listener: it has %d, which is the limit",
                CONNECTIONS_MAX,
            )
            asyncio.get_running_loop().call_soon(connection.close)
        return connection

    def _remove_connection(self, connection: Http2Connection) -> None:
        self._connections.discard(connection)
        self._by_host.discard(connection)

    def _begin_call(
        self, connection: Http2Connection, stream: Http2Stream, headers: Headers
    ) -> None:
        """Check a new call, and start its handler in a task."""
        fields = dict(headers)
        if self._admits is not None and not self._admits(connection, fields.get("user-agent", "")):
            return
        path = fields.get(":path", "")
        if not fields.get("content-type", "").startswith(CONTENT_TYPE):
            connection.send_headers(stream, ((":status", "415"),), end=True)
            return
        context = CallContext(connection, stream, self.proof)
        if (refusal := self.proof.refusal(connection)) is not None:
            context.finish(*refusal)
            return
        handler = self._find_handler(path, headers)
        if handler is None:
            context.finish(grpc.StatusCode.UNIMPLEMENTED, f"there is no method {path}")
            return
        task = asyncio.get_running_loop().create_task(self._serve(handler, context, path))
        self._calls.add(task)
        task.add_done_callback(self._calls.discard)
        stream.on_end = task.cancel

    def _find_handler(self, path: str, headers: Headers) -> Handler | None:
        details = _CallDetails(path, tuple(headers))
        for generic in self._generic_handlers:
            handler: Handler | None = generic.service(details)
            if handler is not None:
                return handler
        return None

    async def _serve(self, handler: Handler, context: CallContext, path: str) -> None:
        """Run the handler, and end the call with the resulting gRPC status."""
        code, details = grpc.StatusCode.CANCELLED, "the server stops"
        try:
            await _handle(handler, context)
        except _Aborted as aborted:
            code, details = aborted.code, aborted.details
        except StreamClosed:
            pass  # the caller has gone, so it needs no response
        except Exception as error:
            ended = isinstance(error, ExceptionGroup) and error.split(StreamClosed)[1] is None
            if not ended:
                logger.exception("%s failed for %s", path, context.peer())
            code, details = grpc.StatusCode.UNKNOWN, f"{type(error).__name__}: {error}"
        else:
            code, details = grpc.StatusCode.OK, ""
        finally:
            context.finish(code, details)


class CallContext:
    """The part of a call that its handler uses."""

    def __init__(
        self, connection: Http2Connection, stream: Http2Stream, proof: CallerAuthenticator
    ) -> None:
        self._proof = proof
        self._connection = connection
        self._stream = stream
        self._is_responding = False
        self.decode: Any = None
        self.encode: Any = None

    def peer(self) -> str:
        """Return the caller's address."""
        return self._connection.peer

    def ping(self, on_pong: Callable[[], None]) -> None:
        """Ping the caller's connection. gRPC's threads respond, even if the caller's event loop is
        busy.

        A missing response indicates a failure. A response does not prove that the caller is alive,
        because a proxy in between responds to pings itself.
        """
        self._connection.ping(self._stream, on_pong)

    def identity_fault(self, node_id: int) -> str | None:
        """Return why the caller may not act as the node `node_id`, or None if it may."""
        return self._proof.fault(self._connection, node_id)

    def open_stream(self) -> Http2Stream:
        """Begin the response and return the raw stream, whose messages are plain bytes."""
        self._begin_response()
        return self._stream

    async def read(self) -> Any:
        """Return the next message, or grpc.aio.EOF if the caller sends no more."""
        try:
            message = await self._stream.read()
        except StreamClosed:
            return grpc.aio.EOF
        if self.decode is None:
            return message
        try:
            return self.decode(bytes(message))
        except ProtobufDecodeError as error:
            raise _Aborted(grpc.StatusCode.INTERNAL, f"no valid message: {error}") from None

    async def write(self, message: Any) -> None:
        """Send a message. Raises StreamClosed if the caller has disconnected."""
        data: bytes = message if self.encode is None else self.encode(message)
        self._begin_response()
        await self._stream.write(data)

    async def abort(self, code: grpc.StatusCode, details: str = "") -> NoReturn:
        """End the call with an error."""
        raise _Aborted(code, details)

    def finish(self, code: grpc.StatusCode, details: str) -> None:
        """Send the status and end the call. Does nothing if the call is already over."""
        self._stream.on_end = None
        headers = trailers(code, details)
        if not self._is_responding:
            headers = (*response_headers(), *headers)
        self._connection.send_headers(self._stream, headers, end=True)

    def _begin_response(self) -> None:
        if not self._is_responding:
            self._is_responding = True
            self._connection.send_headers(self._stream, response_headers())


async def _handle(handler: Any, context: CallContext) -> None:
    # `Any`, because grpc's types describe only the handlers of its synchronous server.
    context.decode = handler.request_deserializer
    context.encode = handler.response_serializer
    if handler.unary_unary is not None:
        request = await context.read()
        if request is grpc.aio.EOF:
            raise _Aborted(grpc.StatusCode.INTERNAL, "the request is missing")
        await context.write(await handler.unary_unary(request, context))
    elif handler.stream_stream is not None:
        await handler.stream_stream(context, context)
    else:
        raise _Aborted(grpc.StatusCode.UNIMPLEMENTED, "calls of this kind are not served")


class _CallDetails:
    """The details of a call, in the form of `grpc.HandlerCallDetails`."""

    def __init__(self, method: str, metadata: tuple[tuple[str, str | bytes], ...]) -> None:
        self.method = method
        self.invocation_metadata = metadata


class _Aborted(Exception):
    def __init__(self, code: grpc.StatusCode, details: str) -> None:
        super().__init__(details)
        self.code = code
        self.details = details
