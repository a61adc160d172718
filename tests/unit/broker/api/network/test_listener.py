"""Admission and the idle sweep; binding and draining are in tests/integration/network."""

from __future__ import annotations

import asyncio
import errno
import inspect
from types import SimpleNamespace
from typing import Any, cast

import pytest

from broker.api.handlers.services import BrokerServices
from broker.api.network.address_limits import ConnectionLimitsByAddress
from broker.api.network.connection import Connection
from broker.api.network.descriptors import GUARANTEED_CONNECTIONS, reserved_descriptors
from broker.api.network.dispatch import Dispatcher
from broker.api.network.limits import NetworkLimits
from broker.api.network.listener import Listener, Server
from broker.api.security.authorizer import AllowAll
from ottla.core.clock import ManualClock
from ottla.core.errors import ConfigError
from ottla.core.health.problems import ProblemKind
from storage.process.measures import ErrorCounts
from tests.support.waiting import SECONDS_MAX

SERVICES = cast(
    BrokerServices, SimpleNamespace(errors=ErrorCounts(), authorizer=AllowAll(), confirmation=None)
)


class FakeConnection:
    def __init__(self) -> None:
        self.quiet_since_ms: int | None = None
        self.is_idle = True
        self.has_partial_frame = False
        self.ended: list[str | None] = []

    def end(self, reason: str | None, gone: object = None) -> None:
        self.ended.append(reason)

    def displace(self) -> None:
        self.ended.append("displaced")

    def abort(self) -> None:
        self.ended.append("aborted")

    def close_if_credential_expired(self, now_ms: int) -> None:
        pass


def server(**limits: Any) -> tuple[Server, ManualClock]:
    clock = ManualClock()
    listeners = [Listener("CLIENTS", "127.0.0.1", 0)]
    return Server(listeners, Dispatcher([], SERVICES), NetworkLimits(**limits), clock), clock


def admit(node: Server, connection: FakeConnection, address: str) -> str | None:
    refusal = node.admit(cast(Connection, connection), address)
    if refusal is None:
        node.assign(cast(Connection, connection), address)
    return refusal


def test_connections_are_counted_in_total_and_by_address() -> None:
    node, _ = server(connections_max=3, connections_per_address_max=2)
    first, second, third = FakeConnection(), FakeConnection(), FakeConnection()
    assert admit(node, first, "a") is None
    assert admit(node, second, "a") is None
    assert "max.connections.per.ip" in (admit(node, FakeConnection(), "a") or "")
    assert admit(node, third, "b") is None
    refusal = admit(node, FakeConnection(), "c")
    assert refusal == "3 connections are open (max.connections)"
    node.forget(cast(Connection, first), "a")
    assert admit(node, FakeConnection(), "a") is None
    assert node.connection_count == 3


@pytest.mark.parametrize(
    ("overrides", "peer", "accepted"),
    [
        ("10.0.0.7:3", "10.0.0.7", 3),
        ("10.0.0.7:0", "10.0.0.7", 0),
        ("10.0.0.7:3", "10.0.0.8", 1),
        (" 10.0.0.8:2 , 10.0.0.7 : 3,", "::ffff:10.0.0.7", 3),
        ("0:0:0:0:0:0:0:1:3", "::1", 3),
        ("[FE80::7]:3", "fe80::7%eth0", 3),
    ],
)
def test_an_address_can_have_its_own_limit(overrides: str, peer: str, accepted: int) -> None:
    node, _ = server(connections_per_address_max=1, per_host_connection_overrides=overrides)
    assert [admit(node, FakeConnection(), peer) for _ in range(5)].count(None) == accepted


@pytest.mark.parametrize(
    "overrides", ["host", "host:", ":5", "host:-1", "host:2147483648", "a b:1", "a:1;b:2", "a:1:2"]
)
def test_overrides_in_another_form_are_refused(overrides: str) -> None:
    with pytest.raises(ConfigError, match="max.connections.per.ip.overrides: .* is not a host"):
        NetworkLimits(per_host_connection_overrides=overrides)


def test_a_name_has_its_current_addresses_and_keeps_them_if_a_look_up_fails() -> None:
    known: list[str] = []

    async def getaddrinfo(*_: Any, **__: Any) -> list[Any]:
        if not known:
            raise OSError("unknown")
        return [(0, 0, 0, "", (address, 0)) for address in known]

    async def story() -> None:
        asyncio.get_running_loop().getaddrinfo = getaddrinfo  # type: ignore[method-assign]
        limits = ConnectionLimitsByAddress("gateway:5,10.0.0.2:1")
        for addresses, expected in [
            ([], [None, 1, None]),
            (["10.0.0.1", "10.0.0.2"], [5, 1, None]),
            ([], [5, 1, None]),
            (["::3"], [None, 1, 5]),
        ]:
            known[:] = addresses
            await limits.look_up()
            assert [
                limits.connection_limit_of(one) for one in ("10.0.0.1", "10.0.0.2", "::3")
            ] == expected
        limits.configure("")
        assert limits.connection_limit_of("::3") is None

    asyncio.run(story())


@pytest.mark.parametrize(
    ("limit", "logs", "reserved"),
    [(256, 100, 96), (1024, 0, 128), (1024, 100, 328), (1024, 768, 128), (65_536, 4_000, 16_192)],
)
def test_the_reserve_grows_with_the_logs_and_leaves_descriptors_for_clients(
    limit: int, logs: int, reserved: int
) -> None:
    assert reserved_descriptors(limit, logs) == reserved


def test_without_spare_descriptors_only_the_first_clients_are_accepted(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    node, clock = server()
    monkeypatch.setattr("broker.api.network.descriptors.RESERVE_MIN", 2**40)
    for _ in range(GUARANTEED_CONNECTIONS):
        assert not [*node.problems()]
        assert node.descriptor_shortage_reason(0) is None
        assert node.descriptor_shortage_reason(GUARANTEED_CONNECTIONS) is not None
        clock.advance(3_000)
        admit(node, FakeConnection(), "a")
    assert "reserved for logs" in (node.descriptor_shortage_reason(0) or "")
    monkeypatch.undo()
    (problem,) = node.problems()
    assert problem.kind is ProblemKind.OUT_OF_DESCRIPTORS
    assert "32 of 32 client connections are from a" in problem.cause
    assert node.descriptor_shortage_reason(0) is None
    clock.advance(3_000)
    assert not [*node.problems()]


def test_a_process_without_any_descriptor_has_a_problem(monkeypatch: pytest.MonkeyPatch) -> None:
    def fail(*_: Any) -> int:
        raise OSError(errno.EMFILE, "Too many open files")

    node, _ = server()
    with monkeypatch.context() as patched:
        patched.setattr("os.open", fail)
        (problem,) = node.problems()
    assert "the process uses all of its" in problem.cause


def test_an_idle_connection_is_closed_after_its_time_and_not_before() -> None:
    node, clock = server(idle_ms_max=1_000)
    connection = FakeConnection()
    admit(node, connection, "a")
    node._sweep()
    clock.advance(1_000)
    node._sweep()
    assert connection.ended == []
    clock.advance(1)
    node._sweep()
    assert connection.ended == [None]


def test_an_idle_time_of_minus_one_closes_nothing_and_sweeps_no_more_often() -> None:
    node, clock = server(idle_ms_max=-1)
    connection = FakeConnection()
    admit(node, connection, "a")
    node._sweep()
    clock.advance(10**9)
    node._sweep()
    assert connection.ended == []
    assert node._idle_check_interval_ms() == server()[0]._idle_check_interval_ms()


def test_a_connection_that_was_active_or_waits_for_a_response_starts_anew() -> None:
    node, clock = server(idle_ms_max=1_000)
    active, waiting = FakeConnection(), FakeConnection()
    waiting.is_idle = False
    admit(node, active, "a")
    admit(node, waiting, "a")
    for _ in range(5):
        node._sweep()
        clock.advance(900)
        active.quiet_since_ms = None
    waiting.is_idle = True
    node._sweep()
    clock.advance(1_000)
    node._sweep()
    assert (active.ended, waiting.ended) == ([], [None])


def test_half_a_request_has_a_shorter_time() -> None:
    node, clock = server(idle_ms_max=100_000, mid_frame_pause_ms_max=500)
    connection = FakeConnection()
    connection.has_partial_frame = True
    admit(node, connection, "a")
    node._sweep()
    clock.advance(501)
    node._sweep()
    assert connection.ended == ["the rest of a request did not arrive"]


def test_a_coroutine_is_refused_when_the_server_does_not_run() -> None:
    async def respond() -> int:
        return 1

    node, _ = server()
    assert node.start_task(respond()) is None


def test_a_coroutine_is_closed_if_its_task_is_cancelled_before_it_begins() -> None:
    async def test() -> None:
        node, _ = server()
        reply = asyncio.sleep(0)
        async with asyncio.TaskGroup() as node._tasks:
            node.start_task(reply).cancel()
        assert inspect.getcoroutinestate(reply) == inspect.CORO_CLOSED

    asyncio.run(test())


@pytest.mark.parametrize(("limit_ms", "drain_ms"), [(60_000, 1), (1, None), (1, 60_000)])
def test_a_drain_ends_at_the_shorter_bound(limit_ms: int, drain_ms: int | None) -> None:
    async def test() -> None:
        node, _ = server(drain_ms_max=limit_ms)
        waiting = FakeConnection()
        node.admit(cast(Connection, waiting), "1.2.3.4")
        async with asyncio.timeout(SECONDS_MAX), asyncio.TaskGroup() as group:
            group.create_task(node.run())
            await asyncio.sleep(0)
            await node.close(drain_ms)
        assert waiting.ended == [None, "aborted"]

    asyncio.run(test())
