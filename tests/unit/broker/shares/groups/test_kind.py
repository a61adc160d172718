"""The rules between share groups and the other kinds."""

from __future__ import annotations

from typing import Any

import pytest

from broker.coordinators.groups.consumer.requests import ConsumerHeartbeat
from broker.coordinators.groups.requests import CommitRequest, FetchRequest
from ottla.core.errors import ErrorCode
from tests.support.coordinators.group_driver import join_request, offset
from tests.support.in_loop import in_loop
from tests.support.shares.share_group_cluster import GROUP, ShareGroupCluster, T, refusal

CONSUMER = ConsumerHeartbeat(GROUP, "c", 0, None, None, "", "", 1, ("t",), None, frozenset())
COMMIT = CommitRequest(GROUP, "", None, -1, (offset(5),))


@in_loop
async def test_even_an_empty_share_group_refuses_consumers_and_offsets() -> None:
    async with ShareGroupCluster() as cluster:
        await cluster.used("t")
        groups = cluster.groups
        assert (
            await refusal(groups.join(join_request(group_id=GROUP)))
            is ErrorCode.INCONSISTENT_GROUP_PROTOCOL
        )
        for request in (
            groups.ask(CONSUMER),
            groups.commit(COMMIT),
            groups.commit(CommitRequest(GROUP, "", None, -1, (offset(5),), is_old=True)),
            groups.commit_in_transaction(COMMIT, 1, 0),
            groups.delete_offsets(GROUP, [("t", 0)]),
            groups.describe(GROUP),
        ):
            assert await refusal(request) is ErrorCode.GROUP_ID_NOT_FOUND
        assert await groups.fetch(FetchRequest(GROUP, None)) == []
        await groups.delete(GROUP)
        assert (await groups.ask(CONSUMER)).assignment


@pytest.mark.parametrize(
    "use",
    [
        lambda groups: groups.ask(CONSUMER),
        lambda groups: groups.join(join_request(group_id=GROUP)),
        lambda groups: groups.commit(COMMIT),
        lambda groups: groups.commit_in_transaction(COMMIT, 1, 0),
    ],
    ids=["consumer", "classic", "offsets", "transaction"],
)
@in_loop
async def test_an_id_in_other_use_cannot_become_a_share_group(use: Any) -> None:
    async with ShareGroupCluster(initial_rebalance_delay_ms=0) as cluster:
        await use(cluster.groups)
        for request in (cluster.beat("a", "t"), cluster.reset(T, 0, 5), cluster.describe()):
            assert await refusal(request) is ErrorCode.GROUP_ID_NOT_FOUND


@in_loop
async def test_retention_keeps_an_empty_share_group() -> None:
    async with ShareGroupCluster() as cluster:
        await cluster.used("t")
        cluster.advance(30 * 86_400_000)
        (listed,) = await cluster.groups.list_groups()
        assert (listed.kind, listed.protocol_type, listed.state) == ("share", "share", "Empty")
