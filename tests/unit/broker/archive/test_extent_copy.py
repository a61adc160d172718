"""An extent is copied and checked in one pass, whatever part of it is in the page cache."""

import contextlib
import random

import pytest
from crc32c import crc32c

from broker.archive.uploads import extent_copy
from broker.archive.uploads.extent_copy import UploadThrottle, VerifyingExtentCopier
from broker.replication.leader.cold_reads import ThreadedSliceReader
from ottla.core.clock import ManualClock
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.record.batch import patch_offset_and_epoch
from ottla.record.build import build_batch
from storage.archive.packing import ExtentScanner
from storage.errors import DamagedBatch
from storage.process.slicing import Work
from storage.segments.slices import LogSlice
from storage.vfs import OpenMode, OsVfs
from tests.support.in_loop import in_loop
from tests.support.storage.page_cache import FakePageCache


class Segments(ThreadedSliceReader):
    """Two files with five batches each, which begin at byte 3."""

    def __init__(self, folder, cache):
        super().__init__()
        self.cache, self.cold_reads, self.data, self.slices = cache, 0, b"", []
        chance = random.Random(1)
        for base in (0, 5):
            data = bytearray()
            for offset in range(base, base + 5):
                position = len(data)
                data += build_batch([(None, chance.randbytes(chance.randrange(300)), (), 1)])
                patch_offset_and_epoch(data, position, base_offset=offset, leader_epoch=0)
            file = OsVfs().open(str(folder / str(base)), OpenMode.CREATE)
            file.pwrite(b"..." + data + b"...", 0)
            self.slices.append(LogSlice(file, 3, len(data), base, base + 5))
            self.data += data

    def read(self, found, done):
        self.cold_reads += 1
        super().read(found, done)

    async def copy(self, cached_bytes, check_leader=lambda: None):
        self.cache.cached = {(one.fileno(), n) for one in self.slices for n in range(cached_bytes)}
        target = memoryview(bytearray(len(self.data)))
        copy = VerifyingExtentCopier(
            self.slices, target, self, UploadThrottle(ManualClock(), 0), check_leader
        )
        crc = await Work(copy.run)
        return bytes(target), crc, ExtentScanner(0).add(target, 0).end_offset


@pytest.fixture(params=[1, 37, 10_000])
def segments(request, tmp_path, monkeypatch):
    monkeypatch.setattr(extent_copy, "STEP_BYTES", request.param)
    with contextlib.closing(Segments(tmp_path, FakePageCache(monkeypatch))) as made:
        yield made
    for found in made.slices:
        found.file.close()


@pytest.mark.parametrize(("cached_bytes", "cold_reads"), [(0, 2), (150, 2), (5_000, 0)])
@in_loop
async def test_only_bytes_outside_the_page_cache_need_a_thread(segments, cached_bytes, cold_reads):
    assert await segments.copy(cached_bytes) == (segments.data, crc32c(segments.data), 10)
    assert segments.cold_reads == cold_reads


@in_loop
async def test_a_damaged_last_byte_is_found(segments):
    last = segments.slices[-1]
    last.file.pwrite(b"\x01", last.position + last.size - 1)
    with pytest.raises(DamagedBatch, match="offset 9 has a wrong CRC"):
        await segments.copy(5_000)


@in_loop
async def test_a_file_that_is_cut_short_ends_the_copy(segments):
    segments.slices[0].file.truncate(100)
    with pytest.raises(OSError, match="cut short"):
        await segments.copy(5_000)


@in_loop
async def test_bytes_that_a_new_leader_has_replaced_are_no_damage(segments):
    checks = []

    def lose_leadership():
        if checks:
            raise ProtocolError(ErrorCode.FENCED_LEADER_EPOCH)
        checks.append([one.file.pwrite(bytes(one.size), one.position) for one in segments.slices])

    with pytest.raises(ProtocolError):
        await segments.copy(5_000, lose_leadership)
