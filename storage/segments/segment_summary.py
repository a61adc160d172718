"""Caches sizes, timestamps and aborts of rolled segments, so that look-ups can skip segments.

A *rolled* segment is any segment of a log except the last, active one. A *position* is an index
into the log's list of segments.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Iterator, Sequence
from typing import Final

from storage.segments.segment import Segment

_UNKNOWN_MAX_TIMESTAMP: Final = 2**63
"""Above every timestamp, so that no search skips a segment whose time index is incomplete."""


class RolledSegmentsSummary:
    """Facts about the rolled segments of a log, by their position in its list of segments.

    Each method receives that list, and adds the segments that have rolled since the last call.
    After any other change of the list, its owner calls `clear`. A segment that is repaired, or that
    gains an aborted transaction, calls `clear` through a callback. The summary refers to no
    segment, because a cycle would keep their files open.
    """

    __slots__ = ("_bytes_before", "_max_timestamps", "_may_have_aborts")

    def __init__(self) -> None:
        self.clear()

    def clear(self) -> None:
        self._bytes_before = [0]
        self._max_timestamps: list[int] = []  # running maximum over the segments
        self._may_have_aborts: list[int] = []  # ascending positions

    def _extend(self, segments: Sequence[Segment]) -> None:
        """Add the segments that have rolled since the last call."""
        timestamps = self._max_timestamps
        for number in range(len(timestamps), len(segments) - 1):
            segment = segments[number]
            segment.on_repaired = self.clear
            newest = (
                _UNKNOWN_MAX_TIMESTAMP if segment.has_unindexed_damage else segment.max_timestamp
            )
            timestamps.append(max(newest, timestamps[-1]) if timestamps else newest)
            self._bytes_before.append(self._bytes_before[-1] + segment.size)
            self._may_have_aborts.append(number)

    def bytes_from(self, segments: Sequence[Segment], first: int) -> int:
        """Return the total size of the segments from the position `first` on."""
        self._extend(segments)
        return self._bytes_before[-1] - self._bytes_before[first] + segments[-1].size

    def first_index_for_timestamp(self, segments: Sequence[Segment], timestamp: int) -> int:
        """The position of the first segment that may have a record at or after `timestamp`."""
        self._extend(segments)
        return bisect_left(self._max_timestamps, timestamp)

    def max_timestamp_index_before(self, segments: Sequence[Segment], end: int) -> int | None:
        """The first position below `end` with the largest timestamp, if that is known."""
        self._extend(segments)
        newest = self._max_timestamps[end - 1] if end else _UNKNOWN_MAX_TIMESTAMP
        return (
            None if newest == _UNKNOWN_MAX_TIMESTAMP else bisect_left(self._max_timestamps, newest)
        )

    def segments_with_aborts(self, segments: Sequence[Segment], first: int) -> Iterator[Segment]:
        """Yield the segments from `first` on that may have abort markers. Raises OSError.

        An index is read only when a search reaches it.
        """
        self._extend(segments)
        numbers = self._may_have_aborts
        index = bisect_left(numbers, first)
        while index < len(numbers):
            segment = segments[numbers[index]]
            if segment.transactions.watch_if_empty(self.clear):
                del numbers[index]
            else:
                yield segment
                index += 1
        yield segments[-1]
