"""A batch that damage has moved within a gap of compaction gets its offset back."""

import gc
import struct
from dataclasses import replace

import pytest

from storage.segments import saved_offsets
from storage.segments.saved_offsets import OffsetsFileWriter
from storage.vfs import OpenMode, read_file
from tests.support.storage.compaction import COMPACTED, compact, keyed
from tests.support.storage.damage import flip, place_of, ranges, scrub, served
from tests.support.storage.disk import Disk, append, batch, replicated
from tests.support.storage.memory_vfs import MemoryVfs

KEPT = (2, 10, 11, 21, 28, 39)
MOVES = [(2, 2), (2, 4), (10, 2), (11, 4), (21, 1), (21, 2), (28, 4), (28, 3)]


def add_and_compact(disk, log, keys):
    for key in keys:
        append(log, keyed((key, b"value")))
    log.seal(log.active_segment)
    assert compact(disk, log)


def compacted(kept=KEPT):
    disk = Disk(replace(COMPACTED, segment_bytes=10_000))
    log = disk.open()
    add_and_compact(disk, log, [b"%02d" % (n if n in kept else 39) for n in range(40)])
    assert [*served(log)] == [*kept]
    return disk, log


@pytest.mark.parametrize("bytes_max", [100, 10_000])
@pytest.mark.parametrize(("offset", "mask"), MOVES)
def test_a_scrub_restores_the_offset(offset, mask, bytes_max, monkeypatch):
    monkeypatch.setattr(saved_offsets, "_CHUNK_BYTES", 24)
    disk, log = compacted()
    batches = served(log)
    flip(disk, *place_of(log, offset, 7), mask)
    assert offset ^ mask in served(log)
    scrub(log, bytes_max)
    assert (served(log), ranges(log)) == (batches, [])


@pytest.mark.parametrize(("offset", "mask"), MOVES)
def test_a_compaction_restores_the_offset(offset, mask):
    disk, log = compacted()
    batches = served(log)
    flip(disk, *place_of(log, offset, 7), mask)
    add_and_compact(disk, log, [b"new"])
    assert served(log).items() > batches.items()


def test_a_damaged_file_moves_no_batch():
    disk, log = compacted()
    batches, path = served(log), disk.path(0, ".offsets")
    for position in reversed(range(len(read_file(disk.vfs, path)))):
        flip(disk, path, position)
        scrub(log)
        assert served(log) == batches
        flip(disk, path, position)
    for size in (30, 24, 5, 0):
        disk.vfs.open(path, OpenMode.WRITE).truncate(size)
        scrub(log)
        assert served(log) == batches


def test_the_file_from_before_an_older_releases_compaction_moves_no_equal_batch():
    disk, log = compacted(kept=(39,))
    stale = read_file(disk.vfs, path := disk.path(0, ".offsets"))
    add_and_compact(disk, log, [b"39", b"new"])
    disk.vfs.unlink(path)
    disk.vfs.open(path, OpenMode.CREATE_NEW).write(stale)
    scrub(log)
    assert [*served(log)] == [40, 41]


def test_a_segment_without_gaps_has_no_file():
    disk, _ = compacted(kept=range(40))
    assert not disk.vfs.exists(disk.path(0, ".offsets"))


def test_a_scrub_keeps_no_file_open_until_a_garbage_collection():
    _, log = compacted()
    gc.collect()
    gc.disable()
    try:
        scrub(log, 100)
        assert not [one for one in gc.get_objects() if type(one) is saved_offsets.OffsetsFileReader]
    finally:
        gc.enable()


@pytest.mark.parametrize(("offset", "mask"), MOVES)
def test_a_read_of_the_whole_block_restores_the_offset(offset, mask):
    disk, log = compacted()
    batches = served(log)
    disk.clock.advance(2_000)
    flip(disk, *place_of(log, offset, 7), mask)
    assert (served(log), ranges(log)) == (batches, [])


@pytest.mark.parametrize("batches_per_call", [1, 2, 7])
def test_exactly_the_batches_next_to_a_gap_get_an_entry(batches_per_call: int) -> None:
    batches = [bytes(replicated(batch(), base_offset=at)) for at in (10, 11, 14, 17, 18, 19, 25)]
    vfs = MemoryVfs(0)
    writer = OffsetsFileWriter(vfs, "/offsets", 10)
    for first in range(0, len(batches), batches_per_call):
        writer.add_batches(b"".join(batches[first : first + batches_per_call]))
    writer.finish()
    data, size = vfs.open("/offsets", OpenMode.READ).pread(1_000, 0), len(batches[0])
    entries = [entry[:2] for entry in struct.iter_unpack(">III", data[:-12])]
    assert entries == [(size, 1), (2 * size, 4), (3 * size, 7), (5 * size, 9), (6 * size, 15)]
    assert struct.unpack(">Iq", data[-12:]) == (7 * size, 26)
