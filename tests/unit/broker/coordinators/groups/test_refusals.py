"""A broker that was fenced as coordinator of groups and does not know it yet."""

from __future__ import annotations

import asyncio
from typing import Any

import pytest

from broker.coordinators.groups.consumer.requests import ConsumerHeartbeat
from broker.coordinators.groups.requests import CommitRequest, HeartbeatRequest, OffsetToCommit
from ottla.core.errors import ErrorCode
from tests.support.coordinators.group_cluster import GroupCluster, code_of, index_of
from tests.support.coordinators.group_driver import SETTINGS, join_request
from tests.support.in_loop import in_loop, turns

GROUP = "group"
OFFSETS = (OffsetToCommit("t", 0, 5),)


def consumer_beat(member_id: str, epoch: int, **fields: Any) -> ConsumerHeartbeat:
    values: dict[str, Any] = {
        "instance_id": None,
        "rack_id": None,
        "client_id": "client",
        "client_host": "/127.0.0.1",
        "rebalance_timeout_ms": 1_000,
        "topics": ("t",),
        "assignor": None,
        "owned": frozenset(),
    }
    return ConsumerHeartbeat(GROUP, member_id, epoch, **(values | fields))


async def refusals(cluster: GroupCluster, kind: str) -> list[tuple[asyncio.Future[Any], ErrorCode]]:
    """What the coordinator returns to a member of a later epoch, and to one that it never met."""
    groups, partition = cluster.groups, cluster.partitions[index_of(GROUP)]
    if kind == "classic":
        member_id = groups.new_member_id("client")
        asked = join_request(fresh_member_id=member_id, instance_id="one")
        generation = (await groups.join(asked)).generation
        partition.commits_at_once = False
        return [
            (
                groups.heartbeat(HeartbeatRequest(GROUP, generation + 1, member_id, None)),
                ErrorCode.ILLEGAL_GENERATION,
            ),
            (
                groups.commit(CommitRequest(GROUP, member_id, None, generation + 1, OFFSETS)),
                ErrorCode.ILLEGAL_GENERATION,
            ),
            (
                groups.heartbeat(HeartbeatRequest(GROUP, generation, "new", "one")),
                ErrorCode.FENCED_INSTANCE_ID,
            ),
            (
                groups.heartbeat(HeartbeatRequest(GROUP, generation, "new", None)),
                ErrorCode.UNKNOWN_MEMBER_ID,
            ),
        ]
    epoch = (await groups.ask(consumer_beat("m", 0, instance_id="one"))).member_epoch
    partition.commits_at_once = False
    return [
        (
            groups.ask(consumer_beat("m", epoch + 1)),
            ErrorCode.FENCED_MEMBER_EPOCH,
        ),
        (
            groups.commit(CommitRequest(GROUP, "m", None, epoch + 1, OFFSETS)),
            ErrorCode.STALE_MEMBER_EPOCH,
        ),
        (
            groups.ask(consumer_beat("new", 0, instance_id="one")),
            ErrorCode.UNRELEASED_INSTANCE_ID,
        ),
    ]


@pytest.mark.parametrize("kind", ["classic", "consumer"])
@pytest.mark.parametrize("is_fenced", [True, False])
def test_it_takes_no_member_its_place(kind: str, is_fenced: bool) -> None:
    @in_loop
    async def test() -> None:
        async with GroupCluster() as cluster:
            cluster.create_offsets_topic()
            await cluster.lead()
            responses = await refusals(cluster, kind)
            await turns()
            assert not any(response.done() for response, _ in responses)
            if is_fenced:
                cluster.clock.advance(SETTINGS.commit_timeout_ms)
                cluster.groups.runtime.on_deadline(cluster.clock.now_ms())
            else:
                cluster.partitions[index_of(GROUP)].commit()
            await turns()
            codes = [code_of(response) for response, _ in responses]
            if is_fenced:
                assert set(codes) == {ErrorCode.COORDINATOR_NOT_AVAILABLE}
            else:
                assert codes == [code for _, code in responses]

    test()
