"""Restored replicas build their logs: the seeder, the opening of logs, and the files."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator
from dataclasses import replace
from typing import Any, cast

import pytest
from crc32c import crc32c

from broker.archive.restore import seeding
from broker.archive.restore.seeding import RestoredLogBuilder
from broker.control.metadata_cache import MetadataCache
from broker.control.requests import ReplicaState
from broker.replication.logs.replica_logs import PartitionKey, ReplicaLogs
from controller.metadata.state import (
    PartitionMetadata,
    PartitionsChanged,
    TopicCreated,
    TopicMetadata,
    TopicRestore,
)
from ottla.core.clock import ManualClock
from ottla.record.batch import patch_offset_and_epoch, read_header
from ottla.record.build import build_batch
from ottla.record.control import end_transaction_batch
from storage.archive import layout
from storage.archive.seeding import SeededLogBuilder
from storage.checkpoints import cache as checkpoints
from storage.config import LogConfig
from storage.errors import LogFolderMissing
from storage.generated.archive_pb2 import Location, Manifest, Partition
from storage.log.log import Log
from storage.manager.manager import LogManager
from storage.producers.state import DERIVED_ID_MIN
from tests.support.archive.memory_store import MemoryStore
from tests.support.storage.memory_vfs import MemoryVfs, SimulatedCrash
from tests.support.waiting import async_wait_until

TOPIC_ID, SOURCE_ID = b"restored topic 1", b"source topic 123"
CONFIG = LogConfig(segment_bytes=200)


def batch(offset: int, count: int = 1, **fields: Any) -> bytes:
    records = [(None, b"value", (), 1_000)] * count
    return bytes(build_batch(records, base_offset=offset, leader_epoch=3, **fields))


def of_producer(offset: int, **fields: Any) -> bytes:
    return batch(offset, producer_id=7, producer_epoch=2, base_sequence=0, **fields)


class Broker:
    """Broker 1 while it restores the topic `t`. It is the `ReplicaHost`."""

    def __init__(self, seed: int = 0) -> None:
        self.vfs, self.store, self.clock = MemoryVfs(seed), MemoryStore(), ManualClock()
        self.checkpoints = checkpoints.MemoryStore()
        self.metadata = MetadataCache()
        self.manifest = Manifest(timestamp_ms=2_000)
        self.source = self.manifest.topics.add(topic_id=SOURCE_ID, leader_epoch_max=5)
        self.opened: dict[int, Log | None] = {}
        self.start()
        self.vfs.fsync_dir("/")

    def start(self) -> None:
        self.logs = LogManager.open(
            ["/logs"],
            cluster_id="new",
            node_id=1,
            clock=self.clock,
            vfs=self.vfs,
            checkpoints=checkpoints.Checkpoints(self.checkpoints),
        )
        self.logs.mark_running(1)
        self.replicas = ReplicaLogs(1, self.logs, cast(Any, self), lambda: None, lambda _: None)
        self.seeder = RestoredLogBuilder(
            self.store, self.metadata, self.replicas, self.logs, self.log_config, self.clock
        )

    def archive(self, *batches: bytes, start: int = 0, end: int | None = None) -> Partition:
        """Add a partition with an extent for each batch."""
        partition = self.source.partitions.add(start_offset=start)
        for data in batches:
            key = f"old/data/{len(self.store.objects)}"
            self.store.objects[key] = data
            partition.extents.add(
                base_offset=partition.end_offset,
                end_offset=read_header(data).next_offset,
                location=Location(key=key, size=len(data), crc32c=crc32c(data)),
                records_bytes=len(data),
            )
            partition.end_offset = partition.extents[-1].end_offset
        partition.end_offset = end or partition.end_offset
        return partition

    @contextlib.asynccontextmanager
    async def restoring(self, *, is_download: bool = True) -> AsyncIterator[None]:
        self.store.objects["old/manifest"] = layout.encode(self.manifest)
        indexes = range(len(self.source.partitions))
        if not self.metadata.offset:
            infos = tuple(PartitionMetadata(TOPIC_ID, i, (1,), (1,), 1, 9, 0) for i in indexes)
            restore = TopicRestore(TOPIC_ID, "old/manifest", SOURCE_ID, is_download)
            topic = TopicCreated("t", TOPIC_ID, False), PartitionsChanged(TOPIC_ID, infos)
            self.metadata.apply([restore, *topic], 1, 1)
        tasks = [asyncio.create_task(one.run()) for one in (self.replicas, self.seeder)]
        for index in indexes:
            self.replicas.queue((TOPIC_ID, index))
        try:
            yield
        finally:
            for task in tasks:
                task.cancel()
            await asyncio.wait(tasks)
            assert all(task.cancelled() for task in tasks)

    def restore(self, *, is_download: bool = True) -> Log:
        async def story() -> None:
            async with self.restoring(is_download=is_download):
                await async_wait_until(lambda: not self.replicas.waiting)

        asyncio.run(story())
        return cast(Log, self.opened[0])

    def assigned_topic(self, key: PartitionKey) -> TopicMetadata | None:
        return self.metadata.state.topics.get(key[0])

    def allows_unclean_election(self, topic: TopicMetadata) -> bool:
        return False

    def must_be_seeded(self, topic: TopicMetadata) -> bool:
        return not self.metadata.state.restores[topic.topic_id].is_finished

    def report_failed(self) -> None:
        self.reported = dict(self.replicas.failed)

    def log_config(self, topic: TopicMetadata) -> LogConfig:
        return CONFIG

    def add_replica(self, topic: TopicMetadata, index: int, log: Log | None) -> None:
        self.opened[index] = log

    def drop_replica(self, key: PartitionKey) -> None:
        self.opened.pop(key[1], None)

    def causes(self) -> str:
        return " ".join(problem.cause for problem in self.seeder.problems())

    def folders(self) -> list[str]:
        return [name for name in self.vfs.listdir("/logs") if name.startswith("t-")]


@pytest.fixture(autouse=True)
def short_pauses(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(seeding, "STORE_PAUSE_MS", (1, 5))
    monkeypatch.setattr(seeding, "RESTART_PAUSE_MS", (1, 5))


def test_a_log_opens_without_a_scan_with_its_start_its_gaps_and_all_committed() -> None:
    broker = Broker()
    broker.archive(batch(0), batch(1, 3), batch(6), batch(7), batch(8), start=2, end=12)
    log = broker.restore()
    assert (log.log_start_offset, log.log_end_offset, log.scanned_bytes) == (2, 12, 0)
    assert broker.logs.high_watermark(log) == 12
    log.begin_epoch(9, 12)
    assert log.epochs.end_offset_for(3, 12) == (3, 12)  # a consumer at the end is not reset
    assert broker.folders() == ["t-0"]


def test_restored_segments_have_the_checksums_of_blocks() -> None:
    broker = Broker()
    broker.logs.directories[0].has_manifests = broker.logs.directories[0].has_blocks = True
    broker.archive(*map(batch, range(9)))
    filled = [segment for segment in broker.restore().segments if segment.size]
    assert len(filled) > 1
    assert all(segment.content.has_blocks for segment in filled)


def test_a_new_producer_with_the_id_of_a_restored_one_is_not_taken_for_a_retry() -> None:
    """trap 11"""
    broker = Broker()
    broker.archive(of_producer(0))
    log = broker.restore()
    first = memoryview(bytearray(of_producer(0)))
    appended = log.append_as_leader(first, leader_epoch=9, timestamp_ms=1_000)
    assert (appended.base_offset, appended.duplicate) == (1, False)


def test_an_open_transaction_is_aborted_with_the_same_bytes_on_every_replica() -> None:
    markers = []
    for seed in range(2):
        broker = Broker(seed)
        broker.clock.advance(1_000 * seed)
        broker.archive(batch(0), of_producer(1, transactional=True))
        log = broker.restore()
        (aborted,) = log.aborted_transactions(0, 3)
        assert (aborted.producer_id, aborted.first_offset) == (DERIVED_ID_MIN + 7, 1)
        assert log.producers.first_undecided_offset(3) is None
        markers.append(cast(Any, log.read(2, 1_000, end_offset=3)).read())
    assert markers[0] == markers[1]


@pytest.mark.parametrize(("first_offset", "expected"), [(0, [(0, 3)]), (2, [])])
def test_a_lost_abort_marker_is_replaced_if_its_records_are_left(first_offset, expected) -> None:
    broker = Broker()
    commit = end_transaction_batch(7, 2, 0, is_commit=True, timestamp_ms=1_000)
    patch_offset_and_epoch(commit, 0, base_offset=6, leader_epoch=3)
    records = (of_producer(offset, transactional=True) for offset in (0, 5))
    stretched, following, _ = broker.archive(*records, bytes(commit)).extents
    stretched.end_offset = following.base_offset = 5
    stretched.aborted.add(producer_id=7, first_offset=first_offset, last_offset=3)
    aborted = broker.restore().aborted_transactions(0, 7)
    assert [(one.first_offset, one.last_offset) for one in aborted] == expected


def test_without_a_download_the_log_has_only_the_markers_of_the_archived_producers() -> None:
    broker = Broker()
    partition = broker.archive(batch(0), of_producer(1, transactional=True))
    partition.open_transactions.add(producer_id=7, producer_epoch=2, first_offset=1)
    log = broker.restore(is_download=False)
    assert (log.log_start_offset, log.log_end_offset) == (2, 3)
    marker = read_header(cast(Any, log.read(2, 1_000, end_offset=3)).read())
    assert (marker.is_control, marker.producer_id, marker.leader_epoch) == (True, 7, 5)
    assert broker.store.requests["get"] == 1


@pytest.mark.parametrize("is_uploaded_so", [False, True])
def test_a_damaged_object_is_named_and_stalls_only_its_partition(is_uploaded_so: bool) -> None:
    broker = Broker()
    whole = of_producer(0)
    damaged = whole.replace(b"value", b"va1ue")
    for _ in range(seeding.CONCURRENT_LOG_DOWNLOADS_MAX + 1):
        key = broker.archive(damaged if is_uploaded_so else whole).extents[0].location.key
        broker.store.objects[key] = damaged
    broker.archive(batch(0))

    async def story() -> None:
        async with broker.restoring():
            await async_wait_until(lambda: broker.opened and "5 restored" in broker.causes())
            assert "old/data/0 of the archive has a" in broker.causes()
            assert [*broker.opened] == [seeding.CONCURRENT_LOG_DOWNLOADS_MAX + 1]
            if not is_uploaded_so:
                broker.store.objects["old/data/0"] = whole
                await async_wait_until(lambda: 0 in broker.opened)

    asyncio.run(story())
    assert len(broker.folders()) == len(broker.opened)


def test_a_download_continues_where_it_was_when_the_store_returns() -> None:
    broker = Broker()
    broker.archive(batch(0), batch(1))
    broker.store.fail("get", "old/data/1", times=10**9)

    async def story() -> None:
        async with broker.restoring():
            await async_wait_until(broker.causes)
            assert not broker.opened
            assert broker.replicas.waiting
            assert not broker.replicas.has_logs_queued_to_open
            assert broker.reported == {(TOPIC_ID, 0): ReplicaState.FULL}  # so that another leads
            broker.store.heal()
            del broker.store.objects["old/data/0"]
            await async_wait_until(lambda: broker.opened)
            assert not broker.causes()
            assert not broker.replicas.failed

    asyncio.run(story())


def test_a_disk_without_room_downloads_nothing() -> None:
    broker = Broker()
    broker.archive(batch(0)).extents[0].records_bytes = 2**50

    async def story() -> None:
        async with broker.restoring():
            await async_wait_until(lambda: "has no room" in broker.causes())

    asyncio.run(story())
    assert broker.store.bytes_read == len(broker.store.objects["old/manifest"])


def test_a_replica_that_is_taken_away_leaves_no_folder() -> None:
    broker = Broker()
    broker.archive(batch(0))

    async def story() -> None:
        broker.store.hold("get", "old/data")
        async with broker.restoring():
            await async_wait_until(broker.folders)
            broker.replicas.forget((TOPIC_ID, 0))
            await async_wait_until(lambda: not broker.folders())
            assert not broker.replicas.waiting

    asyncio.run(story())


def test_a_replica_for_which_the_restore_did_not_wait_begins_empty() -> None:
    broker = Broker()
    del broker.store.objects[broker.archive(batch(0)).extents[0].location.key]

    async def story() -> None:
        async with broker.restoring():
            await async_wait_until(broker.causes)
            finished = replace(broker.metadata.state.restores[TOPIC_ID], is_finished=True)
            broker.metadata.apply([finished], 2, 1)
            await async_wait_until(lambda: broker.opened)

    asyncio.run(story())
    assert cast(Log, broker.opened[0]).log_end_offset == 0


def test_a_seed_does_not_hide_the_loss_of_later_records() -> None:
    broker = Broker()
    broker.archive(batch(0))
    log = broker.restore()
    log.append_as_leader(memoryview(bytearray(batch(0))), leader_epoch=9, timestamp_ms=1_000)
    broker.logs.close()
    broker.vfs.rmtree("/logs/t-0")
    broker.start()
    assert broker.restore() is None
    assert broker.replicas.failed == {(TOPIC_ID, 0): ReplicaState.DAMAGED}


@pytest.mark.slow
def test_after_a_power_cut_at_any_step_the_log_is_whole_or_is_built_again() -> None:
    for steps in range(1_000):
        broker = Broker(steps)
        broker.archive(batch(0, 3), batch(3), batch(4), batch(5), start=1)
        broker.vfs.crash_after(steps)
        is_installed = False
        with contextlib.suppress(SimulatedCrash):
            seed = SeededLogBuilder(broker.logs, broker.clock, "t", 0, TOPIC_ID)
            seed.begin(CONFIG, 1, 0)
            for key, data in broker.store.objects.items():
                seed.append(key, data)
            seed.install()
            is_installed = True
        broker.vfs.power_cut()
        broker.start()
        try:
            log = broker.logs.open_log("t", 0, TOPIC_ID, CONFIG, may_create=False)
        except LogFolderMissing:
            assert not is_installed
            log = broker.restore()
        assert (log.log_start_offset, broker.logs.high_watermark(log)) == (1, 6)
        assert all(name == "t-0" or name.endswith("-delete") for name in broker.folders())
        if is_installed:
            break
    assert 10 < steps < 999
