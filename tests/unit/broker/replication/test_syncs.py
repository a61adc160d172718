"""Every log is synced before it counts, unless its node has write caching (SAFETY.md, rule 67)."""

from __future__ import annotations

import asyncio
import contextlib
import errno

import pytest

from storage.directories import writer
from tests.support.broker.partitions import Host, fill
from tests.support.in_loop import in_loop
from tests.support.waiting import async_wait_until

SYNCED = {"flush.messages": "1"}


class SyncThread:
    """The writer's thread for syncs, whose rounds run when the test says so."""

    def __init__(self):
        self.rounds = []

    def start(self, job, done):
        self.rounds.append((job, done))

    def close(self):
        pass

    async def run_round(self):
        await async_wait_until(lambda: self.rounds)
        job, done = self.rounds.pop(0)
        job()
        done()


@contextlib.asynccontextmanager
async def writing():
    host, syncs = Host(), SyncThread()
    host.request_flush = lambda partition: partition.log.request_sync()
    task = asyncio.create_task(
        host.logs.run_writers(
            lambda name: syncs if name == "log-sync" else writer.WorkerThread(name)
        )
    )
    await async_wait_until(lambda: host.logs.directories[0].writer.is_running)
    try:
        yield host, syncs
    finally:
        task.cancel()
        await asyncio.wait([task])


async def write(*partitions, count=1):
    for partition in partitions:
        fill(partition, *[b"value"] * count)
    await async_wait_until(
        lambda: all(p.machine.log_end_offset == p.log_end_offset for p in partitions)
    )


async def synced_partitions(host, syncs, count):
    """Return partitions whose first record and folder are synced."""
    partitions = [host.partition(index, replicas=(1,), configs=SYNCED) for index in range(count)]
    await write(*partitions)
    while not all(partition.high_watermark for partition in partitions):
        await syncs.run_round()
    return partitions


@in_loop
async def test_a_record_is_written_at_once_and_committed_only_after_its_sync():
    async with writing() as (host, syncs):
        (partition,) = await synced_partitions(host, syncs, 1)
        await write(partition, count=3)
        assert (partition.machine.log_end_offset, partition.high_watermark) == (4, 1)
        await syncs.run_round()
        assert partition.high_watermark == 4


@in_loop
async def test_a_record_that_is_written_during_a_round_gets_another_round():
    async with writing() as (host, syncs):
        (partition,) = await synced_partitions(host, syncs, 1)
        await write(partition)
        await async_wait_until(lambda: syncs.rounds)
        job, done = syncs.rounds.pop()
        job()
        await write(partition)
        done()
        assert partition.high_watermark == 2
        await syncs.run_round()
        assert partition.high_watermark == 3


@in_loop
async def test_with_write_caching_flush_messages_syncs_without_a_wait():
    async with writing() as (host, syncs):
        partition = host.partition(replicas=(1,), configs={"flush.messages": "3"})
        await write(partition, count=2)
        assert (partition.high_watermark, syncs.rounds) == (2, [])
        await write(partition)
        assert (partition.high_watermark, partition.log.synced_end_offset) == (3, 0)
        await syncs.run_round()
        assert partition.log.synced_end_offset == 3


@in_loop
async def test_a_failed_sync_commits_nothing_and_takes_the_directory_offline():
    async with writing() as (host, syncs):
        partitions = await synced_partitions(host, syncs, 2)
        await write(*partitions)
        host.vfs.fail("fsync", errno.EIO)
        await syncs.run_round()
        assert host.logs.directories[0].offline
        assert [partition.high_watermark for partition in partitions] == [1, 1]
        assert host.failed


@in_loop
async def test_a_sync_that_found_no_descriptor_is_repeated(monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr(writer, "TICK_MS", 1)
    async with writing() as (host, syncs):
        partition = host.partition(replicas=(1,), configs=SYNCED)
        await write(partition)
        host.vfs.fail("fsync_dir", errno.EMFILE, times=2)  # in the round, and in a flush
        await syncs.run_round()
        assert partition.high_watermark == 0
        await syncs.run_round()
        assert partition.high_watermark == 1


@in_loop
async def test_synced_batches_count_although_a_full_disk_refuses_their_indexes():
    async with writing() as (host, syncs):
        (partition,) = await synced_partitions(host, syncs, 1)
        await write(partition)
        partition.log.roll(host.clock.timestamp_ms())
        host.vfs.capacity = host.vfs.used_bytes()
        await syncs.run_round()
        assert (partition.high_watermark, partition.log.recovery_point) == (2, 0)


@in_loop
async def test_the_delay_of_a_sync_includes_the_wait_for_its_turn(monkeypatch: pytest.MonkeyPatch):
    async with writing() as (host, syncs):
        partitions = await synced_partitions(host, syncs, 20)
        disk, guard, samples = host.logs.directories[0].writer, host.vfs.guard, []

        def slow_guard(operation, path):
            if operation == "fsync":
                host.clock.advance(100)
                samples.append(disk.take_sync_sample())
            return guard(operation, path)

        await write(*partitions)
        monkeypatch.setattr(host.vfs, "guard", slow_guard)
        while not all(partition.high_watermark == 2 for partition in partitions):
            await syncs.run_round()
        # Only a single call that lasts long marks the disk as stuck.
        assert samples == [(100 * count, 100) for count in range(1, 21)]
