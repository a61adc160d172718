"""`python -m tests.benchmark.backlog.walks [BATCHES]`: the CPU time of each walk over an old log.

Each batch has one record: 200 bytes from one of 20 idempotent producers, or for the coordinator one
of 2,000 committed offsets. Everything runs in this process. The logs and the archive are files
in the page cache, and the mirror's source is in memory.

A walk runs ROUNDS times for its CPU time and its elapsed time, and as often for the longest turn of
the event loop. The least of each figure is printed.
"""

from __future__ import annotations

import argparse
import asyncio
import contextlib
import random
import tempfile
import time
import uuid
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from dataclasses import dataclass
from types import SimpleNamespace
from typing import Any, Final, TypeAlias, cast

from broker.archive.refill.refill_copy import RefillCopy
from broker.archive.uploads.uploader import Uploader
from broker.coordinators.groups import records
from broker.coordinators.groups.machine import GroupStateMachine
from broker.coordinators.groups.stored import CommittedOffset, OffsetRecord
from broker.coordinators.runtime.loading import replay_log
from broker.generated import archiving_pb2 as pb
from broker.mirror.copying.cursor import OffsetRange
from broker.mirror.copying.partition_copy import FetchedPartition, PartitionCopy
from broker.replication.leader.cold_reads import ThreadedSliceReader
from broker.replication.leader.copied_batches import append_mirrored, start_log_at
from broker.replication.partition import Partition
from ottla.record.build import build_batch
from storage.archive.folder_store import FolderStore
from storage.archive.manifests import read_bytes_at_location
from storage.archive.seeding import SeededLogBuilder
from storage.archive.store import DamagedObject, Store
from storage.config import LogConfig
from storage.generated.archive_pb2 import Partition as Archived
from storage.manager.manager import LogManager
from storage.process.garbage_collection import tune_collector
from storage.vfs import OsVfs
from tests.support.archive.tiered_broker import TieredBroker
from tests.support.broker.partitions import TOPIC_ID, Host
from tests.support.coordinators.group_driver import SETTINGS
from tests.support.turns.measuring import Meter
from tests.support.waiting import async_wait_until

ROUNDS: Final = 3
PRODUCERS: Final = 20
COMMITTED_PARTITIONS: Final = 100
"""Of each of PRODUCERS groups."""
TIMESTAMP_MS: Final = 1_700_000_000_000
CACHE_BYTES: Final = 64 << 20
ROW: Final = "{:30}{:>20}{:>20}{:>20}"

Walk: TypeAlias = Callable[[], Awaitable[None]]


def record_batches(batches: int) -> Iterator[bytearray]:
    value = random.randbytes(200)
    for offset in range(batches):
        yield build_batch(
            [(b"%08d" % (offset % 100_000), value, (), TIMESTAMP_MS + offset // 1000)],
            base_offset=offset,
            leader_epoch=0,
            producer_id=offset % PRODUCERS,
            producer_epoch=0,
            base_sequence=offset // PRODUCERS,
        )


def commit_batches(batches: int) -> Iterator[bytearray]:
    for offset in range(batches):
        group, index = offset % PRODUCERS, offset // PRODUCERS % COMMITTED_PARTITIONS
        commit = CommittedOffset(offset, 0, "", TIMESTAMP_MS, None, TOPIC_ID)
        key, value = records.encode(OffsetRecord(f"service-{group}", "orders", index, commit))
        yield build_batch([(key, value, (), TIMESTAMP_MS)], base_offset=offset, leader_epoch=0)


@contextlib.asynccontextmanager
async def host_on_disk() -> AsyncIterator[Host]:
    with tempfile.TemporaryDirectory(prefix="ottla-bench-") as folder:
        host = Host()
        host.logs = LogManager.open(
            [folder], cluster_id="bench", node_id=1, clock=host.clock, vfs=OsVfs()
        )
        host.logs.mark_running(1)
        host.logs.enable_manifests()
        writers = asyncio.create_task(host.logs.run_writers())
        try:
            await async_wait_until(lambda: host.logs.directories[0].writer.is_running)
            yield host
        finally:
            writers.cancel()
            await asyncio.wait([writers])
            host.logs.close()


async def committed(partition: Partition) -> None:
    await partition.wait_committed(partition.log_end_offset, partition.leader_epoch)


async def old_partition(host: Host, index: int, batches: list[bytearray]) -> Partition:
    partition = host.partition(index, replicas=(1,))
    for first in range(0, len(batches), 1_000):
        some = batches[first : first + 1_000]
        append_mirrored(partition, bytearray().join(some), len(some))
        await committed(partition)
    host.clock.advance(60_000)  # fresh batches are not checked
    return partition


async def upload(partition: Partition, store: Store) -> Archived:
    replicas: Any = SimpleNamespace(partition_by_id=lambda *_: partition)
    wanted = pb.Range(topic_id=TOPIC_ID, index=partition.index, to_offset=partition.log_end_offset)
    with contextlib.closing(ThreadedSliceReader()) as reader:
        uploader = Uploader(
            store,
            replicas,
            replicas,
            reader,
            partition.host.clock,
            new_key=lambda _: f"bench/data/{uuid.uuid4()}",
            check_store=lambda: asyncio.sleep(0),
        )
        uploaded = await uploader.upload(pb.Upload(ranges=[wanted], duration_ms_max=60_000))
    archived = Archived.FromString(uploaded.results[0].partition)
    assert archived.end_offset == partition.log_end_offset, uploaded.results[0].error
    return archived


@dataclass(frozen=True, slots=True)
class Backlog:
    """Two old logs, and the archive of one. Each walk receives an empty host for what it writes."""

    commits: Partition
    partition: Partition
    batches: list[bytearray]
    """Those of `partition`, all of one size."""
    store: Store
    archived: Archived

    @property
    def end_offset(self) -> int:
        return len(self.batches)

    def load(self, _: Host) -> Walk:
        async def walk() -> None:
            loaded = await replay_log(
                GroupStateMachine(SETTINGS),
                self.commits,
                0,
                is_compacted=True,
                with_history=records.KEY_PREFIXES_KEEPING_OLD_VALUES,
            )
            assert loaded.record_count == self.end_offset

        return walk

    def mirror(self, host: Host) -> Walk:
        partition = host.partition(replicas=(1,))
        copy = PartitionCopy(partition, lambda: True, 0, lambda _: None)
        source, batch_bytes = memoryview(b"".join(self.batches)), len(self.batches[0])

        async def walk() -> None:
            while partition.log_end_offset < self.end_offset:
                request = copy.request(0)
                data = source[request.fetch_offset * batch_bytes :][: request.partition_max_bytes]
                await copy.apply(request, FetchedPartition(OffsetRange(0, self.end_offset), data))
                assert copy.problem == copy.stop_reason == "", copy.problem + copy.stop_reason
                await committed(partition)

        return walk

    def backup(self, _: Host) -> Walk:
        async def walk() -> None:
            await upload(self.partition, self.store)

        return walk

    def tiered(self, host: Host) -> Walk:
        broker = TieredBroker(host=host, cache_bytes=CACHE_BYTES)
        broker.store = cast(Any, self.store)
        broker.restart()
        start_log_at(broker.partition(), self.end_offset)
        broker.archived().CopyFrom(self.archived)
        broker.topic.is_tiered = True
        broker.commit()

        async def walk() -> None:
            offset = 0
            while offset < self.end_offset:
                fetched: Any = (await broker.fetch(offset)).records
                assert fetched
                offset += len(fetched) // len(self.batches[0])

        return walk

    def restore(self, host: Host) -> Walk:
        host.partition(1)  # the first log switches its directory to the current formats

        async def walk() -> None:
            seed = SeededLogBuilder(host.logs, host.clock, "topic", 0, TOPIC_ID)
            await asyncio.to_thread(seed.begin, LogConfig(), 0, 0)
            for extent in self.archived.extents:
                data = await read_bytes_at_location(self.store, extent.location)
                await asyncio.to_thread(seed.append, extent.location.key, data)
            await asyncio.to_thread(seed.install)

        return walk

    def refill(self, host: Host) -> Walk:
        partition = host.partition(replicas=(1,))
        partition.suspend()

        async def on_lost(error: DamagedObject) -> None:
            raise error

        async def walk() -> None:
            await RefillCopy(self.store, partition, self.archived, on_lost).run(0, 0)
            assert partition.log_end_offset == self.end_offset

        return walk


WALKS: Final[dict[str, Callable[[Backlog, Host], Walk]]] = {
    "a coordinator loads commits": Backlog.load,
    "a mirror makes its first copy": Backlog.mirror,
    "a backup uploads": Backlog.backup,
    "a consumer reads the archive": Backlog.tiered,
    "a restore downloads": Backlog.restore,
    "a leader refills its log": Backlog.refill,
}


async def times(walk: Walk) -> tuple[float, float]:
    """The seconds of CPU time in all threads, and the elapsed ones."""
    cpu_began, began = time.process_time(), time.perf_counter()
    await walk()
    return time.process_time() - cpu_began, time.perf_counter() - began


async def longest_turn_ms(walk: Walk) -> float:
    meter = Meter(is_full=True)
    with meter.measuring("walk"):
        await walk()
        await asyncio.sleep(0)
    return meter.longest_ms["walk"]


async def print_row(name: str, backlog: Backlog) -> None:
    rounds = []
    for _ in range(ROUNDS):
        async with host_on_disk() as host:
            seconds = await times(WALKS[name](backlog, host))
        async with host_on_disk() as host:
            turn_ms = await longest_turn_ms(WALKS[name](backlog, host))
        rounds.append([*(one / backlog.end_offset * 1e6 for one in seconds), turn_ms])
    least = [f"{min(figures):.2f}" for figures in zip(*rounds, strict=True)]
    print(ROW.format(name, *least), flush=True)


async def print_rows(count: int) -> None:
    async with host_on_disk() as host:
        with tempfile.TemporaryDirectory(prefix="ottla-bench-") as folder:
            store, batches = FolderStore(OsVfs(), folder), [*record_batches(count)]
            commits = await old_partition(host, 1, [*commit_batches(count)])
            partition = await old_partition(host, 0, batches)
            backlog = Backlog(commits, partition, batches, store, await upload(partition, store))
            print(ROW.format("walk", "CPU µs a batch", "elapsed µs a batch", "longest turn, ms"))
            for name in WALKS:
                await print_row(name, backlog)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("batches", nargs="?", type=int, default=100_000)
    tune_collector()
    asyncio.run(print_rows(parser.parse_args().batches))


if __name__ == "__main__":
    main()
