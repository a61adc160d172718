from __future__ import annotations

import pytest

from broker.mirror.copying.batches import (
    APPEND_BATCHES_MAX,
    CannotCopy,
    build_gap_batches,
    convert_batches,
    renumber_producer_id,
)
from broker.mirror.copying.comparison import Comparison, compare
from broker.mirror.copying.lag import INITIAL_COPY_GRACE_MS, TimeLagTracker
from ottla.core.errors import DecodeError
from ottla.record.batch import HEADER_SIZE, iter_headers, read_header
from ottla.record.build import build_batch, empty_batch, pack_batch
from ottla.record.compression import Compression
from ottla.record.control import end_transaction_batch
from storage.producers.state import (
    DERIVED_ID_MIN,
    DERIVED_PRODUCERS_MAX,
    MIRRORED_ID_MIN,
    ProducerState,
)

PRODUCER = {"producer_id": 7, "producer_epoch": 0, "base_sequence": 0}


def batch(offset, *values, **fields):
    return build_batch([(b"k", one, (), 5) for one in values], base_offset=offset, **fields)


def first_of_two(value):
    """A batch of two offsets, whose second record compaction has removed."""
    return pack_batch(
        bytes(batch(0, value)[HEADER_SIZE:]),
        base_offset=0,
        leader_epoch=0,
        attributes=0,
        last_offset_delta=1,
        base_timestamp=5,
        max_timestamp=5,
        record_count=1,
        **PRODUCER,
    )


def copied(data, offset=0, open_ids=(), source_end=1_000):
    view = memoryview(data)
    return convert_batches(
        view, offset, source_end=source_end, leader_epoch=9, open_ids=open_ids
    ).batches


def spans(data):
    return [(header.base_offset, header.next_offset) for _, header in iter_headers(data)]


def test_no_two_producer_ids_get_the_same_number():
    edges = (0, MIRRORED_ID_MIN, DERIVED_ID_MIN - MIRRORED_ID_MIN, DERIVED_ID_MIN, 2**63 - 2)
    ids = {edge + step for edge in edges for step in (-1, 0, 1)}
    assert len({*map(renumber_producer_id, ids)}) == len(ids)
    assert (renumber_producer_id(-1), max(map(renumber_producer_id, ids))) == (-1, 2**63 - 1)


@pytest.mark.parametrize(
    ("source_id", "open_id"),
    [(renumber_producer_id(7), 7), (7 | DERIVED_ID_MIN, renumber_producer_id(7))],
    ids=["reversed link", "restored source"],
)
def test_a_marker_ends_its_transaction_although_the_source_has_changed_the_id(source_id, open_id):
    marker = end_transaction_batch(source_id, 0, 0, is_commit=False, timestamp_ms=1)
    assert read_header(copied(marker, open_ids={open_id})).producer_id == open_id
    assert read_header(copied(marker)).producer_id == renumber_producer_id(source_id)


def test_a_log_remembers_a_bounded_number_of_copied_producers():
    producers, header = ProducerState(), read_header(batch(0, b"a", **PRODUCER))
    for number in range(DERIVED_PRODUCERS_MAX + 5):
        header.producer_id = renumber_producer_id(number)
        producers.update(header, 0)
    assert len(producers) == DERIVED_PRODUCERS_MAX


def test_a_piece_is_bounded_and_ends_at_the_high_watermark():
    data = b"".join(batch(offset, b"a") for offset in range(600))
    assert len(spans(copied(data))) == APPEND_BATCHES_MAX
    with_gaps = b"".join(batch(2 * number + 1, b"a") for number in range(400))
    assert spans(copied(with_gaps))[-1][1] == 2 * (APPEND_BATCHES_MAX // 2)
    assert spans(copied(data, 2, source_end=4)) == [(2, 3), (3, 4)]


def test_the_fast_path_agrees_with_the_general_one_whichever_byte_is_damaged(monkeypatch):
    def outcome(data):
        view, offset, out, count, epoch = memoryview(data), 0, b"", 0, None
        try:
            while (
                piece := convert_batches(view, offset, source_end=5, leader_epoch=9, open_ids=())
            ).batches:
                view, offset = view[piece.source_bytes :], piece.end_offset
                out, count = out + piece.batches, count + piece.record_count
                epoch = piece.source_leader_epoch
        except DecodeError as error:
            return out, str(error)
        return out, offset, count, epoch

    data = batch(0, b"a") + batch(1, b"b", b"c", **PRODUCER) + batch(3, b"d", b"e", b"f")
    cases = [data[:end] for end in range(len(data) + 1)]
    for bit in (1, 128):
        cases += [data[:at] + bytes([one ^ bit]) + data[at + 1 :] for at, one in enumerate(data)]
    fast = [*map(outcome, cases)]
    monkeypatch.setattr("broker.mirror.copying.batches._add_batches_fast", lambda *_: 0)
    assert fast == [*map(outcome, cases)]


def test_only_an_empty_batch_may_straddle_the_log_end():
    assert spans(copied(empty_batch(0, 9, 0), 4)) == [(4, 10)]
    with pytest.raises(DecodeError, match="overlaps"):
        copied(batch(3, b"a", b"b"), 4)


def test_an_absurd_gap_is_refused():
    with pytest.raises(CannotCopy, match="skips from offset 0"):
        build_gap_batches(0, 1 << 60, 0)


def test_a_comparison_ignores_what_a_mirror_changes_and_ends_with_the_shorter_side():
    source = batch(0, b"a", b"b", **PRODUCER) + batch(5, b"c") + batch(6, b"d")
    assert compare(source[:-1], copied(source), 1, 99, is_compacted=False) == Comparison(6, 2)
    assert compare(copied(source), source, 0, 99, is_compacted=False) == Comparison(7, 4)


@pytest.mark.parametrize(
    ("other", "strictly", "if_compacted"),
    [
        (batch(0, b"a", b"b", compression=Compression.GZIP, **PRODUCER), None, None),
        (batch(0, b"a", b"x", **PRODUCER), 1, 1),
        (batch(0, b"a", b"b"), 0, 0),
        (batch(1, b"b", **PRODUCER), 0, 0),
        (first_of_two(b"a"), 1, None),
        (first_of_two(b"x"), 0, 0),
        (batch(2, b"c"), 0, None),
    ],
)
def test_only_compaction_explains_a_missing_record(other, strictly, if_compacted):
    one = batch(0, b"a", b"b", **PRODUCER)
    for sides in ((one, other), (other, one)):
        assert compare(*sides, 0, 2, is_compacted=False).difference == strictly
        assert compare(*sides, 0, 2, is_compacted=True).difference == if_compacted


def test_the_lag_of_a_copy_that_never_catches_up_is_close_and_never_too_low():
    lag = TimeLagTracker(0)
    for now_ms in range(3_000):
        lag.note(position=now_ms - 500, source_end=now_ms, now_ms=now_ms)
        assert now_ms < 500 or 500 <= now_ms - lag.last_caught_up_ms < 600


def test_a_new_copy_has_time_for_its_first_pass_only():
    lag = TimeLagTracker(0)
    lag.begin_initial_copy(0)
    assert not lag.may_have_missed_tombstones(0, INITIAL_COPY_GRACE_MS)
    assert lag.may_have_missed_tombstones(0, INITIAL_COPY_GRACE_MS + 1)
    lag.note(position=1, source_end=1, now_ms=10)
    assert lag.may_have_missed_tombstones(100, 111)
