"""A client that exhausts a limit leaves room for the others."""

import asyncio
import random
import threading

import pytest

from broker.api.fetching.sessions import FetchedPartition, FetchSessionCache
from broker.api.network.accounts import NodeInFlightBudget
from broker.api.network.eviction import (
    GUARANTEED_UNAUTHENTICATED_CONNECTIONS,
    ConnectionEvictionPolicy,
)
from broker.api.security.sasl.credentials import KeyDeriver
from broker.api.security.sasl.exchange import AuthenticationUnavailable
from broker.http.connection_slots import ConnectionSlots
from broker.http.metrics.route import SCRAPES_PER_ADDRESS_MAX, MetricsRoute
from broker.http.routes import HttpRequest
from broker.web.threads import FairThreadPool
from ottla.core.security.scram import ScramMechanism
from tests.support.in_loop import in_loop, turns
from tests.support.shares.share_broker import ShareBroker, Worker, errors
from tests.support.waiting import SECONDS_MAX

MIB = 1024 * 1024


def test_strangers_take_few_connections_from_users_and_then_displace_each_other():
    policy = ConnectionEvictionPolicy()
    for number in range(1_000):
        policy.add(("user", number), "User:alice")
    policy.add(("user", "small"), "User:bob")
    displaced = []
    for number in range(500):
        displaced.append(policy.evict_for("10.0.0.9"))
        policy.add_unauthenticated(("stranger", number), "10.0.0.9")
        if number == 100:
            policy.add_unauthenticated("logs in", "10.0.0.7")
    assert displaced[:GUARANTEED_UNAUTHENTICATED_CONNECTIONS] == [
        ("user", number) for number in range(GUARANTEED_UNAUTHENTICATED_CONNECTIONS)
    ]
    assert {one[0] for one in displaced[GUARANTEED_UNAUTHENTICATED_CONNECTIONS:]} == {"stranger"}


def test_large_frames_that_never_arrive_leave_bytes_for_others():
    node = NodeInFlightBudget(65_536, 256 * MIB)
    slow, other = node.of("slow"), node.of("other")
    for size in (100 * MIB, 10 * MIB, MIB):
        while slow.try_reserve_bytes(size):
            pass
    assert other.try_reserve_bytes(80 * MIB)


def test_waiting_requests_of_others_leave_each_owner_a_part():
    node = NodeInFlightBudget(65_536, 256 * MIB)
    greedy, other, woken = node.of("greedy"), node.of("other"), []
    greedy.enter(300 * MIB)
    assert (greedy.has_capacity(), other.has_capacity()) == (False, True)
    assert [other.try_reserve_bytes(MIB + 100) for _ in range(2)] == [True, False]
    other.call_when_capacity(lambda: woken.append(True))
    other.release_bytes(MIB + 100)
    assert woken == [True]
    greedy.leave(300 * MIB)
    assert (woken, node.bytes, node.requests) == ([True], 0, 0)


def test_a_busy_connection_of_the_site_yields_only_to_another_owner():
    slots, ended = ConnectionSlots(32), []
    for number in range(10):
        slot = slots.add("proxy")
        slot.is_idle, slot.end = lambda: False, lambda number=number: ended.append(number)
        assert slots.try_take_site_slot(slot, 10)
        slots.assign(slot, "10.0.0.9" if number else "User:bob")
    assert not slots.try_take_site_slot(slots.add("10.0.0.9"), 10)
    assert slots.try_take_site_slot(slots.add("proxy"), 10)
    assert ended == [1]


@pytest.mark.parametrize("limit", [{"sessions_max": 8}, {"partitions_max": 8}])
def test_a_client_that_opens_a_fetch_session_with_each_request_does_not_take_all(limit):
    cache = FetchSessionCache(random.Random(1), **limit)

    def opens(owner):
        return cache.context(
            session_id=0,
            session_epoch=0,
            by_topic_id=False,
            partitions=[FetchedPartition("orders", 0, 0, 100, -1)],
            forgotten=(),
            now_ms=0,
            owner=owner,
        ).session

    assert sum(not opens("leaking").is_closed for _ in range(20)) == 8
    other = opens("other")
    for _ in range(20):
        opens("leaking")
    assert not other.is_closed


@in_loop
async def test_a_share_session_of_the_user_with_the_most_yields_with_its_records():
    broker = ShareBroker(sessions_max=3)
    broker.produce(3)
    first, *rest = [Worker(broker, name) for name in "abc"]
    assert await first.take()
    for worker in rest:
        await worker.take()
    other = Worker(broker, "d")
    other.session.authenticate("User:other", "PLAIN", None)
    assert await other.take()
    response = await first.fetch()
    assert errors(response) == {"SHARE_SESSION_NOT_FOUND"}


@in_loop
async def test_one_address_does_not_fill_the_queue_of_passwords(monkeypatch):
    go = threading.Event()
    monkeypatch.setattr(
        "broker.api.security.sasl.credentials.salted_password",
        lambda *_: go.wait(SECONDS_MAX) and b"key",
    )
    derivations, mechanism = KeyDeriver(4), ScramMechanism.SCRAM_SHA_256
    hosts = ["guesser"] * 6 + ["other"]
    checks = [derivations.salted(mechanism, "secret", b"salt", 1, host) for host in hosts]
    gathered = asyncio.gather(*checks, return_exceptions=True)
    await turns()
    go.set()
    results = await gathered
    assert [type(one) for one in results] == [bytes] * 4 + [AuthenticationUnavailable] * 2 + [bytes]


@in_loop
async def test_one_address_does_not_fill_the_connections_with_scrapes():
    route, hosts = MetricsRoute(), ["greedy"] * (SCRAPES_PER_ADDRESS_MAX + 1) + ["other"]
    scrapes = [route.respond(HttpRequest("GET", "/metrics", {}, host)) for host in hosts]
    assert [one.status for one in await asyncio.gather(*scrapes)][-3:] == [200, 503, 200]


def test_the_work_of_one_user_waits_for_its_own_threads():
    threads, go, served, done = (
        FairThreadPool(4),
        threading.Event(),
        threading.Event(),
        threading.Semaphore(0),
    )
    try:
        for _ in range(20):
            threads.submit("greedy", lambda: (go.wait(), done.release()))
        threads.submit("other", served.set)
        assert served.wait(SECONDS_MAX)
    finally:
        go.set()
    assert all(done.acquire(timeout=SECONDS_MAX) for _ in range(20))
