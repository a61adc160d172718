"""Many readers share a small cache."""

from __future__ import annotations

import asyncio
from functools import partial
from itertools import combinations

import pytest

from ottla.core.clock import ManualClock
from ottla.core.errors import ErrorCode
from storage.archive import reading_cache
from storage.archive.packing import ExtentScanner, ObjectPacker
from storage.archive.reading import ArchivedRecords, ArchiveReader
from storage.lookups import DataNotAvailableYet, run_lookup
from tests.support.archive.memory_store import MemoryStore
from tests.support.in_loop import in_loop, turns
from tests.support.storage.disk import batch, replicated

BATCH_BYTES = 10_000


class Archive:
    """An extent has two batches of one record each."""

    def __init__(self, cache_bytes: int) -> None:
        self.store, self.clock = MemoryStore(), ManualClock()
        self.reader = ArchiveReader(self.store, self.clock, cache_bytes)
        self.bytes_max = 0

    async def partition(self, extents: int) -> ArchivedRecords:
        key = f"c/data/{len(self.store.objects)}"
        packer, scanner = ObjectPacker(self.store, lambda: key), ExtentScanner(0)
        for number in range(extents):
            batches = [batch(size=BATCH_BYTES)] * 2
            data = bytes(replicated(*batches, base_offset=2 * number))
            scanner.add(data, 0).location.CopyFrom(await packer.add(data))
        await packer.finish()
        return ArchivedRecords(self.reader, scanner.partition.extents, 0, 2 * extents)

    async def read(self, records: ArchivedRecords, offset: int) -> None:
        found = await run_lookup(lambda: records.read(offset, 1))
        assert found is not None
        assert found.base_offset == offset
        self.bytes_max = max(self.bytes_max, self.reader.cached_bytes)

    async def read_all(self, records: ArchivedRecords, end_offset: int) -> None:
        for offset in range(end_offset):
            await self.read(records, offset)
            await turns(5)


@in_loop
async def test_more_readers_than_fit_finish_within_the_bound_and_download_nothing_twice() -> None:
    archive = Archive(200_000)
    partitions = [await archive.partition(4) for _ in range(30)]
    async with asyncio.timeout(30):
        await asyncio.gather(*(archive.read_all(records, 8) for records in partitions))
    assert archive.store.requests["get"] == 30 * 4
    assert 100_000 < archive.bytes_max <= 200_000


@in_loop
async def test_readers_of_one_extent_share_its_download() -> None:
    archive = Archive(1 << 20)
    records = await archive.partition(1)
    await asyncio.gather(*(archive.read(records, number % 2) for number in range(20)))
    assert archive.store.requests["get"] == 1


@in_loop
async def test_a_reader_waits_only_for_its_first_extent() -> None:
    archive = Archive(1 << 20)
    await archive.read_all(await archive.partition(60), 120)
    assert (archive.reader.counts.misses, archive.store.requests["get"]) == (1, 60)


@in_loop
async def test_downloads_and_their_queue_are_bounded(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(reading_cache, "QUEUED_MAX", 15)
    archive = Archive(1 << 20)
    partitions = [await archive.partition(1) for _ in range(30)]
    archive.store.hold("get")
    refused = 0
    for records in partitions:
        with pytest.raises(DataNotAvailableYet) as raised:
            records.read(0, 1)
        refused += not raised.value.wait_ms
        await turns()
    assert archive.store.requests["get"] == reading_cache.CONCURRENT_DOWNLOADS_MAX
    assert refused == 30 - 15 - reading_cache.CONCURRENT_DOWNLOADS_MAX
    archive.reader.close()


@in_loop
async def test_extents_that_readers_have_left_make_room() -> None:
    archive = Archive(1)
    partitions = [await archive.partition(1) for _ in range(2 * reading_cache.CACHED_PARTS_MIN)]
    for records in partitions:
        await archive.read(records, 0)
        archive.clock.advance(reading_cache.PART_IDLE_AFTER_MS + 1)
    assert archive.bytes_max < (reading_cache.CACHED_PARTS_MIN + 1) * 2 * BATCH_BYTES


@in_loop
async def test_a_failed_download_is_repeated_after_a_pause(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(reading_cache, "RETRY_MS", 20)
    archive = Archive(1 << 20)
    records = await archive.partition(1)
    archive.store.fail("get")
    with pytest.raises(DataNotAvailableYet, match="it is down") as raised:
        await archive.read(records, 0)
    assert (raised.value.code, archive.reader.cached_bytes) == (ErrorCode.REPLICA_NOT_AVAILABLE, 0)
    raised.value.wait_ms = 30_000
    assert await raised.value.wait()
    await archive.read(records, 0)


@in_loop
async def test_slow_readers_do_not_exclude_another_for_ever() -> None:
    archive = Archive(1)
    late, *slow = [await archive.partition(1) for _ in range(reading_cache.CACHED_PARTS_MIN + 1)]
    for _ in range(reading_cache.EVICTION_PROTECTION_MS_MAX // 1_000 + 1):
        for records in slow:
            await archive.read(records, 0)
        archive.clock.advance(1_000)
    await archive.read(late, 0)


@in_loop
async def test_a_read_has_each_batch_with_an_offset_in_its_range() -> None:
    archive, spans = Archive(1 << 20), [(0, 3), (5, 7), (7, 8)]
    data = b"".join(replicated(batch(end - base), base_offset=base) for base, end in spans)
    packer, scanner = ObjectPacker(archive.store, lambda: "c/data/0"), ExtentScanner(0)
    scanner.add(data, 0).location.CopyFrom(await packer.add(data))
    await packer.finish()
    for offset, end_offset in combinations(range(9), 2):
        records = ArchivedRecords(archive.reader, scanner.partition.extents, 0, end_offset)
        found = await run_lookup(partial(records.read, offset, 1 << 20))
        wanted = [(base, end) for base, end in spans if base < end_offset and end > offset]
        expected = (wanted[0][0], wanted[-1][1]) if wanted else None
        assert (found and (found.base_offset, found.end_offset)) == expected
