"""Finds the gaps of a log: the long ranges of offsets without records that follow a loss.

Nothing is stored for this. A gap is so long that a log finds it by reading the batch at one offset
in every GAP_OFFSETS_MIN. Such a read is a *probe*. The result is the same whoever wrote the empty
batches, and also if compaction has removed them. A probe may hit a short range without records,
which then counts as a gap too.
"""

from __future__ import annotations

import contextlib
from collections.abc import Sequence
from itertools import islice
from typing import Final

from ottla.core.errors import DecodeError
from ottla.core.health.gaps import GAP_OFFSETS_MIN, Gaps
from storage.segments.checked_batches import Damage
from storage.segments.locating import find_walk_start
from storage.segments.scan import SMALL_READ_BYTES
from storage.segments.segment import Segment

_BATCHES_PER_SEGMENT_MAX: Final = 2_000
"""The most batches that a probe reads in one segment."""


class LogGaps:
    """The gaps of one log. They stay known after retention, since the archive may have them."""

    __slots__ = ("next_probe_offset", "ranges")

    def __init__(self) -> None:
        self.ranges: Gaps = ()
        self.next_probe_offset = GAP_OFFSETS_MIN
        """`probe` has work as soon as the log contains this offset."""

    def probe(self, segments: Sequence[Segment]) -> None:
        """Find the gaps among the offsets that the log has gained since the last call.

        Damage and disk errors are ignored here, since the log's readers report them.
        """
        end_offset = segments[-1].next_offset
        # Retention may have left only the short end of a gap, so probe the first offset too.
        offset = max(self.next_probe_offset, segments[0].base_offset)
        while offset < end_offset:
            empty = range(0)
            with contextlib.suppress(DecodeError, OSError):
                empty = _offsets_without_records_at(segments, offset)
            if offset in empty:
                self._add(empty)
                offset = empty.stop  # the next batches may continue the gap
            else:
                offset += GAP_OFFSETS_MIN
        self.next_probe_offset = offset

    def truncate_to(self, offset: int) -> None:
        """Forget the offsets from `offset` on, which is the new log end."""
        self.ranges = tuple(
            range(gap.start, min(gap.stop, offset)) for gap in self.ranges if gap.start < offset
        )
        self.next_probe_offset = max(GAP_OFFSETS_MIN, offset)

    def _add(self, gap: range) -> None:
        earlier = [known for known in self.ranges if known.stop < gap.start]
        touching = self.ranges[len(earlier) :]
        start_offset = min(known.start for known in (*touching, gap))
        self.ranges = (*earlier, range(start_offset, gap.stop))


def _offsets_without_records_at(segments: Sequence[Segment], offset: int) -> range:
    """Return the offsets without records around `offset`. The range lacks `offset` if a batch with
    records, or a damaged range, contains it.
    """
    start_offset = end_offset = segments[0].base_offset
    for segment in segments:
        if segment.next_offset <= offset:
            start_offset = end_offset = segment.next_offset
            continue
        if not segment.size and not segment.damage:
            continue
        batches = segment.batches(SMALL_READ_BYTES)
        boundary = find_walk_start(segment, batches, offset - 1)
        if boundary.position:
            start_offset = end_offset = boundary.offset
        for _, item in islice(batches.walk(*boundary, is_quick=True), _BATCHES_PER_SEGMENT_MAX):
            if isinstance(item, Damage) or item.record_count:
                if item.next_offset > offset:
                    return range(start_offset, item.base_offset)
                start_offset = item.next_offset
            end_offset = item.next_offset
        if end_offset < segment.next_offset:
            break
    return range(start_offset, end_offset)
