"""The manifest's format, and its two slots through crashes and on a full disk."""

import contextlib
import errno
from dataclasses import replace

import pytest
from crc32c import crc32c
from hypothesis import given
from hypothesis import strategies as st

from ottla.core.errors import DecodeError
from storage.errors import NewerFormat
from storage.manifest import manifest as format_
from storage.manifest.deletions import PendingTombstones, RemovedTombstones, TombstoneState
from storage.manifest.file import SLOT_BYTES_MIN, ManifestFile
from storage.manifest.manifest import Manifest, decode, encode
from storage.manifest.trust import LogTrust
from storage.segments.entries import (
    DAMAGED_INDEX_CHECKSUM,
    ManifestSegmentEntry,
    SegmentFingerprint,
    TransactionIndexChecksum,
)
from storage.vfs import OpenMode
from storage.vfs.syncing import run_alone
from tests.support.storage.memory_vfs import MemoryVfs, SimulatedCrash

FULL = Manifest(
    bytes(range(16)),
    partition=3,
    generation=7,
    start_offset=12,
    deleted_below=11,
    resets=2,
    trust=LogTrust.SHORTENED,
    is_refilling=True,
    gap_offset=25,
    replay_offset=0,
    damaged_offsets=(13, 21),
    pending_swap=(10, 20),
    deletions=TombstoneState(RemovedTombstones(15, 99), PendingTombstones(18, 16, 1_000, 2_000)),
    segments=(
        ManifestSegmentEntry(
            10, 20, SegmentFingerprint(900, 2**32 - 1, 2, 3, 61), TransactionIndexChecksum(34, 5)
        ),
        ManifestSegmentEntry(20, 30, None, DAMAGED_INDEX_CHECKSUM),
        ManifestSegmentEntry(30, 30, SegmentFingerprint(), None),
    ),
)


def listing(generation, count):
    entries = tuple(ManifestSegmentEntry(number, number + 1) for number in range(count))
    return replace(FULL, generation=generation, segments=entries)


def written(*manifests, seed=0):
    vfs = MemoryVfs(seed)
    file = ManifestFile(vfs, "/")
    for manifest in manifests:
        run_alone(file._vfs, file.write(manifest, is_durable=True))
    return vfs, file


def read(vfs):
    return ManifestFile(vfs, "/").read()


def test_every_field_is_read_back():
    assert decode(encode(FULL)) == FULL
    bare = replace(Manifest(bytes(16), 0), deletions=None)
    assert decode(encode(bare)) == bare


def test_the_format_stays_as_it_is():
    data = encode(FULL)
    assert (len(data), crc32c(data)) == (299, 2234671516)


@given(st.binary(max_size=40), st.integers(2, 298))
def test_other_bytes_are_refused_or_decoded(data, position):
    original = encode(FULL)
    with contextlib.suppress(DecodeError):
        decode(original[:position] + data + original[position + len(data) :])
    with pytest.raises(DecodeError):
        decode(original[:position])


def test_a_newer_format_is_no_damage(monkeypatch):
    with monkeypatch.context() as patch:
        patch.setattr(format_, "VERSION", 3)
        vfs, _ = written(with_blocks(FULL))
    with pytest.raises(NewerFormat, match="format version 3"):
        read(vfs)


def with_blocks(manifest):
    entry = ManifestSegmentEntry(0, 5, SegmentFingerprint(90, 1, 2, 3, 90, has_blocks=True))
    return manifest.changed(
        segments=(entry, ManifestSegmentEntry(5, 6, SegmentFingerprint(70, 4, 5, 5, 70)))
    )


def test_only_a_manifest_with_checksums_of_blocks_has_version_2():
    assert (encode(FULL)[:2], encode(with_blocks(FULL))[:2]) == (b"\0\1", b"\0\2")
    assert decode(encode(with_blocks(FULL))) == with_blocks(FULL)


def test_the_newer_generation_counts_although_its_version_is_lower():
    emptied = FULL.changed(generation=FULL.generation + 1, segments=())
    vfs, _ = written(with_blocks(FULL), emptied)
    assert read(vfs) == emptied


def test_a_flipped_bit_in_the_newer_slot_leaves_the_older_manifest():
    for position in range(len(encode(FULL)) + 8):
        vfs, file = written(listing(1, 1), replace(FULL, generation=2))
        raw = vfs.open(file.path, OpenMode.WRITE)
        position += SLOT_BYTES_MIN
        raw.pwrite(bytes([raw.pread(1, position)[0] ^ 4]), position)
        assert read(vfs) == listing(1, 1)


@pytest.mark.parametrize("count", [2, 500], ids=["in its slot", "in a larger file"])
@pytest.mark.parametrize("is_after_a_hint", [False, True])
def test_a_power_cut_at_any_step_leaves_the_old_manifest_or_the_new_one(count, is_after_a_hint):
    old, hint, new = listing(2, 1), listing(3, 1), listing(4, count)
    outcomes = set()
    for seed in range(20):
        for step in range(10):
            vfs, file = written(listing(1, 0), old, seed=seed)
            if is_after_a_hint:  # the next process must not overwrite the only synced slot
                run_alone(file._vfs, file.write(hint, is_durable=False))
                vfs.process_crash()
                file = ManifestFile(vfs, "/")
                assert file.read() == hint
            vfs.crash_after(step)
            try:
                run_alone(file._vfs, file.write(new, is_durable=True))
            except SimulatedCrash:
                allowed = (old, hint, new)
            else:
                allowed = (new,)
            vfs.power_cut()
            assert read(vfs) in allowed
            outcomes.add(read(vfs).generation)
    assert {2, 4} <= outcomes


def test_a_slot_whose_sync_has_failed_is_on_the_disk_before_the_other_one_is_overwritten():
    for seed in range(20):
        for step in range(6):
            vfs, file = written(listing(1, 0), listing(2, 1), seed=seed)
            vfs.fail("fsync", errno.EIO)
            with pytest.raises(OSError, match="Input/output"):
                run_alone(vfs, file.write(listing(3, 9), is_durable=True))
            vfs.process_crash()
            file = ManifestFile(vfs, "/")
            assert file.read() == listing(3, 9)
            vfs.crash_after(step)
            with contextlib.suppress(SimulatedCrash):
                run_alone(vfs, file.write(listing(4, 9), is_durable=True))
            vfs.power_cut()
            assert read(vfs) in (listing(2, 1), listing(3, 9), listing(4, 9))


def test_a_full_disk_takes_another_manifest():
    vfs, file = written(listing(1, 30))
    vfs.capacity = vfs.used_bytes()
    for generation in range(2, 6):
        run_alone(file._vfs, file.write(listing(generation, 31 - generation), is_durable=True))
    assert read(vfs) == listing(5, 26)


def test_on_a_full_disk_the_segments_that_do_not_fit_count_as_the_tail():
    vfs, file = written(listing(1, 1))
    vfs.capacity = vfs.used_bytes() + 100
    run_alone(file._vfs, file.write(listing(2, 500), is_durable=True))
    found = read(vfs)
    assert 50 < len(found.segments) < 500
    assert found == listing(2, len(found.segments))
    assert vfs.listdir("/") == ["manifest"]


@pytest.mark.parametrize("size", [None, 0, SLOT_BYTES_MIN, 4 * SLOT_BYTES_MIN])
def test_a_file_that_somebody_removed_or_resized_is_written_whole(size):
    vfs, file = written(listing(1, 1))
    if size is None:
        vfs.unlink(file.path)
    else:
        vfs.open(file.path, OpenMode.WRITE).truncate(size)
    run_alone(file._vfs, file.write(listing(2, 2), is_durable=True))
    vfs.power_cut()
    assert read(vfs) == listing(2, 2)
