"""No record gets the offset of a lost one, whatever delays the gap (rule 66)."""

from __future__ import annotations

import asyncio
import errno
from dataclasses import replace

import pytest

from broker.replication.interfaces import TransactionMarker
from broker.replication.leader.lost_offsets import require_gap
from broker.replication.partition import Partition
from ottla.core.errors import ErrorCode, ProtocolError
from tests.support.broker.partitions import Host, batch_of, lead
from tests.support.broker.replication_harness import wait_written
from tests.support.waiting import async_wait_until

RESUME_OFFSET = 1_000


def after_loss(host: Host, **options) -> Partition:
    partition = host.partition(**{"replicas": (1,), **options})
    require_gap(partition, RESUME_OFFSET, is_automatic=False)
    return partition


def append(partition: Partition, acks: int = 1) -> int:
    return partition.append(batch_of(b"new"), acks=acks).base_offset


def free_space(host: Host) -> None:
    host.vfs.capacity = None
    host.vfs.heal()
    host.check_free_space()


@pytest.mark.parametrize("acks", [0, 1, -1])
def test_appends_fail_until_the_gap_is_written(acks: int) -> None:
    host = Host()
    partition = after_loss(host)
    host.vfs.capacity = 0
    partition.try_write_gap()
    with pytest.raises(ProtocolError, match="KAFKA_STORAGE_ERROR"):
        append(partition, acks)
    free_space(host)
    assert append(partition, acks) == RESUME_OFFSET
    assert append(partition, acks) == RESUME_OFFSET + 1


def test_a_marker_follows_the_gap() -> None:
    partition = after_loss(Host())
    marker = TransactionMarker(7, 0, 0, is_commit=True)
    assert partition.append_marker(marker).base_offset == RESUME_OFFSET


def test_the_gap_is_written_and_synced_without_a_producer() -> None:
    host = Host()
    partition = after_loss(host)
    host.vfs.capacity = 0
    partition.tick()
    assert not partition.machine.is_settled
    free_space(host)
    partition.tick()
    assert partition.high_watermark == RESUME_OFFSET
    assert host.flushes == [partition]
    assert partition.machine.is_settled


def test_a_gap_that_the_writer_thread_discards_is_written_again() -> None:
    async def story() -> None:
        host = Host()
        partition = after_loss(host)
        writers = asyncio.create_task(host.logs.run_writers())
        await async_wait_until(lambda: partition.usable_log.directory.writer.is_running)
        host.vfs.fail("write", errno.ENOSPC, path="/logs/topic-0", times=1_000)
        with pytest.raises(ProtocolError) as refusal:
            await wait_written(partition, append(partition) + 1, 0)
        assert refusal.value.code is ErrorCode.KAFKA_STORAGE_ERROR
        assert partition.log_end_offset == 0
        free_space(host)
        assert append(partition) == RESUME_OFFSET
        await wait_written(partition, RESUME_OFFSET + 1, 0)
        writers.cancel()

    asyncio.run(story())


def test_no_follower_becomes_electable_before_it_has_the_gap() -> None:
    host = Host()
    partition = after_loss(host, replicas=(1, 2), isr=(1,))
    host.vfs.capacity = 0
    partition.run(partition.machine.on_subscribed(2, 20, 0, 0))
    partition.tick()
    assert not host.proposals
    free_space(host)
    partition.tick()
    partition.run(partition.machine.on_progress(2, RESUME_OFFSET, host.clock.now_ms()))
    assert [member for member, _ in host.proposals[0].isr] == [1, 2]


def test_a_replica_writes_the_gap_only_when_it_leads() -> None:
    partition = after_loss(Host(), replicas=(1, 2), leader_id=2)
    partition.tick()
    partition.suspend()
    lead(partition, 1, 1)
    partition.tick()
    assert partition.log_end_offset == 0
    partition.resume()
    assert append(partition) == RESUME_OFFSET


def test_an_internal_topic_has_no_gap() -> None:
    assert append(after_loss(Host(), internal=True)) == 0


def test_a_mirror_has_no_gap_and_its_followers_join() -> None:
    host = Host()
    partition = after_loss(host, replicas=(1, 2), isr=(1,))
    log = partition.usable_log
    log.configure(replace(log.config, is_mirrored=True))
    require_gap(partition, RESUME_OFFSET, is_automatic=False)
    partition.tick()
    partition.run(partition.machine.on_subscribed(2, 20, 0, 0))
    assert log.log_end_offset == 0
    assert host.proposals
