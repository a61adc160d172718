from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence
from types import SimpleNamespace
from typing import Any, cast

from broker.coordinators.transactions.interfaces import MarkerWrite, TopicPartition
from broker.coordinators.transactions.marker_sender import (
    PARTITIONS_PER_MARKER_WRITE,
    PARTITIONS_PER_RPC,
    MarkerSender,
)
from broker.coordinators.transactions.records import StoredTransaction
from broker.coordinators.transactions.requests import PreparedTransaction
from broker.coordinators.transactions.service import PARTITIONS_PER_RPC_MAX
from broker.coordinators.transactions.states import TransactionState as State
from ottla.core.errors import ErrorCode, ProtocolError
from tests.support.in_loop import in_loop, turns
from tests.unit.broker.coordinators.transactions.fake_leaders import FakeLeaders


class SenderWithLeaders(FakeLeaders):
    """A real sender, and two topics whose leaders are brokers 1 and 2."""

    def __init__(self) -> None:
        super().__init__()
        self.set_leaders("t", 1, 2)
        self.set_leaders("u", 2)
        self.sender = MarkerSender(self, cast(Any, self))

    async def write(
        self, *partitions: TopicPartition, is_current: Callable[[], bool] = lambda: True
    ) -> bool:
        stored = StoredTransaction(
            7, 3, 1_000, State.PREPARE_COMMIT, 0, 0, frozenset(partitions), client_version=2
        )
        return await self.sender.write_all(PreparedTransaction("tx", stored), 5, is_current)


@in_loop
async def test_every_leader_gets_the_markers_of_its_partitions() -> None:
    cluster = SenderWithLeaders()
    assert await cluster.write(("t", 0), ("t", 1), ("u", 0)) is True
    sent = {broker: {p for w in writes for p in w.partitions} for broker, writes in cluster.calls}
    assert sent == {1: {("t", 0)}, 2: {("t", 1), ("u", 0)}}
    marker = cluster.calls[0][1][0].marker
    assert (marker.producer_id, marker.producer_epoch, marker.coordinator_epoch) == (7, 3, 5)
    assert marker.is_commit
    assert marker.is_bumped


@in_loop
async def test_what_is_not_confirmed_is_asked_for_again() -> None:
    cluster = SenderWithLeaders()
    cluster.responses = [
        {("t", 0): ErrorCode.NOT_LEADER_OR_FOLLOWER},
        ProtocolError(ErrorCode.COORDINATOR_NOT_AVAILABLE),
        {("t", 0): ErrorCode.REQUEST_TIMED_OUT},
    ]
    assert await cluster.write(("t", 0)) is True
    assert len(cluster.calls) == 4


@in_loop
async def test_topics_that_are_gone_and_producers_that_are_further_are_done() -> None:
    cluster = SenderWithLeaders()
    assert await cluster.write(("gone", 0)) is True
    assert cluster.calls == []
    cluster.responses = [{("t", 0): ErrorCode.INVALID_PRODUCER_EPOCH}]
    assert await cluster.write(("t", 0)) is True
    assert len(cluster.calls) == 1


@in_loop
async def test_a_later_coordinator_ends_it() -> None:
    cluster = SenderWithLeaders()
    cluster.responses = [{("t", 0): ErrorCode.TRANSACTION_COORDINATOR_FENCED}]
    assert await cluster.write(("t", 0)) is False
    cluster.set_leaders("t", None, 2)
    assert await cluster.write(("t", 0), is_current=lambda: False) is False


@in_loop
async def test_what_goes_to_one_broker_at_one_time_goes_in_one_call() -> None:
    cluster = SenderWithLeaders()
    assert all(await asyncio.gather(*(cluster.write(("u", 0)) for _ in range(10))))
    assert [len(writes) for _, writes in cluster.calls] == [10]


@in_loop
async def test_no_call_has_more_partitions_than_its_receiver_takes() -> None:
    cluster = SenderWithLeaders()
    wide = [("wide", index) for index in range(2 * PARTITIONS_PER_MARKER_WRITE + 1)]
    cluster.set_leaders("wide", *[3] * len(wide))
    assert all(await asyncio.gather(*(cluster.write(*wide) for _ in range(20))))
    counts = [sum(len(w.partitions) for w in writes) for _, writes in cluster.calls]
    assert max(counts) <= PARTITIONS_PER_RPC < PARTITIONS_PER_RPC_MAX
    assert sum(counts) == 20 * len(wide)


@in_loop
async def test_a_request_with_a_response_completes_though_others_keep_coming() -> None:
    cluster = SenderWithLeaders()
    others: set[asyncio.Task[bool]] = set()

    async def write_markers(broker_id: int, writes: Sequence[MarkerWrite]) -> Any:
        if len(others) < 50:
            others.add(asyncio.create_task(cluster.write(("u", 0))))
        return await cluster.write_markers(broker_id, writes)

    cluster.sender = MarkerSender(
        cast(Any, SimpleNamespace(write_markers=write_markers)),
        cast(Any, SimpleNamespace(state=cluster)),
    )
    await cluster.write(("u", 0))
    assert len(others) < 5
    while pending := [task for task in others if not task.done()]:
        await asyncio.wait(pending)


@in_loop
async def test_a_response_releases_all_its_transactions_within_a_few_turns() -> None:
    cluster = SenderWithLeaders()
    writes = [asyncio.create_task(cluster.write(("u", 0))) for _ in range(200)]
    await turns()
    assert all(write.done() for write in writes)


@in_loop
async def test_a_call_ends_with_the_last_of_its_cancelled_writers() -> None:
    cluster = SenderWithLeaders()
    cluster.delay_seconds = 1_000
    first, second = (asyncio.create_task(cluster.write(("u", 0))) for _ in range(2))
    await turns()
    first.cancel()
    await turns()
    assert not second.done()
    second.cancel()
    await turns()
    assert asyncio.all_tasks() == {asyncio.current_task()}
