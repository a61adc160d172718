"""No order of requests and no bytes let a client in that has not proven who it is."""

from __future__ import annotations

import asyncio
import logging
import struct
from collections.abc import Coroutine, Sequence
from types import SimpleNamespace
from typing import Any, cast

from hypothesis import example, given, settings
from hypothesis import strategies as st

from broker.api.handlers import sasl
from broker.api.handlers.api_versions import api_versions_handler
from broker.api.handlers.services import BrokerServices
from broker.api.handlers.spec import HandlerSpec
from broker.api.network.connection import Connection
from broker.api.network.dispatch import Dispatcher
from broker.api.network.listener import Server
from broker.api.network.pending import result_or_captured_exception
from broker.api.security.authorizer import AllowAll
from broker.api.security.guesses import PasswordGuessLimiter
from broker.api.security.sasl.authentication import SaslListener
from broker.api.security.sasl.credentials import CredentialLookup
from broker.api.security.sasl.mechanisms import SaslMechanismFactory
from broker.api.security.sasl.settings import OAuthSettings, SaslSettings
from ottla.core.clock import ManualClock
from ottla.protocol.api import ApiKey, request_header_version
from ottla.protocol.message import Message
from ottla.protocol.messages.api_versions_request import ApiVersionsRequest
from ottla.protocol.messages.heartbeat_request import HeartbeatRequest
from ottla.protocol.messages.heartbeat_response import HeartbeatResponse
from ottla.protocol.messages.sasl_authenticate_request import SaslAuthenticateRequest
from ottla.protocol.messages.sasl_handshake_request import SaslHandshakeRequest
from storage.process.measures import ErrorCounts
from tests.support.broker.transport import FakeTransport
from tests.support.examples import examples
from tests.support.security.identity_provider import message, unsecured
from tests.support.security.sasl import metadata

REAUTH_MS = 5_000
RIGHT = message(unsecured())
WRONG = message("a.b.c")
USERS = metadata({"alice": "secret"})


def frame(key: ApiKey, version: int, request: Message) -> bytes:
    header = struct.pack(">hhih", key, version, 7, -1)
    return sized(header + bytes(request_header_version(key, version) - 1) + request.encode(version))


def sized(content: bytes) -> bytes:
    return struct.pack(">i", len(content)) + content


SCRAM = [b"n,,n=alice,r=abc", b"c=biws,r=abc,p=abcd"]
tokens = st.sampled_from([RIGHT, RIGHT, WRONG, *SCRAM]) | st.binary(max_size=40)
LOG_IN = [
    frame(ApiKey.SASL_HANDSHAKE, 1, SaslHandshakeRequest("OAUTHBEARER")),
    frame(ApiKey.SASL_AUTHENTICATE, 2, SaslAuthenticateRequest(RIGHT)),
]
HEARTBEAT = frame(ApiKey.HEARTBEAT, 4, HeartbeatRequest())
usual = st.sampled_from([*LOG_IN, HEARTBEAT, HEARTBEAT, b"".join([*LOG_IN, HEARTBEAT])])
pauses = st.sampled_from([1_000, REAUTH_MS - 1_000, REAUTH_MS])
unusual = st.one_of(
    st.just(frame(ApiKey.API_VERSIONS, 0, ApiVersionsRequest())),
    st.builds(
        lambda name, version: frame(ApiKey.SASL_HANDSHAKE, version, SaslHandshakeRequest(name)),
        st.sampled_from(["OAUTHBEARER", "OAUTHBEARER", "SCRAM-SHA-256", "GSSAPI"]),
        st.integers(0, 1),
    ),
    st.builds(
        lambda token, version: frame(
            ApiKey.SASL_AUTHENTICATE, version, SaslAuthenticateRequest(token)
        ),
        tokens,
        st.integers(0, 2),
    ),
    tokens.map(sized),
    st.binary(min_size=1, max_size=20),
)
steps = st.one_of(usual, usual, pauses, unusual)
"""Bytes that a client sends, or milliseconds that pass."""


class Host(Server):
    """The host of a connection without a port."""

    def start_task(self, response: Coroutine[Any, Any, Any]) -> asyncio.Future[Any]:
        return asyncio.ensure_future(result_or_captured_exception(response))


class Failures(logging.Handler):
    """Collects the errors that Ottla logs."""

    def __init__(self) -> None:
        super().__init__(logging.ERROR)
        self.lines: list[str] = []

    def emit(self, record: logging.LogRecord) -> None:
        self.lines.append(record.getMessage())


async def served(sent: Sequence[bytes | int]) -> list[tuple[str, int]]:
    """Run a connection; the principal and the time of each heartbeat that was served."""
    found: list[tuple[str, int]] = []
    clock = ManualClock()

    def heartbeat(services: Any, context: Any, request: HeartbeatRequest) -> HeartbeatResponse:
        found.append((context.session.principal, clock.now_ms()))
        return HeartbeatResponse()

    wanted = SaslSettings(
        mechanisms=("OAUTHBEARER", "SCRAM-SHA-256"),
        reauth_ms_max=REAUTH_MS,
        failure_delay_ms=0,
        oauth=OAuthSettings(allow_unsecured=True),
    )
    offered = SaslMechanismFactory(CredentialLookup(USERS)).offered(wanted)
    handlers = [*sasl.HANDLERS, HandlerSpec(ApiKey.HEARTBEAT, 0, 4, heartbeat, access=())]
    services = SimpleNamespace(
        errors=ErrorCounts(),
        authorizer=AllowAll(),
        confirmation=None,
        clock=clock,
        telemetry=None,
        metadata=USERS,
        guesses=PasswordGuessLimiter(),
    )
    dispatcher = Dispatcher(
        [*handlers, api_versions_handler(handlers)], cast(BrokerServices, services)
    )
    connection = Connection(
        Host([], dispatcher, clock=clock),
        "SAFE",
        "c-1",
        sasl=SaslListener("SAFE", "SASL_SSL", wanted, offered),
    )
    transport = FakeTransport()
    connection.connection_made(transport)
    for one in sent:
        if isinstance(one, int):
            clock.advance(one)
        elif transport.is_reading_ and not transport.is_closing():
            buffer = connection.get_buffer(-1)
            buffer[: len(one)] = one
            connection.buffer_updated(len(one))
        for _ in range(8):
            await asyncio.sleep(0)
    connection.connection_lost(None)
    assert dispatcher.unexpected_errors == 0
    return found


@settings(max_examples=examples(300, long=10_000), deadline=None)
@given(st.sampled_from([[], LOG_IN]), st.lists(steps, max_size=10))
@example(LOG_IN, [1_000, LOG_IN[0], REAUTH_MS - 1_000, HEARTBEAT])
def test_only_a_client_that_proved_its_user_lately_is_served(
    begun: list[bytes | int], others: list[bytes | int]
) -> None:
    sent = begun + others
    failures = Failures()
    logging.getLogger("broker").addHandler(failures)
    try:
        found = asyncio.run(served(sent))
    finally:
        logging.getLogger("broker").removeHandler(failures)
    assert failures.lines == []
    now_ms = 0
    proven_ms = []
    for one in sent:
        if isinstance(one, int):
            now_ms += one
        elif RIGHT in one:
            proven_ms.append(now_ms)
    for principal, served_ms in found:
        assert principal == "User:alice"
        assert any(0 <= served_ms - one < REAUTH_MS for one in proven_ms)


def test_a_client_that_follows_the_rules_is_served() -> None:
    found = asyncio.run(served([*LOG_IN, HEARTBEAT, REAUTH_MS, *LOG_IN, HEARTBEAT, HEARTBEAT]))
    assert found == [("User:alice", 0), ("User:alice", REAUTH_MS), ("User:alice", REAUTH_MS)]
    assert asyncio.run(served([*LOG_IN, REAUTH_MS, HEARTBEAT])) == []
