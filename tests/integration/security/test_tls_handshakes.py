"""Clients that do not get through the TLS handshake of a listener, on real sockets."""

from __future__ import annotations

import asyncio
import logging
import socket
import ssl
import time
from collections.abc import AsyncIterator, Callable, Coroutine
from contextlib import asynccontextmanager
from types import SimpleNamespace
from typing import Any, cast

import pytest
import uvloop

from broker.api.handlers.services import BrokerServices
from broker.api.network.dispatch import Dispatcher
from broker.api.network.limits import NetworkLimits
from broker.api.network.listener import Listener, Server
from broker.api.network.tls import server_context
from broker.api.security.authorizer import AllowAll
from broker.api.security.principal_rules import PrincipalRules
from ottla.client.connections.cluster import Cluster
from ottla.client.errors import NoClusterError
from ottla.client.options import ClientOptions
from ottla.core.clock import Clock, ManualClock
from storage.process.measures import ErrorCounts
from tests.support.security.certificates import Authority, Signed
from tests.support.waiting import SECONDS_MAX, async_wait_until

Run = Callable[[Coroutine[Any, Any, None]], None]


@pytest.fixture(scope="module")
def files(tmp_path_factory: pytest.TempPathFactory) -> Signed:
    folder = tmp_path_factory.mktemp("certificates")
    return Authority(folder).sign("localhost", "DNS:localhost", "IP:127.0.0.1")


@pytest.fixture(params=[uvloop.run, asyncio.run], ids=["uvloop", "asyncio"])
def run(request: pytest.FixtureRequest) -> Run:
    return cast(Run, request.param)


@asynccontextmanager
async def listening(
    files: Signed,
    limits: NetworkLimits | None = None,
    rules: str = "DEFAULT",
    clock: Clock | None = None,
) -> AsyncIterator[Server]:
    """A listener that asks clients for certificates."""
    context = server_context(
        certificate=str(files.certificate),
        key=str(files.key),
        ca=str(files.authority),
        client_auth="required",
    )
    services = cast(
        BrokerServices,
        SimpleNamespace(errors=ErrorCounts(), authorizer=AllowAll(), confirmation=None),
    )
    listener = Listener("SECURE", "127.0.0.1", 0, lambda: context, PrincipalRules(rules))
    server = Server([listener], Dispatcher([], services), limits, clock)
    await server.start()
    async with asyncio.TaskGroup() as tasks:
        tasks.create_task(server.run())
        await asyncio.sleep(0)
        yield server
        await server.close()
    with pytest.raises(ConnectionRefusedError):
        await asyncio.open_connection("127.0.0.1", server.ports["SECURE"])


def known_client(files: Signed) -> ssl.SSLContext:
    context = ssl.create_default_context(cafile=str(files.authority))
    context.load_cert_chain(files.certificate, files.key)
    return context


async def ends(server: Server, context: ssl.SSLContext | None) -> str:
    """Connect, send a few bytes that are no request, and wait for the end; the client's address."""
    return await asyncio.to_thread(_ends, server.ports["SECURE"], context)


def _ends(port: int, context: ssl.SSLContext | None) -> str:
    # A blocking client: asyncio's drops the alert that says why it leaves.
    with socket.create_connection(("127.0.0.1", port), timeout=SECONDS_MAX) as client:
        host, own_port = client.getsockname()
        try:
            if context is not None:
                client = context.wrap_socket(client, server_hostname="localhost")
            client.sendall(b"\0\0\0\x08abcdefgh")
            assert client.recv(100) == b""
        except ConnectionError, ssl.SSLError:
            pass
        finally:
            client.close()
    return f"{host}:{own_port}"


def test_a_failed_handshake_is_one_line_with_address_and_cause(
    files: Signed, run: Run, caplog: pytest.LogCaptureFixture
) -> None:
    cases = {
        "the client does not speak TLS; set its security.protocol to SSL or SASL_SSL": None,
        "the client sent no certificate, and ssl.client.auth is required": (
            ssl.create_default_context(cafile=str(files.authority))
        ),
        "the client does not trust the certificate of this node": ssl.create_default_context(),
    }

    async def test() -> None:
        async with listening(files) as server:
            for cause, context in cases.items():
                caplog.clear()
                where = await ends(server, context)
                await async_wait_until(lambda: bool(caplog.messages))
                assert caplog.messages == [
                    f"client at {where} on listener SECURE: the TLS handshake failed: {cause}"
                ]
            caplog.clear()
            where = await ends(server, known_client(files))  # it gets as far as the protocol
            assert len(caplog.messages) == 1
            assert f"client at {where}) closed: a request of 8 bytes" in caplog.text

    with caplog.at_level(logging.INFO):
        run(test())


def test_a_client_whose_name_no_rule_matches_is_refused_with_one_line(
    files: Signed, run: Run, caplog: pytest.LogCaptureFixture
) -> None:
    async def test() -> None:
        async with listening(files, rules="RULE:^CN=alice$/alice/") as server:
            where = await ends(server, known_client(files))
            assert len(caplog.messages) == 1
            assert caplog.messages[0].endswith(
                f"client at {where}) closed: no rule of ssl.principal.mapping.rules matches "
                "'CN=localhost'"
            )

    with caplog.at_level(logging.INFO):
        run(test())


def test_a_connection_ends_when_the_certificate_of_its_client_expires(
    files: Signed, run: Run, caplog: pytest.LogCaptureFixture
) -> None:
    async def test() -> None:
        clock = ManualClock(timestamp_ms=time.time_ns() // 1_000_000)
        async with listening(files, clock=clock) as server:
            reader, writer = await asyncio.open_connection(
                "127.0.0.1", server.ports["SECURE"], ssl=known_client(files)
            )
            await async_wait_until(lambda: server.connection_count == 1)
            clock.advance(1_000)
            server._sweep()
            assert server.connection_count == 1
            clock.advance(3 * 24 * 3_600_000)  # it is valid for two days
            server._sweep()
            assert await reader.read(1) == b""
            writer.close()

    run(test())
    assert "the client's certificate has expired" in caplog.text


def test_a_probe_that_only_connects_leaves_no_line(
    files: Signed, run: Run, caplog: pytest.LogCaptureFixture
) -> None:
    async def test() -> None:
        async with listening(files) as server:
            for _ in range(3):
                _, writer = await asyncio.open_connection("127.0.0.1", server.ports["SECURE"])
                writer.close()
                await writer.wait_closed()
            await ends(server, known_client(files))

    with caplog.at_level(logging.INFO):
        run(test())
    assert len(caplog.messages) == 1
    assert "a request of 8 bytes" in caplog.text


def test_handshakes_that_hang_are_bounded_and_yield_to_new_ones(
    files: Signed, run: Run, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("broker.api.network.acceptor.HANDSHAKE_SECONDS_MAX", 1_000)

    async def test() -> None:
        async with listening(files, NetworkLimits(connections_max=2)) as server:
            silent = [
                await asyncio.open_connection("127.0.0.1", server.ports["SECURE"]) for _ in range(2)
            ]
            await ends(server, known_client(files))
            assert await asyncio.wait_for(silent[0][0].read(), SECONDS_MAX) == b""
            assert not silent[1][0].at_eof()
            for _, writer in silent:
                writer.close()

    run(test())


def test_a_proxy_header_from_an_unlisted_address_is_named(
    files: Signed, run: Run, caplog: pytest.LogCaptureFixture
) -> None:
    async def test() -> None:
        async with listening(files) as server:
            with socket.create_connection(("127.0.0.1", server.ports["SECURE"])) as proxy:
                await asyncio.sleep(0.05)
                proxy.sendall(b"PROXY TCP4 192.0.2.7 127.0.0.1 4000 9092\r\n")
                await async_wait_until(
                    lambda: "ottla.proxy.protocol.trusted.proxies" in caplog.text
                )

    run(test())


def test_a_client_without_a_certificate_learns_that_it_may_need_one(
    files: Signed, run: Run
) -> None:
    context = ssl.create_default_context(cafile=files.authority)
    options = ClientOptions.make(timeout_seconds=20, ssl_context=context)

    async def test() -> None:
        async with listening(files) as server:
            cluster = Cluster(f"localhost:{server.ports['SECURE']}", options)
            with pytest.raises(NoClusterError, match="may need a client certificate"):
                await asyncio.to_thread(cluster.control)

    run(test())
