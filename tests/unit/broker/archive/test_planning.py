"""A partition in the archive, against a model of its log."""

from __future__ import annotations

import asyncio
import itertools
import random

import pytest

from broker.archive.cuts import LeaderOffsets
from broker.archive.uploads import planning
from broker.archive.uploads.planning import DAY_MS
from ottla.core.errors import DecodeError
from ottla.record.batch import read_header
from storage.archive import packing
from storage.archive.manifests import extents_of, read_bytes_at_location
from storage.archive.packing import (
    ExtentScanner,
    ObjectPacker,
    extent_truncated_at,
    move_extents_to_pages,
)
from storage.config import LogConfig
from storage.generated.archive_pb2 import Extent, Partition
from tests.support.archive.memory_store import MemoryStore
from tests.support.storage.disk import batch, marker, replicated


class Model:
    """A log with transactions, and its copy in the archive."""

    def __init__(self, seed: int = 0) -> None:
        self.chance = random.Random(seed)
        self.store = MemoryStore()
        self.keys = (f"key-{number}" for number in itertools.count())
        self.batches: dict[int, bytes] = {}
        self.end, self.leader_epoch, self.uploaded_bytes = 0, 0, 0
        self.open: dict[int, int] = {}
        self.aborted: list[tuple[int, int, int]] = []
        self.partition = Partition()

    def append(self, made: memoryview) -> None:
        data = bytes(replicated(made, base_offset=self.end, leader_epoch=self.leader_epoch))
        self.batches[self.end] = data
        self.end = read_header(data).next_offset

    def write_at_random(self) -> None:
        producer_id, kind = self.chance.randrange(3), self.chance.random()
        self.leader_epoch += kind < 0.02
        if kind < 0.4:
            self.append(batch(self.chance.randint(1, 3), self.chance.choice((1, 50, 900))))
        elif kind < 0.8:
            self.open.setdefault(producer_id, self.end)
            self.append(batch(producer_id=producer_id, sequence=0, transactional=True))
        else:
            first_offset, is_commit = self.open.pop(producer_id, None), kind < 0.9
            if first_offset is not None and not is_commit:
                self.aborted.append((producer_id, first_offset, self.end))
            self.append(marker(producer_id, commit=is_commit))

    async def upload(self, batches_max: int = 40) -> None:
        position = LeaderOffsets(1, self.leader_epoch, 0, self.end, 0)
        wanted = planning.next_upload_range(
            self.partition, position, compacts=False, timestamp_ms=0
        )
        if wanted is None:
            return
        known = Partition.FromString(wanted.open_transactions).open_transactions
        scanner = ExtentScanner(wanted.from_offset, wanted.archived_offset, known)
        packer = ObjectPacker(self.store, self.keys.__next__)
        left = [data for base, data in self.batches.items() if base >= wanted.from_offset]
        while left:
            data, left = b"".join(left[:batches_max]), left[batches_max:]
            self.uploaded_bytes += len(data)
            scanner.add(data, 0).location.CopyFrom(await packer.add(data))
        planning.add_uploaded_extents(self.partition, wanted, scanner.partition, 0)
        await move_extents_to_pages(
            self.partition, packer, planning.count_mergeable_extents(self.partition)
        )
        await packer.finish()

    async def check(self) -> list[Extent]:
        partition = self.partition
        extents = [extent async for extent in extents_of(self.store, partition)]
        assert [one.base_offset for one in extents] == [
            0,
            *(one.end_offset for one in extents[:-1]),
        ]
        assert partition.end_offset == extents[-1].end_offset == self.end
        stored = [await read_bytes_at_location(self.store, extent.location) for extent in extents]
        assert b"".join(stored) == b"".join(self.batches.values())
        assert self.aborted == [
            (one.producer_id, one.first_offset, one.last_offset)
            for extent in extents
            for one in extent.aborted
        ]
        for entry in partition.extents:
            firsts = [a[1] for a in self.aborted if entry.base_offset <= a[2] < entry.end_offset]
            assert entry.HasField("first_aborted_offset") == bool(firsts)
            assert entry.first_aborted_offset == min(firsts, default=0)
        epochs: dict[int, int] = {}
        for base_offset, data in self.batches.items():
            epochs.setdefault(read_header(data).leader_epoch, base_offset)
        assert {one.leader_epoch: one.start_offset for one in partition.epochs} == epochs
        return extents


@pytest.mark.parametrize("seed", range(5))
def test_merged_and_paged_extents_equal_the_log(seed: int, monkeypatch) -> None:
    for module in (packing, planning):
        monkeypatch.setattr(module, "PAGE_EXTENTS", 10)
    monkeypatch.setattr(planning, "SMALL_EXTENT_BYTES", 5_000)

    async def story() -> None:
        model = Model(seed)
        for _ in range(300):
            for _ in range(model.chance.randrange(4)):
                model.write_at_random()
            await model.upload()
            assert model.open == {
                one.producer_id: one.first_offset for one in model.partition.open_transactions
            }
        await model.check()
        assert model.partition.extents[0].is_page
        assert model.uploaded_bytes > sum(map(len, model.batches.values()))

    asyncio.run(story())


def test_a_quiet_partition_keeps_few_extents_and_uploads_each_byte_a_few_times() -> None:
    async def story() -> None:
        model = Model()
        for _ in range(1_000):
            model.append(batch(size=10))
            await model.upload(1_000)
            assert len(model.partition.extents) < 30
        await model.check()
        assert model.uploaded_bytes < 6 * sum(map(len, model.batches.values()))

    asyncio.run(story())


@pytest.mark.parametrize("seed", range(5))
def test_after_an_unclean_election_the_archive_continues_with_the_new_log(seed: int) -> None:
    async def story() -> None:
        model = Model(seed)
        for number in range(100):
            model.write_at_random()
            if number % 30 == 9:
                await model.upload()
        offset = [*model.batches][55]
        tail = [Extent.FromString(one.SerializeToString()) for one in model.partition.extents[2:]]
        rest = extent_truncated_at(
            tail[0], await read_bytes_at_location(model.store, tail[0].location), offset
        )
        planning.truncate(model.partition, tail, offset, rest)
        model.batches = {base: data for base, data in model.batches.items() if base < offset}
        spanning = {a[0]: a[1] for a in model.aborted if a[1] < offset <= a[2]}
        model.aborted, model.end = [a for a in model.aborted if a[2] < offset], offset
        await model.check()
        opened = {one.producer_id: one.first_offset for one in model.partition.open_transactions}
        assert spanning.items() <= opened.items()

    asyncio.run(story())


def test_a_damaged_batch_is_not_uploaded() -> None:
    whole = bytes(replicated(batch(), batch(), base_offset=0))
    flipped = bytearray(whole)
    flipped[-5] ^= 1
    for damaged in (bytes(flipped), whole[:-1], whole + whole):
        with pytest.raises(DecodeError):
            ExtentScanner(0).add(damaged, 0)


def extents(*timestamps_ms: int) -> Partition:
    partition = Partition(end_offset=10 * len(timestamps_ms))
    for number, timestamp_ms in enumerate(timestamps_ms):
        partition.extents.add(
            base_offset=10 * number,
            end_offset=10 * number + 10,
            records_bytes=100,
            retention_timestamp_ms=timestamp_ms,
        )
    return partition


@pytest.mark.parametrize(
    ("config", "start_offset"),
    [
        (LogConfig(retention_ms=85), 10),
        (LogConfig(retention_ms=5), 40),
        (LogConfig(retention_ms=None, retention_bytes=150), 20),
        (LogConfig(retention_ms=None), 0),
        (LogConfig(retention_ms=5, cleanup_policy=frozenset()), 0),
    ],
)
def test_retention_removes_only_a_prefix(config: LogConfig, start_offset: int) -> None:
    partition = extents(10, 90, 10, 90)
    planning.apply_retention(partition, config, 100)
    assert (partition.start_offset, partition.end_offset) == (start_offset, 40)
    assert len(partition.extents) == 4 - start_offset // 10


def test_a_start_inside_an_extent_keeps_it_and_one_beyond_the_end_moves_the_end() -> None:
    partition = extents(0, 0)
    planning.raise_start_offset(partition, 15)
    planning.raise_start_offset(partition, 3)
    assert (partition.start_offset, len(partition.extents)) == (15, 1)
    planning.raise_start_offset(partition, 70)
    assert partition == Partition(start_offset=70, end_offset=70)


def test_a_compacted_log_is_uploaded_anew_when_it_has_shrunk() -> None:
    partition = extents(0)
    partition.extents[0].records_bytes = 10_000_000

    def is_whole(size: int, timestamp_ms: int) -> bool:
        position = LeaderOffsets(1, 0, 0, 11, size)
        wanted = planning.next_upload_range(
            partition, position, compacts=True, timestamp_ms=timestamp_ms
        )
        return wanted.is_whole

    assert [is_whole(size, 0) for size in (9_000_000, 1_000_000)] == [False, True]
    assert [is_whole(size, 2 * DAY_MS) for size in (9_000_000, 11_000_000)] == [True, False]


def test_an_erasure_uploads_a_compacted_log_anew_unless_the_archive_equals_it() -> None:
    partition = extents(0)
    partition.extents[0].records_bytes = 1_000

    def is_whole(size: int, high_watermark: int) -> bool:
        position = LeaderOffsets(1, 0, 0, high_watermark, size)
        wanted = planning.next_upload_range(
            partition, position, compacts=True, timestamp_ms=0, is_erasing=True
        )
        return wanted is not None and wanted.is_whole

    assert not is_whole(1_000, 10)
    assert is_whole(999, 10)
    assert is_whole(1_000, 11)
    assert is_whole(2_000, 11)


def test_a_new_leader_compares_its_log_even_if_it_ends_where_the_archive_does() -> None:
    partition, position = extents(0), LeaderOffsets(1, 4, 0, 10, 0)
    partition.epochs.add(leader_epoch=3)
    wanted = planning.next_upload_range(partition, position, compacts=False, timestamp_ms=0)
    assert (wanted.archived_leader_epoch, planning.is_caught_up(partition, position)) == (3, False)
    planning.add_uploaded_extents(partition, wanted, Partition(start_offset=10, end_offset=10), 0)
    assert planning.next_upload_range(partition, position, compacts=False, timestamp_ms=0) is None
