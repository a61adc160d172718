"""Blocks that match spare readers the walk over batches, and never hide damage."""

from dataclasses import replace

import pytest

from ottla.record.build import build_batch
from storage.errors import DamagedBatch
from storage.segments import checksums
from storage.segments.checked_batches import BatchWalker
from storage.segments.checking import SliceCrcChecker
from storage.segments.slices import LogSlice
from storage.vfs import OpenMode, read_file, replace_file
from tests.support.storage.blocks import small_blocks  # noqa: F401
from tests.support.storage.damage import flip, overwrite, place_of, ranges, scrub, served
from tests.support.storage.disk import SMALL, Disk, append, batch, fill
from tests.support.storage.manifests import check_recorded

CONFIG = replace(SMALL, segment_bytes=6_000)
COUNT = 100


@pytest.fixture
def walked(monkeypatch):
    """The sizes of all that readers and scrubs have checked batch by batch."""
    sizes, walk_slice, walk_segment = [], LogSlice._walk, BatchWalker.walk

    def of_slice(self, view, *rest):
        sizes.append(len(view))
        return walk_slice(self, view, *rest)

    def of_segment(self, *arguments, **options):
        for position, item in walk_segment(self, *arguments, **options):
            sizes.append(0 if options.get("is_quick") else item.size)
            yield position, item

    monkeypatch.setattr(LogSlice, "_walk", of_slice)
    monkeypatch.setattr(BatchWalker, "walk", of_segment)
    return sizes


def written(**options):
    disk = Disk(CONFIG, **options)
    log = disk.open()
    fill(log, COUNT)
    disk.clock.advance(2_000)
    return disk, log


def walked_share(log, walked):
    """Of a reading of the whole log."""
    walked.clear()
    assert len(served(log, 10_000)) == log.log_end_offset
    return sum(walked) / log.size_bytes


@pytest.mark.parametrize("start", [Disk.open, Disk.restart, Disk.process_crash])
def test_readers_and_scrubs_do_not_walk_blocks_that_match(start, walked):
    disk, log = written()
    log.flush()
    log = start(disk)
    assert walked_share(log, walked) < 0.05
    walked.clear()
    scrub(log, 2_000)
    assert sum(walked) < 0.05 * log.size_bytes
    check_recorded(log)


def test_a_fetch_checks_pieces_of_whole_blocks(monkeypatch, walked):
    monkeypatch.setattr("storage.segments.checking.PIECE_BYTES", 1_000)
    _, log = written()
    found = log.read(1, 5_000, end_offset=COUNT)
    check, pieces = SliceCrcChecker(found), []
    walked.clear()
    while not check.is_done:
        pieces.append(bytes(check.read_and_check_piece()))
    assert sum(walked) < 0.25 * found.size
    assert b"".join(pieces) == found.read()


def test_large_slices_end_with_a_block_so_that_the_next_one_needs_no_walk(walked):
    disk = Disk(replace(CONFIG, segment_bytes=100_000))
    log = disk.open()
    fill(log, 300)
    disk.clock.advance(2_000)
    assert len(served(log, 7_100)) == 300
    found = log.read(0, 7_100, end_offset=300)
    assert 7_100 * 15 // 16 < found.size <= 7_100
    walked.clear()
    found.read()
    log.read(found.end_offset, 7_100, end_offset=300).read()
    assert not sum(walked)


def test_every_flipped_byte_of_a_slice_fails_its_read():
    disk, log = written()
    found = log.read(1, 1_200, end_offset=COUNT)
    found.origin = None
    for position in range(found.position, found.position + found.size):
        flip(disk, disk.path(0), position)
        with pytest.raises(DamagedBatch):
            found.read()
        flip(disk, disk.path(0), position)
    assert found.read()


def test_a_block_that_fails_costs_only_its_damaged_batch():
    disk, log = written()
    flip(disk, *place_of(log, 9, 80))
    assert served(log, 10_000).keys() == {*range(COUNT)} - {9}
    assert ranges(log) == [(9, 10)]


@pytest.mark.parametrize("fault", ["removed", "empty", "cut", "flipped", "of another segment"])
def test_lost_checksums_lose_no_record_hide_no_damage_and_return_with_a_scrub(fault, walked):
    disk, log = written()
    batches, second = served(log), log.segments[1].base_offset
    disk.manager.close()
    path = disk.path(0, ".checksums")
    data = read_file(disk.vfs, path)
    other = {
        "empty": b"",
        "cut": data[:68],
        "flipped": data[:72] + bytes([data[72] ^ 1]) + data[73:],
        "of another segment": read_file(disk.vfs, disk.path(second, ".checksums")),
    }
    disk.vfs.unlink(path) if fault == "removed" else replace_file(disk.vfs, path, other[fault])
    disk.start()
    log = disk.open()
    assert served(log) == batches
    assert walked_share(log, walked) < 0.05  # the manifest's CRC covers a whole segment
    place = place_of(log, 9, 80)
    flip(disk, *place)
    found = log.read(8, 700, end_offset=COUNT)
    found.origin = None
    with pytest.raises(DamagedBatch):
        found.read()
    flip(disk, *place)
    scrub(log)
    disk.restart()
    assert read_file(disk.vfs, path) == data


def foreign(**options):
    """The files of a log with the same sizes and end batches, and another one in between."""
    disk = Disk(CONFIG, **options)
    log = disk.open()
    fill(log, 9)
    append(log, batch(1, 100, 1_008))
    fill(log, COUNT - 10)
    disk.manager.close()
    return disk


def test_a_foreign_segment_fails_even_with_its_own_checksums():
    (disk, _), other = written(), foreign()
    disk.manager.close()
    for suffix in (".log", ".checksums"):
        overwrite(disk, disk.path(0, suffix), 0, read_file(other.vfs, other.path(0, suffix)))
    disk.start()
    log = disk.open()
    scrub(log)
    assert ranges(log) == [(0, log.segments[0].next_offset)]


def test_a_foreign_block_among_matching_blocks_is_damage():
    (disk, log), other = written(), foreign()
    overwrite(disk, disk.path(0), 0, read_file(other.vfs, other.path(0)))
    scrub(log)
    assert ranges(log) == [(8, 10)]


def test_a_foreign_first_block_among_matching_blocks_is_damage():
    disk, log = segment_with(OURS)
    other, _ = segment_with([b"t" * 25, *OURS[1:]])
    overwrite(disk, disk.path(0), 0, read_file(other.vfs, other.path(0)))
    assert served(log).keys() == {*range(4, 61)}
    assert ranges(log) == [(0, 4)]


def test_a_reader_receives_no_foreign_block_although_its_batches_are_intact():
    (disk, log), other = written(), foreign()
    overwrite(disk, disk.path(0), 0, read_file(other.vfs, other.path(0)))
    assert served(log, 10_000).keys() == {*range(COUNT)} - {8, 9}
    assert ranges(log) == [(8, 10)]


def test_below_level_30_nothing_new_is_written():
    disk, log = written(blocks=False)
    scrub(log)
    disk.restart()
    assert not [name for name in disk.files() if name.endswith(".checksums")]
    assert read_file(disk.vfs, f"{log.folder}/manifest")[8:10] == b"\0\1"
    assert b"checksums" not in read_file(disk.vfs, "/data/meta.properties")


def finalized(disk):
    disk.blocks = True
    return disk.restart()


def test_old_segments_get_their_checksums_at_the_next_scrub(walked):
    disk, _ = written(blocks=False)
    log = finalized(disk)
    assert walked_share(log, walked) >= 1
    scrub(log)
    log = disk.restart()
    assert walked_share(log, walked) < 0.05
    assert all(entry.content.has_blocks for entry in log.recorder.manifest.segments)
    check_recorded(log)


def test_an_open_log_uses_blocks_from_its_next_segment_on_once_the_level_is_finalized():
    disk, log = written(blocks=False)
    disk.manager.enable_manifests()
    disk.keep_house()
    fill(log, COUNT)
    assert [one.content.has_blocks for one in log.segments] == [False] * 3 + [True] * 3
    check_recorded(disk.power_cut())


@pytest.mark.parametrize("fault", ["flipped", "foreign"])
def test_an_old_segment_that_contradicts_its_digest_gets_no_checksums(fault):
    disk, _ = written(blocks=False)
    log = finalized(disk)
    if fault == "flipped":
        flip(disk, *place_of(log, 9, 80))
    else:
        overwrite(disk, disk.path(0), 0, read_file(foreign().vfs, disk.path(0)))
    scrub(log)
    assert ranges(log)
    assert not log.segments[0].content.has_blocks


@pytest.mark.parametrize("offset", range(30, 42))
def test_a_truncation_anywhere_in_a_block_keeps_the_checksums(offset, walked):
    disk, _ = written()
    log = disk.restart()
    log.truncate_to(offset)
    fill(log, 10, size=90)
    check_recorded(log)
    log = disk.restart()
    assert all(
        one.content.has_blocks and not checksums.has_lost_block_boundaries(one.checksums.blocks)
        for one in log.segments
    )
    check_recorded(log)


def test_small_appends_between_restarts_and_crashes_keep_the_checksums():
    disk = Disk(CONFIG)
    log = disk.open()
    for number in range(30):
        fill(log, 1 + number % 3, size=number)
        log = disk.process_crash() if number % 10 == 9 else disk.restart()
        check_recorded(log)
        assert not any(
            checksums.has_lost_block_boundaries(one.checksums.blocks)
            for one in log.segments
            if one.size
        )


@pytest.mark.slow
@pytest.mark.parametrize("suffix", [".index", ".timeindex"])
def test_a_scrub_by_blocks_finds_every_wrong_index_entry(suffix):
    size = len(read_file((disk := foreign()).vfs, disk.path(0, suffix)))
    for position in range(0, size, 3):
        disk, _ = written()
        log = disk.restart()
        right = read_file(disk.vfs, disk.path(0, suffix))
        flip(disk, disk.path(0, suffix), position)
        scrub(log)
        log.flush()
        assert read_file(disk.vfs, disk.path(0, suffix)) == right, position


def test_the_blocks_of_a_cold_segment_leave_the_memory():
    _, log = written()
    log.flush()
    segment = log.segments[0]
    blocks, content = segment.checksums.blocks, segment.content
    segment.close_files_until_needed()
    assert segment.content == content
    assert segment.checksums.blocks is not blocks
    assert segment.checksums.blocks.encode() == blocks.encode()


def segment_with(values, blocks=True):
    """A log whose first segment has a batch for each of the values."""
    disk = Disk(replace(CONFIG, segment_bytes=100_000), blocks=blocks)
    log = disk.open()
    for value in values:
        append(log, memoryview(build_batch([(None, value, (), 1_000)])))
    log.seal(log.segments[0])
    append(log, batch())
    log.flush()
    disk.clock.advance(2_000)
    return disk, log


OURS = [b"ours %20d" % number for number in range(60)]
OTHER_SEGMENTS = {
    "smaller batches": [b"theirs"] * 60,
    "more batches": [b"theirs"] * 90,
    "fewer batches": [b"theirs" * 4] * 50,
    "the same beginning, and smaller batches": OURS[:3] + [b"theirs"] * 57,
    "the same beginning, and other sizes": OURS[:3] + [b"t" * 24, b"t" * 26] * 28 + [b"t" * 25],
    "the same beginning, and fewer batches": OURS[:3] + [b"t" * 25] * 50,
}


@pytest.mark.parametrize("piece_bytes", [700, 100_000])
@pytest.mark.parametrize(
    ("other", "blocks"),
    [(other, True) for other in OTHER_SEGMENTS]
    # Without blocks, the last one looks like a segment that has lost its end.
    + [(other, False) for other in [*OTHER_SEGMENTS][:-1]],
)
def test_a_scrub_takes_another_logs_segment_for_no_wrong_index_or_missing_end(
    other, blocks, piece_bytes
):
    disk, log = segment_with(OURS, blocks)
    data = read_file(segment_with(OTHER_SEGMENTS[other])[0].vfs, disk.path(0))
    file = disk.vfs.open(disk.path(0), OpenMode.WRITE)
    file.pwrite(data, 0)
    file.truncate(len(data))
    scrub(log, piece_bytes)
    assert ranges(log) == [(0, 60)]
    assert served(log).keys() == {60}


@pytest.mark.parametrize("other", ["fewer batches", "the same beginning, and fewer batches"])
def test_a_reader_at_the_end_of_a_shorter_foreign_segment_exposes_all_of_it(other):
    disk, log = segment_with(OURS)
    data = read_file(segment_with(OTHER_SEGMENTS[other])[0].vfs, disk.path(0))
    file = disk.vfs.open(disk.path(0), OpenMode.WRITE)
    file.pwrite(data, 0)
    file.truncate(len(data))
    log.damage.suspect(58, 59)
    assert ranges(log) == [(0, 60)]
