"""Carries the calls between brokers that are too frequent for `channels` (proto/links.proto).

A *link* is one long-lived gRPC stream to another broker. It opens on first use, and closes when
that broker is fenced or registers again. A call is one numbered message in each direction, so it
needs neither HTTP/2 headers nor grpc's threads. `link_service` is the other end.
"""

from __future__ import annotations

import asyncio
import ssl
from collections.abc import Callable
from typing import Final, Protocol, TypeAlias

from google.protobuf.message import DecodeError as ProtobufDecodeError

from broker.generated.links_pb2 import Call, Hello, Reply
from broker.rpc.dialing import open_call
from broker.rpc.stream import Http2Stream, StreamClosed
from controller.channels import MESSAGE_BYTES_MAX
from controller.metadata.state import BrokerRegistration, ClusterState
from ottla.core.errors import ErrorCode, ProtocolError

GRPC_SERVICE_NAME: Final = "ottla.links.v1.Links"
CONNECT_SECONDS_MAX: Final = 3.0
FLOW_CONTROL_WINDOW_BYTES: Final = 1024 * 1024

TransferProgressCallback: TypeAlias = Callable[[], None] | None
"""A callback that runs repeatedly while parts of a large message are being transferred (see
`Http2Stream.on_transit`).
"""


class InterBrokerTransport(Protocol):
    """Calls one service of other brokers."""

    async def call(
        self, broker_id: int, request: bytes, on_transit: TransferProgressCallback = None
    ) -> bytes:
        """Call a broker, and return its response or raise the service's ProtocolError.

        The caller limits the wait. Raises NETWORK_EXCEPTION if the broker cannot be reached. The
        outcome of the call is then unknown.
        """
        ...


async def call_with_idle_timeout(
    transport: InterBrokerTransport, broker_id: int, request: bytes, silent_seconds_max: float
) -> bytes:
    """Make a call whose timeout starts again whenever the transfer makes progress.

    On a slow network, a large request or response can take any time. Raises TimeoutError only after
    `silent_seconds_max` without a response and without progress of a large message on the link.
    """
    async with asyncio.timeout(silent_seconds_max) as limit:

        def restart() -> None:
            if not limit.expired():
                limit.reschedule(asyncio.get_running_loop().time() + silent_seconds_max)

        return await transport.call(broker_id, request, restart)


class MetadataCacheView(Protocol):
    """The part of the broker's `MetadataCache` that the links use."""

    @property
    def state(self) -> ClusterState: ...

    def subscribe(self, listener: Callable[[object], None]) -> object: ...


class BrokerLinks:
    """The `InterBrokerTransport` for one method. `tls` returns the TLS context for a new
    connection, or None.

    Calls to a fenced broker fail at once, unless `reaches_fenced`.
    """

    def __init__(
        self,
        method: str,
        node_id: int,
        cluster_id: str,
        metadata: MetadataCacheView,
        tls: Callable[[], ssl.SSLContext | None],
        *,
        reaches_fenced: bool = False,
    ) -> None:
        self._reaches_fenced = reaches_fenced
        self._path = f"/{GRPC_SERVICE_NAME}/{method}"
        self._node_id = node_id
        self._cluster_id = cluster_id
        self._metadata = metadata
        self._tls = tls
        self._links: dict[int, _Link] = {}
        metadata.subscribe(self._close_outdated_links)

    async def call(
        self, broker_id: int, request: bytes, on_transit: TransferProgressCallback = None
    ) -> bytes:
        """Call a broker over its link, as `InterBrokerTransport.call` describes."""
        broker = self._metadata.state.brokers.get(broker_id)
        if broker is None or (broker.fenced and not self._reaches_fenced):
            raise _unreachable_error(broker_id, "it is not alive")
        link = self._links.get(broker_id)
        if link is None or link.task.done():
            hello = Hello(
                cluster_id=self._cluster_id, sender_id=self._node_id, receiver_id=broker_id
            )
            link = self._links[broker_id] = _Link(broker, self._path, hello, self._tls())
        return await link.call(request, on_transit)

    def _close_outdated_links(self, _delta: object) -> None:
        """Close the links to brokers that are fenced, unregistered or registered anew.

        Their calls fail at once, so that the callers can retry at the broker that takes over.
        """
        for broker_id, link in list(self._links.items()):
            broker = self._metadata.state.brokers.get(broker_id)
            if broker is None or broker.fenced or broker.broker_epoch != link.broker.broker_epoch:
                self._links.pop(broker_id).task.cancel()

    def close(self) -> None:
        links, self._links = self._links, {}
        for link in links.values():
            link.task.cancel()


class _Link:
    """One stream to a broker.

    A separate task writes the messages, so that a cancelled call never leaves half a message.
    """

    def __init__(
        self, broker: BrokerRegistration, path: str, hello: Hello, tls: ssl.SSLContext | None
    ) -> None:
        self.broker = broker
        self._last_number = 0
        self._unsent: dict[int, bytes] = {}
        self._has_unsent = asyncio.Event()
        self._waiting: dict[int, asyncio.Future[Reply | None]] = {}
        self._on_transit: dict[int, TransferProgressCallback] = {}
        self._end_reason = "this broker closed the connection"
        self.task = asyncio.create_task(self._run(path, hello, tls))
        self.task.add_done_callback(self._on_end)

    async def call(self, request: bytes, on_transit: TransferProgressCallback) -> bytes:
        number = self._last_number = self._last_number + 1
        future = self._waiting[number] = asyncio.get_running_loop().create_future()
        self._unsent[number] = request
        self._on_transit[number] = on_transit
        self._has_unsent.set()
        try:
            reply: Reply | None = await future
        finally:
            del self._waiting[number], self._on_transit[number]
            self._unsent.pop(number, None)
        if reply is None:
            raise _unreachable_error(self.broker.broker_id, self._end_reason)
        if reply.error_code:
            raise protocol_error_from_reply(reply.error_code, reply.error_message)
        return reply.payload

    async def _run(self, path: str, hello: Hello, tls: ssl.SSLContext | None) -> None:
        """Connect, send the hello, and pass each reply to its call until the stream ends."""
        try:
            async with (
                open_call(
                    self.broker.internal_host,
                    self.broker.internal_port,
                    path,
                    tls=tls,
                    connect_seconds_max=CONNECT_SECONDS_MAX,
                    window_bytes=FLOW_CONTROL_WINDOW_BYTES,
                    message_bytes_max=MESSAGE_BYTES_MAX,
                ) as stream,
                asyncio.TaskGroup() as tasks,
            ):
                await stream.write(Call(hello=hello).SerializeToString())
                await stream.read()  # the receiver accepts, or ends the stream with its reason
                stream.on_transit = self._report_transfer_progress
                tasks.create_task(self._send(stream))
                while True:
                    reply = Reply.FromString(bytes(await stream.read()))
                    future = self._waiting.get(reply.number)
                    if future is not None and not future.done():
                        future.set_result(reply)
        except* (StreamClosed, ProtobufDecodeError) as errors:
            self._end_reason = str(errors.exceptions[0])

    async def _send(self, stream: Http2Stream) -> None:
        while True:
            await self._has_unsent.wait()
            while self._unsent:
                number = next(iter(self._unsent))
                call = Call(number=number, payload=self._unsent.pop(number))
                await stream.write(call.SerializeToString())
            self._has_unsent.clear()

    def _report_transfer_progress(self) -> None:
        """Report progress to every call, because each may be waiting behind the message
        in transit.
        """
        for on_transit in filter(None, self._on_transit.values()):
            on_transit()

    def _on_end(self, _task: object) -> None:
        """Fail the waiting calls. A result of None means that the link has ended."""
        for future in self._waiting.values():
            if not future.done():
                future.set_result(None)


def protocol_error_from_reply(code: int, message: str) -> ProtocolError:
    """Return the error that another broker reported, which may run a newer release."""
    try:
        return ProtocolError(ErrorCode(code), message or None)
    except ValueError:
        return ProtocolError(ErrorCode.UNKNOWN_SERVER_ERROR, f"error {code}: {message}")


def _unreachable_error(broker_id: int, reason: str) -> ProtocolError:
    return ProtocolError(
        ErrorCode.NETWORK_EXCEPTION, f"broker {broker_id} does not respond: {reason}"
    )
