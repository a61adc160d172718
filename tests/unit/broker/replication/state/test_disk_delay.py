"""Replicas whose disks are slow, or full before they have written."""

from __future__ import annotations

import asyncio
import errno

import pytest

from broker.replication.state.disk_delay import (
    LEAVE_ISR_AFTER_MS,
    RECOVERY_MS_MIN,
    SAMPLE_MS,
    SAMPLES_UNTIL_STUCK,
    DiskWriteLatency,
    WriteLatencyHistory,
)
from ottla.core.errors import ProtocolError
from tests.support.broker.partitions import batch_of, fill, lead
from tests.support.broker.replication_harness import wait_written
from tests.support.storage.disk import hold_writes, write
from tests.unit.broker.replication.replicating_brokers import Brokers

SLOW = DiskWriteLatency(400, 400)
FAST = DiskWriteLatency()


@pytest.mark.parametrize(("slow", "left"), [(3, [1, 2]), (1, [2, 3])])
def test_a_far_slower_member_leaves_after_some_seconds(slow: int, left: list[int]) -> None:
    brokers = Brokers()
    brokers.measure(SLOW, slow)
    assert brokers.leader in brokers.hosts[1].watched
    brokers.wait(LEAVE_ISR_AFTER_MS - 1)
    assert not brokers.proposals
    brokers.wait(1)
    assert brokers.proposed() == [left]


@pytest.mark.parametrize(
    ("options", "slow"),
    [
        ({}, (1, 2, 3)),
        ({}, (2, 3)),
        ({}, (1, 3)),
        ({"min_insync": 3}, (3,)),
        ({"replicas": (1, 2), "min_insync": 1}, (2,)),
    ],
)
def test_nobody_leaves_unless_enough_healthy_members_remain(options, slow) -> None:
    brokers = Brokers(**options)
    brokers.measure(SLOW, *slow)
    brokers.wait(2 * LEAVE_ISR_AFTER_MS)
    assert not brokers.proposals


def test_short_stalls_do_not_add_up() -> None:
    brokers = Brokers()
    for _ in range(5):
        brokers.measure(SLOW, 3)
        brokers.wait(LEAVE_ISR_AFTER_MS - 1_000)
        brokers.measure(FAST, 3)
    assert not brokers.proposals


def without_the_third() -> Brokers:
    brokers = Brokers()
    brokers.measure(SLOW, 3)
    brokers.wait(LEAVE_ISR_AFTER_MS)
    brokers.accept()
    return brokers


def test_a_slow_replica_delays_nobody_and_returns_when_it_has_recovered() -> None:
    brokers = without_the_third()
    log = hold_writes(brokers.of[3].usable_log)
    fill(brokers.leader, b"one")
    brokers.talk()
    assert brokers.leader.high_watermark == 1
    write(log)
    brokers.measure(DiskWriteLatency(0, 400), 3)
    assert not brokers.proposals
    brokers.measure(FAST, 3)
    assert brokers.proposed() == [[1, 2, 3]]


def test_a_slow_replica_returns_if_the_isr_needs_it() -> None:
    brokers = without_the_third()
    brokers.streams.pop(2)[1].close()
    brokers.wait(0)
    assert brokers.proposed() == [[1, 2, 3]]


def test_an_epoch_that_arrives_with_an_isr_change_starts_after_the_queued_batches() -> None:
    brokers = without_the_third()
    brokers.measure(FAST, 3)
    hold_writes(brokers.leader.usable_log)
    brokers.leader.append(batch_of(b"one"), acks=1)
    brokers.accept(leader_epoch=1)  # as when the change completes a reassignment
    assert brokers.leader.machine.epoch_start_offset == 1


def test_a_frozen_follower_reports_to_a_new_leader_and_its_position_does_not_count() -> None:
    brokers = Brokers()
    hold_writes(brokers.of[3].usable_log)
    fill(brokers.leader, b"one")
    brokers.talk()
    for node, partition in brokers.of.items():
        lead(partition, 1, 1)
        if node != 1:
            brokers.streams[node][0].follow(partition)
    brokers.talk()
    assert brokers.leader.machine.followers[3].broker_epoch is None
    brokers.measure(SLOW, 3)
    brokers.wait(LEAVE_ISR_AFTER_MS)
    assert (brokers.leader.high_watermark, brokers.proposed()) == (0, [[1, 2]])


def test_a_frozen_disk_leaves_the_credit_of_the_stream_to_the_other_partitions() -> None:
    brokers = Brokers(credit_bytes=1_000, partition_credit_bytes=1_000)
    hold_writes(brokers.of[3].usable_log)
    fill(brokers.leader, bytes(2_000))
    brokers.talk()
    other = brokers.all[1][1]
    fill(other, b"one")
    brokers.wait(100)
    assert other.machine.followers[3].log_end_offset == 0
    brokers.measure(SLOW, 3)
    write(brokers.all[3][1].usable_log)
    brokers.talk()
    assert (brokers.leader.high_watermark, other.high_watermark) == (0, 1)


def test_nothing_counts_and_nothing_is_sent_before_it_is_written() -> None:
    async def story() -> None:
        brokers = Brokers()
        logs = {node: hold_writes(one.usable_log) for node, one in brokers.of.items()}
        brokers.leader.append(batch_of(b"one"), acks=1)
        written, committed = wait_written(brokers.leader, 1, 0), brokers.leader.wait_committed(1, 0)
        brokers.talk()
        assert (written.done(), logs[2].log_end_offset) == (False, 0)
        for node in (1, 2, 3):
            assert not committed.done()
            write(logs[node])
            brokers.talk()
            assert written.done()
        await committed

    asyncio.run(story())


def test_a_leader_whose_disk_refuses_a_batch_fails_its_waiters_and_its_coordinators() -> None:
    async def story() -> None:
        brokers = Brokers()
        leader, host = brokers.leader, brokers.hosts[1]
        fill(leader, b"kept")
        log = hold_writes(leader.usable_log)
        fill(leader, b"refused")
        kept = leader.wait_committed(1, 0)
        waits = [wait_written(leader, 2, 0), leader.wait_committed(2, 0)]
        host.vfs.fail("write", errno.ENOSPC)
        host.leaderships.clear()
        write(log)
        for wait in (*waits, leader.wait_committed(2, 0)):
            with pytest.raises(ProtocolError, match="KAFKA_STORAGE_ERROR"):
                await wait
        assert [change.is_leader for change in host.leaderships] == [False, True]
        assert not kept.done()
        assert (leader.log_end_offset, leader.full, host.failed) == (1, True, [leader])

    asyncio.run(story())


def test_a_follower_whose_disk_refuses_a_batch_leaves_at_once() -> None:
    brokers = Brokers()
    log = hold_writes(brokers.of[3].usable_log)
    fill(brokers.leader, b"one")
    brokers.talk()
    brokers.hosts[3].vfs.fail("write", errno.ENOSPC)
    write(log)
    brokers.talk()
    assert (log.log_end_offset, brokers.proposed()) == (0, [[1, 2]])


def sample(history: WriteLatencyHistory, delay_ms: int, milliseconds: int) -> None:
    for _ in range(milliseconds // SAMPLE_MS):
        history.on_sample(delay_ms, 0)


def test_each_relapse_doubles_the_time_of_recovery() -> None:
    history = WriteLatencyHistory()
    for recovery_ms in (RECOVERY_MS_MIN, 2 * RECOVERY_MS_MIN, 4 * RECOVERY_MS_MIN):
        sample(history, 700, 5_000)
        assert history.delay == SLOW
        sample(history, 1, recovery_ms)
        assert history.delay == DiskWriteLatency(0, 400)
        sample(history, 1, 2_000)
        assert history.delay == FAST


def test_a_pause_of_the_process_is_forgotten_at_once() -> None:
    history = WriteLatencyHistory()
    history.on_sample(0, 60_000)
    sample(history, 1, 1_500)
    assert (history.delay, history.is_stuck) == (FAST, False)


def test_only_one_endless_operation_makes_a_disk_stuck() -> None:
    busy, frozen = WriteLatencyHistory(), WriteLatencyHistory()
    for number in range(1, SAMPLES_UNTIL_STUCK + 1):
        busy.on_sample(700, 300)
        frozen.on_sample(0, number * SAMPLE_MS)
    assert (busy.is_stuck, frozen.is_stuck) == (False, True)
