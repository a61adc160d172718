"""Serves the calls that other brokers make over links (links.py).

A link (links.py) carries many numbered calls. Its first message, the *hello*, identifies the sender
and the intended receiver.

The calls of one broker must start in the order in which it sent them. After a reconnect, a delayed
call on the old link could arrive later than calls on the new one. A new link therefore cancels the
broker's former link, and the caller sends no calls until its new link is accepted.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from typing import Final

import grpc
import grpc.aio
from google.protobuf.message import DecodeError as ProtobufDecodeError

from broker.generated.links_pb2 import Call, Reply
from broker.rpc.links import GRPC_SERVICE_NAME
from broker.rpc.server import CallContext, GrpcServer
from broker.rpc.stream import Http2Stream
from ottla.core.errors import ErrorCode, ProtocolError

HELLO_SECONDS_MAX: Final = 10.0
CONCURRENT_CALLS_PER_LINK_MAX: Final = 128
"""The default limit on the calls of one link that are served at once. Later calls stay unread."""


class InterBrokerCallService:
    """Serves the links of one gRPC method.

    `serve` returns a response or raises ProtocolError, within a limited time.
    """

    def __init__(
        self,
        method: str,
        node_id: int,
        cluster_id: str,
        serve: Callable[[bytes], Awaitable[bytes]],
        calls_max: int | None = None,
    ) -> None:
        self._calls_max = calls_max or CONCURRENT_CALLS_PER_LINK_MAX
        self._method = method
        self._node_id = node_id
        self._cluster_id = cluster_id
        self._serve = serve
        self._streams: dict[int, Http2Stream] = {}
        """The latest link of each broker, while it is open."""

    def add_to_server(self, server: GrpcServer) -> None:
        handler: grpc.RpcMethodHandler[Call, Reply] = grpc.stream_stream_rpc_method_handler(
            self._serve_link, Call.FromString, Reply.SerializeToString
        )
        server.add_generic_rpc_handlers(
            (grpc.method_handlers_generic_handler(GRPC_SERVICE_NAME, {self._method: handler}),)
        )

    async def _serve_link(self, _requests: object, context: CallContext) -> None:
        sender_id = await self._read_hello_and_authenticate(context)
        if (former := self._streams.get(sender_id)) is not None:
            former.cancel()
        stream = self._streams[sender_id] = context.open_stream()
        try:
            # An empty reply tells the caller that its link is accepted.
            await context.write(Reply())
            await self._serve_calls(context)
        finally:
            if self._streams.get(sender_id) is stream:
                del self._streams[sender_id]

    async def _serve_calls(self, context: CallContext) -> None:
        """Serve the link's calls concurrently. Each reply carries the number of its call."""
        slots = asyncio.Semaphore(self._calls_max)
        writing = asyncio.Lock()

        async def respond(call: Call) -> None:
            reply = await self._reply(call)
            async with writing:
                await context.write(reply)
            slots.release()

        async with asyncio.TaskGroup() as tasks:
            while (call := await context.read()) is not grpc.aio.EOF:
                await slots.acquire()
                tasks.create_task(respond(call))

    async def _read_hello_and_authenticate(self, context: CallContext) -> int:
        """Read the hello and return the caller's node id, or refuse the link."""
        try:
            async with asyncio.timeout(HELLO_SECONDS_MAX):
                message = await context.read()
        except TimeoutError:
            message = grpc.aio.EOF
        fault: str | None
        if message is grpc.aio.EOF:
            fault = "the caller sent no hello"
        elif (
            message.hello.cluster_id != self._cluster_id
            or message.hello.receiver_id != self._node_id
        ):
            fault = "the call is for another broker or cluster"
        else:
            fault = context.identity_fault(message.hello.sender_id)
        if fault is not None:
            await context.abort(grpc.StatusCode.PERMISSION_DENIED, fault)
        return int(message.hello.sender_id)

    async def _reply(self, call: Call) -> Reply:
        try:
            return Reply(number=call.number, payload=await self._serve(call.payload))
        except ProtocolError as error:
            code, message = error.code, error.message or ""
        except ProtobufDecodeError as error:
            code, message = ErrorCode.INVALID_REQUEST, f"no valid message: {error}"
        return Reply(number=call.number, error_code=code, error_message=message)
