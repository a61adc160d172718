"""Which channel leads to a broker, and what becomes of the one before."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from types import SimpleNamespace
from typing import Any, cast

import grpc
import pytest

from broker.rpc import channels as module
from broker.rpc.channels import InternalChannels
from broker.rpc.server import GrpcServer
from ottla.tools.local.ports import free_ports
from tests.support.in_loop import in_loop


def registration(port: int, broker_epoch: int = 1, *, fenced: bool = False) -> SimpleNamespace:
    return SimpleNamespace(
        internal_host="127.0.0.1", internal_port=port, broker_epoch=broker_epoch, fenced=fenced
    )


@asynccontextmanager
async def channels_to(broker: SimpleNamespace) -> AsyncIterator[tuple[InternalChannels, Any]]:
    """With what is known of broker 2, which a test may change."""
    state = SimpleNamespace(brokers={2: broker})
    channels = InternalChannels(cast(Any, SimpleNamespace(state=state)), lambda: None)
    try:
        yield channels, state.brokers
    finally:
        await channels.close()


@in_loop
async def test_a_channel_is_kept_while_the_registration_is_the_same() -> None:
    async with channels_to(registration(1)) as (channels, brokers):
        first = await channels.maybe_channel_to(2)
        brokers[2] = registration(1)  # as a snapshot brings it again
        assert await channels.maybe_channel_to(2) is first
        assert await channels.maybe_channel_to(3) is None
        brokers[2] = registration(1, fenced=True)
        assert await channels.maybe_channel_to(2) is None


@in_loop
async def test_a_broker_that_returned_has_a_new_channel_and_calls_on_the_old_one_end_well() -> None:
    asked, reply = asyncio.Event(), asyncio.Event()

    async def slow(request: bytes, _: object) -> bytes:
        asked.set()
        await reply.wait()
        return request

    server = GrpcServer(message_bytes_max=1_000)
    handlers: Any = {"Slow": grpc.unary_unary_rpc_method_handler(slow)}
    server.registry.add_generic_rpc_handlers(
        (grpc.method_handlers_generic_handler("Test", handlers),)
    )
    await server.start("127.0.0.1", 0)
    async with channels_to(registration(server.port)) as (channels, brokers):
        first = await channels.maybe_channel_to(2)
        assert first is not None
        call = asyncio.ensure_future(first.unary_unary("/Test/Slow")(b"x", timeout=60))
        await asked.wait()
        brokers[2] = registration(server.port, broker_epoch=2)
        assert await channels.maybe_channel_to(2) is not first
        reply.set()
        assert await call == b"x"
    await server.stop(0)


@in_loop
async def test_a_channel_that_cannot_connect_is_replaced(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(module, "CHANNEL_AGE_SECONDS_MIN", 3_600)
    (port,) = free_ports(1)
    async with channels_to(registration(port)) as (channels, _):
        first = await channels.maybe_channel_to(2)
        assert first is not None
        with pytest.raises(grpc.RpcError):
            await first.unary_unary("/Test/Nothing")(b"x", timeout=60)
        assert await channels.maybe_channel_to(2) is first, "not again and again"
        monkeypatch.setattr(module, "CHANNEL_AGE_SECONDS_MIN", 0)
        assert await channels.maybe_channel_to(2) is not first


@in_loop
async def test_new_credentials_need_a_new_channel() -> None:
    credentials = [grpc.ssl_channel_credentials(), grpc.ssl_channel_credentials()]
    state = SimpleNamespace(brokers={2: registration(1)})
    channels = InternalChannels(cast(Any, SimpleNamespace(state=state)), lambda: credentials[0])
    first = await channels.maybe_channel_to(2)
    assert await channels.maybe_channel_to(2) is first
    del credentials[0]
    assert await channels.maybe_channel_to(2) is not first
    await channels.close()
