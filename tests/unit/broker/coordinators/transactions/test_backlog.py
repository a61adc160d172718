"""Commits must not outrun their markers."""

from __future__ import annotations

import asyncio

import pytest

from broker.coordinators.transactions import backlog
from ottla.core.errors import ErrorCode, ProtocolError
from tests.support.steps import Steps
from tests.unit.broker.coordinators.transactions.coordinator_with_leaders import (
    CoordinatorWithLeaders,
    with_coordinator,
)


@pytest.fixture(autouse=True)
def small_limits(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(backlog, "BACKLOG_THRESHOLD", 4)
    monkeypatch.setattr(backlog, "ACTIVE_COMPLETIONS_MAX", 8)


async def commit(cluster: CoordinatorWithLeaders, name: str, topic: str = "a") -> None:
    await cluster.end(name, topic)  # no topic has this name, so there is one marker
    await asyncio.sleep(0.001)


@with_coordinator
async def test_writers_with_ever_new_ids_run_at_the_pace_of_the_markers(
    cluster: CoordinatorWithLeaders,
) -> None:
    cluster.delay_seconds, acknowledged = 0.5, 0

    async def write(writer: int) -> None:
        nonlocal acknowledged
        for turn in range(10):
            await commit(cluster, f"sink-{writer}-{turn}")
            acknowledged += 1
            assert acknowledged - len(cluster.markers) <= backlog.BACKLOG_THRESHOLD + 10

    await asyncio.gather(*map(write, range(10)))
    await asyncio.sleep(5)
    assert len(cluster.markers) == 100


@with_coordinator
async def test_a_backlog_delays_only_the_begin_and_fences_nobody(
    cluster: CoordinatorWithLeaders,
) -> None:
    coordinator, now = cluster.coordinator, asyncio.get_running_loop().time
    identity = await coordinator.init_producer_id("known", 1_000, None)
    cluster.delay_seconds = 60
    for number in range(4):
        await commit(cluster, str(number))
    with pytest.raises(ProtocolError) as refusal:
        await commit(cluster, "new")
    assert refusal.value.code is ErrorCode.CONCURRENT_TRANSACTIONS
    began = now()
    for topic in "ab":
        assert await coordinator.add_partitions("known", identity, [(topic, 0)]) == [ErrorCode.NONE]
    await coordinator.end("known", identity, is_commit=True, client_version=cluster.version)
    assert now() - began == pytest.approx(0.1, abs=0.02)


@with_coordinator
async def test_an_offline_partition_neither_stops_nor_slows_other_transactions(
    cluster: CoordinatorWithLeaders,
) -> None:
    cluster.set_leaders("b", None)
    for number in range(50):
        await commit(cluster, str(number), "b")
    await commit(cluster, "healthy")
    await asyncio.sleep(0.1)
    assert cluster.markers == [("a", True)]
    assert not cluster.coordinator.runtime.machines()[0].has_unclaimed_prepared
    cluster.set_leaders("b", 1)
    await asyncio.sleep(3)
    assert len(cluster.markers) == 51


@with_coordinator
async def test_a_new_leader_epoch_completes_the_backlog(cluster: CoordinatorWithLeaders) -> None:
    cluster.set_leaders("a", None)
    for number in range(20):
        await commit(cluster, str(number))
    cluster.move()
    cluster.set_leaders("a", 1)
    cluster.responses = [{("a", 0): ErrorCode.TRANSACTION_COORDINATOR_FENCED}]
    await asyncio.sleep(3)
    listed = await cluster.coordinator.list_transactions()
    assert [one.state for one in listed] == ["CompleteCommit"] * 20


@with_coordinator
async def test_a_transaction_walks_no_other_ids(cluster: CoordinatorWithLeaders) -> None:
    counts = []
    for ids in (1, 500):
        for number in range(ids):
            await cluster.coordinator.init_producer_id(str(number), 60_000, None)
        with Steps() as steps:
            await commit(cluster, f"after-{ids}")
            await asyncio.sleep(0.05)
        counts.append(steps.count)
    assert counts[1] < counts[0] + 400
