"""The gRPC transport of a replication stream.

A *stream* is the connection on which a leader pushes batches to a follower. Each stream is one
bidirectional gRPC call. Its messages are raw bytes, because a serializer would copy every batch.
"""

from __future__ import annotations

import ssl
from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import AbstractAsyncContextManager, asynccontextmanager
from typing import NoReturn, Protocol, TypeAlias

from broker.replication.settings import ReplicationSettings
from broker.rpc.dialing import open_call
from broker.rpc.messages import Message
from storage.vfs import Buffer

SERVICE = "ottla.replication.v1.Replication"
METHOD = "Stream"
PATH = f"/{SERVICE}/{METHOD}"
PROTOCOL_VERSION = 2
MESSAGE_MARGIN_BYTES = 4 * 1024 * 1024
"""The size limit of a stream message is the largest allowed batch plus this margin."""


class ReplicaStream(Protocol):
    """Either end of a message stream between two brokers."""

    on_transit: Callable[[], object] | None = None
    """Called while the bytes of an incomplete message arrive, to show that the peer is alive."""

    async def read(self) -> Message:
        """Return the next message, or raise StreamClosed."""
        ...

    async def read_with_callback(self, receive: Callable[[Message], object]) -> NoReturn:
        """Pass each message to `receive`, until `receive` or `read` raises."""
        while True:
            receive(await self.read())

    async def write(self, *parts: Buffer) -> None:
        """Send `parts` as one message, waiting for flow control. Can raise StreamClosed."""
        ...

    def try_write(self, parts: Sequence[Buffer]) -> bool:
        """Try to send one message without waiting. Return False if nothing was sent, in which case
        the caller must use `write`."""
        return False


StreamConnector: TypeAlias = Callable[[str, int], AbstractAsyncContextManager[ReplicaStream]]
"""Opens a stream to (host, port) as a context manager, or raises StreamClosed."""


def make_stream_connector(
    tls: Callable[[], ssl.SSLContext | None], settings: ReplicationSettings
) -> StreamConnector:
    """Return a function that opens each stream on a connection of its own.

    `tls()` supplies each connection's TLS context, or None for plaintext.
    """

    @asynccontextmanager
    async def dial(host: str, port: int) -> AsyncIterator[ReplicaStream]:
        async with open_call(
            host,
            port,
            PATH,
            tls=tls(),
            connect_seconds_max=settings.handshake_ms_max / 1000,
            # Large enough that only replication's own flow control limits the bytes in flight.
            window_bytes=2 * settings.credit_bytes,
            message_bytes_max=settings.batch_bytes_max + MESSAGE_MARGIN_BYTES,
        ) as stream:
            yield stream

    return dial
