"""A step that pauses keeps its shard, and lets the event loop serve others."""

from __future__ import annotations

import asyncio
from typing import Any

import pytest

from broker.coordinators.groups.requests import CommitRequest, FetchRequest, HeartbeatRequest
from broker.coordinators.groups.stored import OffsetRecord
from broker.coordinators.runtime.machine import DecisionEffects
from broker.replication.interfaces import TransactionMarker
from ottla.core.errors import ErrorCode, ProtocolError
from storage.process.slicing import STEPS_BEFORE_FIRST_PAUSE, pause
from tests.support.coordinators.group_cluster import GroupCluster, code_of, index_of
from tests.support.coordinators.group_driver import GROUP, join_request, offset
from tests.support.coordinators.group_handlers import ready_cluster
from tests.support.in_loop import in_loop, turns
from tests.support.pauses import pausing_everywhere
from tests.support.waiting import attempts

INDEX = index_of(GROUP)
COMMIT = CommitRequest(GROUP, "", None, -1, (offset(7),))


def occupy(cluster: GroupCluster) -> asyncio.Event:
    """Begin a step that commits an offset once the returned event is set."""
    done = asyncio.Event()

    def decide(machine: Any, turn: DecisionEffects[Any]) -> None:
        for _ in attempts("the end of the step", pause_seconds=0):
            if done.is_set():
                break
            pause(STEPS_BEFORE_FIRST_PAUSE)
        machine.commit(CommitRequest(GROUP, "", None, -1, (offset(1),)), 0, turn)

    cluster.groups.runtime.tell(INDEX, decide)
    return done


@in_loop
async def test_requests_wait_in_order_and_other_shards_serve() -> None:
    async with await ready_cluster() as cluster:
        await cluster.lead()
        groups, done = cluster.groups, occupy(cluster)
        before = groups.fetch(FetchRequest(GROUP, None))
        groups.commit(COMMIT).cancel()
        after = groups.fetch(FetchRequest(GROUP, None))
        other = next(name for name in "abcd" if index_of(name) != INDEX)
        assert await groups.fetch(FetchRequest(other, None)) == []
        assert not before.done()
        done.set()
        found = [(await one)[0].committed for one in (before, after)]
        assert [one and one.offset for one in found] == [1, 7]


@in_loop
async def test_a_shard_that_closes_fails_the_queue_and_appends_nothing() -> None:
    async with await ready_cluster() as cluster:
        await cluster.lead()
        done, committing = occupy(cluster), cluster.groups.commit(COMMIT)
        cluster.groups.runtime.close()
        assert code_of(committing) is ErrorCode.NOT_COORDINATOR
        done.set()
        await turns()
        assert cluster.partitions[INDEX].records() == []


@in_loop
async def test_a_session_does_not_expire_while_its_heartbeat_waits() -> None:
    async with await ready_cluster() as cluster:
        await cluster.lead()
        groups, runtime = cluster.groups, cluster.groups.runtime
        other = next(f"g{n}" for n in range(99) if index_of(f"g{n}") == INDEX)
        await groups.join(join_request(group_id=other, session_timeout_ms=20_000))
        runtime.tell(
            INDEX, lambda machine, turn: machine._deadlines.schedule_no_later_than(other, 2_000)
        )
        done = occupy(cluster)
        cluster.clock.advance(1_000)
        runtime.on_deadline(cluster.clock.now_ms())
        beat = groups.heartbeat(HeartbeatRequest(other, 1, "fresh-", None))
        cluster.clock.advance(30_000)
        done.set()
        await asyncio.wait([beat])
        assert beat.exception() is None


@in_loop
async def test_offsets_never_follow_the_queued_marker_of_their_transaction() -> None:
    async with await ready_cluster() as cluster:
        await cluster.lead()
        groups, done = cluster.groups, occupy(cluster)
        groups.end_transaction(INDEX, TransactionMarker(7, 0, 0, is_commit=False)).cancel()
        late = groups.commit_in_transaction(COMMIT, 7, 0)
        of_another = groups.commit_in_transaction(COMMIT, 8, 0)
        done.set()
        with pytest.raises(ProtocolError) as raised:
            await late
        assert raised.value.code is ErrorCode.COORDINATOR_LOAD_IN_PROGRESS
        await of_another
        await groups.commit_in_transaction(COMMIT, 7, 1)


@pytest.mark.parametrize(("count", "pauses"), [(100, False), (1_000, True)])
@in_loop
async def test_only_a_large_decision_pauses_before_its_append(count: int, pauses: bool) -> None:
    async with await ready_cluster() as cluster:
        await cluster.lead()
        records = [OffsetRecord(GROUP, "orders", index, None) for index in range(count)]
        with pausing_everywhere():
            cluster.groups.runtime.tell(INDEX, lambda _, turn: turn.records.extend(records))
            assert len(cluster.partitions[INDEX].records()) == (0 if pauses else count)
            await cluster.groups.fetch(FetchRequest(GROUP, None))
        assert len(cluster.partitions[INDEX].records()) == count
