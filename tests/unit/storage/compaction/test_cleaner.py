"""A pass with its shortcuts writes what the plain way writes, and passes on no damage."""

import random
from dataclasses import replace

import pytest

from ottla.record.batch import iter_headers, read_header
from storage import names
from storage.compaction import chunks, cleaner, key_scan
from storage.compaction.cleaner import clean
from storage.compaction.job import CleanedSegment, Damaged, Finished, ProducerLastBatch
from storage.config import NEVER
from storage.manifest.deletions import KEEP_ALL_TOMBSTONES, NO_REPLICA_LIMITS
from storage.segments import checksums as block_checksums
from storage.segments.segment import BatchExpectations, Segment
from storage.vfs import OpenMode
from tests.support.storage.compaction import keyed
from tests.support.storage.disk import marker, replicated
from tests.support.storage.plain_compaction import compact_plainly
from tests.support.storage.random_logs import CHECKSUMS, RandomLog, path_of, stored_job

ABORT_ENTRY_SIZE = 34


@pytest.fixture(autouse=True)
def small_blocks(monkeypatch):
    monkeypatch.setattr(block_checksums, "BLOCK_BYTES", 100)


def cleaned_path(segment, suffix=names.LOG_SUFFIX):
    return path_of(segment.base_offset, suffix + names.CLEANED_SUFFIX)


def content_of(vfs, segment):
    return vfs.open(cleaned_path(segment), OpenMode.READ).pread(1 << 30, 0)


def split(data):
    return [data[position : position + header.size] for position, header in iter_headers(data)]


@pytest.mark.parametrize("seed", range(60))
def test_passes_over_a_random_log_write_the_same_bytes_as_the_plain_way(seed, monkeypatch):
    rng = random.Random(seed)
    monkeypatch.setattr(chunks, "CHUNK_BYTES", rng.choice((100, 1_000, 1 << 20)))
    monkeypatch.setattr(key_scan, "_DECOMPRESSED_BYTES_MAX", rng.choice((100, 1 << 20)))
    log = RandomLog(rng, 150)
    batches, dirty_offset = log.batches, rng.choice((0, 0, rng.randrange(100)))
    for number in range(4):  # later passes find horizons, gaps and emptied batches
        vfs, job = stored_job(batches, rng.choice((7, 40, 1_000)), rng.choice(CHECKSUMS))
        end_offset = job.sources[-1].next_offset
        keys_max, sort_bytes_max = rng.choice(((10_000, 0), (10_000, 0), (20, 0), (200, 1 << 30)))
        job = replace(
            job,
            dirty_offset=dirty_offset,
            producers=log.producers,
            aborted=tuple(log.aborted),
            timestamp_ms=job.timestamp_ms + 700 * number,
            segment_bytes=rng.choice((1, 5_000, 1 << 20)),
            keys_max=keys_max,
            sort_bytes_max=sort_bytes_max,
            limits=rng.choice((NO_REPLICA_LIMITS, NO_REPLICA_LIMITS, KEEP_ALL_TOMBSTONES)),
            end_offset=rng.choice((NEVER, rng.randint(dirty_offset, end_offset))),
            epochs=tuple(log.epochs),
        )
        *segments, finished = clean(vfs, job)
        contents = [content_of(vfs, segment) for segment in segments]
        assert (contents, finished) == compact_plainly(job, batches)
        cleaned_end = segments[-1].next_offset if segments else 0
        batches = split(b"".join(contents)) + [
            batch for batch in batches if read_header(batch).base_offset >= cleaned_end
        ]
        markers = {one.last_offset for one in map(read_header, batches) if one.is_control}
        log.aborted = [one for one in log.aborted if one.last_offset in markers]
        assert sum(segment.transactions.size for segment in segments) == ABORT_ENTRY_SIZE * sum(
            one.last_offset < cleaned_end for one in log.aborted
        )
        dirty_offset = finished.clean_offset


@pytest.mark.parametrize("checksums", ["blocks", "none"])
@pytest.mark.parametrize("seed", range(5))
def test_indexes_and_checksums_equal_those_of_single_appends(seed, checksums, monkeypatch):
    rng = random.Random(seed)
    monkeypatch.setattr(cleaner, "_WRITE_BUFFER_BYTES", rng.choice((1, 700, 1 << 20)))
    batches = RandomLog(rng, 150).batches
    if seed % 2:  # a block's largest timestamp is often not that of its last batch
        unordered = (
            keyed((b"%d" % n, b"v"), timestamp_ms=rng.randint(n, n + 9)) for n in range(60)
        )
        batches = split(bytes(replicated(*unordered, base_offset=0)))
    vfs, job = stored_job(batches, 1_000, checksums)
    cleaned, _ = clean(vfs, replace(job, index_interval_bytes=300))
    expected = Segment.create(vfs, job.folder, 0, 0, ending=".expected")
    expected.expected = BatchExpectations(has_blocks=job.has_blocks)
    for batch in split(content_of(vfs, cleaned)):
        expected.append(batch)
        expected.note(read_header(batch), batch, 300)
    expected.seal()
    expected.flush()
    assert cleaned.content == expected.content
    for name in vfs.listdir(job.folder):
        if name.endswith(".expected"):
            paths = (
                f"{job.folder}/{name.removesuffix('.expected')}{end}"
                for end in (".expected", names.CLEANED_SUFFIX)
            )
            right, written = (vfs.open(path, OpenMode.READ).pread(1 << 30, 0) for path in paths)
            assert written == right, name


@pytest.mark.parametrize("is_last_of_producer", [False, True])
def test_the_marker_of_removed_records_is_pending_unless_its_producer_needs_it(is_last_of_producer):
    record = keyed((b"k", b"1"), producer_id=7, sequence=0, transactional=True)
    batches = split(bytes(replicated(record, marker(7), keyed((b"k", b"2")), base_offset=0)))
    vfs, job = stored_job(batches, 10, "blocks")
    producers = {7: ProducerLastBatch(None, 0)} if is_last_of_producer else {}
    _, finished = clean(vfs, replace(job, producers=producers, epochs=((0, 0),)))
    assert finished.pending.end_offset == (0 if is_last_of_producer else 2)


def with_gaps(value=b"v"):
    """Eight batches at the offsets 0, 4, 8 and so on. The last four replace the first four."""
    return [
        bytes(replicated(keyed((b"%d" % (number % 4), value)), base_offset=4 * number))
        for number in range(8)
    ]


def between_the_readings(vfs, job, change):
    """Return the outcomes of a pass whose second segment changes after the first is cleaned."""
    outcomes = clean(vfs, replace(job, segment_bytes=1))
    first = next(outcomes)
    assert isinstance(first, CleanedSegment)
    change()
    return [first, *outcomes]


@pytest.mark.parametrize("checksums", CHECKSUMS)
@pytest.mark.parametrize("reading", ["first", "second"])
def test_a_flipped_bit_in_any_byte_ends_the_pass_or_is_restored(reading, checksums, monkeypatch):
    monkeypatch.setattr(chunks, "CHUNK_BYTES", 150)
    batches, restored = with_gaps(), 0
    for position in range(sum(map(len, batches[4:]))):
        vfs, job = stored_job(batches, 4, checksums)
        job = replace(job, epochs=((0, 0),), segment_bytes=1)
        file = vfs.open(path_of(job.sources[1].base_offset), OpenMode.CREATE)

        def flip(file=file, position=position):
            file.pwrite(bytes([file.pread(1, position)[0] ^ 1]), position)

        if reading == "first":
            flip()
            *segments, last = clean(vfs, job)
        else:
            *segments, last = between_the_readings(vfs, job, flip)
        if isinstance(last, Finished):
            assert content_of(vfs, segments[1]) == b"".join(batches[4:])
            restored += 1
        else:
            assert (last.base_offset, last.is_foreign) == (13, False)
            assert len(segments) == (reading == "second")
    assert restored == 3  # the lowest byte of each base offset but the last


@pytest.mark.parametrize("checksums", CHECKSUMS)
def test_a_segment_that_is_exchanged_between_the_readings_is_foreign(checksums):
    vfs, job = stored_job(with_gaps(), 4, checksums)
    file = vfs.open(path_of(13), OpenMode.CREATE)
    other = b"".join(with_gaps(b"w")[4:])
    _, last = between_the_readings(vfs, job, lambda: file.pwrite(other, 0))
    assert isinstance(last, Damaged)
    assert last.is_foreign


@pytest.mark.parametrize("checksums", ["blocks", "lost blocks", "headers"])
def test_a_foreign_segment_decides_nothing_even_if_the_keys_end_within_it(checksums, monkeypatch):
    monkeypatch.setattr(chunks, "CHUNK_BYTES", 100)
    vfs, job = stored_job(with_gaps(), 4, checksums)
    vfs.open(path_of(13), OpenMode.CREATE).pwrite(b"".join(with_gaps(b"w")[4:]), 0)
    (outcome,) = clean(vfs, replace(job, end_offset=17, segment_bytes=1))
    assert (outcome.base_offset, outcome.is_foreign) == (13, True)


@pytest.mark.parametrize("checksums", CHECKSUMS)
def test_a_flawless_log_needs_no_walk(checksums, monkeypatch):
    monkeypatch.setattr(chunks, "CHUNK_BYTES", 500)
    monkeypatch.delattr(chunks.ChunkReader, "_walk")
    if checksums == "blocks":
        monkeypatch.delattr(chunks.ChunkReader, "_check_all_batches")
    for seed in range(5):
        log = RandomLog(random.Random(seed), 100)
        vfs, job = stored_job(log.batches, 30, checksums)
        *_, last = clean(vfs, replace(job, epochs=tuple(log.epochs)))
        assert isinstance(last, Finished)


@pytest.mark.parametrize("wrong_offset", [0, 2])
def test_batches_that_overlap_are_damage_without_a_digest_or_saved_offsets(wrong_offset):
    batches = [bytes(replicated(keyed((b"k", b"v")), base_offset=offset)) for offset in range(3)]
    vfs, job = stored_job(batches, 3, "none")
    vfs.open(path_of(0), OpenMode.CREATE).pwrite(wrong_offset.to_bytes(8), len(batches[0]))
    (outcome,) = clean(vfs, job)
    assert isinstance(outcome, Damaged)
