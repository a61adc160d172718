"""Large metadata reaches a broker in steps, and nobody sees half of it."""

from __future__ import annotations

import asyncio
import gc
import sys
from dataclasses import replace

import pytest

from broker.control.metadata_cache import MetadataCache, MetadataDelta
from controller.generated import metadata_pb2 as pb
from controller.image import MetadataImage
from controller.metadata.codec import encode_snapshot, record_message
from controller.metadata.state import (
    AclAdded,
    AclRemoved,
    ClusterState,
    ConfigsChanged,
    Record,
    partition_records,
)
from controller.state_machine import CommandApplied, MetadataStateMachine, SnapshotRestored
from ottla.core.errors import ProtocolError
from ottla.core.security.acls import AclPermission
from storage.process.slicing import Steps, run_steps_without_pausing
from tests.support.broker.large_metadata import (
    CREATED,
    LATEST_LEVEL,
    Path,
    acl,
    check_acl_changes,
    check_partition_changes,
    check_replica_changes,
    partitions,
)
from tests.support.broker.partitions import TOPIC_ID
from tests.support.broker.replica_manager import lead, running
from tests.support.in_loop import in_loop
from tests.support.waiting import async_wait_until


def state_of(*records: Record) -> ClusterState:
    state = ClusterState()
    for record in records:
        state.replay(record)
    return state


@pytest.mark.slow
@in_loop
async def test_many_partitions_change_at_once() -> None:
    await check_partition_changes(20_000)


@pytest.mark.slow
@in_loop
async def test_many_rights_change_in_steps() -> None:
    await check_acl_changes(20_000)


def test_the_garbage_collector_visits_no_partition_and_no_right() -> None:
    state = state_of(CREATED, *partitions(1, 1), AclAdded(acl("a")))
    one = state.topics[TOPIC_ID]
    assert not any(map(gc.is_tracked, (one, one.partitions, *one.partitions, *state.acls)))


@in_loop
async def test_a_snapshot_is_of_one_moment_although_the_image_changes() -> None:
    path = Path()
    path.image.receive(
        SnapshotRestored(1, (LATEST_LEVEL, *(AclAdded(acl(str(number))) for number in range(900))))
    )
    await path.image.wait_for_log_index(1)
    sending = asyncio.create_task(path.send())
    await asyncio.sleep(0)
    path.image.receive(CommandApplied(2, (AclRemoved(acl("899")),)))
    await sending
    assert (path.cache.offset, len(path.cache.state.acls)) == (1, 900)
    await path.send()
    assert path.cache.state == path.image.state


@in_loop
async def test_a_small_change_waits_for_the_large_one_before_it() -> None:
    image = MetadataImage()
    image.receive(CommandApplied(1, (CREATED, *partitions(5_000, 1))))
    image.receive(CommandApplied(2, tuple(partitions(1, 2))))
    assert image.offset == 0
    await image.wait_for_log_index(2)
    assert [one.leader_id for one in image.state.topics[TOPIC_ID].partitions[:2]] == [2, 1]


@in_loop
async def test_an_offset_is_reached_only_when_every_listener_is_done() -> None:
    def listener(_: MetadataDelta) -> Steps[None]:
        yield

    cache = MetadataCache()
    cache.subscribe(listener)
    steps = cache.apply_in_steps([CREATED], 7, 1)
    next(steps)
    assert (cache.offset, cache.applied_offset) == (7, 0)
    with pytest.raises(ProtocolError):
        await cache.wait_offset(7, 0)
    run_steps_without_pausing(steps)
    await cache.wait_offset(7, 0)


def test_a_snapshot_removes_a_denial_after_the_entry_that_it_overrules() -> None:
    cache, deltas = MetadataCache(), list[MetadataDelta]()
    denial = acl("a", AclPermission.DENY)
    cache.apply(map(AclAdded, (denial, acl("a"), acl("kept"))), 1, 1)
    cache.subscribe(deltas.append)
    cache.install(state_of(AclAdded(acl("kept")), AclAdded(acl("new"))), 2, 1)
    assert deltas[0].acls == [AclAdded(acl("new")), AclRemoved(acl("a")), AclRemoved(denial)]


def test_a_snapshot_that_is_encoded_in_parts_has_the_bytes_of_one_message() -> None:
    state = state_of(CREATED, *partitions(2_500, 1), AclAdded(acl("a")))
    records = map(record_message, state.to_records())
    whole = pb.Snapshot(format_version=1, offset=3, records=records)
    assert encode_snapshot(state, 3) == whole.SerializeToString()


def test_the_quorum_thread_lets_the_loop_run_often_while_it_decides(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    usual, machine, seen = sys.getswitchinterval(), MetadataStateMachine(), []
    decide = machine._decide
    monkeypatch.setattr(
        machine, "_decide", lambda *given: seen.append(sys.getswitchinterval()) or decide(*given)
    )
    machine.apply(1, 1, b"")
    assert seen[0] < 0.001 < usual == sys.getswitchinterval()


@pytest.mark.slow
@in_loop
async def test_many_replicas_apply_changes_in_steps() -> None:
    await check_replica_changes(3_000)


@pytest.mark.slow
@in_loop
async def test_a_snapshot_never_combines_a_new_isr_with_old_settings() -> None:
    async with running() as node:
        await lead(node, 600)
        state = node.metadata.state.copy()
        alone = [
            replace(one, isr=(1,), partition_epoch=9) for one in state.topics[TOPIC_ID].partitions
        ]
        for record in partition_records(TOPIC_ID, alone):
            state.replay(record)
        state.replay(ConfigsChanged("topic", "topic", {"min.insync.replicas": "2"}))
        steps = node.metadata.install_snapshot_in_steps(state, 9, 1)
        next(steps)
        await async_wait_until(lambda: not node.manager._assigned._has_queued_updates.is_set())
        assert {one.machine.min_insync_replicas for one in node.manager.partitions} == {2}
        run_steps_without_pausing(steps)
