"""Which batches of another log stand for a range."""

import pytest

from broker.generated.repair_pb2 import EMPTY, INTACT
from broker.repair.copies import (
    common_history_end,
    epoch_ends,
    extract_copy,
    find_batches_of_damaged_range,
    is_compaction_gap,
)
from ottla.record.build import build_batch, empty_batch
from storage.segments.placeholders import build_damage_placeholder, given_up


def one(offset, value=b"value"):
    return bytes(build_batch([(None, value, (), 1)], base_offset=offset, leader_epoch=0))


@pytest.mark.parametrize(
    ("entries", "log_end_offset", "expected"),
    [
        ([(0, 0)], 7, 7),
        ([(0, 0)], 15, 10),
        ([(0, 0), (1, 8)], 30, 8),
        ([(0, 0), (4, 22)], 40, 30),  # compaction has removed all of epoch 2
        ([(1, 0)], 30, 0),
    ],
)
def test_logs_agree_up_to_the_end_of_their_newest_common_epoch(entries, log_end_offset, expected):
    ours = epoch_ends([(0, 0), (2, 10), (4, 20)], 30)
    assert common_history_end(ours, epoch_ends(entries, log_end_offset)) == expected


@pytest.mark.parametrize(
    ("data", "compacts", "expected"),
    [
        (one(1) + one(2) + one(4) + one(6), True, (INTACT, 6, one(2) + one(4))),
        (one(2) + one(4), False, (INTACT, 3, one(2))),
        (one(4), False, (EMPTY, 4, b"")),
        (one(9), True, (INTACT, 6, b"")),
        (bytes(empty_batch(0, 9, 0)), True, (INTACT, 6, b"")),
        (given_up(0, 9, 0), True, (EMPTY, 6, given_up(2, 6, 0))),
        (one(2) + given_up(3, 5, 0) + one(5), True, (INTACT, 3, one(2))),
        (given_up(2, 4, 0) + one(4), False, (EMPTY, 4, given_up(2, 4, 0))),
    ],
    ids=range(8),
)
def test_only_compaction_explains_missing_records(data, compacts, expected):
    copy = extract_copy(data, 2, 6, compacts=compacts)
    assert (copy.outcome, copy.end_offset, copy.batches) == expected


def test_a_batch_is_recognised_after_any_flipped_bit_but_another_one_is_not():
    for position in range(len(one(0))):
        damaged = bytearray(one(0))
        damaged[position] ^= 4
        assert find_batches_of_damaged_range(one(0) + one(1, b"other"), damaged) == one(0)
        assert not find_batches_of_damaged_range(one(0, b"other"), damaged)


def test_damaged_bytes_show_the_gaps_beside_their_batches():
    rotten = one(2)[:-1] + b"x"
    for damaged in (rotten, build_damage_placeholder(3, 5, 0, len(rotten)) + rotten):
        assert is_compaction_gap(damaged, 3, 5, range(2, 8), range(10))
        assert not is_compaction_gap(damaged, 2, 5, range(2, 8), range(10))
    with_wrong_offset = one(7)
    for damaged in (
        b"",
        bytes(80),
        rotten[:-1],
        with_wrong_offset,
        build_damage_placeholder(3, 5, 0),
    ):
        assert not is_compaction_gap(damaged, 3, 5, range(2, 8), range(10))
