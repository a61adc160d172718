"""Serves the calls that other brokers make through `links`."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from typing import Final

import grpc
import grpc.aio
from google.protobuf.message import DecodeError as ProtobufDecodeError

from broker.generated.links_pb2 import Call, Reply
from broker.internal.links import SERVICE
from broker.internal.server import CallContext, GrpcServer
from ottla.core.errors import ErrorCode, ProtocolError

HELLO_SECONDS_MAX: Final = 10.0
CALLS_MAX: Final = 128
"""Calls of one link that are served at once. Later ones stay unread."""


class LinkService:
    """One method. `serve` returns a response or raises ProtocolError, within a limited time."""

    def __init__(
        self, method: str, node_id: int, cluster_id: str, serve: Callable[[bytes], Awaitable[bytes]]
    ) -> None:
        self._method = method
        self._node_id = node_id
        self._cluster_id = cluster_id
        self._serve = serve

    def add_to_server(self, server: GrpcServer) -> None:
        handler: grpc.RpcMethodHandler[Call, Reply] = grpc.stream_stream_rpc_method_handler(
            self._serve_link, Call.FromString, Reply.SerializeToString
        )
        server.add_generic_rpc_handlers(
            (grpc.method_handlers_generic_handler(SERVICE, {self._method: handler}),)
        )

    async def _serve_link(self, _requests: object, context: CallContext) -> None:
        if (fault := await self._hello_fault(context)) is not None:
            await context.abort(grpc.StatusCode.PERMISSION_DENIED, fault)
        await context.write(Reply())
        slots = asyncio.Semaphore(CALLS_MAX)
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

    async def _hello_fault(self, context: CallContext) -> str | None:
        try:
            async with asyncio.timeout(HELLO_SECONDS_MAX):
                first = await context.read()
        except TimeoutError:
            first = grpc.aio.EOF
        if first is grpc.aio.EOF:
            return "the caller sent no hello"
        if first.hello.cluster_id != self._cluster_id or first.hello.receiver_id != self._node_id:
            return "the call is for another broker or cluster"
        return context.fault_as(first.hello.sender_id)

    async def _reply(self, call: Call) -> Reply:
        try:
            return Reply(number=call.number, payload=await self._serve(call.payload))
        except ProtocolError as error:
            code, message = error.code, error.message or ""
        except ProtobufDecodeError as error:
            code, message = ErrorCode.INVALID_REQUEST, f"no valid message: {error}"
        return Reply(number=call.number, error_code=code, error_message=message)
