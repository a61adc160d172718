"""The scan finds the same keys as the plain reader of records, whatever the bytes are."""

import tracemalloc

import pytest

from ottla.record.batch import read_header
from ottla.record.build import build_batch
from ottla.record.compression import Compression
from storage.compaction.filter import TransactionFilter, control_type_of, read_record_spans
from storage.compaction.key_scan import KeyScanner
from storage.compaction.latest_offsets import encode_offset_and_tombstone
from storage.config import NEVER


def new_scan():
    return KeyScanner(TransactionFilter((), 0), control_type_of, 0, NEVER)


@pytest.mark.parametrize(
    "pairs",
    [
        [(b"k", b"v")],
        [(b"k", None)],
        [(b"k", bytes(70))],
        [(b"a", b""), (b"", None), (b"c", b"v")],
    ],
)
def test_any_value_of_any_byte_gives_the_keys_of_the_spans(pairs):
    original = build_batch([(key, value, (), 5) for key, value in pairs], base_offset=10)
    following = bytes(build_batch([(b"next", b"v", (), 5)], base_offset=500))
    # The last offset delta, the record count, and the records.
    for position in (26, 60, *range(61, min(len(original), 90))):
        for byte in range(256):
            batch = original.copy()
            batch[position] = byte
            header = read_header(batch)
            _, spans = read_record_spans(batch, header)
            expected = [
                (key, encode_offset_and_tombstone(10 + delta, is_tombstone=not has_value))
                for _, _, delta, _, key, has_value in spans
                if key is not None
            ]
            scan = new_scan()
            ((keys, marks),) = scan.iter_keys_and_offsets(bytes(batch) + following)
            assert list(zip(keys, marks, strict=True)) == [
                *expected,
                (b"next", encode_offset_and_tombstone(500)),
            ]
            assert bool(scan.unreadable) == bool(header.record_count and not spans)


def test_the_keys_of_well_compressed_batches_are_not_all_in_memory_at_once():
    record = (bytes(100_000), b"v", (), 5)
    chunk = b"".join(
        build_batch([record], base_offset=offset, compression=Compression.ZSTD)
        for offset in range(100)
    )
    tracemalloc.start()
    try:
        assert sum(len(keys) for keys, _ in new_scan().iter_keys_and_offsets(chunk)) == 100
        assert tracemalloc.get_traced_memory()[1] < 3_000_000
    finally:
        tracemalloc.stop()


def test_a_scan_may_begin_within_a_batch_and_ends_with_a_whole_one():
    records = [(b"a", b"v", (), 5), (b"b", b"v", (), 5)]
    chunk = b"".join(build_batch(records, base_offset=offset) for offset in (0, 2, 4, 6))
    scan = KeyScanner(TransactionFilter((), 0), control_type_of, 3, 5)
    assert list(scan.iter_keys_and_offsets(chunk)) == [
        (
            [b"b", b"a", b"b"],
            [
                encode_offset_and_tombstone(3),
                encode_offset_and_tombstone(4),
                encode_offset_and_tombstone(5),
            ],
        )
    ]
    assert scan.next_offset == 6
