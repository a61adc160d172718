"""Finds out since when the oldest unread record of a group has waited, without reading a log.

The timestamps of records are not used, because a producer can set any time. The wait counts from
the record's arrival, for which there are two sources:

- A `GrowthHistory` has the times at which scrapes have first seen each high watermark.
- A replica on this broker has samples of its arrivals. They are coarser, but they also cover the
  time before the first scrape, such as the time before this broker became the coordinator.

Both give a time by which the record had arrived, so the wait is a lower bound. All times are
monotonic.
"""

from __future__ import annotations

from array import array
from bisect import bisect_right
from collections.abc import Callable
from typing import Final, NamedTuple

from broker.replication.remote_ends import OffsetReport
from ottla.core.health.gaps import count_offsets, shift_offset
from ottla.core.health.lag import EXACT_OFFSETS, LONG_WAIT_MS

MARKS_MAX: Final = 64
_MARKS_AFTER_THINNING_MAX: Final = 48


class ArrivalSource(NamedTuple):
    """What a lag pass needs to measure waits."""

    now_ms: Callable[[], int]
    local_age_ms: Callable[[str, int, int], int | None]
    """Returns the least age of a record, given its topic, partition and offset.

    Returns None if no replica on this broker knows it.
    """


class OldestUnread(NamedTuple):
    """The record that has waited longest for a group in a topic."""

    arrived_by_ms: int
    partition: int
    offset: int


class Wait(NamedTuple):
    """How long a group has left records of a topic unread."""

    oldest: OldestUnread | None
    """None if no known partition has an unread record."""
    is_complete: bool
    """False if a log is unknown, or if a record has arrived at an unknown time."""

    def age_ms(self, now_ms: int) -> int | None:
        """Return the age of the oldest unread record, 0 if there is none, or None if unknown.

        An incomplete result is returned only if it proves a long wait. A small one would make a
        stopped group look healthy.
        """
        age_ms = 0 if self.oldest is None else max(0, now_ms - self.oldest.arrived_by_ms)
        return age_ms if self.is_complete or age_ms >= LONG_WAIT_MS else None


class GrowthHistory:
    """The high watermarks of one partition, each with the time at which it was first seen.

    Such a pair is a *mark*. Old marks become sparser, so there are at most MARKS_MAX.
    """

    __slots__ = ("_ends", "_times_ms", "first_offset")

    def __init__(self, high_watermark: int, now_ms: int) -> None:
        self.first_offset = high_watermark
        """The records below this offset have arrived before the history began."""
        self._ends = array("q", [high_watermark])
        self._times_ms = array("q", [now_ms])

    def __len__(self) -> int:
        return len(self._ends)

    def note(self, high_watermark: int, now_ms: int) -> None:
        ends, times_ms = self._ends, self._times_ms
        if high_watermark > ends[-1]:
            ends.append(high_watermark)
            times_ms.append(now_ms)
            if len(ends) > MARKS_MAX:
                self._thin(now_ms)
        elif high_watermark < ends[-1]:  # the offsets above it may get other records
            position = bisect_right(ends, high_watermark)
            del ends[position + 1 :], times_ms[position + 1 :]
            ends[position] = high_watermark
            self.first_offset = min(self.first_offset, high_watermark)

    def seen_ms(self, offset: int) -> int | None:
        """Return a time by which `offset` was seen, or None if the log has been cut below it."""
        position = bisect_right(self._ends, offset)
        return self._times_ms[position] if position < len(self._times_ms) else None

    def _thin(self, now_ms: int) -> None:
        """Drop each mark whose neighbours have similar ages. The first and the last one stay."""
        ends, times_ms, ratio = self._ends, self._times_ms, 1.2
        while len(ends) > _MARKS_AFTER_THINNING_MAX:
            position = 1
            while position < len(ends) - 1:
                if now_ms - times_ms[position - 1] <= ratio * (now_ms - times_ms[position + 1] + 1):
                    del ends[position], times_ms[position]
                else:
                    position += 1
            ratio *= 1.2


def first_unread_offset(committed_offset: int, report: OffsetReport) -> int | None:
    """Return the offset of the first record that a consumer would process, or None if none waits.

    It leaves out what `lag_of` leaves out: deleted records, gaps, markers and aborted records.
    """
    start, end, skipped, gaps = report
    offset = max(committed_offset, start)
    count = count_offsets(offset, end, gaps)
    if not skipped:
        skipped_count = 0
    elif count > EXACT_OFFSETS:
        # A commit after a transaction points at its marker, which may be far older than the rest.
        skipped_count = 1
    else:
        bits = skipped >> (EXACT_OFFSETS - count)
        skipped_count = (~bits & (bits + 1)).bit_length() - 1  # the position of the lowest zero bit
    return shift_offset(offset, skipped_count + 1, gaps) - 1 if skipped_count < count else None
