"""Counts the sequential round trips between brokers that a transaction of one record takes.

The coordinator and the partition's leader are different brokers. A call between them and the
replication of a batch each take one round trip of virtual time. Everything else takes no time.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from types import SimpleNamespace
from typing import Any

import pytest

from broker.coordinators.transactions import waiting_requests
from broker.coordinators.transactions.admission import BatchProducerInfo, TransactionVerifier
from broker.coordinators.transactions.channel import TransactionChannel
from broker.coordinators.transactions.records import TRANSACTION_VERSION_2
from broker.coordinators.transactions.service import TransactionService
from broker.replication.interfaces import TransactionMarker
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.record.build import build_batch
from tests.support.broker.partitions import Host
from tests.support.steps import Steps
from tests.unit.broker.coordinators.transactions.coordinator_with_leaders import (
    CoordinatorWithLeaders,
    with_coordinator,
)

TRIP_SECONDS = 0.002


def trips() -> float:
    return asyncio.get_running_loop().time() / TRIP_SECONDS


class Producer:
    """With the real admission, channel and partition."""

    def __init__(self, cluster: CoordinatorWithLeaders) -> None:
        self.cluster, self.coordinator = cluster, cluster.coordinator
        self.is_implicit = cluster.version == TRANSACTION_VERSION_2
        self.partition = Host().partition(replicas=(1,))
        self.where = self.partition.topic, 0
        self.visible_at: list[float] = []
        self.sequence = 0
        cluster.set_leaders(self.partition.topic, 2)
        cluster.log.commits_at_once, cluster.log.commit_seconds = False, TRIP_SECONDS
        cluster.write_markers = self._write_markers
        channel = TransactionChannel(2, "c", None, None)
        channel.coordinator, channel._call = self.coordinator, self._call
        self.admissions = TransactionVerifier(channel, verifies=True)

    async def _call(self, broker_id: int, call: Callable[[Any], Any]) -> Any:
        service = TransactionService(broker_id, "c", None, self.coordinator)
        await asyncio.sleep(TRIP_SECONDS / 2)
        response = await call(SimpleNamespace(Admit=lambda one, timeout: service.Admit(one, None)))
        await asyncio.sleep(TRIP_SECONDS / 2)
        return response

    async def _write_markers(self, broker_id: int, writes: Any) -> Any:
        (write,) = writes
        await asyncio.sleep(TRIP_SECONDS / 2)
        self.partition.append_marker(write.marker)
        await asyncio.sleep(TRIP_SECONDS)
        assert self.partition.consumer_view.last_stable_offset == self.partition.log_end_offset
        self.visible_at.append(trips())
        await asyncio.sleep(TRIP_SECONDS / 2)
        return [{self.where: ErrorCode.NONE}]

    async def transact(self) -> None:
        if not self.is_implicit:
            await self.coordinator.add_partitions("tx", self.identity, [self.where])
        producer_id, producer_epoch = self.identity.producer_id, self.identity.producer_epoch
        batch = build_batch(
            [(None, b"record", (), 1_700_000_000_000)],
            producer_id=producer_id,
            producer_epoch=producer_epoch,
            base_sequence=self.sequence,
            transactional=True,
        )
        origin = BatchProducerInfo(
            "tx", producer_id, producer_epoch, self.is_implicit, is_abortable=True
        )
        await self.admissions.append(self.partition, memoryview(batch), origin, self.sequence)
        await asyncio.sleep(TRIP_SECONDS)
        self.sequence += not self.is_implicit
        self.identity = await self.coordinator.end(
            "tx", self.identity, is_commit=True, client_version=self.cluster.version
        )

    async def count(self) -> list[tuple[float, float]]:
        """Of three transactions in a row: the trips until the commit, and until it is visible."""
        self.identity = await self.coordinator.init_producer_id("tx", 60_000, None)
        spans = []
        for _ in range(3):
            began = trips()
            await self.transact()
            spans.append((began, trips()))
        await asyncio.sleep(10 * TRIP_SECONDS)
        return [
            (round(committed - began, 1), round(visible - began, 1))
            for (began, committed), visible in zip(spans, self.visible_at, strict=True)
        ]


def expected(cluster: CoordinatorWithLeaders) -> list[tuple[float, float]]:
    following = (5.5, 7) if cluster.version == TRANSACTION_VERSION_2 else (6, 7.5)
    return [(4, 5.5), following, following]


@with_coordinator
async def test_transactions_in_a_row_need_no_retry(cluster: CoordinatorWithLeaders) -> None:
    """KAFKA-5477 and kafkajs issue 304: each one paid the client's pause before a retry."""
    assert await Producer(cluster).count() == expected(cluster)


@with_coordinator
async def test_records_of_other_producers_add_no_wait(cluster: CoordinatorWithLeaders) -> None:
    async def disturb() -> None:
        for number in range(150):
            tasks.create_task(cluster.coordinator.init_producer_id(str(number), 60_000, None))
            await asyncio.sleep(TRIP_SECONDS / 7)

    producer = Producer(cluster)
    async with asyncio.TaskGroup() as tasks:
        tasks.create_task(disturb())
        assert await producer.count() == expected(cluster)


@pytest.mark.parametrize(
    ("admitted", "marked", "is_bumped", "is_valid"),
    [(5, 5, True, True), (5, 6, True, False), (5, 5, False, False), (32767, 32767, True, False)],
)
def test_an_admission_outlasts_only_the_marker_of_a_lower_epoch(
    admitted: int, marked: int, is_bumped: bool, is_valid: bool
) -> None:
    partition = Host().partition(replicas=(1,))
    admission = partition.begin_admission(7, admitted)
    partition.append_marker(TransactionMarker(7, marked, 0, is_commit=True, is_bumped=is_bumped))
    assert partition.admissions.is_admitted(admission) == is_valid


async def decide_commit(cluster: CoordinatorWithLeaders) -> Any:
    """Returns the producer's next identity while the marker is on its way."""
    identity = await cluster.coordinator.init_producer_id("tx", 60_000, None)
    await cluster.coordinator.add_partitions("tx", identity, [("a", 0)])
    return await cluster.coordinator.end(
        "tx", identity, is_commit=True, client_version=cluster.version
    )


@with_coordinator
async def test_a_failover_that_loses_the_completion_admits_nothing(
    cluster: CoordinatorWithLeaders,
) -> None:
    coordinator, log = cluster.coordinator, cluster.log
    identity = await decide_commit(cluster)
    log.commits_at_once = False
    added = coordinator.add_partitions("tx", identity, [("b", 0)])
    await asyncio.sleep(0.1)
    assert log.log_end_offset == log.high_watermark + 2  # COMPLETE_COMMIT and ONGOING
    verified = coordinator.add_partitions("tx", identity, [("b", 0)], verify_only=True)
    log.commit(log.high_watermark + (cluster.version == TRANSACTION_VERSION_2))
    await asyncio.sleep(0.1)
    coordinator.runtime.on_leadership(0, log.change_epoch(keep=log.high_watermark), True)
    log.commits_at_once = True
    for response in (added, verified):
        with pytest.raises(ProtocolError, match="NOT_COORDINATOR"):
            await response
    await asyncio.sleep(0.1)
    assert set(cluster.markers) == {("a", True)}
    assert (await coordinator.describe("tx")).state.shown == "CompleteCommit"


@with_coordinator
async def test_markers_follow_a_decision_that_is_committed_after_its_time_out(
    cluster: CoordinatorWithLeaders,
) -> None:
    identity = await cluster.coordinator.init_producer_id("tx", 60_000, None)
    await cluster.coordinator.add_partitions("tx", identity, [("a", 0)])
    cluster.log.commits_at_once = False
    with pytest.raises(ProtocolError, match="COORDINATOR_NOT_AVAILABLE"):
        await cluster.coordinator.end(
            "tx", identity, is_commit=True, client_version=cluster.version
        )
    await asyncio.sleep(1)
    assert not cluster.markers
    cluster.log.commit()
    await asyncio.sleep(0.2)
    assert cluster.markers == [("a", True)]


@with_coordinator
async def test_waiting_requests_are_limited_and_a_cancelled_one_begins_nothing(
    cluster: CoordinatorWithLeaders,
) -> None:
    cluster.delay_seconds = 0.8
    identity, add = await decide_commit(cluster), cluster.coordinator.add_partitions
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(waiting_requests, "REQUESTS_MAX", 1)
        waiting, surplus = [add("tx", identity, [("b", 0)]) for _ in range(2)]
    assert surplus.exception().code is ErrorCode.CONCURRENT_TRANSACTIONS
    with pytest.raises(ProtocolError, match="CONCURRENT_TRANSACTIONS"):
        await waiting
    cancelled = add("tx", identity, [("b", 0)])
    await asyncio.sleep(0.1)
    assert cancelled.cancel()
    await asyncio.sleep(1)
    assert (await cluster.coordinator.describe("tx")).state.shown == "CompleteCommit"


@with_coordinator
async def test_an_idle_coordinator_sleeps_and_still_aborts_at_the_time_out(
    cluster: CoordinatorWithLeaders,
) -> None:
    identity = await cluster.coordinator.init_producer_id("tx", 60_000, None)
    await cluster.coordinator.add_partitions("tx", identity, [("a", 0)])
    await asyncio.sleep(1)
    with Steps() as steps:
        await asyncio.sleep(58)
    assert steps.count == 0
    await asyncio.sleep(12)
    assert cluster.markers == [("a", False)]
