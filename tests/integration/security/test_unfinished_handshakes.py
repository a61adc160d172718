"""Callers that connect to the ports between nodes and never prove who they are."""

from __future__ import annotations

import asyncio
import contextlib
import errno
import socket
import ssl
from collections.abc import Iterator
from typing import Any

import grpc
import pytest
import uvloop

from broker.ports.listening import BacklogAcceptor
from broker.rpc import accepting, server
from broker.rpc.dialing import open_call
from broker.rpc.server import GrpcServer
from broker.rpc.settings import NodeTlsSettings
from broker.rpc.stream import StreamClosed
from broker.rpc.tls import client_tls_context, server_tls_context
from controller import channels
from controller.quorum import listening
from controller.quorum.listening import RaftListener
from controller.quorum.messages import TransportEvents, VoterIdentity
from controller.quorum.tls import PemContents, QuorumTls
from tests.support.security.certificates import Authority, Signed
from tests.support.waiting import SECONDS_MAX, wait_until

STRANGER = "127.0.0.2"
"""Another address than that of the nodes. All of 127.0.0.0/8 is this machine."""


@pytest.fixture(scope="module")
def signed(tmp_path_factory: pytest.TempPathFactory) -> Signed:
    authority = Authority(tmp_path_factory.mktemp("tls"))
    return authority.sign("node-1", "DNS:node-1", "IP:127.0.0.1")


@contextlib.contextmanager
def strangers(port: int, count: int) -> Iterator[list[socket.socket]]:
    """Connections that stay silent."""
    with contextlib.ExitStack() as undo:
        yield [
            undo.enter_context(
                socket.create_connection(("127.0.0.1", port), SECONDS_MAX, (STRANGER, 0))
            )
            for _ in range(count)
        ]


def is_closed(stranger: socket.socket, seconds_max: float) -> bool:
    """Whether the other end closes the connection within this time."""
    stranger.settimeout(seconds_max)
    try:
        return stranger.recv(1) == b""
    except ConnectionResetError:
        return True
    except TimeoutError:
        return False


class Listening:
    """An internal listener with TLS, and a node that calls it."""

    def __init__(self, signed: Signed) -> None:
        files = (signed.certificate, signed.key, signed.authority)
        self._settings = NodeTlsSettings(*map(str, files))
        self.server = GrpcServer(message_bytes_max=1_000)

    async def __aenter__(self) -> Listening:
        await self.server.start("127.0.0.1", 0, server_tls_context(self._settings))
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.server.stop(0)

    async def answers(self, tls: ssl.SSLContext | None = None) -> bool:
        """Whether a call reaches the server, which has no methods."""
        with pytest.raises(StreamClosed) as closed:
            async with open_call(
                "127.0.0.1",
                self.server.port,
                "/test/Nothing",
                tls=tls or client_tls_context(self._settings),
                connect_seconds_max=SECONDS_MAX,
                window_bytes=1 << 16,
                message_bytes_max=1_000,
            ) as call:
                await call.read()
        return "there is no method" in str(closed.value)


@pytest.mark.parametrize("run", [uvloop.run, asyncio.run], ids=["uvloop", "asyncio"])
def test_silent_strangers_do_not_keep_a_node_out(
    run: Any, signed: Signed, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(accepting, "HANDSHAKES_MAX", 5)
    monkeypatch.setattr(accepting, "HANDSHAKE_SECONDS_MAX", 600)

    async def story() -> None:
        async with Listening(signed) as node:
            with strangers(node.server.port, 8) as silent:
                # The oldest gave way to the others.
                for stranger in silent[:3]:
                    assert await asyncio.to_thread(is_closed, stranger, SECONDS_MAX)
                with strangers(node.server.port, 1):
                    assert await node.answers()
                    assert await node.answers()
                assert not await asyncio.to_thread(is_closed, silent[-1], 0.1)

    run(story())


@pytest.mark.parametrize("run", [uvloop.run, asyncio.run], ids=["uvloop", "asyncio"])
def test_the_time_for_a_handshake_is_limited(
    run: Any, signed: Signed, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(accepting, "HANDSHAKE_SECONDS_MAX", 0.3)

    async def story() -> None:
        async with Listening(signed) as node:
            with strangers(node.server.port, 1) as silent:
                assert await asyncio.to_thread(is_closed, silent[0], SECONDS_MAX)

    run(story())


def test_failed_handshakes_leave_nothing_behind(
    signed: Signed, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setattr(server, "CONNECTIONS_MAX", 2)
    bare = ssl.create_default_context(cafile=signed.authority)
    bare.set_alpn_protocols(["h2"])

    async def story() -> None:
        async with Listening(signed) as node:
            for _ in range(4):
                assert not await node.answers(bare)
            assert await node.answers()

    uvloop.run(story())
    (line,) = caplog.messages
    assert line.endswith("is refused: it shows no certificate")


def test_a_caller_that_has_gone_again_delays_nobody(signed: Signed, monkeypatch) -> None:
    """The system can report the end of a connection when it is accepted."""

    async def story() -> None:
        accept = BacklogAcceptor.accept
        errors = [ConnectionAbortedError(errno.ECONNABORTED, "gone")] * 3

        async def accept_later(backlog: BacklogAcceptor) -> Any:
            if errors:
                raise errors.pop()
            return await accept(backlog)

        monkeypatch.setattr(BacklogAcceptor, "accept", accept_later)
        async with Listening(signed) as node:
            async with asyncio.timeout(SECONDS_MAX):
                assert await node.answers()
        assert not errors

    asyncio.run(story())


@contextlib.contextmanager
def raft_listener(
    signed: Signed, monkeypatch: pytest.MonkeyPatch, **limits: int
) -> Iterator[tuple[int, PemContents]]:
    """Its port, and the files of a node. `limits` replace options of the same names."""
    options = dict(channels.SERVER_OPTIONS)
    changed = {f"grpc.{name}": value for name, value in limits.items()}
    assert changed.keys() <= options.keys()
    monkeypatch.setattr(listening, "SERVER_OPTIONS", tuple((options | changed).items()))
    files = (signed.authority, signed.certificate, signed.key)
    pem = PemContents(*(file.read_bytes() for file in files))
    events: Any = TransportEvents
    listener = RaftListener(VoterIdentity("c", 1, bytes(16), 1), events, QuorumTls(lambda: pem))
    try:
        yield listener.start("127.0.0.1", 0), pem
    finally:
        listener.stop(SECONDS_MAX)


def test_the_raft_listener_limits_connections(
    signed: Signed, monkeypatch: pytest.MonkeyPatch
) -> None:
    limits = {"max_allowed_incoming_connections": 5, "server_handshake_timeout_ms": 600_000}
    with (
        raft_listener(signed, monkeypatch, **limits) as (port, _),
        strangers(port, 8) as silent,
    ):
        wait_until(lambda: sum(is_closed(stranger, 0.01) for stranger in silent) >= 3)
        assert sum(is_closed(stranger, 0.2) for stranger in silent) == 3


def test_the_raft_listener_limits_the_time_for_a_handshake(
    signed: Signed, monkeypatch: pytest.MonkeyPatch
) -> None:
    limits = {"max_allowed_incoming_connections": 5, "server_handshake_timeout_ms": 2_000}
    with raft_listener(signed, monkeypatch, **limits) as (port, pem):
        with strangers(port, 5) as silent:
            assert all(is_closed(stranger, SECONDS_MAX) for stranger in silent)
        name = (("grpc.ssl_target_name_override", "node-1"),)
        with grpc.secure_channel(f"127.0.0.1:{port}", pem.channel_credentials(), name) as channel:
            grpc.channel_ready_future(channel).result(SECONDS_MAX)
