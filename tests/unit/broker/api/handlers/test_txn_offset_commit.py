from __future__ import annotations

from types import SimpleNamespace
from typing import Any, cast

import pytest

from broker.api.handlers import txn_offset_commit
from broker.coordinators.transactions.connections import NewestProducerConnections
from ottla.core.errors import ErrorCode
from ottla.protocol.messages.txn_offset_commit_request import (
    TxnOffsetCommitRequest,
    TxnOffsetCommitRequestPartition,
    TxnOffsetCommitRequestTopic,
)
from storage.process.measures import ErrorCounts
from tests.support.coordinators.group_handlers import TOPIC_ID, call, ready_cluster, versions
from tests.support.in_loop import in_loop


@pytest.mark.parametrize("group_id", ["", "g" * 32_768])
@pytest.mark.parametrize("version", versions(txn_offset_commit))
def test_a_group_id_that_no_group_may_have_joins_no_transaction(
    version: int, group_id: str
) -> None:
    @in_loop
    async def test() -> None:
        cluster = await ready_cluster()
        # Without `transaction_gate` and `replicas`: whoever asks them fails.
        services = cast(
            Any,
            SimpleNamespace(groups=cluster.groups, metadata=cluster.metadata, errors=ErrorCounts()),
        )
        partition = TxnOffsetCommitRequestPartition(0, 7)
        request = TxnOffsetCommitRequest(
            transactional_id="x",
            group_id=group_id,
            producer_id=7,
            producer_epoch=0,
            topics=[TxnOffsetCommitRequestTopic("t", [partition])],
        )
        context = cast(Any, SimpleNamespace(api_version=version))
        reply = cast(Any, await txn_offset_commit.handle(services, context, request))
        code = reply.topics[0].partitions[0].error_code
        assert code == ErrorCode.INVALID_GROUP_ID

    test()


@pytest.mark.parametrize("version", versions(txn_offset_commit))
@in_loop
async def test_an_offset_is_rejected_if_the_topic_lacks_its_partition(version: int) -> None:
    topic = TxnOffsetCommitRequestTopic(
        partitions=[TxnOffsetCommitRequestPartition(index, 7) for index in (-1, 2, 3)]
    )
    if version >= 6:
        topic.topic_id = TOPIC_ID
    else:
        topic.name = "t"
    request = TxnOffsetCommitRequest(
        transactional_id="x", group_id="g", producer_id=7, producer_epoch=0, topics=[topic]
    )
    # The transaction is already open in the group's partition, so it needs no admission.
    partition = SimpleNamespace(begin_admission=lambda *_, **__: None)
    parts = {
        "replicas": SimpleNamespace(partition=lambda *_: partition),
        "admissions": SimpleNamespace(verifies=True),
        "transactions": SimpleNamespace(offset_connections=NewestProducerConnections()),
    }
    async with await ready_cluster() as cluster:
        await cluster.lead()
        reply = await call(cluster, txn_offset_commit, version, request, parts=parts)
    unknown = ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
    codes = [result.error_code for result in reply.topics[0].partitions]
    assert codes == [unknown, ErrorCode.NONE, unknown]
