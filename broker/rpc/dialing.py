"""Calls another node's internal listener over a separate connection, on the event loop.

Each call is one gRPC stream on Ottla's own HTTP/2 connection (connection.py). Use it for streams
that carry much data. Calls with a quick response use the gRPC library's channels (channels.py).
"""

from __future__ import annotations

import asyncio
import socket
import ssl
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager

from broker.ports.addresses import Address
from broker.ports.connecting import PendingConnection
from broker.rpc.connection import Http2Connection
from broker.rpc.status import request_headers
from broker.rpc.stream import Http2Stream, StreamClosed


@asynccontextmanager
async def open_call(
    host: str,
    port: int,
    path: str,
    *,
    tls: ssl.SSLContext | None,
    connect_seconds_max: float,
    window_bytes: int,
    message_bytes_max: int,
) -> AsyncIterator[Http2Stream]:
    """Connect and begin a call, which ends with the block. Raises StreamClosed if that fails."""
    target = str(Address(host, port))
    try:
        async with asyncio.timeout(connect_seconds_max):
            connection = await _connect(
                lambda: Http2Connection(
                    window_bytes=window_bytes, message_bytes_max=message_bytes_max
                ),
                host,
                port,
                tls,
                connect_seconds_max,
            )
    except TimeoutError:
        raise StreamClosed(f"no connection to {target} in time") from None
    except OSError as error:  # includes ssl.SSLError
        raise StreamClosed(f"cannot connect to {target}: {error.strerror or error}") from None
    try:
        stream = connection.open(request_headers(path, target, tls=tls is not None))
        try:
            yield stream
        finally:
            stream.cancel()
    finally:
        connection.close()


async def _connect(
    make: Callable[[], Http2Connection],
    host: str,
    port: int,
    tls: ssl.SSLContext | None,
    seconds_max: float,
) -> Http2Connection:
    """Try the addresses of `host` one after the other, each for an equal share of the time.

    The first address may belong to a host that is gone. If all fail, raise the OSError or
    TimeoutError of the last address.
    """
    loop = asyncio.get_running_loop()
    resolved = await loop.getaddrinfo(host, port, type=socket.SOCK_STREAM)
    addresses = list(dict.fromkeys(str(socket_address[0]) for *_, socket_address in resolved))
    tls_name = host if tls else None
    error: OSError = OSError(f"{host} has no address")
    for address in addresses:
        try:
            async with asyncio.timeout(seconds_max / len(addresses)):
                with PendingConnection(make) as pending:
                    await loop.create_connection(
                        lambda: pending, address, port, ssl=tls, server_hostname=tls_name
                    )
            return pending.protocol
        except OSError as failed:  # includes TimeoutError
            error = failed
    raise error
