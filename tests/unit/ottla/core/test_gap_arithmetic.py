"""Counts and shifts of offsets leave out the gaps of a log."""

from itertools import product

from ottla.core.health.gaps import count_offsets, distance_between, shift_offset

GAPS = (range(3, 7), range(8, 12))
RECORDS = [offset for offset in range(-10, 30) if not any(offset in gap for gap in GAPS)]


def test_a_count_is_of_the_offsets_outside_the_gaps():
    for start, end in product(range(16), repeat=2):
        assert count_offsets(start, end, GAPS) == len(set(range(start, end)).intersection(RECORDS))


def test_a_shift_passes_as_many_records_as_it_says_from_any_offset():
    for offset, distance in product(range(16), range(-8, 9)):
        new_offset = shift_offset(offset, distance, GAPS)
        assert distance_between(offset, new_offset, GAPS) == distance
        assert distance >= 0 or new_offset in RECORDS
        assert distance or new_offset == offset
