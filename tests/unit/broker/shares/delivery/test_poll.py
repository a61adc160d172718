from __future__ import annotations

import pytest

from broker.shares.delivery import poll
from broker.shares.delivery.acknowledgements import (
    AcknowledgeType,
)
from tests.support.in_loop import in_loop, turns
from tests.support.shares.share_broker import ShareBroker, Worker, acquired, partitions_of

GAP, ACCEPT, RELEASE, REJECT, RENEW = AcknowledgeType


@in_loop
async def test_records_wake_only_the_fetches_that_waited_longest(monkeypatch: pytest.MonkeyPatch):
    broker = ShareBroker()
    waiting = [await Worker(broker, str(n)).fetch(max_records=1) for n in range(20)]
    woken = []
    on_change = poll.Poll.on_change
    monkeypatch.setattr(poll.Poll, "on_change", lambda *both: woken.append(on_change(*both)))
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


@pytest.mark.parametrize("pause_ms", [0, 2 * poll.SILENCE_MS])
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
