from __future__ import annotations

import asyncio
from types import SimpleNamespace
from typing import Any, cast

import pytest

from broker.coordinators.transactions.producer_limit import (
    PROBLEM_REPORT_DURATION_MS,
    ProducerStateLimit,
)
from broker.coordinators.transactions.settings import TransactionSettings
from broker.http.metrics.replicas import producer_families
from ottla.core.clock import ManualClock
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.core.health.problems import ProblemKind
from ottla.record.batch import read_header
from ottla.record.build import build_batch
from storage.producers.state import ProducerState
from tests.support.broker.metrics_page import values
from tests.support.waiting import async_wait_until

IDLE_MS = 600_000


def batch(producer_id: int, *, timestamp_ms: int = 0, transactional: bool = False) -> memoryview:
    sequenced = {"producer_id": producer_id, "producer_epoch": 0, "base_sequence": 0}
    fields: dict[str, Any] = sequenced if producer_id >= 0 else {}
    records = [(None, b"value", (), timestamp_ms)]
    return memoryview(build_batch(records, transactional=transactional, **fields))


class Replica:
    def __init__(self, index: int) -> None:
        self.topic, self.index = "orders", index
        self.producers = ProducerState()
        self.log = self.usable_log = self
        self.machine = SimpleNamespace(node_id=1)
        self.isr: tuple[int, ...] = (1, 2)
        self.is_leader = True


class Broker:
    """Two replicas, and a limit of 100 entries."""

    def __init__(self) -> None:
        self.clock = ManualClock()
        self.producer_expiration_ms = 86_400_000
        self.replicas: list[Any] = [Replica(0), Replica(1)]
        settings = TransactionSettings(producer_entries_max=100)
        self.limit = ProducerStateLimit(lambda: self.replicas, self, settings, self.clock)

    async def count_producers(self):
        return sum(len(replica.producers) for replica in self.replicas)

    def note_forgotten_producers(self, log):
        assert log in self.replicas

    def write(self, index: int, producer_ids: range, **fields: Any) -> None:
        for producer_id in producer_ids:
            header = read_header(batch(producer_id, **fields))
            self.replicas[index].producers.update(header, self.clock.timestamp_ms())

    def known(self) -> set[int]:
        return {one for replica in self.replicas for one in replica.producers.producer_ids()}

    def enforce(self, after_ms: int = 0) -> None:
        self.clock.advance(after_ms)
        asyncio.run(self.limit.enforce())


def test_below_the_limit_nothing_is_forgotten() -> None:
    broker = Broker()
    broker.write(0, range(99))
    broker.enforce(10 * IDLE_MS)
    assert (len(broker.known()), broker.limit.is_full) == (99, False)
    assert not [*broker.limit.problems()]


def test_the_producers_that_were_idle_longest_are_forgotten_in_all_replicas() -> None:
    broker = Broker()
    for producer_id in range(105):
        broker.write(min(producer_id % 3, 1), range(producer_id, producer_id + 1))
        broker.clock.advance(1_000)
    broker.enforce(IDLE_MS)
    assert (broker.known(), broker.limit.is_full) == (set(range(15, 105)), False)
    (problem,) = broker.limit.problems()
    assert problem.kind is ProblemKind.TOO_MANY_PRODUCERS
    assert "forgets idle producers early; partition 1 of topic 'orders'" in problem.cause
    assert "'ottla config set producer.id.expiration.ms=3600000 --all-brokers'" in problem.remedy
    metrics = values(producer_families(broker.limit))
    assert metrics["ottla_producer_state_entries",] == 90
    assert metrics["ottla_producer_state_forgotten_entries_total",] == 15
    broker.enforce(PROBLEM_REPORT_DURATION_MS)
    assert not [*broker.limit.problems()]


def test_an_earlier_expiry_ends_the_report_until_the_limit_is_reached_again() -> None:
    broker = Broker()
    broker.write(0, range(100))
    broker.enforce(IDLE_MS)
    assert [*broker.limit.problems()]
    broker.producer_expiration_ms = 600_000  # the advised command would raise this value
    assert not [*broker.limit.problems()]
    broker.write(0, range(100, 200))
    broker.enforce(IDLE_MS)
    (problem,) = broker.limit.problems()
    assert "producer.id.expiration.ms" not in problem.remedy


def test_active_producers_and_open_transactions_stay_and_new_producers_wait() -> None:
    broker = Broker()
    broker.write(0, range(50), transactional=True)
    broker.clock.advance(10 * IDLE_MS)
    broker.write(0, range(50, 100))
    broker.enforce(IDLE_MS - 1)
    assert (len(broker.known()), broker.limit.is_full) == (100, True)
    assert "refuses new producers" in next(broker.limit.problems()).cause
    for producer_id in (-1, 0, 99):
        broker.limit.check(broker.replicas[0], batch(producer_id))
    with pytest.raises(ProtocolError, match="ottla.producer.state.max.entries is 100") as raised:
        broker.limit.check(broker.replicas[0], batch(100))
    assert raised.value.code is ErrorCode.NOT_ENOUGH_REPLICAS
    broker.enforce(10_000)
    assert (broker.known(), broker.limit.is_full) == (set(range(50)), False)


def test_a_producer_that_writes_during_the_search_stays() -> None:
    broker = Broker()
    broker.write(0, range(5_000))
    broker.clock.advance(IDLE_MS)

    async def story() -> None:
        search = asyncio.create_task(broker.limit.enforce())
        await async_wait_until(lambda: len(broker.known()) != 5_000, pause_seconds=0)
        broker.write(0, range(4_999, 5_000))
        await search

    asyncio.run(story())
    assert broker.known() == {4_999}


@pytest.mark.parametrize(("isr", "is_full"), [((1, 2), True), ((2,), False)])
def test_only_a_replica_that_catches_up_judges_by_the_timestamps_of_records(
    isr: tuple[int, ...], is_full: bool
) -> None:
    broker = Broker()
    cast(Replica, broker.replicas[0]).isr = isr
    written_ms = broker.clock.timestamp_ms()
    broker.clock.advance(IDLE_MS)
    broker.write(0, range(100), timestamp_ms=written_ms)
    broker.enforce()
    assert broker.limit.is_full is is_full
