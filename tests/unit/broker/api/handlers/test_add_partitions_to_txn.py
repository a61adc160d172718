"""A client that aborts sends EndTxn before it has the response to what it added."""

from __future__ import annotations

import asyncio
from typing import Any, cast

import pytest

from broker.api.handlers import add_offsets_to_txn, add_partitions_to_txn, end_txn
from broker.api.handlers.spec import RequestContext
from broker.api.security.session import Session
from ottla.core.errors import ErrorCode
from ottla.protocol.api import ApiKey
from ottla.protocol.messages.add_offsets_to_txn_request import AddOffsetsToTxnRequest
from ottla.protocol.messages.add_partitions_to_txn_request import (
    AddPartitionsToTxnRequest,
    AddPartitionsToTxnTransaction,
)
from ottla.protocol.messages.end_txn_request import EndTxnRequest
from tests.support.coordinators.transaction_handlers import TOPICS, Broker
from tests.support.in_loop import in_loop, turns


def context(version: int) -> RequestContext:
    return RequestContext(ApiKey.ADD_PARTITIONS_TO_TXN, version, 1, None, Session("c", "L"))


@pytest.mark.parametrize(
    ("handler", "request_", "version"),
    [
        (add_partitions_to_txn, AddPartitionsToTxnRequest([], "x", 7, 0, TOPICS), 3),
        (
            add_partitions_to_txn,
            AddPartitionsToTxnRequest([AddPartitionsToTxnTransaction("x", 7, 0, False, TOPICS)]),
            5,
        ),
        (add_offsets_to_txn, AddOffsetsToTxnRequest("x", 7, 0, "g"), 3),
    ],
)
def test_partitions_are_added_before_an_end_that_arrives_with_them(
    handler: Any, request_: Any, version: int
) -> None:
    @in_loop
    async def test() -> None:
        broker = Broker()
        services = cast(Any, broker)
        added = asyncio.create_task(handler.handle(services, context(version), request_))
        ended = asyncio.create_task(
            cast(Any, end_txn.handle(services, context(1), EndTxnRequest("x", 7, 0, False)))
        )
        await turns()
        assert broker.decided == ["add", "end"]
        assert not added.done()
        broker.committed.set()
        await asyncio.gather(added, ended)

    test()


def test_a_partition_that_is_not_in_the_transaction_fails_its_verification_as_abortable():
    async def verify(*asked, **options):
        return [ErrorCode.INVALID_TXN_STATE]

    broker = Broker()
    broker.add_partitions = verify
    request = AddPartitionsToTxnRequest([AddPartitionsToTxnTransaction("x", 7, 0, True, TOPICS)])
    response = asyncio.run(add_partitions_to_txn.handle(broker, context(5), request))
    (partition,) = response.results_by_transaction[0].topic_results[0].results_by_partition
    assert partition.partition_error_code == ErrorCode.TRANSACTION_ABORTABLE
