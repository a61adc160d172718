"""A broker that was fenced as coordinator and does not know it yet."""

from __future__ import annotations

import asyncio
from collections import Counter
from typing import Any

import pytest

from broker.coordinators.runtime.shard import CoordinatorShard, ShardLimits
from broker.coordinators.transactions.machine import TransactionStateMachine
from broker.coordinators.transactions.records import (
    TRANSACTION_VERSION_0,
    TRANSACTION_VERSION_2,
    Record,
    StoredTransaction,
)
from broker.coordinators.transactions.requests import (
    AddPartitionsRequest,
    EndTransactionRequest,
    InitProducerRequest,
    ProducerIdentity,
)
from broker.coordinators.transactions.settings import TransactionSettings
from broker.coordinators.transactions.states import TransactionState
from ottla.core.clock import ManualClock
from ottla.core.errors import ErrorCode, ProtocolError
from tests.support.coordinators.memory_partition import MemoryPartition
from tests.support.in_loop import in_loop, turns

COMMIT_MS = 5_000
NEW = ProducerIdentity(900, 0)
OLD = ProducerIdentity(100, 4)
PRESENT = ProducerIdentity(100, 5)
LATER = ProducerIdentity(100, 6)
"""Either a successor gave out this epoch, or a power cut has lost it."""
REQUESTS = [
    (
        "end",
        EndTransactionRequest("x", LATER, True, TRANSACTION_VERSION_2),
        ErrorCode.PRODUCER_FENCED,
    ),
    ("add", AddPartitionsRequest("x", LATER, (("t", 0),), 2), ErrorCode.PRODUCER_FENCED),
    (
        "add",
        AddPartitionsRequest("x", LATER, (("t", 0),), 2, verify_only=True),
        ErrorCode.PRODUCER_FENCED,
    ),
    ("init", InitProducerRequest("x", 1_000, LATER), ErrorCode.PRODUCER_FENCED),
    (
        "end",
        EndTransactionRequest("new", NEW, True, TRANSACTION_VERSION_2),
        ErrorCode.INVALID_PRODUCER_ID_MAPPING,
    ),
    (
        "add",
        AddPartitionsRequest("new", NEW, (("t", 0),), 2),
        ErrorCode.INVALID_PRODUCER_ID_MAPPING,
    ),
    ("add", AddPartitionsRequest("x", NEW, (("t", 0),), 2), ErrorCode.INVALID_PRODUCER_ID_MAPPING),
    (
        "end",
        EndTransactionRequest("x", OLD, True, TRANSACTION_VERSION_2),
        ErrorCode.PRODUCER_FENCED,
    ),
    ("init", InitProducerRequest("x", 1_000, NEW), ErrorCode.PRODUCER_FENCED),
    (
        "end",
        EndTransactionRequest("x", PRESENT, True, TRANSACTION_VERSION_0),
        ErrorCode.INVALID_TXN_STATE,
    ),
]


class Coordinator:
    """Knows producer 100 with epoch 5 as "x"; commits when it is told to."""

    def __init__(self) -> None:
        self.clock = ManualClock(now_ms=1_000)
        self.partition = MemoryPartition(commits_at_once=False)
        machine = TransactionStateMachine(TransactionSettings())
        machine.replay(Record("x", StoredTransaction(100, 5, 1_000, TransactionState.EMPTY, 0)))
        self.shard: CoordinatorShard[TransactionStateMachine] = CoordinatorShard(
            0, 1, self.partition, self.clock, ShardLimits(COMMIT_MS), Counter()
        )
        self.shard.activate(machine, 0)

    def ask(self, method: str, request: Any) -> asyncio.Future[Any]:
        future: asyncio.Future[Any] = asyncio.get_running_loop().create_future()
        self.shard.submit(
            1, future, lambda machine, ticket, turn: getattr(machine, method)(request, ticket, turn)
        )
        return future


def code_of(future: asyncio.Future[Any]) -> ErrorCode:
    error = future.exception()
    assert isinstance(error, ProtocolError)
    return error.code


@pytest.mark.parametrize(("method", "request_", "code"), REQUESTS)
def test_it_refuses_no_producer_for_good(method: str, request_: Any, code: ErrorCode) -> None:
    @in_loop
    async def test() -> None:
        fenced = Coordinator()
        response = fenced.ask(method, request_)
        await turns()
        assert not response.done()
        fenced.clock.advance(COMMIT_MS)
        fenced.shard.on_deadline(fenced.clock.now_ms())
        assert code_of(response) is ErrorCode.COORDINATOR_NOT_AVAILABLE

        rightful = Coordinator()
        response = rightful.ask(method, request_)
        rightful.partition.commit()
        await turns()
        assert code_of(response) is code
        assert rightful.shard.machine is not None
        assert [*rightful.shard.machine.transactions] == ["x"]

    test()


@in_loop
async def test_it_does_not_tell_a_leader_that_a_transaction_lacks_its_partition() -> None:
    fenced = Coordinator()
    response = fenced.ask(
        "add", AddPartitionsRequest("x", PRESENT, (("t", 0),), 2, verify_only=True)
    )
    await turns()
    assert not response.done()
    fenced.partition.commit()
    await turns()
    assert response.result() == [ErrorCode.INVALID_TXN_STATE]
