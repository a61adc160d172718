from __future__ import annotations

import pytest

from broker.shares.delivery import partition, poll
from broker.shares.delivery.acknowledgements import (
    AcknowledgeType,
)
from tests.support.in_loop import in_loop
from tests.support.shares.share_broker import ShareBroker, Worker, acquired, errors

GAP, ACCEPT, RELEASE, REJECT, RENEW = AcknowledgeType


@in_loop
async def test_a_release_is_invisible_until_it_is_stored():
    broker = ShareBroker()
    broker.produce(3)
    worker = Worker(broker)
    await worker.take()
    waiting = await Worker(broker, "b").fetch()
    broker.states.holds = True
    released = await worker.acknowledge((0, 2, RELEASE))
    assert (released.done(), waiting.done()) == (False, False)
    await broker.states.end_write()
    assert (errors(released), acquired(waiting)) == (set(), [(0, 2, 2)])


@in_loop
async def test_changes_during_a_write_share_the_next_one():
    broker = ShareBroker()
    broker.produce(3)
    worker = Worker(broker)
    await worker.take()
    broker.states.holds = True
    responses = [await worker.acknowledge((offset, offset, ACCEPT)) for offset in range(3)]
    assert len(broker.states.held) == 1
    await broker.states.end_write()
    assert [one.done() for one in responses] == [True, False, False]
    await broker.states.end_write()
    assert not any(map(errors, responses))
    assert (broker.stored.start_offset, broker.states.held) == (3, [])


@pytest.mark.parametrize("is_stored", [True, False])
@in_loop
async def test_a_write_with_an_unknown_outcome_is_repeated(is_stored: bool):
    broker = ShareBroker()
    broker.produce(2)
    worker = Worker(broker)
    await worker.take()
    broker.states.holds = True
    response = await worker.acknowledge((0, 0, RELEASE), (1, 1, ACCEPT))
    await broker.states.end_write(is_stored=is_stored, is_confirmed=False)
    assert errors(response) == {"COORDINATOR_NOT_AVAILABLE"}
    assert await worker.take() == []
    await broker.advance(
        partition.UNLOAD_AFTER_IDLE_MS, times=3
    )  # it is not unloaded with unstored changes
    broker.states.holds = False
    await broker.states.end_write()
    assert await worker.take() == [(0, 0, 2)]


@in_loop
async def test_no_empty_response_is_sent_before_the_chosen_start_is_stored():
    broker = ShareBroker(start_offset=None)
    broker.produce(5)
    broker.states.holds = True
    worker = Worker(broker)
    response = await worker.fetch(max_wait_ms=0)
    await broker.advance(250, times=30)
    assert errors(response) == {"NOT_LEADER_OR_FOLLOWER"}
    broker.produce(1)
    response = await worker.fetch()
    assert not response.done()
    await broker.states.end_write()
    assert (broker.stored.start_offset, acquired(response)) == (5, [(5, 5, 1)])


@pytest.mark.parametrize("comeback", ["new session", "after a pause", "without a pause"])
@pytest.mark.parametrize("is_deleted", [True, False])
@in_loop
async def test_a_reset_takes_effect_although_the_state_is_loaded(comeback: str, is_deleted: bool):
    broker = ShareBroker()
    broker.produce(5)
    worker = Worker(broker)
    await worker.take()
    await worker.take((0, 4, ACCEPT))
    if is_deleted:
        await broker.states.delete(broker.keys[0])
    await broker.states.initialize(broker.keys[0], 0 if is_deleted else 1, 2)
    if comeback == "new session":
        worker = Worker(broker, "b")
    elif comeback == "after a pause":
        await broker.advance(poll.RECONFIRM_AFTER_FETCH_GAP_MS)
    else:
        await worker.fetch(max_wait_ms=poll.STATE_CONFIRMATION_TTL_MS)
        await broker.advance(poll.STATE_CONFIRMATION_TTL_MS)
    broker.produce(1)
    assert await worker.take() == [(2, 5, 1)]


@in_loop
async def test_a_leader_that_the_coordinator_has_fenced_confirms_nothing():
    broker = ShareBroker()
    broker.produce(1)
    worker = Worker(broker)
    await worker.take()
    await broker.states.read(broker.keys[0], 1)
    assert errors(await worker.acknowledge((0, 0, ACCEPT))) == {"NOT_LEADER_OR_FOLLOWER"}
    assert not broker.leader.partitions.by_group


@in_loop
async def test_a_group_without_state_leaves_nothing_loaded():
    broker = ShareBroker()
    assert errors(await Worker(broker).fetch(group_id="other")) == {"UNKNOWN_TOPIC_OR_PARTITION"}
    assert (broker.leader.partitions.by_group, broker.leader.partitions.counts) == ({}, {})
