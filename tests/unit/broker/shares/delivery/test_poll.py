from __future__ import annotations

import random

import pytest

from broker.control.metadata_cache import MetadataDelta
from broker.shares.delivery import poll
from broker.shares.delivery.acknowledgements import (
    AcknowledgeType,
)
from broker.shares.delivery.partition import UNLOAD_AFTER_IDLE_MS, SharePartition
from ottla.protocol.messages.share_fetch_request import ForgottenTopic
from tests.support.broker.authorizer import Refusing
from tests.support.in_loop import in_loop, turns
from tests.support.shares.share_broker import ShareBroker, Worker, acquired, errors, partitions_of
from tests.support.steps import Steps

GAP, ACCEPT, RELEASE, REJECT, RENEW = AcknowledgeType


@in_loop
async def test_records_wake_only_the_fetches_that_waited_longest(monkeypatch: pytest.MonkeyPatch):
    broker = ShareBroker()
    waiting = [await Worker(broker, str(n)).fetch(max_records=1) for n in range(20)]
    woken = []
    on_change = poll.PendingFetch.on_change
    monkeypatch.setattr(
        poll.PendingFetch, "on_change", lambda *both: woken.append(on_change(*both))
    )
    broker.produce(*[1] * 9)
    await turns()
    assert [acquired(one) for one in waiting[:9]] == [[(n, n, 1)] for n in range(9)]
    assert len(woken) == 9
    await broker.advance(500)
    assert [acquired(one) for one in waiting[9:]] == [[]] * 11


@in_loop
async def test_capacity_below_the_limit_goes_to_the_fetch_that_waits():
    broker = ShareBroker(record_locks=100)
    broker.produce(100, 100)
    worker = Worker(broker)
    assert await worker.take() == [(0, 99, 1)]
    waiting = await Worker(broker, "b").fetch()
    assert not waiting.done()
    assert await worker.take((0, 99, ACCEPT)) == []
    assert acquired(waiting) == [(100, 199, 1)]


async def fetch_after_a_silence():
    """Partitions 0 and 1 have records, and the coordinator has confirmed only partition 0."""
    broker = ShareBroker(partitions=3)
    worker = Worker(broker)
    await worker.take()
    await broker.advance(2 * poll.RECONFIRM_AFTER_FETCH_GAP_MS)
    broker.produce(1)
    broker.produce(1, index=1)
    broker.states.holds = True
    response = await worker.fetch(max_wait_ms=5_000)
    await broker.states.end_write()
    assert not response.done()
    return broker, response


def served_partitions(response):
    return sorted(one.partition_index for one in partitions_of(response) if one.acquired_records)


@in_loop
async def test_a_fetch_after_a_silence_has_the_records_of_all_partitions():
    broker, response = await fetch_after_a_silence()
    await broker.states.end_write()
    await broker.states.end_write()
    assert served_partitions(response) == [0, 1]


@in_loop
async def test_a_slow_coordinator_delays_the_other_partitions_only_briefly():
    broker, response = await fetch_after_a_silence()
    await broker.advance(poll.CONFIRMATION_WAIT_MS_MAX)
    assert served_partitions(response) == [0]


@pytest.mark.parametrize("pause_ms", [0, 2 * poll.RECONFIRM_AFTER_FETCH_GAP_MS])
@in_loop
async def test_a_busy_partition_does_not_starve_another(pause_ms: int):
    broker = ShareBroker(partitions=2)
    broker.produce(10, *[1] * 10)
    worker = Worker(broker)
    await worker.take(max_records=1)
    broker.produce(*[1] * 10, index=1)
    served = []
    for offset in range(6):
        await broker.advance(pause_ms)
        response = await worker.fetch((offset, offset, ACCEPT), max_records=1)
        served += [one.partition_index for one in partitions_of(response) if one.acquired_records]
    assert sorted(served) == [0, 0, 0, 1, 1, 1]


@in_loop
async def test_a_last_attempt_shares_its_response_with_no_other_partition():
    broker = ShareBroker(partitions=2, delivery_count_limit=3)
    broker.produce(1)
    worker = Worker(broker)
    await worker.take()
    await worker.take((0, 0, RELEASE))
    broker.produce(5, index=1)
    assert await worker.take((0, 0, RELEASE)) == [(0, 4, 1)]
    broker.produce(5, index=1)
    assert await worker.take() == [(0, 0, 3)]


@in_loop
async def test_a_fetch_waits_for_min_bytes_without_locking_records():
    broker = ShareBroker()
    broker.produce(1)
    worker = Worker(broker)
    response = await worker.fetch(min_bytes=300)
    assert await Worker(broker, "b").take() == [(0, 0, 1)]
    broker.produce(1, 50)
    await turns()
    assert acquired(response) == [(1, 51, 1)]
    broker.produce(1)
    response = await worker.fetch(min_bytes=300)
    assert not response.done()
    await broker.advance(500)
    assert acquired(response) == [(52, 52, 1)]


@in_loop
async def test_only_the_first_response_names_partitions_without_news(
    monkeypatch: pytest.MonkeyPatch,
):
    monkeypatch.setattr(poll, "OPENED_PER_TURN", 2)
    broker = ShareBroker(partitions=5)
    worker = Worker(broker)
    for count in (5, 0):
        response = await worker.fetch()
        await broker.advance(500)
        assert len(partitions_of(response)) == count


@in_loop
async def test_a_wide_session_is_polled_in_parts_and_no_partition_starves(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr("broker.shares.delivery.poll.POLLED_PER_TURN", 2)
    broker = ShareBroker(partitions=5)
    worker = Worker(broker)
    assert await worker.take() == []
    for index in (2, 3, 4):
        broker.produce(1, index=index)
    assert [len(await worker.take()) for _ in range(3)] == [2, 1, 0]
    waiting = await worker.fetch()
    broker.produce(1, index=4)
    await turns()
    assert acquired(waiting) == [(1, 1, 1)]


async def idle_worker(broker: ShareBroker, member_id: str = "a") -> Worker:
    worker = Worker(broker, member_id)
    response = await worker.fetch(max_wait_ms=0)
    while not response.done():
        await broker.advance(2)
    assert acquired(response) == await worker.take(topics=[]) == []
    return worker


@pytest.mark.parametrize("idle", [10, 1_000])
@in_loop
async def test_a_fetch_touches_only_the_partitions_that_changed(
    idle: int, monkeypatch: pytest.MonkeyPatch
):
    broker = ShareBroker(partitions=1 + idle)
    worker = await idle_worker(broker)
    touched: set[int] = set()
    real = SharePartition.check_still_open
    monkeypatch.setattr(
        SharePartition, "check_still_open", lambda one: touched.add(one.key.index) or real(one)
    )
    waiting = await worker.fetch(topics=[])
    broker.produce(1, index=7)
    await turns()
    assert acquired(waiting) == [(0, 0, 1)]
    broker.produce(1, index=3)
    assert await worker.take(topics=[]) == [(0, 0, 1)]
    with Steps() as steps:
        assert await worker.take(topics=[]) == []
    assert touched == {3, 7}
    assert steps.count < 1_000


@in_loop
async def test_an_expired_lock_wakes_an_idle_partition():
    broker = ShareBroker(lock_duration_ms=200)
    worker = await idle_worker(broker)
    broker.produce(1)
    assert await worker.take() == [(0, 0, 1)]
    waiting = await worker.fetch()
    await broker.advance(201)
    assert acquired(waiting) == [(0, 0, 2)]


@in_loop
async def test_an_idle_partition_reports_a_revoked_right():
    broker = ShareBroker()
    worker = await idle_worker(broker)
    broker.fake_broker.services.authorizer = Refusing("topic")
    broker.publish(MetadataDelta(accounts={worker.session.principal}))
    assert errors(await worker.fetch(topics=[])) == {"TOPIC_AUTHORIZATION_FAILED"}


@in_loop
async def test_a_long_wait_keeps_an_idle_partition_loaded_and_ends_when_it_closes():
    broker = ShareBroker()
    waiting = await (await idle_worker(broker)).fetch(max_wait_ms=9 * UNLOAD_AFTER_IDLE_MS)
    await broker.advance(UNLOAD_AFTER_IDLE_MS, times=4)
    assert not waiting.done()
    broker.leader.partitions.close()
    await turns()
    assert errors(waiting) == {"NOT_LEADER_OR_FOLLOWER"}


@in_loop
async def test_a_member_that_never_pauses_finds_a_reset_of_an_idle_partition():
    broker = ShareBroker(start_offset=1)
    broker.produce(1)
    worker = await idle_worker(broker)
    broker.states.initialize(broker.keys[0], 1, 0)
    received = []
    for _ in range(poll.STATE_CONFIRMATION_TTL_MS // 900 + 3):
        await broker.advance(900)
        received += await worker.take(topics=[])
    assert received == [(0, 0, 1)]


@in_loop
async def test_forgotten_partitions_and_closed_sessions_leave_no_subscriptions():
    broker = ShareBroker(partitions=2)
    worker = await idle_worker(broker)
    loaded = broker.leader.partitions.by_group["g"].values()
    await worker.take(topics=[], forgotten_topics_data=[ForgottenTopic(broker.topic_id, [0])])
    assert [len(one.subscribers) for one in loaded] == [0, 1]
    worker.session.close()
    assert [len(one.subscribers) for one in loaded] == [0, 0]


@pytest.mark.parametrize("seed", range(3))
@in_loop
async def test_no_fetch_waits_while_a_partition_has_records(seed: int):
    source, broker = random.Random(seed), ShareBroker(partitions=4, lock_duration_ms=700)
    workers = [await idle_worker(broker, name) for name in "abc"]
    fetches = {}
    for _ in range(150):
        worker, choice = source.choice(workers), source.random()
        if choice < 0.15:
            broker.produce(1, 1, index=source.randrange(4))
        elif choice < 0.9:
            fetches[worker] = await worker.fetch(topics=[], max_records=source.randint(1, 3))
        await broker.advance(source.randrange(100))
        if not all(one.done() for one in fetches.values()):
            assert all(one.is_drained() for one in broker.leader.partitions.by_group["g"].values())
