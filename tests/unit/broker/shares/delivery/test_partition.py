from __future__ import annotations

import asyncio

import pytest

from broker.shares.delivery import loaded, partition
from broker.shares.delivery.acknowledgements import AcknowledgeType
from broker.shares.delivery.machine import RecordCounts
from broker.shares.state.interfaces import DeadLetterCause, DeliveryState
from tests.support.broker.partitions import lead
from tests.support.in_loop import in_loop, turns
from tests.support.shares.share_broker import ShareBroker, Worker, acquired, errors, partitions_of

GAP, ACCEPT, RELEASE, REJECT, RENEW = AcknowledgeType


@in_loop
async def test_a_lock_expires_unless_it_is_renewed():
    broker = ShareBroker()
    broker.produce(2)
    slow, other = Worker(broker), Worker(broker, "b")
    await slow.take()
    waiting = await other.fetch(max_wait_ms=60_000)
    await broker.advance(29_999)
    assert not errors(await slow.acknowledge((1, 1, RENEW), is_renew_ack=True))
    assert not waiting.done()
    await broker.advance(1)
    assert acquired(waiting) == [(0, 0, 2)]
    assert errors(await slow.acknowledge((0, 0, ACCEPT))) == {"INVALID_RECORD_STATE"}
    await broker.advance(29_999)
    assert await other.take((0, 0, ACCEPT)) == [(1, 1, 2)]
    assert broker.leader.partitions.counts == {
        ("g", "topic"): RecordCounts(acquired=4, accepted=1, renewed=1, lock_timeouts=2)
    }


@in_loop
async def test_changed_settings_apply_to_a_loaded_partition_within_the_brokers_bounds():
    broker = ShareBroker()
    broker.produce(1, 200)
    worker = Worker(broker)
    await worker.take(max_records=1)
    broker.configure("share.record.lock.duration.ms", 1)
    broker.configure("share.partition.max.record.locks", 100)
    broker.configure("share.delivery.count.limit", 2)
    broker.configure("share.renew.acknowledge.enable", "false")
    response = await worker.fetch(share_acquire_mode=1)
    assert response.result().acquisition_lock_timeout_ms == 15_000
    assert acquired(response) == [(1, 99, 1)]
    renewal = await worker.acknowledge((1, 1, RENEW), is_renew_ack=True)
    assert errors(renewal) == {"INVALID_RECORD_STATE"}
    await broker.advance(15_000)
    assert await worker.take() == [(1, 99, 2)]
    assert await worker.take((1, 99, RELEASE)) == [(100, 200, 1)]


@in_loop
async def test_waiting_requests_learn_the_new_leader():
    broker = ShareBroker()
    broker.produce(1)
    worker = Worker(broker)
    await worker.take()
    fetch = await Worker(broker, "b").fetch()
    broker.states.holds = True
    acknowledgement = await worker.acknowledge((0, 0, ACCEPT))
    broker.fake_broker.state.partition(broker.topic_id, 0).leader_id = 2
    lead(broker.replicas[0], 2, 5)
    await turns()
    for response in (fetch, acknowledgement):
        assert errors(response) == {"NOT_LEADER_OR_FOLLOWER"}
        assert partitions_of(response)[0].current_leader.leader_id == 2
        assert [one.host for one in response.result().node_endpoints] == ["host2"]


@in_loop
async def test_a_leader_that_returns_reads_what_the_other_one_stored():
    broker = ShareBroker()
    broker.produce(1, 4)
    worker = Worker(broker)
    await worker.take(max_records=1)
    await broker.states.read(broker.keys[0], 1)
    await broker.states.write(broker.keys[0], 0, 1, 3, ())
    lead(broker.replicas[0], 1, 2)
    assert await worker.take() == [(3, 4, 1)]


@in_loop
async def test_a_record_is_archived_only_after_its_dead_letter_also_by_the_next_leader():
    broker = ShareBroker()
    broker.letters.enabled = True
    broker.produce(2)
    worker = Worker(broker)
    await worker.take()
    assert not errors(await worker.acknowledge((0, 0, REJECT), (1, 1, ACCEPT)))
    assert broker.stored.batches[0] == (0, 0, DeliveryState.ARCHIVING, 1)
    lead(broker.replicas[0], 1, 1)
    assert await worker.take() == []
    await broker.advance(partition.UNLOAD_AFTER_IDLE_MS, times=3)
    assert broker.letters.begun == [(0, 0, 1, DeadLetterCause.REJECTED)] * 2
    broker.letters.commit.set()
    await turns()
    assert broker.stored.start_offset == 2


@in_loop
async def test_more_dead_letters_than_one_step_allows_are_all_written():
    broker = ShareBroker()
    broker.letters.enabled = True
    broker.produce(400)
    worker = Worker(broker)
    await worker.take()
    await worker.acknowledge(*[(n, n, (REJECT, ACCEPT)[n % 2]) for n in range(400)])
    assert len(broker.letters.begun) == partition.DEAD_LETTER_WRITES_MAX
    broker.letters.commit.set()
    await turns()
    assert (len(broker.letters.begun), broker.stored.start_offset) == (200, 400)


@in_loop
async def test_an_idle_partition_is_unloaded_after_its_last_lock_and_keeps_its_counts():
    broker = ShareBroker(lock_duration_ms=4 * partition.UNLOAD_AFTER_IDLE_MS)
    broker.produce(1)
    worker = Worker(broker)
    await worker.take()
    await broker.advance(partition.UNLOAD_AFTER_IDLE_MS, times=3)
    assert broker.leader.partitions.by_group
    await broker.advance(partition.UNLOAD_AFTER_IDLE_MS, times=3)
    assert not broker.leader.partitions.by_group
    assert asyncio.all_tasks() == {asyncio.current_task()}
    assert await worker.take() == [(0, 0, 2)]
    assert broker.leader.partitions.counts["g", "topic"].acquired == 2


@in_loop
async def test_loaded_partitions_and_their_counts_are_bounded(monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr(loaded, "PARTITIONS_MAX", 1)
    monkeypatch.setattr(loaded, "UNUSED_COUNTS_MAX", 0)
    broker = ShareBroker(partitions=2)
    assert "limit of 1" in partitions_of(await Worker(broker).fetch())[0].error_message
    assert broker.leader.partitions.counts
    await broker.advance(partition.UNLOAD_AFTER_IDLE_MS, times=2)
    assert not broker.leader.partitions.counts
