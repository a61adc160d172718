"""A request from a replaced connection reaches no coordinator (tests/SAFETY.md, rule 57)."""

from __future__ import annotations

import asyncio
from types import SimpleNamespace
from typing import Any

import pytest

from broker.api.handlers import (
    add_offsets_to_txn,
    add_partitions_to_txn,
    end_txn,
    init_producer_id,
    txn_offset_commit,
)
from broker.api.handlers.spec import CloseConnection, RequestContext
from broker.api.security.session import Session
from broker.coordinators.transactions.connections import (
    POOLED_PRODUCER_RETRIES_MAX,
    REFUSALS_BEFORE_POOLED,
    NewestProducerConnections,
)
from broker.coordinators.transactions.requests import ProducerIdentity
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.protocol.messages.add_offsets_to_txn_request import AddOffsetsToTxnRequest
from ottla.protocol.messages.add_partitions_to_txn_request import (
    AddPartitionsToTxnRequest,
    AddPartitionsToTxnTransaction,
)
from ottla.protocol.messages.end_txn_request import EndTxnRequest
from ottla.protocol.messages.init_producer_id_request import InitProducerIdRequest
from ottla.protocol.messages.txn_offset_commit_request import (
    TxnOffsetCommitRequest,
    TxnOffsetCommitRequestPartition,
    TxnOffsetCommitRequestTopic,
)
from storage.process.measures import ErrorCounts
from tests.support.coordinators.transaction_handlers import TOPICS, Broker
from tests.support.in_loop import in_loop, turns

REQUESTS = {
    "end": (end_txn, EndTxnRequest("x", 7, 0, True)),
    "partitions": (add_partitions_to_txn, AddPartitionsToTxnRequest([], "x", 7, 0, TOPICS)),
    "group": (add_offsets_to_txn, AddOffsetsToTxnRequest("x", 7, 0, "g")),
    "init": (init_producer_id, InitProducerIdRequest("x", 60_000, 7, 0)),
}
OFFSETS = txn_offset_commit, TxnOffsetCommitRequest("x", "g", 7, 0)


class Coordinators(Broker):
    """Also coordinates the group. `old` and `new` are two connections."""

    def __init__(self) -> None:
        super().__init__()
        self.committed.set()
        self.old, self.new = Session("old", "L"), Session("new", "L")
        self.errors = ErrorCounts()
        self.offset_connections = NewestProducerConnections()
        self.groups.wait_partition = self._wait_partition
        self.groups.commit_in_transaction = self._commit_offsets

    async def _wait_partition(self, group_id: str) -> Any:
        return SimpleNamespace(index=3)

    async def _commit_offsets(self, *asked: Any) -> list[ErrorCode]:
        self.decided.append("offsets")
        return []

    async def init_producer_id(self, *asked: Any) -> ProducerIdentity:
        self.decided.append("init")
        return ProducerIdentity(7, 1)

    async def serve(self, session: Session, handler: Any, request: Any, version: int = 3) -> Any:
        context = RequestContext(handler.HANDLER.api_key, version, 1, None, session)
        return await handler.handle(self, context, request)


@pytest.fixture
def slow_admissions(monkeypatch: pytest.MonkeyPatch) -> list[asyncio.Event]:
    """Each event delays the admission of one TxnOffsetCommit."""
    events: list[asyncio.Event] = []

    async def wait_admitted(*arguments: Any) -> None:
        if events:
            await events.pop().wait()

    monkeypatch.setattr(txn_offset_commit, "_wait_until_in_transaction", wait_admitted)
    return events


@pytest.mark.parametrize("late", REQUESTS)
@pytest.mark.parametrize("current", REQUESTS)
@in_loop
async def test_a_late_request_closes_its_connection_and_changes_nothing(
    current: str, late: str
) -> None:
    broker = Coordinators()
    await broker.serve(broker.new, *REQUESTS[current])
    with pytest.raises(CloseConnection, match="has used a newer connection"):
        await broker.serve(broker.old, *REQUESTS[late])
    assert len(broker.decided) == 1


@in_loop
async def test_offsets_are_refused_if_they_become_late_while_they_wait(
    slow_admissions: list[asyncio.Event],
) -> None:
    broker = Coordinators()
    slow_admissions.append(admitted := asyncio.Event())
    late = asyncio.create_task(broker.serve(broker.old, *OFFSETS))
    await turns()
    await broker.serve(broker.new, *OFFSETS)
    admitted.set()
    with pytest.raises(CloseConnection):
        await late
    assert broker.decided == ["offsets"]


@pytest.mark.usefixtures("slow_admissions")
@in_loop
async def test_a_producer_may_have_one_connection_for_each_coordinator_of_a_broker() -> None:
    broker = Coordinators()
    for _ in range(2):
        await broker.serve(broker.new, *OFFSETS)
        await broker.serve(broker.old, *REQUESTS["end"])
    assert broker.decided == ["offsets", "end"] * 2


@in_loop
async def test_a_broker_that_verifies_a_partition_replaces_no_connection() -> None:
    broker = Coordinators()
    request = AddPartitionsToTxnRequest([AddPartitionsToTxnTransaction("x", 7, 0, True, TOPICS)])
    await broker.serve(broker.new, add_partitions_to_txn, request, version=4)
    await broker.serve(broker.old, *REQUESTS["end"])
    assert broker.decided == ["add", "end"]


async def reveal_pool(broker: Coordinators, handler: Any, request: Any) -> None:
    await broker.serve(broker.new, handler, request)
    for _ in range(REFUSALS_BEFORE_POOLED):
        with pytest.raises(CloseConnection):
            await broker.serve(broker.old, handler, request)


@pytest.mark.parametrize("late", REQUESTS)
@in_loop
async def test_behind_a_pool_a_late_request_must_be_retried_and_changes_nothing(late: str) -> None:
    broker, warnings = Coordinators(), list[str]()
    broker.old.warn = warnings.append
    await reveal_pool(broker, *REQUESTS["end"])
    assert not warnings
    try:
        code = (await broker.serve(broker.old, *REQUESTS[late])).error_code
    except ProtocolError as error:  # dispatch writes the response
        code = error.code
    assert code == ErrorCode.CONCURRENT_TRANSACTIONS
    assert broker.decided == ["end"]
    assert "listener.name.l.ottla.proxy.pools.connections=true" in warnings[0]


@pytest.mark.usefixtures("slow_admissions")
@in_loop
async def test_behind_a_pool_late_offsets_get_a_code_of_group_coordinators() -> None:
    broker = Coordinators()
    await reveal_pool(broker, *OFFSETS)
    broker.metadata.state.topic_named = lambda name: None
    topic = TxnOffsetCommitRequestTopic("t", partitions=[TxnOffsetCommitRequestPartition(0, 5)])
    request = TxnOffsetCommitRequest("x", "g", 7, 0, topics=[topic])
    response = await broker.serve(broker.old, txn_offset_commit, request)
    assert response.topics[0].partitions[0].error_code == ErrorCode.COORDINATOR_LOAD_IN_PROGRESS
    assert broker.decided == ["offsets"]


@in_loop
async def test_a_pool_that_never_uses_the_newest_connection_loses_its_old_ones() -> None:
    broker = Coordinators()
    await reveal_pool(broker, *REQUESTS["end"])
    for _ in range(2):
        await broker.serve(broker.new, *REQUESTS["end"])
        for _ in range(POOLED_PRODUCER_RETRIES_MAX):
            response = await broker.serve(broker.old, *REQUESTS["end"])
            assert response.error_code == ErrorCode.CONCURRENT_TRANSACTIONS
    for _ in range(2):
        with pytest.raises(CloseConnection):
            await broker.serve(broker.old, *REQUESTS["end"])


@in_loop
async def test_a_listener_for_a_pool_compares_no_connections() -> None:
    broker = Coordinators()
    broker.old.is_pooled = broker.new.is_pooled = True
    for session in (broker.new, broker.old):
        await broker.serve(session, *REQUESTS["end"])
    assert broker.decided == ["end", "end"]
