"""A request that is served in slices behaves like one that is served at once."""

from __future__ import annotations

import asyncio
import struct
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from types import SimpleNamespace
from typing import Any, cast

import pytest

from broker.api.handlers.spec import HandlerSpec
from broker.api.network import dispatch
from broker.api.network.dispatch import Dispatcher
from broker.api.network.listener import Listener, Server
from broker.api.quotas.table import QuotaKind
from broker.api.security.access import Operation, RequiredAccess, ResourceType
from broker.api.security.authorizer import AllowAll
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.protocol.api import ApiKey
from ottla.protocol.messages.metadata_request import MetadataRequest, MetadataRequestTopic
from ottla.protocol.messages.metadata_response import MetadataResponse, MetadataResponseTopic
from storage.process.measures import ErrorCounts
from storage.process.slicing import paced
from tests.support.broker.authorizer import Refusing
from tests.support.in_loop import in_loop, turns
from tests.support.turns.measuring import Response, frame_of
from tests.support.waiting import SECONDS_MAX

KEY = ApiKey.METADATA
MANY = 1_000
UNKNOWN_ID = b"u" * 16


@pytest.fixture(autouse=True)
def every_step_pauses(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("storage.process.slicing.turns.TURN_MS", 0)


def naming(count: int) -> bytes:
    topics = [MetadataRequestTopic(name=f"t{number}") for number in range(count)]
    return frame_of(KEY, 13, MetadataRequest(topics))


def echo(request: MetadataRequest, code: int = 0) -> MetadataResponse:
    topics = [MetadataResponseTopic(code, one.name) for one in paced(request.topics or ())]
    return MetadataResponse(topics=topics, error_code=code)


class Client:
    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self.reader, self.writer = reader, writer

    async def response(self) -> MetadataResponse | None:
        """None if the broker has closed the connection."""
        try:
            head = await self.reader.readexactly(4)
        except asyncio.IncompleteReadError, ConnectionError:
            return None
        rest = await self.reader.readexactly(*struct.unpack(">i", head))
        return cast(MetadataResponse, Response(KEY, 13, head + rest).decode())

    async def topic_count(self) -> int | None:
        response = await self.response()
        return None if response is None else len(response.topics)


@asynccontextmanager
async def connected(handle: Any, quotas: Any = None, **parts: Any) -> AsyncIterator[Client]:
    spec = HandlerSpec(
        KEY,
        0,
        13,
        lambda services, context, request: handle(request),
        lambda request, version, code, message: echo(request, code),
        access=(RequiredAccess(Operation.DESCRIBE, ResourceType.TOPIC),),
        quota=QuotaKind.PRODUCE,
    )
    defaults = {"errors": ErrorCounts(), "authorizer": AllowAll(), "confirmation": None}
    services = SimpleNamespace(**defaults | parts)
    server = Server(
        [Listener("L", "127.0.0.1", 0)], Dispatcher([spec], cast(Any, services), quotas)
    )
    await server.start()
    running = asyncio.create_task(server.run())
    await asyncio.sleep(0)
    client = Client(*await asyncio.open_connection("127.0.0.1", server.ports["L"]))
    try:
        async with asyncio.timeout(SECONDS_MAX):
            yield client
    finally:
        client.writer.close()
        await server.close()
        await running


@in_loop
async def test_handlers_are_called_in_the_order_of_the_requests() -> None:
    calls = []

    def handle(request: MetadataRequest) -> MetadataResponse:
        response = echo(request)
        calls.append(len(response.topics))
        return response

    counts = [1, MANY, 2, MANY + 1, 3]
    async with connected(handle) as client:
        client.writer.write(b"".join(map(naming, counts)))
        assert [await client.topic_count() for _ in counts] == counts == calls


@in_loop
async def test_nothing_is_served_after_a_request_with_too_many_elements(
    monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setattr(dispatch, "ELEMENTS_MAX", MANY)
    calls = []
    topics = [MetadataRequestTopic(name="topic")] * MANY
    tagged = MetadataRequest(topics).encode(13)[:-1] + b"\x01\x7f\x00"
    async with connected(lambda request: calls.append(1) or echo(request)) as client:
        client.writer.write(naming(MANY) + frame_of(KEY, 13, tagged) + naming(1))
        assert [await client.topic_count() for _ in range(2)] == [MANY, None]
    assert len(calls) == 1
    assert "more than 1000 elements" in caplog.text


@pytest.mark.parametrize("kind", ["plain", "coroutine", "future"])
@in_loop
async def test_the_error_of_a_handler_becomes_its_response_and_counts_once(kind: str) -> None:
    error, errors = ProtocolError(ErrorCode.POLICY_VIOLATION), []

    async def later() -> None:
        raise error

    def handle(request: MetadataRequest) -> Any:
        if kind == "plain":
            raise error
        return later() if kind == "coroutine" else asyncio.ensure_future(later())

    counts = SimpleNamespace(note=lambda key, code, coordinator_key: errors.append(code))
    async with connected(handle, errors=counts) as client:
        client.writer.write(naming(MANY))
        response = await client.response()
    assert response is not None
    assert [topic.error_code for topic in response.topics] == [error.code] * MANY
    assert errors == [error.code]


@pytest.mark.parametrize("turn_ms", [0, 60_000], ids=["paused", "not paused"])
@in_loop
async def test_a_lost_connection_cancels_the_future_of_the_handler(
    turn_ms: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("storage.process.slicing.turns.TURN_MS", turn_ms)
    waiting, called = asyncio.get_running_loop().create_future(), asyncio.Event()
    async with connected(lambda request: called.set() or waiting) as client:
        client.writer.write(naming(MANY))
        await called.wait()
        client.writer.close()
        await asyncio.wait([waiting])
    assert waiting.cancelled()


@in_loop
async def test_a_client_above_its_quota_has_to_pause() -> None:
    quotas = SimpleNamespace(
        kinds={QuotaKind.PRODUCE}, charge=lambda *_: 30_000, limits=lambda *_: True
    )
    calls = []
    async with connected(lambda request: calls.append(1) or echo(request), quotas) as client:
        client.writer.write(naming(MANY) + naming(1))
        response = await client.response()
        await turns()
        assert response is not None
        assert (response.throttle_time_ms, len(calls)) == (30_000, 1)


@in_loop
async def test_a_topic_that_becomes_known_during_a_pause_is_not_served_unauthorized() -> None:
    state = SimpleNamespace(topics={})

    def handle(request: MetadataRequest) -> MetadataResponse:
        asyncio.get_running_loop().call_soon(state.topics.setdefault, UNKNOWN_ID)
        return echo(request)

    request = MetadataRequest([MetadataRequestTopic(UNKNOWN_ID, None)] * MANY)
    parts = {"authorizer": Refusing("secret"), "metadata": SimpleNamespace(state=state)}
    async with connected(handle, **parts) as client:
        client.writer.write(frame_of(KEY, 13, request))
        assert await client.response() is None
