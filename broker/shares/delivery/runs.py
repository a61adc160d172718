"""The data structures with which a share partition tracks its offsets and chooses a delivery.

A *share partition* is one partition as one share group (KIP-932) consumes it. A *run* is a range of
consecutive offsets with the same delivery state. A *span* is a range of log offsets that either has
records for consumers or has none, as with control batches and gaps.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections.abc import Hashable, Iterable, Iterator
from dataclasses import dataclass
from operator import attrgetter
from typing import Final, TypeAlias

from broker.shares.state.interfaces import DeadLetterCause, DeliveryState

FINISHED_STATES: Final = frozenset({DeliveryState.ACKNOWLEDGED, DeliveryState.ARCHIVED})

_get_first_offset: Final = attrgetter("first_offset")
_get_last_offset: Final = attrgetter("last_offset")
OVERSHOOT_RECORDS_MAX: Final = 10_000
"""How far a delivery may exceed its limits to end with a whole batch. It is the largest batch that
librdkafka produces by default."""
OffsetSpan: TypeAlias = tuple[int, int, bool]
"""A range as (first offset, last offset, whether it is for consumers). Both ends are inclusive."""


@dataclass(slots=True)
class SameStateOffsetRange:
    """Consecutive offsets that are in the same state. Both offsets are inclusive."""

    first_offset: int
    last_offset: int
    state: DeliveryState = DeliveryState.AVAILABLE
    delivery_count: int = 0
    owner: Hashable = None
    """The member that has the lock. None unless the state is ACQUIRED."""
    expires_ms: int = 0
    awaited_write_number: int | None = None
    """The number of the first write that contains this state. None once the state is stored."""
    cause: DeadLetterCause | None = None
    """Why the records are given up. It is None unless the state is ARCHIVING."""
    size_when_suspected_poison: int = 0
    """The run's size when repeated failures first caused it to be delivered separately, or 0.

    It is not stored.
    """

    @property
    def size(self) -> int:
        return self.last_offset - self.first_offset + 1

    def has_same_state(self, other: SameStateOffsetRange) -> bool:
        return (
            self.state is other.state
            and self.delivery_count == other.delivery_count
            and self.expires_ms == other.expires_ms
            and self.awaited_write_number == other.awaited_write_number
            and self.owner == other.owner
            and self.cause is other.cause
        )


class SameStateOffsetRanges:
    """Runs that cover [`start_offset`, `end_offset`) in order, without holes or overlaps."""

    __slots__ = ("_runs", "end_offset", "start_offset")

    def __init__(self, start_offset: int) -> None:
        self._runs: list[SameStateOffsetRange] = []
        self.start_offset = self.end_offset = start_offset

    def __iter__(self) -> Iterator[SameStateOffsetRange]:
        return iter(self._runs)

    def __len__(self) -> int:
        return len(self._runs)

    def extend_to(self, last_offset: int) -> SameStateOffsetRange:
        """Append and return a run of available offsets that were never delivered."""
        run = SameStateOffsetRange(self.end_offset, last_offset)
        self._runs.append(run)
        self.end_offset = last_offset + 1
        return run

    def overlapping(self, first_offset: int, last_offset: int) -> list[SameStateOffsetRange]:
        runs = self._runs
        begin = bisect_left(runs, first_offset, key=_get_last_offset)
        return runs[begin : bisect_right(runs, last_offset, begin, key=_get_first_offset)]

    def split_range(self, first_offset: int, last_offset: int) -> list[SameStateOffsetRange]:
        """Split the runs at both ends of a range, and return those inside it."""
        begin = self._split(first_offset)
        return self._runs[begin : self._split(last_offset + 1)]

    def drop_below(self, offset: int) -> None:
        if offset > self.start_offset:
            del self._runs[: self._split(offset)]
            self.start_offset = offset
            self.end_offset = max(self.end_offset, offset)

    def merge_equal_runs(self) -> None:
        joined = self._runs[:1]
        for run in self._runs[1:]:
            if run.has_same_state(joined[-1]):
                joined[-1].last_offset = run.last_offset
            else:
                joined.append(run)
        self._runs = joined

    def _split(self, offset: int) -> int:
        """Make `offset` a boundary. Return the position of the first run at or above it."""
        runs = self._runs
        position = bisect_left(runs, offset, key=_get_last_offset)
        if position == len(runs) or runs[position].first_offset >= offset:
            return position
        run = runs[position]
        upper = SameStateOffsetRange(
            offset,
            run.last_offset,
            run.state,
            run.delivery_count,
            run.owner,
            run.expires_ms,
            run.awaited_write_number,
            run.cause,
            run.size_when_suspected_poison,
        )
        run.last_offset = offset - 1
        runs.insert(position + 1, upper)
        return position + 1


def choose_spans(
    batches: Iterable[OffsetSpan],
    offset: int,
    *,
    records_max: int,
    counted_offset: int,
    new_offset: int,
    new_records_max: int,
    is_strict: bool,
) -> list[OffsetSpan]:
    """Return spans without holes from `offset` on. Offsets between batches are not for consumers.

    The spans end after `records_max` offsets for consumers at or above `counted_offset`, or after
    `new_records_max` of them at or above `new_offset`. Unless `is_strict`, they continue to the end
    of that batch.
    """
    spans: list[OffsetSpan] = []
    overshoot = 0 if is_strict else OVERSHOOT_RECORDS_MAX
    for base_offset, last_offset, is_deliverable in batches:
        if last_offset < offset:
            continue
        if base_offset > offset:
            _append(spans, offset, base_offset - 1, False)
            offset = base_offset
        end_offset = last_offset + 1
        if is_deliverable:
            first_counted, first_new = max(offset, counted_offset), max(offset, new_offset)
            new_end = first_new + (new_records_max + overshoot if new_records_max > 0 else 0)
            end_offset = min(end_offset, first_counted + records_max + overshoot, new_end)
            records_max -= max(0, end_offset - first_counted)
            new_records_max -= max(0, end_offset - first_new)
        if end_offset > offset:
            _append(spans, offset, end_offset - 1, is_deliverable)
        if end_offset <= last_offset or records_max <= 0:
            break
        offset = end_offset
    return spans


def _append(
    spans: list[OffsetSpan], first_offset: int, last_offset: int, is_deliverable: bool
) -> None:
    if spans and spans[-1][2] == is_deliverable:
        first_offset = spans.pop()[0]
    spans.append((first_offset, last_offset, is_deliverable))
