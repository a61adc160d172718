from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, closing
from dataclasses import replace

import pytest

from broker.control.metadata_cache import MetadataCache
from broker.rpc.link_service import CONCURRENT_CALLS_PER_LINK_MAX, InterBrokerCallService
from broker.rpc.links import BrokerLinks
from broker.rpc.server import GrpcServer
from controller.metadata.state import BrokerRegistration
from ottla.core.errors import ErrorCode, ProtocolError
from tests.support.in_loop import in_loop, turns
from tests.support.waiting import SECONDS_MAX


async def serve(request: bytes) -> bytes:
    if request == b"wait":
        await asyncio.Event().wait()
    if request == b"refuse":
        raise ProtocolError(ErrorCode.NOT_COORDINATOR, "try another")
    if request == b"crash":
        raise RuntimeError("a bug")
    return request.upper()


@asynccontextmanager
async def linked(
    node_id: int = 2, cluster_id: str = "c", metadata: MetadataCache | None = None
) -> AsyncIterator[BrokerLinks]:
    """The links of broker 1. The arguments describe the node at the address of broker 2."""
    server = GrpcServer(message_bytes_max=2**24)
    InterBrokerCallService("Test", node_id, cluster_id, serve).add_to_server(server)
    await server.start("127.0.0.1", 0)
    metadata = metadata or MetadataCache()
    two = BrokerRegistration(2, 1, bytes(16), (), "127.0.0.1", server.port, None, False, False, ())
    metadata.apply([two], 1, 1)
    links = BrokerLinks("Test", 1, "c", metadata, lambda: None)
    try:
        async with asyncio.timeout(SECONDS_MAX):
            yield links
    finally:
        links.close()
        await server.stop(0)


@in_loop
async def test_each_call_gets_its_own_response_while_another_waits() -> None:
    async with linked() as links:
        waiting = asyncio.create_task(links.call(2, b"wait"))
        requests = [
            b"x" * 3_000_000,
            *(b"call %d" % n for n in range(3 * CONCURRENT_CALLS_PER_LINK_MAX)),
        ]
        responses = await asyncio.gather(*(links.call(2, one) for one in requests))
        assert responses == [one.upper() for one in requests]
        with pytest.raises(ProtocolError, match="NOT_COORDINATOR: try another"):
            await links.call(2, b"refuse")
        assert waiting.cancel()


@in_loop
async def test_a_call_that_is_cancelled_while_it_is_sent_leaves_the_link_usable() -> None:
    async with linked() as links:
        await links.call(2, b"")
        large = asyncio.create_task(links.call(2, bytes(8_000_000)))
        await turns(3)
        assert large.cancel()
        assert await links.call(2, b"a") == b"A"


@in_loop
async def test_a_broken_link_fails_its_calls_and_the_next_call_opens_another() -> None:
    async with linked() as links:
        for call in [asyncio.create_task(links.call(2, one)) for one in (b"wait", b"crash")]:
            with pytest.raises(ProtocolError, match="NETWORK_EXCEPTION"):
                await call
        assert await links.call(2, b"a") == b"A"


@in_loop
async def test_calls_fail_as_soon_as_their_broker_is_fenced() -> None:
    metadata = MetadataCache()
    async with linked(metadata=metadata) as links:
        waiting = asyncio.create_task(links.call(2, b"wait"))
        await links.call(2, b"a")
        metadata.apply([replace(metadata.state.brokers[2], fenced=True)], 2, 1)
        with pytest.raises(ProtocolError, match="NETWORK_EXCEPTION"):
            await waiting


@in_loop
async def test_a_new_link_of_a_broker_ends_its_former_one() -> None:
    metadata = MetadataCache()
    async with linked(metadata=metadata) as former:
        waiting = asyncio.create_task(former.call(2, b"wait"))
        await former.call(2, b"a")
        with closing(BrokerLinks("Test", 1, "c", metadata, lambda: None)) as latest:
            assert await latest.call(2, b"b") == b"B"
            with pytest.raises(ProtocolError, match="NETWORK_EXCEPTION"):
                await waiting


@pytest.mark.parametrize("receiver", [(3, "c"), (2, "other")])
@in_loop
async def test_another_node_at_the_address_refuses(receiver: tuple[int, str]) -> None:
    async with linked(*receiver) as links:
        with pytest.raises(ProtocolError, match="for another broker or cluster"):
            await links.call(2, b"a")
