"""Merges a write into the stored delivery state of a share partition. The module does no I/O.

A *share partition* is one partition as one share group (KIP-932) consumes it. The start offset, and
the state and the delivery count of each offset, become the maximum of the stored and the written
value. The order of writes and their repetition therefore do not change the result.

Kafka instead keeps whichever entry has the higher delivery count. The results differ in one case: a
record was stored as finished, the response was lost, and the record is then written as available
with a higher count. Here the record stays finished.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections.abc import Iterable
from operator import itemgetter
from typing import Final

from broker.shares.state.interfaces import DeliveryState, ShareState, StateBatch

_get_first_offset: Final = itemgetter(0)
_get_last_offset: Final = itemgetter(1)


def merge(state: ShareState, start_offset: int | None, written: Iterable[StateBatch]) -> ShareState:
    """Return `state` after a write. The written batches may overlap and be in any order."""
    if start_offset is None or start_offset < (state.start_offset or 0):
        start_offset = state.start_offset
    lowest_offset = start_offset or 0
    batches = list(state.batches[bisect_left(state.batches, lowest_offset, key=_get_last_offset) :])
    for batch in written:
        if batch.last_offset < lowest_offset:
            continue
        if not batches or batches[-1].last_offset < batch.first_offset:
            _append(batches, *batch)
        else:
            _insert(batches, batch)
    del batches[: bisect_left(batches, lowest_offset, key=_get_last_offset)]
    if batches and batches[0].first_offset < lowest_offset:
        batches[0] = batches[0]._replace(first_offset=lowest_offset)
    return ShareState(state.state_epoch, start_offset, tuple(batches), state.leader_epoch)


def _insert(batches: list[StateBatch], new: StateBatch) -> None:
    """Replace the batches that `new` overlaps or touches."""
    first, last, state, count = new
    begin = bisect_left(batches, first - 1, key=_get_last_offset)
    end = bisect_right(batches, last + 1, begin, key=_get_first_offset)
    parts: list[StateBatch] = []
    for old_first, old_last, old_state, old_count in batches[begin:end]:
        _append(parts, old_first, first - 1, old_state, old_count)
        _append(parts, first, old_first - 1, state, count)
        overlap = max(first, old_first), min(last, old_last)
        _append(parts, *overlap, max(state, old_state), max(count, old_count))
        _append(parts, last + 1, old_last, old_state, old_count)
        first = old_last + 1
    _append(parts, first, last, state, count)
    batches[begin:end] = parts


def _append(
    batches: list[StateBatch], first: int, last: int, state: DeliveryState, count: int
) -> None:
    """Add a range unless it is empty, and join it with an equal neighbour."""
    if first > last:
        return
    if batches and batches[-1][1:] == (first - 1, state, count):
        first = batches.pop().first_offset
    batches.append(StateBatch(first, last, state, count))
