from __future__ import annotations

import asyncio
from types import SimpleNamespace
from typing import Any, cast

import pytest

from broker.api.discovery.departures import (
    PRESUMED_DEAD_MS_MAX,
    RECOVERED_AFTER_MS,
    DepartedBrokerTracker,
)
from broker.api.discovery.peer_check import CHECK_VALID_MS, FENCE_WAIT_MS_MAX, LeaderLivenessCheck
from ottla.core.clock import ManualClock
from ottla.core.errors import ErrorCode, ProtocolError


class Peers:
    """Node 1 of four; `refusing` names the ports at which nobody listens."""

    def __init__(self) -> None:
        self.clock = ManualClock()
        self.refusing: set[int] = set()
        self.dialed: list[int] = []
        self.departures = DepartedBrokerTracker()
        brokers = {
            broker_id: SimpleNamespace(
                fenced=False,
                broker_epoch=10 * broker_id,
                internal_host="host",
                internal_port=broker_id,
            )
            for broker_id in (1, 2, 3, 4)
        }
        self.state = cast(Any, SimpleNamespace(brokers=brokers))
        self.offset = 7
        self.waits: list[tuple[int, int]] = []
        self.fenced_meanwhile: set[int] = set()
        self.peers = LeaderLivenessCheck(
            1,
            cast(Any, self),
            self.departures,
            self.refuses,
            self.clock,
        )

    async def refuses(self, host: str, port: int) -> bool:
        self.dialed.append(port)
        return port in self.refusing

    async def wait_offset(self, offset: int, timeout_ms: int) -> None:
        """The metadata of this node: a change fences, or nothing changes in time."""
        self.waits.append((offset, timeout_ms))
        if not self.fenced_meanwhile:
            self.clock.advance(timeout_ms)
            raise ProtocolError(ErrorCode.REQUEST_TIMED_OUT)
        self.state.brokers[self.fenced_meanwhile.pop()].fenced = True
        self.offset += 1

    def check(self, *broker_ids: int) -> list[int]:
        """Whom a check of these dials."""
        self.dialed.clear()
        waiting = self.peers.check(broker_ids)
        if waiting is not None:
            asyncio.run(cast(Any, waiting))
        return sorted(self.dialed)

    @property
    def dead(self) -> frozenset[int]:
        return self.departures.dead(self.state, self.clock.now_ms())


@pytest.fixture
def fake_broker() -> Peers:
    return Peers()


def test_who_refuses_is_dead(fake_broker: Peers) -> None:
    fake_broker.refusing = {3}
    assert fake_broker.check(2, 3) == [2, 3]
    assert fake_broker.dead == {3}


def test_nobody_dials_itself_a_stranger_or_who_is_fenced(fake_broker: Peers) -> None:
    fake_broker.state.brokers[4].fenced = True
    assert fake_broker.check(1, 4, 99) == []


def test_a_check_counts_for_a_moment(fake_broker: Peers) -> None:
    assert fake_broker.check(2) == [2]
    fake_broker.clock.advance(CHECK_VALID_MS - 1)
    assert fake_broker.check(2, 3) == [3]
    fake_broker.clock.advance(1)
    assert fake_broker.check(2, 3) == [2]


def test_the_dead_are_not_dialed_again_before_they_are_doubted(fake_broker: Peers) -> None:
    fake_broker.refusing = {2}
    fake_broker.check(2)
    fake_broker.clock.advance(CHECK_VALID_MS)
    assert fake_broker.check(2) == []


def test_the_fence_is_waited_for(fake_broker: Peers) -> None:
    fake_broker.refusing = {2, 3}
    fake_broker.fenced_meanwhile = {2, 3}
    fake_broker.check(2, 3, 4)
    assert fake_broker.waits == [(8, FENCE_WAIT_MS_MAX), (9, FENCE_WAIT_MS_MAX)]
    assert fake_broker.dead == frozenset()


def test_the_fence_is_not_waited_for_longer_than_once(fake_broker: Peers) -> None:
    fake_broker.refusing = {2}
    fake_broker.check(2)
    assert fake_broker.waits == [(8, FENCE_WAIT_MS_MAX)]
    assert fake_broker.peers.check([2]) is None


def test_who_asks_meanwhile_waits_for_the_rest(fake_broker: Peers) -> None:
    fake_broker.departures.note_dead(2, 20, fake_broker.clock.now_ms())
    fake_broker.peers._found_ms[2] = fake_broker.clock.now_ms()
    fake_broker.clock.advance(30)
    assert fake_broker.check(2) == []
    assert fake_broker.waits == [(8, FENCE_WAIT_MS_MAX - 30)]


def test_a_registration_that_comes_during_the_dial_is_alive(fake_broker: Peers) -> None:
    fake_broker.refusing = {2}
    waiting = fake_broker.peers.check([2])
    assert waiting is not None
    dialed = fake_broker.refuses

    async def refuses(host: str, port: int) -> bool:
        fake_broker.state.brokers[2] = SimpleNamespace(fenced=False, broker_epoch=21)
        return await dialed(host, port)

    fake_broker.peers._refuses = refuses
    asyncio.run(cast(Any, waiting))
    assert fake_broker.dead == frozenset()


def test_a_broker_that_outlives_its_refusals_is_left_to_the_controller(fake_broker: Peers) -> None:
    fake_broker.refusing = {2}
    fake_broker.check(2)
    assert fake_broker.dead == {2}
    for refusing, pause_ms in [
        ({2}, PRESUMED_DEAD_MS_MAX),
        (set(), CHECK_VALID_MS),
        ({2}, 10 * RECOVERED_AFTER_MS),
    ]:
        fake_broker.refusing = refusing
        fake_broker.clock.advance(pause_ms)
        fake_broker.check(2)
        assert not fake_broker.dead


@pytest.mark.parametrize("is_restarted", [False, True])
def test_a_refusal_counts_again_after_a_restart_or_a_repair(
    fake_broker: Peers, is_restarted: bool
) -> None:
    fake_broker.refusing = {2}
    fake_broker.check(2)
    fake_broker.refusing = set()
    fake_broker.clock.advance(PRESUMED_DEAD_MS_MAX if is_restarted else RECOVERED_AFTER_MS)
    fake_broker.state.brokers[2].broker_epoch += is_restarted
    fake_broker.check(2)
    fake_broker.refusing = {2}
    fake_broker.clock.advance(CHECK_VALID_MS)
    fake_broker.check(2)
    assert fake_broker.dead == {2}
