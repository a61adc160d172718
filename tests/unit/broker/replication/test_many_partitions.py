"""A broker with many partitions works in slices, and leaves none of them out."""

from __future__ import annotations

import asyncio
import gc
import weakref
from dataclasses import replace
from unittest import mock

import pytest

from broker.replication import isr_proposals
from broker.replication.health import periodic_checks
from broker.replication.interfaces import IsrProposal
from controller.metadata.state import (
    ConfigsChanged,
    DeletedTopic,
    PartitionMetadata,
    PartitionsChanged,
    TopicCreated,
    TopicRemoved,
)
from ottla.core.errors import ErrorCode, ProtocolError
from storage.process.long_lived import GcFreezer
from tests.support.broker.partitions import TOPIC_ID, batch_of
from tests.support.broker.replica_manager import lead, led, partition, running, topic
from tests.support.storage.housekeeping import do_round
from tests.support.waiting import async_wait_until

COUNT = 260
"""More than one turn of the event loop updates."""
NEW_LEADERS = PartitionsChanged(
    TOPIC_ID, tuple(partition(index, leader=2, epoch=1) for index in range(COUNT))
)


def test_a_large_delta_is_applied_in_several_turns() -> None:
    async def story() -> None:
        async with running() as node:
            await lead(node, COUNT)
            node.tell(NEW_LEADERS)
            assert 0 < led(node) < COUNT
            await async_wait_until(lambda: led(node) == 0)

    asyncio.run(story())


def test_a_replaced_leader_commits_nothing_under_newer_settings() -> None:
    async def story() -> None:
        async with running() as node:
            await lead(node, COUNT, isr=(1,))
            node.tell(ConfigsChanged("topic", "topic", {"min.insync.replicas": "2"}))
            last = node.manager.partition("topic", COUNT - 1)
            last.append(batch_of(b"a"), acks=1)
            node.tell(NEW_LEADERS, ConfigsChanged("topic", "topic", {"min.insync.replicas": "1"}))
            assert (last.is_leader, last.high_watermark) == (False, 0)

    asyncio.run(story())


def test_a_topic_that_is_being_removed_gets_no_records_of_its_successor() -> None:
    async def story() -> None:
        async with running() as node:
            await lead(node, COUNT)
            new_id = b"n" * 16
            new = tuple(replace(partition(index), topic_id=new_id) for index in range(COUNT))
            created = TopicCreated("topic", new_id, False)
            node.tell(TopicRemoved(TOPIC_ID), created, PartitionsChanged(new_id, new))
            assert 0 < len(node.logs.logs()) < COUNT
            assert node.manager.maybe_partition("topic", COUNT - 1) is None
            await async_wait_until(lambda: led(node) == COUNT)
            assert {log.topic_id for log in node.logs.logs()} == {new_id}

    asyncio.run(story())


def test_every_partition_has_its_turn_to_shrink_its_isr(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(periodic_checks, "TICK_MS_MAX", 1)
    monkeypatch.setattr(periodic_checks, "TICK_REPLICAS_MIN", 2)

    async def story() -> None:
        async with running() as node:
            await lead(node, 7)
            node.clock.advance(31_000)
            await async_wait_until(lambda: len(node.controller.proposals) == 7)

    asyncio.run(story())


def test_a_refused_change_does_not_wait_for_its_turn(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(isr_proposals, "ISR_REFUSAL_BACKOFF_MS", 1)
    monkeypatch.setattr(periodic_checks.PeriodicChecks, "run", mock.AsyncMock())

    async def story() -> None:
        async with running() as node:

            async def refuse(proposal: IsrProposal) -> PartitionMetadata:
                node.controller.proposals.append(proposal)
                asyncio.get_running_loop().call_soon(node.clock.advance, 1_000)
                raise ProtocolError(ErrorCode.INELIGIBLE_REPLICA)

            monkeypatch.setattr(node.controller, "alter_partition", refuse)
            await lead(node, 1)
            node.clock.advance(31_000)
            node.manager.partition("topic", 0).tick()
            await async_wait_until(lambda: len(node.controller.proposals) > 1)

    asyncio.run(story())


@pytest.mark.slow
def test_a_removed_replica_is_freed_without_the_garbage_collector() -> None:
    async def story() -> None:
        async with running() as node:
            node.tell(*topic(partition(0), partition(1, leader=2)))
            node.manager.partition("topic", 0).append(batch_of(b"a"), acks=1)
            logs = [weakref.ref(log) for log in node.logs.logs()]
            node.tell(TopicRemoved(TOPIC_ID), DeletedTopic(TOPIC_ID, "topic", (1,)))
            await do_round(node.logs.housekeeping)
            await async_wait_until(lambda: [log() for log in logs] == [None, None])

    gc.disable()
    try:
        asyncio.run(story())
    finally:
        gc.enable()


def test_only_a_new_maximum_of_replicas_freezes_objects() -> None:
    long_lived = GcFreezer(500)
    with mock.patch("storage.process.long_lived.gc") as collector:
        for _ in range(3):
            for count in range(1_001):
                long_lived.note(count)
    assert collector.freeze.call_count == 2
