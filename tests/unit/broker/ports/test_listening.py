from __future__ import annotations

import asyncio
import contextlib
import errno
import socket
from types import SimpleNamespace

import pytest
import uvloop

from broker.api.network.dispatch import Dispatcher
from broker.api.network.listener import Listener, Server
from broker.api.security.authorizer import AllowAll
from broker.http.server import HttpServer
from broker.ports.listening import (
    ACCEPTS_PER_LOOP_ITERATION_MAX,
    bind_failure_message,
    hosts_of_listener,
)
from broker.rpc.accepting import Acceptor
from ottla.core.errors import ConfigError
from storage.process.measures import ErrorCounts


def test_waiting_callers_are_accepted_in_a_few_turns_of_the_loop() -> None:
    accepted = []

    class Closing(asyncio.Protocol):
        def connection_made(self, transport) -> None:
            accepted.append(transport.close())

    async def test() -> None:
        acceptor = Acceptor(lambda host: Closing())
        await acceptor.start("127.0.0.1", 0)
        with contextlib.ExitStack() as callers:
            for _ in range(100):
                callers.enter_context(socket.create_connection(("127.0.0.1", acceptor.port)))
            for _ in range(20):
                before = len(accepted)
                await asyncio.sleep(0)
                assert len(accepted) - before <= ACCEPTS_PER_LOOP_ITERATION_MAX
        await acceptor.close()

    uvloop.run(test())
    assert len(accepted) == 100


@contextlib.asynccontextmanager
async def client_port(host: str):
    services = SimpleNamespace(errors=ErrorCounts(), authorizer=AllowAll(), confirmation=None)
    server = Server([Listener("ONE", host, 0)], Dispatcher([], services))
    await server.start()
    running = asyncio.create_task(server.run())
    await asyncio.sleep(0)
    yield server.ports["ONE"]
    running.cancel()
    await asyncio.wait([running])


@contextlib.asynccontextmanager
async def http_port(host: str):
    server = HttpServer(host, 0, {})
    await server.start()
    running = asyncio.create_task(server.run())
    await asyncio.sleep(0)
    yield server.port
    running.cancel()
    await asyncio.wait([running])


@contextlib.asynccontextmanager
async def internal_port(host: str):
    acceptor = Acceptor(lambda host: asyncio.Protocol())
    await acceptor.start(host, 0)
    await asyncio.sleep(0)
    yield acceptor.port
    await acceptor.close()


@pytest.mark.parametrize("listening", [client_port, http_port, internal_port])
def test_a_name_is_bound_at_those_of_its_addresses_that_the_machine_has(listening) -> None:
    """In a container without IPv6, localhost also resolves to ::1."""

    class Loop(uvloop.Loop):
        async def getaddrinfo(self, host, port, **options):
            addresses = ("2001:db8::1", "127.0.0.1", "192.0.2.1")
            return [socket.getaddrinfo(one, port, **options)[0] for one in addresses]

    async def test() -> None:
        async with listening("node.invalid") as port:
            with pytest.raises(OSError, match="already in use"):
                socket.create_server(("127.0.0.1", port)).close()

    with asyncio.Runner(loop_factory=Loop) as runner:
        runner.run(test())


@pytest.mark.parametrize("number", [errno.EADDRNOTAVAIL, errno.EAFNOSUPPORT, errno.EADDRINUSE])
def test_a_listener_stays_on_ipv4_if_it_cannot_bind_the_ipv6_loopback(number, monkeypatch, caplog):
    def refuse(self, address) -> None:
        raise OSError(number, "refused")

    monkeypatch.setattr(socket.socket, "bind", refuse)
    assert asyncio.run(hosts_of_listener("127.0.0.1", 7092, ipv6_loopback=True)) == "127.0.0.1"
    assert ("[::1]:7092 is taken" in caplog.text) == (number == errno.EADDRINUSE)


@pytest.mark.parametrize(("host", "is_wanted"), [("127.0.0.1", False), ("127.0.0.2", True)])
def test_other_listeners_bind_only_the_address_that_they_name(host, is_wanted) -> None:
    assert asyncio.run(hosts_of_listener(host, 7092, ipv6_loopback=is_wanted)) == host


def test_an_address_that_the_machine_lacks_is_refused() -> None:
    with pytest.raises(ConfigError, match="no address of this machine"):
        uvloop.run(HttpServer("192.0.2.1", 0, {}).start())


@pytest.mark.parametrize(
    ("error", "sentence"),
    [
        (OSError(errno.EADDRINUSE, "x"), "a:1 is taken: stop what listens there, or choose"),
        (OSError(errno.EADDRNOTAVAIL, "x"), "a:1 is no address of this machine: correct listeners"),
        (socket.gaierror(-2, "x"), "a:1 is no address of this machine"),
        (OSError(errno.EACCES, "x"), "this user may not bind a:1: choose a port of 1024 or above"),
        (OSError(errno.EIO, "broken"), "cannot bind a:1: broken"),
    ],
)
def test_the_sentence_says_what_helps(error: OSError, sentence: str) -> None:
    assert bind_failure_message("a", 1, error, "listeners").startswith(sentence)


def test_an_empty_host_is_every_interface() -> None:
    assert "*:1 is taken" in bind_failure_message(
        "", 1, OSError(errno.EADDRINUSE, "x"), "http.listener"
    )
