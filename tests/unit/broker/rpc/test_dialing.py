"""Which address of a name a connection is made to."""

from __future__ import annotations

import asyncio
import socket
from typing import Any

import pytest

from broker.rpc.dialing import open_call
from broker.rpc.server import GrpcServer
from broker.rpc.stream import StreamClosed
from tests.support.in_loop import in_loop


def name_with(addresses: list[str], monkeypatch: pytest.MonkeyPatch) -> list[str]:
    """`broker` has these addresses, and nothing responds at the one called silent. Those tried."""
    loop = asyncio.get_running_loop()
    connect, tried = loop.create_connection, []

    async def resolve(host: str, port: int, **_: Any) -> list[Any]:
        assert host == "broker"
        return [(socket.AF_INET, socket.SOCK_STREAM, 6, "", (one, port)) for one in addresses]

    async def dial(make: Any, host: str, port: int, **options: Any) -> Any:
        tried.append(host)
        if host == "silent":
            await asyncio.Event().wait()
        return await connect(make, host, port, **options)

    monkeypatch.setattr(loop, "getaddrinfo", resolve)
    monkeypatch.setattr(loop, "create_connection", dial)
    return tried


def call(port: int, seconds_max: float) -> Any:
    return open_call(
        "broker",
        port,
        "/Test/Nothing",
        tls=None,
        connect_seconds_max=seconds_max,
        window_bytes=1_000,
        message_bytes_max=1_000,
    )


@in_loop
async def test_a_silent_address_leaves_time_for_the_next_one(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    server = GrpcServer(message_bytes_max=1_000)
    await server.start("127.0.0.1", 0)
    tried = name_with(["silent", "127.0.0.1"], monkeypatch)
    async with call(server.port, 2) as stream:
        with pytest.raises(StreamClosed, match="no method"):
            await stream.read()
    assert tried == ["silent", "127.0.0.1"]
    await server.stop(0)


@in_loop
async def test_all_silent_is_no_connection_in_time(monkeypatch: pytest.MonkeyPatch) -> None:
    tried = name_with(["silent", "silent"], monkeypatch)
    with pytest.raises(StreamClosed, match="no connection to broker:1 in time"):
        async with call(1, 0.05):
            pass
    assert tried == ["silent"], "the same address is tried once"
