"""What the coordinators' logs sync while a topic has flush.messages=1 (rule 64)."""

from __future__ import annotations

import asyncio
from dataclasses import replace

import pytest

from broker.replication.interfaces import TransactionMarker
from broker.replication.partition import Partition
from controller.metadata.state import (
    OFFSETS_TOPIC,
    TRANSACTIONS_TOPIC,
    ConfigsChanged,
    PartitionsChanged,
    TopicCreated,
    TopicRemoved,
)
from ottla.record.build import build_batch
from tests.support.broker.partitions import (
    TOPIC_ID,
    Host,
    fill,
    follower_session,
    lead,
    leader_session,
    round_trip,
)
from tests.support.broker.replica_manager import partition, running, topic

DURABLE = ConfigsChanged("topic", "topic", {"flush.messages": "1"})
PRODUCER_ID = 7


@pytest.mark.parametrize(
    ("begin", "end"),
    [
        (DURABLE, ConfigsChanged("topic", "topic", {"flush.messages": "2"})),
        (DURABLE, TopicRemoved(TOPIC_ID)),
        (
            ConfigsChanged("broker", "2", {"log.flush.interval.messages": "1"}),
            ConfigsChanged("broker", "2", {}),
        ),
    ],
)
def test_the_coordinators_logs_sync_exactly_while_a_durable_topic_exists(begin, end) -> None:
    async def story() -> None:
        async with running() as node:
            node.tell(*topic(partition(0, leader=2, replicas=(2,))))
            for name in (TRANSACTIONS_TOPIC, OFFSETS_TOPIC):
                topic_id = name.encode()[:16]
                led = replace(partition(0, replicas=(1,)), topic_id=topic_id)
                node.tell(TopicCreated(name, topic_id, True), PartitionsChanged(topic_id, (led,)))
            states, offsets = (
                node.manager.partition(name, 0).usable_log
                for name in (TRANSACTIONS_TOPIC, OFFSETS_TOPIC)
            )
            assert not states.config.has_flush_limit
            assert not offsets.config.has_flush_limit
            node.tell(begin)
            assert states.config.flush_messages == 1
            assert offsets.config.syncs_transactions
            assert offsets.config.flush_messages > 1
            node.tell(end)
            assert not states.config.has_flush_limit
            assert not offsets.config.has_flush_limit

    asyncio.run(story())


def offsets_partition(host: Host, replicas: tuple[int, ...]) -> Partition:
    replica = host.partition(replicas=replicas, internal=True)
    replica.usable_log.configure(replace(replica.usable_log.config, syncs_transactions=True))
    return replica


def commit_in_transaction(leader: Partition) -> None:
    batch = build_batch(
        [(b"group", b"offset", (), 1_700_000_000_000)],
        producer_id=PRODUCER_ID,
        producer_epoch=0,
        base_sequence=0,
        transactional=True,
    )
    leader.append(memoryview(batch), acks=-1, internal=True)


def end_transaction(leader: Partition) -> None:
    leader.append_marker(TransactionMarker(PRODUCER_ID, 0, 0, is_commit=True, is_bumped=False))


@pytest.mark.parametrize("append", [commit_in_transaction, end_transaction])
def test_a_transactions_batch_counts_after_a_sync_and_a_plain_commit_causes_none(append) -> None:
    host = Host()
    leader = offsets_partition(host, (1,))
    fill(leader, b"plain")
    assert (leader.high_watermark, host.flushes) == (1, [])
    append(leader)
    assert (leader.high_watermark, leader.counted_end, host.flushes) == (1, 1, [leader])
    leader.usable_log.flush()
    leader.on_written()
    fill(leader, b"plain")
    assert (leader.high_watermark, host.flushes) == (3, [leader])


@pytest.mark.parametrize("subscribes_again", [False, True])
def test_a_follower_counts_only_after_it_has_synced_the_transaction(subscribes_again) -> None:
    leader_host, follower_host = Host(), Host(2)
    leader, follower = (offsets_partition(host, (1, 2)) for host in (leader_host, follower_host))

    def connect():
        sessions = follower_session(follower_host), leader_session(leader_host, leader)
        sessions[0].follow(follower)
        return sessions

    def talk() -> None:
        while round_trip(*sessions):
            pass

    sessions = connect()
    talk()
    commit_in_transaction(leader)
    leader.usable_log.flush()
    leader.on_written()
    talk()
    if subscribes_again:
        for replica in (leader, follower):
            lead(replica, 1, 1)
        sessions = connect()
        talk()
    assert (follower.log_end_offset, leader.high_watermark) == (1, 0)
    assert follower.flush_due
    assert follower in follower_host.flushes
    follower.usable_log.flush()
    sessions[0].note_written(follower)
    talk()
    assert leader.high_watermark == 1
