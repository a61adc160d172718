from __future__ import annotations

import asyncio

import pytest

from broker.shares.state import client, share_coordinator
from broker.shares.state.interfaces import DeliveryState, SharePartitionKey, ShareState, StateBatch
from controller.metadata.state import SHARE_STATE_TOPIC as STATE
from controller.metadata.state import (
    DeletedPartitions,
    DeletedTopic,
    FeatureChanged,
    TopicRemoved,
    UndeletionInfo,
)
from ottla.core.errors import ProtocolError
from tests.support.controller.cluster_states import Cluster
from tests.support.in_loop import in_loop, turns
from tests.support.shares.share_brokers import ShareBroker, id_of, share_brokers, topic_records
from tests.support.waiting import async_wait_until

KEY = SharePartitionKey("workers", id_of("jobs"), 0)


def accepted(first: int, last: int) -> tuple[StateBatch]:
    return (StateBatch(first, last, DeliveryState.ACKNOWLEDGED, 1),)


async def lead(broker: ShareBroker, key: SharePartitionKey = KEY) -> None:
    await asyncio.gather(broker.states.initialize(key, 0, 0), broker.states.read(key, 0))


@in_loop
async def test_the_first_operation_creates_a_topic_that_only_the_coordinator_shortens() -> None:
    async with share_brokers(topic_replication_factor=2, topic_segment_bytes=2**21) as brokers:
        assert await brokers.one.states.read_summary(KEY) is None
        (topic,) = brokers.created
        assert (topic.name, topic.replication_factor) == (STATE, 2)
        wanted = {"cleanup.policy": "delete", "retention.ms": "-1", "retention.bytes": "-1"}
        assert topic.configs.items() >= {**wanted, "segment.bytes": "2097152"}.items()


@pytest.mark.parametrize("level", [25, 26])
def test_the_topic_is_internal_from_level_26_on(level: int) -> None:
    cluster = Cluster(1, level=level)
    cluster.topic(STATE, [1])
    assert [topic.internal for topic in cluster.state.topics.values()] == [level == 26]


@in_loop
async def test_nothing_is_written_to_a_users_topic() -> None:
    async with share_brokers(level=25) as brokers:
        brokers.add_topic(STATE, (2,))
        brokers.apply(FeatureChanged("metadata.version", 31))
        with pytest.raises(ProtocolError, match="ordinary topic"):
            await brokers.two.coordinator.topic.ensure()
        assert not brokers.two.coordinator.runtime.indexes


@pytest.mark.parametrize("is_local", [True, False])
@in_loop
async def test_concurrent_writes_share_one_call_and_one_record(is_local: bool) -> None:
    async with share_brokers() as brokers:
        broker = brokers.two if is_local else brokers.one
        await lead(broker)
        log = brokers.two.replicas.partition(STATE, 0)
        end, calls = log.log_end_offset, brokers.state_network.calls
        await asyncio.gather(
            *(broker.states.write(KEY, 0, 0, 0, accepted(n, n)) for n in range(1, 51))
        )
        assert log.log_end_offset == end + 1
        assert brokers.state_network.calls == (0 if is_local else calls + 1)
        assert await broker.states.read_summary(KEY) == ShareState(0, 0, accepted(1, 50), 0)


@in_loop
async def test_a_former_leader_stays_fenced_after_the_coordinator_reloads() -> None:
    async with share_brokers() as brokers:
        await lead(brokers.one)
        await brokers.two.states.read(KEY, 1)
        brokers.change(STATE, leader_epoch=1)
        with pytest.raises(ProtocolError, match="FENCED_LEADER_EPOCH"):
            await brokers.one.states.write(KEY, 0, 0, 9, ())


@in_loop
async def test_a_coordinator_that_cannot_commit_confirms_no_read() -> None:
    async with share_brokers(topic_min_isr=1) as brokers:
        await lead(brokers.one)
        brokers.change(STATE, replicas=(2, 1), isr=(2, 1))
        reading = brokers.one.states.read(KEY, 0)
        await turns()
        assert not reading.done()
        brokers.change(STATE, isr=(2,))
        assert await reading == ShareState(0, 0, (), 0)


@in_loop
async def test_a_retry_keeps_its_place_and_a_cancelled_operation_is_dropped() -> None:
    async with share_brokers() as brokers:
        states = brokers.one.states
        await lead(brokers.one)
        brokers.state_network.responses_to_lose = 1
        deleting = states.delete(KEY)
        await async_wait_until(lambda: not brokers.state_network.responses_to_lose)
        creating = states.initialize(KEY, 0, 7)
        states.delete(KEY).cancel()
        await asyncio.gather(deleting, creating)
        assert await states.read_summary(KEY) == ShareState(0, 7)


@in_loop
async def test_a_write_for_a_former_coordinator_does_not_reach_a_new_group() -> None:
    async with share_brokers() as brokers:
        await lead(brokers.one)
        await brokers.one.states.write(KEY, 0, 0, 9, ())
        delayed = brokers.state_network.last_request
        brokers.change(STATE, leader_epoch=2)
        await brokers.one.states.delete(KEY)
        await lead(brokers.one)
        with pytest.raises(ProtocolError, match="NOT_COORDINATOR"):
            await brokers.two.coordinator.serve(delayed)


@in_loop
async def test_retries_and_queues_have_limits(monkeypatch: pytest.MonkeyPatch) -> None:
    async with share_brokers() as brokers:
        await lead(brokers.one)
        monkeypatch.setattr(client, "QUEUED_MAX", 1)
        brokers.state_network.is_down = True
        writing = brokers.one.states.write(KEY, 0, 0, 1, ())
        with pytest.raises(ProtocolError, match="operations wait"):
            await brokers.one.states.read_summary(KEY)
        brokers.clock.advance(client.RETRY_MS_MAX)
        with pytest.raises(ProtocolError, match="COORDINATOR_NOT_AVAILABLE.*cable is cut"):
            await writing


@in_loop
async def test_an_operation_waits_until_the_coordinator_knows_a_new_topic() -> None:
    async with share_brokers() as brokers:
        await lead(brokers.one)
        key, records = SharePartitionKey("g", id_of("new"), 0), topic_records("new", [(1,)], False)
        with pytest.raises(ProtocolError, match="UNKNOWN_TOPIC_OR_PARTITION"):
            await brokers.one.states.initialize(key, 0, 0)
        brokers.one.apply(*records)
        creating = brokers.one.states.initialize(key, 0, 0)
        await turns()
        assert not creating.done()
        brokers.two.apply(*records)
        await creating


@pytest.mark.slow
@pytest.mark.parametrize("turn_ms", [0, 1_000])
@in_loop
async def test_a_busy_log_is_pruned_and_idle_keys_survive(monkeypatch, turn_ms) -> None:
    monkeypatch.setattr("storage.process.slicing.turns.TURN_MS", turn_ms)
    monkeypatch.setattr(
        share_coordinator, "PRUNE_CHECK_INTERVAL_MS", 0
    )  # so it also looks while a step pauses
    async with share_brokers(outdated_records_max=10) as brokers:
        states = brokers.one.states
        idle = [KEY._replace(group_id=f"idle-{n}") for n in range(250)]
        await asyncio.gather(lead(brokers.one), *(states.initialize(key, 3, 5) for key in idle))
        log = brokers.two.replicas.partition(STATE, 0)
        last = 0
        while not log.log_start_offset:
            last += 1
            await states.write(KEY, 0, 0, 0, accepted(last, last))
        assert log.log_start_offset > 2 * len(idle)  # only when most records are outdated
        assert log.usable_log.recovery_point > log.log_start_offset + len(idle)
        brokers.change(STATE, leader_epoch=1)
        assert await states.read(KEY, 0) == ShareState(0, 0, accepted(1, last), 0)
        assert set(await asyncio.gather(*map(states.read_summary, idle))) == {ShareState(3, 5)}


@in_loop
async def test_the_state_of_a_deleted_topic_leaves_the_log() -> None:
    async with share_brokers(prune_interval_ms=1) as brokers:
        await lead(brokers.one)
        brokers.apply(TopicRemoved(KEY.topic_id))
        log = brokers.two.replicas.partition(STATE, 0)

        def is_empty_later() -> bool:
            brokers.clock.advance(1)
            return log.log_start_offset == log.log_end_offset

        await async_wait_until(is_empty_later)
        assert [one.states for one in brokers.two.coordinator.runtime.machines()] == [{}]


@in_loop
async def test_the_state_of_a_topic_that_can_be_undeleted_stays() -> None:
    async with share_brokers(prune_interval_ms=1) as brokers:
        await lead(brokers.one)
        await brokers.one.states.write(KEY, 0, 0, 0, accepted(1, 1))
        topic = brokers.two.metadata.state.topics[KEY.topic_id]
        brokers.apply(
            TopicRemoved(KEY.topic_id),
            DeletedTopic(KEY.topic_id, topic.name, (1,), UndeletionInfo(0, 1, {})),
            DeletedPartitions(KEY.topic_id, topic.partitions),
        )
        log = brokers.two.replicas.partition(STATE, 0)

        def is_pruned_later() -> bool:
            brokers.clock.advance(1)
            return log.log_start_offset > 0

        await async_wait_until(is_pruned_later)
        assert [[*one.states] for one in brokers.two.coordinator.runtime.machines()] == [[KEY]]
