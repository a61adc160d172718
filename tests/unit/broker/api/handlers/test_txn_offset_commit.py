from __future__ import annotations

from types import SimpleNamespace
from typing import Any, cast

import pytest

from broker.api.handlers import txn_offset_commit
from ottla.core.errors import ErrorCode
from ottla.protocol.messages.txn_offset_commit_request import (
    TxnOffsetCommitRequest,
    TxnOffsetCommitRequestPartition,
    TxnOffsetCommitRequestTopic,
)
from tests.support.coordinators.group_handlers import ready_cluster, versions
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
        services = cast(Any, SimpleNamespace(groups=cluster.groups, metadata=cluster.metadata))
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
