from __future__ import annotations

import asyncio
import socket
from typing import Any

import pytest

from broker.api.discovery import peer_check
from broker.api.discovery.peer_check import DNS_CACHE_TTL_MS, CachingRefusalProbe
from ottla.core.clock import ManualClock
from tests.support.in_loop import in_loop


class Names:
    """`broker` has `addresses`; nobody listens at those in `refusing`."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        self.clock = ManualClock()
        self.addresses = ["10.0.0.1"]
        self.refusing: set[str] = set()
        self.look_ups = 0
        self.may_respond = asyncio.Event()
        self.may_respond.set()
        monkeypatch.setattr(asyncio.get_running_loop(), "getaddrinfo", self.resolve)
        self.refuses = CachingRefusalProbe(self.dial, self.clock)

    async def resolve(self, host: str, port: None, **_: Any) -> list[Any]:
        self.look_ups += 1
        await self.may_respond.wait()
        if not self.addresses:
            raise socket.gaierror("no such name")
        return [(socket.AF_INET, socket.SOCK_STREAM, 6, "", (one, 0)) for one in self.addresses]

    async def dial(self, host: str, port: int) -> bool:
        assert port == 9
        return host in self.refusing


@in_loop
async def test_a_name_is_looked_up_once_in_some_seconds(monkeypatch: pytest.MonkeyPatch) -> None:
    names = Names(monkeypatch)
    for _ in range(5):
        assert not await names.refuses("broker", 9)
    assert names.look_ups == 1
    names.clock.advance(DNS_CACHE_TTL_MS)
    assert not await names.refuses("broker", 9)
    assert names.look_ups == 2


@in_loop
async def test_a_name_without_addresses_is_not_asked_for_at_each_dial(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    names = Names(monkeypatch)
    names.addresses = []
    for _ in range(5):
        assert not await names.refuses("broker", 9)
    assert names.look_ups == 1


@in_loop
async def test_a_broker_that_moved_is_not_taken_for_dead(monkeypatch: pytest.MonkeyPatch) -> None:
    names = Names(monkeypatch)
    await names.refuses("broker", 9)
    names.refusing, names.addresses = {"10.0.0.1"}, ["10.0.0.2"]
    assert not await names.refuses("broker", 9)
    names.refusing.add("10.0.0.2")
    assert await names.refuses("broker", 9)


@in_loop
async def test_a_broker_is_dead_only_when_all_its_addresses_refuse(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    names = Names(monkeypatch)
    names.addresses, names.refusing = ["10.0.0.1", "10.0.0.2"], {"10.0.0.1"}
    assert not await names.refuses("broker", 9)
    names.refusing = {"10.0.0.1", "10.0.0.2"}
    assert await names.refuses("broker", 9)


@in_loop
async def test_a_slow_look_up_is_shared_and_serves_the_next_dial(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(peer_check, "LOOK_UP_MS_MAX", 1)
    names = Names(monkeypatch)
    names.refusing = {"10.0.0.1"}
    names.may_respond.clear()
    assert not await names.refuses("broker", 9)
    assert not await names.refuses("broker", 9)
    assert names.look_ups == 1
    names.may_respond.set()
    monkeypatch.setattr(peer_check, "LOOK_UP_MS_MAX", 10_000)
    assert await names.refuses("broker", 9)


@in_loop
async def test_an_address_is_not_looked_up(monkeypatch: pytest.MonkeyPatch) -> None:
    names = Names(monkeypatch)
    names.refusing = {"::1"}
    assert await names.refuses("::1", 9)
    assert not await names.refuses("127.0.0.1", 9)
    assert names.look_ups == 0
