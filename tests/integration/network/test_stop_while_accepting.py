"""A node may stop at the moment in which another one connects."""

from __future__ import annotations

import asyncio
import socket

import uvloop

from broker.rpc.server import GrpcServer
from tests.support.waiting import async_wait_until


def is_closed(client: socket.socket) -> bool:
    try:
        return not client.recv(65536)
    except BlockingIOError:
        return False
    except ConnectionResetError:
        return True


def test_a_server_stops_cleanly_at_any_moment_of_a_new_connection() -> None:
    async def test(turns: int) -> None:
        server = GrpcServer(message_bytes_max=1_000_000)
        await server.start("127.0.0.1", 0)
        with socket.create_connection(("127.0.0.1", server.port)) as client:
            for _ in range(turns):
                await asyncio.sleep(0)
            await server.stop(0)
            await async_wait_until(lambda: not server._connections, "all connections to close")
            client.setblocking(False)
            await async_wait_until(lambda: is_closed(client), "the client to be disconnected")

    for turns in range(12):
        uvloop.run(test(turns))
