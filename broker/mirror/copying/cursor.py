"""Chooses the next fetch offset of a mirrored partition, and interprets each response.

The module does no I/O.

The copy's log end is the only stored position. After an election or a lost connection, the source
may have been truncated and may contain different records. The cursor then compares both logs before
it copies again:

1. It fetches the copy's last offset, and compares the two batches.
2. If compaction has left no common record there, it compares ever larger ranges before it.
3. Its first fetch at the log end includes the source's leader epoch of the last copied batch, if
   this process knows it. The source then reports a truncation even if the compared records are
   equal (KIP-595).

An Ottla source reports as its log start offset only what it has deleted on purpose. If it has lost
its first segments, it returns OFFSET_OUT_OF_RANGE for some offsets above that start. The cursor
skips these lost offsets, and the copy keeps any records that it already has there.
"""

from __future__ import annotations

from dataclasses import dataclass
from enum import Enum, auto
from typing import Final, NamedTuple, TypeAlias

from broker.mirror.copying.batches import CannotCopy
from broker.mirror.copying.comparison import Comparison

ASSUME_SOURCE_TRUNCATED_AFTER_MS: Final = 3_000
"""How long the source may report the copy's end offset as out of range before it counts as
truncated. A leader that was just replaced does so briefly.
"""
ASSUME_OFFSET_GAP_AFTER_MS: Final = 10_000
"""How long responses must stay empty before the cursor assumes a gap in the source's offsets.

An Ottla source also sends empty responses for 5 s during a repair.
"""
EMPTY_SOURCE_AGE_MS_MAX: Final = 10_000
"""How soon an empty source may jump to a higher start offset without stopping the copy.

A source that is itself a new mirror is empty at first, and then skips to its first offset. If the
source was last seen empty longer ago than this, a higher start means instead that it has deleted
records that were never copied.
"""
RECOPY_REMEDY: Final = "copy it anew with 'ottla mirror resume NAME --topic TOPIC --copy-anew'"
_REMEDY: Final = f"The copy is unchanged. Fail over to it, or {RECOPY_REMEDY}"


class OffsetRange(NamedTuple):
    """The offsets [start, end) of a log. A source's log ends at its high watermark."""

    start: int
    end: int


@dataclass(frozen=True, slots=True)
class CompareAction:
    """Compare the response with the copy, and call `on_compared`."""


@dataclass(frozen=True, slots=True)
class AppendAction:
    """Append the response's batches, if it has any. A new log first skips to `begin_offset`."""

    begin_offset: int = 0


@dataclass(frozen=True, slots=True)
class FillGapAction:
    """Append empty batches, because the source has no batch between the copy's end and the source's
    end.
    """


@dataclass(frozen=True, slots=True)
class WaitAction:
    """Fetch again later, and report `problem` meanwhile."""

    problem: str


Action: TypeAlias = CompareAction | AppendAction | FillGapAction | WaitAction | None
"""What to do with a response. None means to fetch again."""


class _Phase(Enum):
    COMPARING = auto()
    PROBING_END = auto()
    """The source's high watermark is below the copy's end, so the cursor probes its log end."""
    COPYING = auto()
    PROBING_GAP = auto()
    """The source returns nothing at the copy's end, so the cursor probes its last offset."""


class Cursor:
    """The position of one partition's copy in the source.

    In each method, `copy` is the offset range of the local log and `offset` is the fetched offset.
    The `on_…` methods raise CannotCopy.
    """

    def __init__(self) -> None:
        self.source: OffsetRange | None = None
        """The source's offsets in the last response."""
        self.deleted_below = 0
        """The start offset that the source reported in the last response."""
        self._lost_offsets: OffsetRange | None = (
            None  # offsets that the source refuses without a deletion
        )
        self._source_start = 0
        self._last_batch = (-1, -1)  # its end offset, and its leader epoch at the source
        self._refused_since_ms: int | None = None
        self._source_empty_ms: int | None = None  # when the source last ended at offset 0
        self.on_interrupted()

    def on_interrupted(self) -> None:
        """Compare again before copying, because the source's log may have changed."""
        self.is_verified = False
        self._phase = _Phase.COMPARING
        self._compared_range: OffsetRange | None = (
            None  # the compared range, or None for the last offset
        )
        self._compared_end = 0
        self._has_match = False
        self._empty_since_ms: int | None = None

    def fetch_offset(self, copy: OffsetRange) -> int:
        """Return the offset for the next Fetch request."""
        if self._phase is _Phase.PROBING_GAP and self.source is not None:
            return self.source.end - 1
        if copy.start == copy.end:
            return max(copy.end, self._source_start)
        if self._phase is not _Phase.COMPARING:
            return copy.end
        offset = copy.end - 1 if self._compared_range is None else self._compared_end
        return min(max(offset, copy.start, self._source_start), copy.end)

    def last_fetched_epoch(self, copy: OffsetRange, offset: int) -> int:
        """Return the leader epoch for step 3 of the comparison, or -1 if the fetch needs none."""
        end_offset, leader_epoch = self._last_batch
        return leader_epoch if not self.is_verified and offset == copy.end == end_offset else -1

    def on_appended(self, end_offset: int, source_leader_epoch: int) -> None:
        self._last_batch = end_offset, source_leader_epoch

    def on_source_unchanged(self, now_ms: int) -> None:
        """Record that at `now_ms` the source was unchanged since its last response."""
        if self.source is not None and not self.source.end:
            self._source_empty_ms = now_ms

    def on_diverging_epoch(self, copy: OffsetRange, epoch_end_offset: int) -> None:
        """Handle a diverging epoch, which ends at `epoch_end_offset` in the source."""
        if epoch_end_offset < copy.end:
            raise CannotCopy(
                f"the source was truncated to offset {epoch_end_offset}, and the copy ends at "
                f"{copy.end}. {_REMEDY}"
            )
        self._last_batch = (-1, -1)

    def on_out_of_range(
        self, copy: OffsetRange, offset: int, source_start: int, now_ms: int
    ) -> Action:
        """Decide what to do after the source has returned OFFSET_OUT_OF_RANGE."""
        self.on_interrupted()
        self._source_start = source_start
        if self.source is not None and self.deleted_below <= offset < source_start:
            self._lost_offsets = OffsetRange(self.deleted_below, source_start)
        elif self._lost_offsets is not None and self._lost_offsets.end != source_start:
            self._lost_offsets = None
        if copy.start < copy.end < source_start:
            raise _deleted_before_copy_error(copy, source_start)
        if offset < source_start or offset > copy.end:
            return None
        self._last_batch = (-1, -1)  # a source also refuses an epoch that it does not know
        problem = f"the source was truncated: it ends before offset {copy.end}, the copy's end"
        if self._refused_since_ms is None:
            self._refused_since_ms = now_ms
        if now_ms - self._refused_since_ms >= ASSUME_SOURCE_TRUNCATED_AFTER_MS:
            raise CannotCopy(f"{problem}. {_REMEDY}")
        return WaitAction(problem)

    def on_response(
        self,
        copy: OffsetRange,
        offset: int,
        source: OffsetRange,
        first_offset: int | None,
        *,
        had_room: bool,
        is_compacted: bool,
        now_ms: int,
    ) -> Action:
        """Decide what to do with a response that has no error.

        `first_offset` is the base offset of the first batch, or None without a batch. If `had_room`
        is false, a limit on the response's size may explain a missing batch.
        """
        self.deleted_below = source.start
        if self._lost_offsets is not None and self._lost_offsets.start == source.start:
            source = OffsetRange(self._lost_offsets.end, source.end)
        else:
            self._lost_offsets = None
        previous_source, self.source, self._source_start = self.source, source, source.start
        if not source.end:
            self._source_empty_ms = now_ms
        if max(offset, source.end) >= copy.end:
            self._refused_since_ms = None
        if source.end < copy.end:
            self.on_interrupted()
            if offset < copy.end:
                self._phase = _Phase.PROBING_END
            return WaitAction(f"the source's high watermark {source.end} is below the copy's end")
        if self._phase is _Phase.PROBING_END:
            self.on_interrupted()
            return None
        if self._phase is _Phase.PROBING_GAP:
            self._phase = _Phase.COPYING
            if first_offset is not None or not had_room:
                return _wait_for_records(copy.end)
            self._empty_since_ms = None
            if source != previous_source:
                return None
            return (
                self._skip_to_start(copy, source.start, now_ms)
                if source.start > copy.end
                else FillGapAction()
            )
        if offset > max(copy.end, source.start):
            return None  # an election has lowered the source's start
        if first_offset is None and offset < source.end:
            return self._on_empty_response(copy, offset, is_compacted, now_ms) if had_room else None
        if offset < copy.end:
            return CompareAction()
        base_offset = source.start if first_offset is None else min(first_offset, source.start)
        action = (
            self._skip_to_start(copy, base_offset, now_ms)
            if base_offset > copy.end
            else AppendAction()
        )
        self._phase, self._empty_since_ms, self.is_verified = _Phase.COPYING, None, True
        return action

    def on_compared(self, copy: OffsetRange, comparison: Comparison) -> None:
        """Continue the comparison, extend it to earlier offsets, or begin to copy."""
        if comparison.difference is not None:
            raise CannotCopy(
                f"the source has other records at offset {comparison.difference}: it was truncated "
                f"or recreated. {_REMEDY}"
            )
        self._has_match |= comparison.equal_records > 0
        start, end = self._compared_range = self._compared_range or OffsetRange(
            copy.end - 1, copy.end
        )
        if comparison.end_offset < end:
            self._compared_end = comparison.end_offset
        elif self._has_match or start <= max(copy.start, self._source_start):
            self._phase, self._empty_since_ms = _Phase.COPYING, None
        else:
            self._compared_range = OffsetRange(start - 8 * (end - start), start)
            self._compared_end = self._compared_range.start

    def _skip_to_start(self, copy: OffsetRange, offset: int, now_ms: int) -> AppendAction:
        """Let a new, empty copy begin at `offset`.

        Raises CannotCopy if the copy has missed records.
        """
        seen_ms = self._source_empty_ms
        if copy.end or (seen_ms is not None and now_ms - seen_ms > EMPTY_SOURCE_AGE_MS_MAX):
            raise _deleted_before_copy_error(copy, self._source_start)
        return AppendAction(offset)

    def _on_empty_response(
        self, copy: OffsetRange, offset: int, is_compacted: bool, now_ms: int
    ) -> Action:
        """Handle an empty response for an offset below the source's high watermark."""
        if self._empty_since_ms is None:
            self._empty_since_ms = now_ms
        if now_ms - self._empty_since_ms < ASSUME_OFFSET_GAP_AFTER_MS:
            return None
        if is_compacted and offset < copy.end:
            self.on_compared(copy, Comparison(copy.end, 0))
            return None
        if is_compacted:
            self._phase = _Phase.PROBING_GAP
        return _wait_for_records(offset)


def _wait_for_records(offset: int) -> WaitAction:
    return WaitAction(f"the source returns no records at offset {offset}, below its end")


def _deleted_before_copy_error(copy: OffsetRange, source_start: int) -> CannotCopy:
    return CannotCopy(
        f"the source deleted offsets {copy.end} to {source_start - 1} before they were copied. "
        f"{_REMEDY}"
    )
