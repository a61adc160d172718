"""Counts and shifts offsets without the gaps of a log. Pure.

A *gap* is a range of offsets without any record. A leader leaves one after a loss, so that it never
assigns an offset twice: 10,000,000,000 offsets after an unclean election. A difference of two
offsets is therefore no number of records. Use `count_offsets` wherever people read such a number.
"""

from __future__ import annotations

from typing import Final, TypeAlias

Gaps: TypeAlias = tuple[range, ...]
"""The gaps of one log, ascending and without overlaps."""

GAP_OFFSETS_MIN: Final = 1 << 26
"""A log finds every gap of at least this length, and none if it ends at or below this offset.

The shortest gap after a loss has 100,000,000 offsets.
"""


def count_offsets(start_offset: int, end_offset: int, gaps: Gaps) -> int:
    """Return how many offsets of [start_offset, end_offset) are in no gap. It is never negative."""
    count = end_offset - start_offset
    for gap in gaps:
        count -= max(0, min(gap.stop, end_offset) - max(gap.start, start_offset))
    return max(0, count)


def distance_between(offset: int, new_offset: int, gaps: Gaps) -> int:
    """Return `new_offset - offset` without the gaps between them."""
    return count_offsets(offset, new_offset, gaps) - count_offsets(new_offset, offset, gaps)


def shift_offset(offset: int, distance: int, gaps: Gaps) -> int:
    """Return the nearest offset at the signed `distance` from `offset`. Gaps have no length."""
    if distance >= 0:
        for gap in gaps:
            if offset < gap.stop and (passed := max(0, gap.start - offset)) < distance:
                offset, distance = gap.stop, distance - passed
    else:
        for gap in reversed(gaps):
            if offset > gap.start and (passed := max(0, offset - gap.stop)) < -distance:
                offset, distance = gap.start, distance + passed
    return offset + distance
