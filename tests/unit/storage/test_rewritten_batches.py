"""Planted faults in code that rewrites batches, and the batches that such a fault has left."""

import asyncio
import gzip
from dataclasses import replace

import pytest

from ottla.record.batch import iter_headers
from ottla.record.build import BatchBuilder
from ottla.record.compression import Compression, RewriteError
from storage.archive.kafka.old_formats import convert_old_message_to_batch
from storage.compaction import filter as batch_filter
from storage.compaction.latest_offsets import MEMORY_BYTES_PER_KEY
from storage.config import LogConfig
from tests.support.kafka.kafka_directories import old_message
from tests.support.storage.compaction import COMPACTED, compact, compactor, keyed, records_of
from tests.support.storage.cut_batches import PAIRS, cut_batch, cut_lz4_blocks
from tests.support.storage.disk import Disk, append, marker

ROOMY = replace(COMPACTED, segment_bytes=1 << 20)


def test_a_wrongly_compressed_batch_is_stored_as_it_was_sent(monkeypatch, caplog):
    cut_lz4_blocks(monkeypatch)
    log = Disk(LogConfig.from_topic_configs({"compression.type": "lz4"})).open()
    append(log, keyed(*PAIRS))
    append(log, keyed(*PAIRS, compression=Compression.GZIP))
    assert [record[1:] for record in records_of(log)] == PAIRS * 2
    assert caplog.text.count("install another version of cramjam") == 1


def keep_old_timestamp_deltas(patch):
    right = batch_filter._with_base_timestamp
    patch.setattr(batch_filter, "_with_base_timestamp", lambda *given: right(*given[:2], 0, 0))


def change_a_value(patch):
    right = batch_filter.compress
    patch.setattr(
        batch_filter,
        "compress",
        lambda data, codec: right(data.replace(b"some", b"same", 1), codec),
    )


@pytest.mark.parametrize(
    ("plant", "last_value"),
    [
        (cut_lz4_blocks, b"v"),
        (change_a_value, b"v"),
        (change_a_value, None),
        (keep_old_timestamp_deltas, None),
    ],
)
def test_compaction_keeps_the_original_of_a_wrong_copy(plant, last_value, caplog):
    disk = Disk(ROOMY)
    log = disk.open()
    append(log, keyed(*PAIRS, (b"key-0", last_value), compression=Compression.LZ4))
    log.seal(log.active_segment)
    before = records_of(log)
    with pytest.MonkeyPatch.context() as patch:
        plant(patch)
        assert compact(disk, log)
    assert records_of(log) == before
    assert "the original" in caplog.text
    assert not log.damage.ranges
    assert compact(disk, log)
    assert records_of(log) == before[1:]


def test_an_import_refuses_a_wrongly_converted_batch(monkeypatch):
    message = old_message(0, 1, gzip.compress(old_message(0, 1, b"value")), Compression.GZIP)
    right = BatchBuilder.append

    def cut(builder, key, value, *rest, **named):
        right(builder, key, value[:-1], *rest, **named)

    monkeypatch.setattr(BatchBuilder, "append", cut)
    with pytest.raises(RewriteError, match="at offset 0 differs"):
        convert_old_message_to_batch(message)


@pytest.mark.parametrize("keys_max", [3, 1_000], ids=["sorted", "in memory"])
def test_compaction_passes_a_cut_batch_and_keeps_all_that_it_may_concern(keys_max, caplog):
    disk = Disk(ROOMY)
    log = disk.open()
    append(log, keyed((b"key-0", b"the last readable value")))  # offset 0
    append(log, keyed((b"deleted before", None)))
    cut = cut_batch(producer_id=7, sequence=0, transactional=True)
    append(log, cut, internal=True)  # offsets 2 to 201
    append(log, marker(7, commit=True), internal=True)
    for pair in ((b"key-1", None), (b"other", b"old"), (b"other", b"new")):  # offsets 203 to 205
        append(log, keyed(pair))
    log.seal(log.active_segment)
    log.flush(sealed_only=True)
    cleaner = compactor(disk, dedupe_buffer_bytes=keys_max * MEMORY_BYTES_PER_KEY)
    for is_due in (True, True, False):
        assert asyncio.run(cleaner.compact_most_urgent_log()) == is_due
        disk.clock.advance(10 * ROOMY.delete_retention_ms)
    assert log.rewrites.clean_offset == 206
    stored = log.read(0, 1 << 20, end_offset=206).read()
    assert [header.base_offset for _, header in iter_headers(stored)] == [0, 2, 202, 203, 205]
    assert bytes(cut) in bytes(stored)
    assert "cannot read the records of the batch at offset 2," in caplog.text
