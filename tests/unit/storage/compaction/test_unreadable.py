"""A batch that does not decompress stays, and the rest of its log is compacted."""

from dataclasses import replace

import pytest

from ottla.core.errors import DecodeError
from ottla.record.batch import HEADER_SIZE, iter_headers
from ottla.record.build import pack_batch
from ottla.record.compression import Compression
from storage import names
from storage.compaction import filter as batch_filter
from storage.compaction import unreadable
from storage.compaction.cleaner import clean
from storage.vfs import OpenMode
from tests.support.storage.compaction import keyed
from tests.support.storage.disk import replicated
from tests.support.storage.random_logs import path_of, stored_job

CODECS = [codec for codec in Compression if codec is not Compression.NONE]


def cut_batch(codec):
    """Return a batch with a valid CRC whose compressed stream ends too early."""
    whole = keyed((b"k", bytes(range(200))), compression=codec)
    fields = dict.fromkeys(("producer_id", "producer_epoch", "base_sequence"), -1)
    fields |= dict.fromkeys(("base_offset", "leader_epoch", "last_offset_delta"), 0)
    fields |= {"base_timestamp": 5, "max_timestamp": 5, "attributes": codec, "record_count": 1}
    return memoryview(pack_batch(whole[HEADER_SIZE:-12], **fields))


def compact(batches, **options):
    """Return the offsets of the batches that one pass keeps unchanged, and its last outcome."""
    stored = [
        bytes(replicated(batch, base_offset=offset, leader_epoch=0))
        for offset, batch in enumerate(batches)
    ]
    vfs, job = stored_job(stored, 100)
    *_, last = clean(vfs, replace(job, **options))
    path = path_of(0, names.LOG_SUFFIX + names.CLEANED_SUFFIX)
    data = vfs.open(path, OpenMode.READ).pread(1 << 20, 0)
    kept = [data[start : start + header.size] for start, header in iter_headers(data)]
    return [offset for offset, batch in enumerate(stored) if batch in kept], last


@pytest.mark.parametrize("dirty_offset", [0, 4], ids=["first pass", "later pass"])
@pytest.mark.parametrize("codec", CODECS)
def test_a_cut_stream_stays_with_later_tombstones_and_the_rest_is_compacted(codec, dirty_offset):
    old, tombstone = keyed((b"a", b"old")), keyed((b"k", None))
    batches = [old, old, cut_batch(codec), tombstone, old, keyed((b"a", b"new"))]
    offsets, finished = compact(batches, dirty_offset=dirty_offset)
    assert offsets == [2, 3, 5]
    assert (finished.clean_offset, finished.unreadable_offset) == (6, 2)


def test_a_batch_that_decompresses_beyond_the_limit_stays(monkeypatch):
    monkeypatch.setattr(batch_filter, "DECOMPRESSED_BYTES_MAX", 1_000)
    small, large = keyed((b"a", b"1")), keyed((b"a", bytes(2_000)), compression=Compression.ZSTD)
    assert compact([small, large, small, small])[0] == [1, 3]


@pytest.mark.parametrize("batches_max", [0, 1, 100])
@pytest.mark.parametrize("failures", range(1, 6))
def test_a_codec_that_fails_for_a_while_costs_no_record(monkeypatch, failures, batches_max):
    decompress, errors = batch_filter.decompress_to_view, [DecodeError("no memory")] * failures

    def fail_at_first(*arguments, **options):
        if errors:
            raise errors.pop()
        return decompress(*arguments, **options)

    monkeypatch.setattr(batch_filter, "decompress_to_view", fail_at_first)
    monkeypatch.setattr(unreadable, "BATCHES_MAX", batches_max)
    batches = [keyed((b"%d" % key, b"v"), compression=Compression.ZSTD) for key in range(4)]
    assert compact(batches)[0] == [0, 1, 2, 3]
