from __future__ import annotations

import asyncio
import errno

import pytest

from broker.replication.group_commit import FsyncBatcher
from broker.replication.partition import Partition
from storage.work_counts import WorkCounts
from tests.support.broker.partitions import Host, fill
from tests.support.in_loop import in_loop
from tests.support.waiting import SECONDS_MAX, async_wait_until


def test_appends_of_one_moment_share_a_sync() -> None:
    async def story() -> None:
        host = Host()
        partition = host.partition(replicas=(1,), configs={"flush.messages": "1"})
        done = asyncio.Event()
        synced: list[int] = []

        def flushed(partition: Partition) -> None:
            assert partition.log is not None
            synced.append(partition.log.recovery_point)
            done.set()

        group_commit = FsyncBatcher(host.logs.directories, flushed, WorkCounts(), host.clock)
        task = asyncio.create_task(group_commit.run())
        fill(partition, b"one", b"two", b"three")
        for _ in range(3):
            group_commit.request(partition)
        await done.wait()
        assert synced == [3]
        task.cancel()
        await asyncio.wait([task])

    asyncio.run(story())


def test_more_messages_than_one_gather_again_after_a_sync() -> None:
    async def story() -> None:
        host = Host()
        partition = host.partition(replicas=(1,), configs={"flush.messages": "3"})
        log = partition.usable_log
        points: list[int] = []
        told = asyncio.Event()

        def flushed(partition: Partition) -> None:
            points.append(log.recovery_point)
            told.set()

        group_commit = FsyncBatcher(host.logs.directories, flushed, WorkCounts(), host.clock)
        task = asyncio.create_task(group_commit.run())

        async def ask() -> None:
            told.clear()
            group_commit.request(partition)
            await told.wait()

        fill(partition, b"1", b"2")
        assert host.flushes == []
        fill(partition, b"3")
        assert host.flushes == [partition]
        assert partition.high_watermark == 3  # nothing waits for the sync
        await ask()
        fill(partition, b"4", b"5")
        assert host.flushes == [partition]
        await ask()  # as if an append had asked during the sync
        fill(partition, b"6")
        assert len(host.flushes) == 2
        await ask()
        assert points == [3, 3, 6]
        task.cancel()
        await asyncio.wait([task])

    asyncio.run(story())


def test_a_failed_sync_is_told_and_not_tried_again() -> None:
    async def story() -> None:
        host = Host()
        durable = {"flush.messages": "1"}
        bad, good = host.partition(0, configs=durable), host.partition(1, configs=durable)
        assert bad.log is not None
        fill(bad, b"one")
        bad.log.abandon("its sync failed")
        done = asyncio.Event()
        flushed: list[Partition] = []

        def note(partition: Partition) -> None:
            flushed.append(partition)
            done.set()

        group_commit = FsyncBatcher(host.logs.directories, note, WorkCounts(), host.clock)
        task = asyncio.create_task(group_commit.run())
        group_commit.request(bad)
        group_commit.request(good)
        await done.wait()
        assert flushed == [good]
        assert not bad.is_leader
        task.cancel()
        await asyncio.wait([task])

    asyncio.run(story())


def test_a_flush_that_found_no_descriptor_is_retried(monkeypatch: pytest.MonkeyPatch) -> None:
    async def story() -> None:
        host = Host()
        partition = host.partition(replicas=(1,), configs={"flush.messages": "1"})
        done = asyncio.Event()
        group_commit = FsyncBatcher(
            host.logs.directories, lambda _: done.set(), WorkCounts(), host.clock
        )
        task = asyncio.create_task(group_commit.run())
        fill(partition, b"one")
        host.vfs.fail("fsync_dir", errno.EMFILE)
        group_commit.request(partition)
        await asyncio.wait_for(done.wait(), SECONDS_MAX)
        assert host.failed == [partition]
        assert partition.usable_log.recovery_point == 1
        task.cancel()
        await asyncio.wait([task])

    monkeypatch.setattr("broker.replication.group_commit.RETRY_MS", 0)
    asyncio.run(story())


@in_loop
async def test_a_request_during_a_round_of_syncs_gets_another_round() -> None:
    host, synced = Host(), []
    partition = host.partition(replicas=(1,), configs={"flush.messages": "1"})

    def append() -> None:
        fill(partition, b"value")
        group_commit.request(partition)

    def flushed(partition: Partition) -> None:
        synced.append(partition.log.recovery_point)
        if len(synced) == 1:
            append()

    group_commit = FsyncBatcher(host.logs.directories, flushed, WorkCounts(), host.clock)
    task = asyncio.create_task(group_commit.run())
    append()
    await async_wait_until(lambda: synced == [1, 2])
    task.cancel()
    await asyncio.wait([task])
