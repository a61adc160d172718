"""A SASL listener over loopback sockets: what a client may send, and how a connection ends."""

from __future__ import annotations

import asyncio
import logging
import struct
import time
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from types import SimpleNamespace
from typing import Any, cast

import pytest

from broker.api.handlers import sasl
from broker.api.handlers.api_versions import api_versions_handler
from broker.api.handlers.services import BrokerServices
from broker.api.handlers.spec import HandlerSpec
from broker.api.network.dispatch import Dispatcher
from broker.api.network.limits import NetworkLimits
from broker.api.network.listener import Listener, Server
from broker.api.security.authorizer import AllowAll
from broker.api.security.guesses import PasswordGuessLimiter
from broker.api.security.sasl.authentication import SaslListener
from broker.api.security.sasl.credentials import CredentialLookup
from broker.api.security.sasl.mechanisms import SaslMechanismFactory
from broker.api.security.sasl.settings import SaslSettings
from broker.control.metadata_cache import MetadataCache
from ottla.core.clock import Clock, ManualClock, SystemClock
from ottla.core.errors import ErrorCode
from ottla.core.security.scram import ScramMechanism
from ottla.protocol.api import ApiKey
from ottla.protocol.messages.api_versions_request import ApiVersionsRequest
from ottla.protocol.messages.heartbeat_request import HeartbeatRequest
from ottla.protocol.messages.heartbeat_response import HeartbeatResponse
from ottla.protocol.messages.sasl_authenticate_request import SaslAuthenticateRequest
from ottla.protocol.messages.sasl_handshake_request import SaslHandshakeRequest
from storage.process.measures import ErrorCounts
from tests.support.in_loop import in_loop
from tests.support.security.sasl import metadata, scram_client
from tests.support.security.sasl_client import PASSWORD, Client


def heartbeat(services: Any, context: Any, request: HeartbeatRequest) -> HeartbeatResponse:
    """Its response has the length of the client's principal."""
    return HeartbeatResponse(throttle_time_ms=len(context.session.principal))


@asynccontextmanager
async def serving(
    cache: MetadataCache | None = None,
    limits: NetworkLimits | None = None,
    clock: Clock | None = None,
    **settings: Any,
) -> AsyncIterator[Server]:
    cache = metadata({"alice": "secret"}) if cache is None else cache
    offered = SaslSettings(
        **{
            "mechanisms": ("PLAIN", "SCRAM-SHA-256"),
            "reauth_ms_max": 0,
            "failure_delay_ms": 0,
            "receive_bytes_max": 524_288,
            **settings,
        }
    )
    services = SimpleNamespace(
        errors=ErrorCounts(),
        authorizer=AllowAll(),
        confirmation=None,
        clock=clock or SystemClock(),
        telemetry=None,
        metadata=cache,
        guesses=PasswordGuessLimiter(),
    )
    handlers = [*sasl.HANDLERS, HandlerSpec(ApiKey.HEARTBEAT, 0, 4, heartbeat, access=())]
    listener = SaslListener(
        "SAFE",
        "SASL_PLAINTEXT",
        offered,
        SaslMechanismFactory(CredentialLookup(cache)).offered(offered),
    )
    server = Server(
        [Listener("SAFE", "127.0.0.1", 0, sasl=listener)],
        Dispatcher([*handlers, api_versions_handler(handlers)], cast(BrokerServices, services)),
        limits or NetworkLimits(authentication_ms_max=600_000),  # longer than `is_closed` waits
        clock=clock,
    )
    await server.start()
    async with asyncio.TaskGroup() as tasks:
        tasks.create_task(server.run())
        await asyncio.sleep(0)
        try:
            yield server
        finally:
            await server.close()
    assert (server.guests.bytes, server.account.requests) == (0, 0)


@in_loop
async def test_a_client_with_a_password_is_served_under_its_name() -> None:
    async with serving() as server:
        client = await Client.connect(server)
        offered = await client.ask(ApiVersionsRequest("test", "1"), 3)
        assert {17, 36} <= {one.api_key for one in offered.api_keys}
        response = await client.log_in()
        assert (response.error_code, response.session_lifetime_ms) == (ErrorCode.NONE, 0)
        answer = await client.ask(HeartbeatRequest(), 4)
        assert answer.throttle_time_ms == len("User:alice")
        assert list(server.authentications()) == [("SAFE", "PLAIN", True, 1)]


@in_loop
async def test_scram_takes_two_steps() -> None:
    async with serving() as server:
        client = await Client.connect(server)
        scram = scram_client(ScramMechanism.SCRAM_SHA_256, "alice", "secret")
        challenge = await client.log_in(scram.get_client_first().encode(), "SCRAM-SHA-256")
        scram.set_server_first(challenge.auth_bytes.decode())
        final = await client.ask(SaslAuthenticateRequest(scram.get_client_final().encode()), 2)
        scram.set_server_final(final.auth_bytes.decode())
        assert (await client.ask(HeartbeatRequest(), 4)).throttle_time_ms == len("User:alice")


@in_loop
async def test_a_wrong_password_gets_its_response_after_a_delay_and_then_the_end(
    caplog: pytest.LogCaptureFixture,
) -> None:
    async with serving(failure_delay_ms=200) as server:
        client = await Client.connect(server)
        begun_s = time.monotonic()
        response = await client.log_in(b"\0alice\0hunter2")
        assert time.monotonic() - begun_s >= 0.2
        assert response.error_code == ErrorCode.SASL_AUTHENTICATION_FAILED
        assert response.error_message == "Authentication failed: Invalid username or password"
        assert await client.is_closed()
        assert list(server.authentications()) == [("SAFE", "PLAIN", False, 1)]
    (line,) = [one.getMessage() for one in caplog.records if one.levelno >= logging.WARNING]
    assert "wrong password of 'alice'" in line
    assert "hunter2" not in caplog.text


@in_loop
async def test_guesses_delay_the_verdict_and_the_owner_still_gets_in() -> None:
    async def log_in(token: bytes) -> int:
        return (await (await Client.connect(server)).log_in(token)).error_code

    async with serving(failure_delay_ms=20) as server:
        assert all(await asyncio.gather(*(log_in(b"\0alice\0guess") for _ in range(8))))
        begun_s = time.monotonic()
        assert await log_in(PASSWORD) == ErrorCode.NONE
        assert time.monotonic() - begun_s >= 0.15


@in_loop
async def test_an_unknown_mechanism_is_answered_with_those_that_exist() -> None:
    async with serving() as server:
        client = await Client.connect(server)
        response = await client.ask(SaslHandshakeRequest("GSSAPI"), 1)
        assert response.error_code == ErrorCode.UNSUPPORTED_SASL_MECHANISM
        assert response.mechanisms == ["PLAIN", "SCRAM-SHA-256"]
        assert await client.is_closed()


@in_loop
async def test_sasl_requests_in_the_wrong_order_are_illegal() -> None:
    async with serving() as server:
        client = await Client.connect(server)
        response = await client.ask(SaslAuthenticateRequest(PASSWORD), 1)
        assert response.error_code == ErrorCode.ILLEGAL_SASL_STATE
        assert await client.is_closed()
        client = await Client.connect(server)
        await client.ask(SaslHandshakeRequest("PLAIN"), 1)
        response = await client.ask(SaslHandshakeRequest("PLAIN"), 1)
        assert response.error_code == ErrorCode.ILLEGAL_SASL_STATE
        assert await client.is_closed()


@in_loop
async def test_a_client_without_sasl_is_not_served_and_the_log_says_what_to_set(
    caplog: pytest.LogCaptureFixture,
) -> None:
    async with serving() as server:
        client = await Client.connect(server)
        await client.ask(ApiVersionsRequest("test", "1"), 3)
        client.send(HeartbeatRequest(), 4)
        assert await client.is_closed()
    assert "set its security.protocol to SASL_PLAINTEXT" in caplog.text


@in_loop
async def test_requests_that_follow_a_password_wait_until_it_is_checked() -> None:
    async with serving() as server:
        client = await Client.connect(server)
        await client.ask(SaslHandshakeRequest("PLAIN"), 1)
        client.send(SaslAuthenticateRequest(PASSWORD), 2)
        client.send(HeartbeatRequest(), 4)
        assert (await client.answer(ApiKey.SASL_AUTHENTICATE, 2)).error_code == 0
        response = await client.answer(ApiKey.HEARTBEAT, 4)
        assert response.throttle_time_ms == len("User:alice")


@in_loop
async def test_a_large_request_is_only_for_clients_that_have_authenticated() -> None:
    large = HeartbeatRequest(member_id="m" * 30_000, group_instance_id="i" * 30_000)
    async with serving(receive_bytes_max=20_000) as server:
        client = await Client.connect(server)
        client.send(SaslAuthenticateRequest(b"x" * 20_000), 2)
        assert await client.is_closed()
        client = await Client.connect(server)
        await client.log_in()
        assert (await client.ask(large, 4)).throttle_time_ms


@in_loop
async def test_a_client_that_does_not_authenticate_in_time_is_closed() -> None:
    async with serving(limits=NetworkLimits(authentication_ms_max=50)) as server:
        client = await Client.connect(server)
        with suppress(asyncio.IncompleteReadError, ConnectionError):  # the limit may end first
            await client.ask(ApiVersionsRequest("test", "1"), 3)
        assert await client.is_closed()


@in_loop
async def test_a_node_without_metadata_closes_instead_of_blaming_the_password() -> None:
    async with serving(MetadataCache()) as server:
        client = await Client.connect(server)
        await client.ask(SaslHandshakeRequest("PLAIN"), 1)
        client.send(SaslAuthenticateRequest(PASSWORD), 2)
        assert await client.is_closed()
        assert list(server.authentications()) == []


@in_loop
async def test_a_session_is_renewed_by_the_same_user_or_ends() -> None:
    clock = ManualClock()
    async with serving(
        metadata({"alice": "secret", "bob": "secret"}), clock=clock, reauth_ms_max=1_100
    ) as server:
        client, other = await Client.connect(server), await Client.connect(server)
        for one in (client, other):
            assert (await one.log_in()).session_lifetime_ms == 1_100
        early = await client.ask(SaslHandshakeRequest("PLAIN"), 1)
        assert early.error_code == ErrorCode.ILLEGAL_SASL_STATE
        assert (await client.ask(HeartbeatRequest(), 4)).throttle_time_ms
        clock.advance(1_200)
        assert (await client.log_in()).error_code == ErrorCode.NONE
        assert (await client.ask(HeartbeatRequest(), 4)).throttle_time_ms
        other.send(HeartbeatRequest(), 4)
        assert await other.is_closed()
        clock.advance(1_100)
        refused = await client.log_in(b"\0bob\0secret")
        assert refused.error_code == ErrorCode.SASL_AUTHENTICATION_FAILED
        assert "Cannot change principals" in refused.error_message
        assert await client.is_closed()


@in_loop
async def test_old_clients_send_tokens_without_a_header() -> None:
    async with serving() as server:
        client = await Client.connect(server)
        assert (await client.ask(SaslHandshakeRequest("PLAIN"), 0)).error_code == ErrorCode.NONE
        client.writer.write(struct.pack(">i", len(PASSWORD)) + PASSWORD)
        assert await client.reader.readexactly(4) == bytes(4)
        assert (await client.ask(HeartbeatRequest(), 4)).throttle_time_ms == len("User:alice")
        client = await Client.connect(server)
        await client.ask(SaslHandshakeRequest("PLAIN"), 0)
        client.writer.write(struct.pack(">i", 4) + b"\0a\0b")
        assert await client.is_closed()
