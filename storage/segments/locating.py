"""Finds the batch of an offset, a byte or a time in one segment, through its sparse indexes.

An index has no checksum, so each entry is compared with the batch to which it points.
`locate_batch`, `batch_boundary_before_byte` and `find_time_search_start` read only a few batches,
and raise SuspectedDamage if an entry is wrong. `walk_from` and `find_walk_start` instead try
earlier entries until one is correct, even if many batches must then be read.

A *walk* reads and checks a segment's batches one by one. A *boundary* is the byte position between
two batches. A *damaged range* is a span of offsets whose bytes are corrupt or missing.
"""

from __future__ import annotations

import contextlib
from collections.abc import Callable
from itertools import islice
from typing import NamedTuple

from ottla.core.errors import DecodeError
from ottla.record.batch import HEADER_SIZE, MAGIC, BatchHeader
from storage.segments.checked_batches import (
    BatchIterator,
    BatchWalker,
    Damage,
    KnownDamage,
    SuspectedDamage,
)
from storage.segments.indexes import OffsetEntry
from storage.segments.scan import LARGE_READ_BYTES, SMALL_READ_BYTES, LocatedHeader
from storage.segments.segment import Segment

_INDEX_ENTRIES_BACK_MAX = 256
"""How many index entries `find_walk_start` tries before it starts at the segment's first byte."""
_LOOK_UP_BATCHES_MAX = 2_000
"""A look-up that reads this many batches beyond one index interval treats the index as wrong."""


class BatchBoundary(NamedTuple):
    """A byte position between two batches of a segment, and the offset that belongs to it."""

    position: int
    offset: int


class TimeSearchStart(NamedTuple):
    """Where a search by timestamp begins in a segment."""

    start_offset: int
    """The offset at which the walk begins: one index entry before `entry_offset`."""
    entry_offset: int
    """No result lies before the batch of this offset, if its index entry is right."""


def locate_batch(segment: Segment, offset: int) -> LocatedHeader:
    """Return (position, header) of the first batch that ends above `offset`.

    The batch contains `offset`, unless compaction removed that record. Its offsets, size and leader
    epoch are checked. Raises SuspectedDamage or KnownDamage.
    """
    for position, header in _walk_from_index(segment, segment.indexes.offsets.floor, offset):
        if header.next_offset > offset:
            if isinstance(header, Damage):
                raise KnownDamage(header)
            return position, header
    raise DecodeError(f"offset {offset} is not in {segment.path}.log")


def batch_boundary_before_byte(segment: Segment, limit: int) -> BatchBoundary:
    """Return the start of the batch that contains the byte `limit`, or the segment's end.

    Raises SuspectedDamage.
    """
    for position, header in _walk_from_index(
        segment, segment.indexes.offsets.floor_by_position, limit
    ):
        if position + header.size > limit:
            return BatchBoundary(position, header.base_offset)
    return BatchBoundary(segment.size, segment.next_offset)


def batch_boundary_at_offset(segment: Segment, offset: int) -> BatchBoundary:
    """Return the boundary after the batches and damaged ranges wholly below `offset`."""
    end, end_offset = 0, segment.base_offset
    for position, item in walk_from(segment, offset - 1, is_quick=True):
        if item.next_offset > offset:
            return BatchBoundary(
                position, item.base_offset if isinstance(item, Damage) else end_offset
            )
        end, end_offset = position + item.size, item.next_offset
        if end_offset == offset:  # the batches after this point may be damaged
            break
    return BatchBoundary(end, end_offset)


def find_time_search_start(
    segment: Segment, timestamp: int | None, end_offset: int
) -> TimeSearchStart:
    """Return where a search for `timestamp` begins. With None, the search is for the largest
    timestamp below `end_offset`.

    A time index entry claims that no earlier batch has a larger timestamp, and its own batch cannot
    confirm that. So the search begins one entry earlier. Raises SuspectedDamage.
    """
    index = segment.indexes.times
    try:
        entry = (
            index.floor_by_offset(end_offset - 1) if timestamp is None else index.floor(timestamp)
        )
        before = index.floor(entry.timestamp - 1) if entry else None
    except DecodeError:
        raise wrong_index_error(segment, 0) from None
    if entry is None:
        return TimeSearchStart(segment.base_offset, segment.base_offset)
    entry_timestamp, entry_offset = entry
    with contextlib.suppress(KnownDamage):
        if not segment.base_offset <= entry_offset < segment.next_offset:
            raise wrong_index_error(segment, entry_offset)
        _, header = locate_batch(segment, entry_offset)
        if header.max_timestamp != entry_timestamp:
            raise wrong_index_error(segment, entry_offset)
    previous_offset = before.last_offset if before else 0
    return TimeSearchStart(
        max(segment.base_offset, min(previous_offset, entry_offset)), entry_offset
    )


def walk_from(segment: Segment, offset: int, *, is_quick: bool = False) -> BatchIterator:
    """Walk from a boundary at or below `offset`, and record any damage found in the segment.

    Blocks.
    """
    batches = segment.batches(SMALL_READ_BYTES if is_quick else LARGE_READ_BYTES)
    start = find_walk_start(segment, batches, offset)
    for position, item in batches.walk(*start, resolves=True, is_quick=is_quick):
        if isinstance(item, Damage):
            segment.add_damage([item])
        yield position, item


def load_first_timestamp(segment: Segment) -> int | None:
    """Return the max timestamp of the first batch, -1 if it is damaged, or None if there is no
    batch.
    """
    if segment.first_timestamp is None and segment.size:
        first = None
        with contextlib.suppress(SuspectedDamage):
            _, first = next(segment.batches(SMALL_READ_BYTES).walk())
        segment.first_timestamp = first.max_timestamp if isinstance(first, BatchHeader) else -1
    return segment.first_timestamp


def find_walk_start(segment: Segment, batches: BatchWalker, offset: int) -> BatchBoundary:
    """Return a boundary at or below `offset`, even if index entries or batches are damaged."""
    with contextlib.suppress(DecodeError):
        for _ in range(_INDEX_ENTRIES_BACK_MAX if offset > segment.base_offset else 0):
            entry = segment.indexes.offsets.floor(offset)
            if (start := boundary_of_index_entry(segment, batches, entry)) is not None:
                return start
            offset = entry.last_offset - 1 if entry else -1
    return BatchBoundary(0, segment.base_offset)


def boundary_of_index_entry(
    segment: Segment, batches: BatchWalker, entry: OffsetEntry | None
) -> BatchBoundary | None:
    """Return the start of an index entry's batch, or None if the batch contradicts the entry."""
    if entry is None:
        return BatchBoundary(0, segment.base_offset)
    for damage in batches.known:
        if (
            damage.position <= entry.position
            and damage.base_offset <= entry.last_offset < damage.end_offset
        ):
            return BatchBoundary(damage.position, damage.base_offset)
    header = batches.unchecked_header_at(entry.position)
    if header is None or header.magic != MAGIC or header.last_offset != entry.last_offset:
        return None
    return BatchBoundary(entry.position, header.base_offset)


def _walk_from_index(
    segment: Segment, floor: Callable[[int], OffsetEntry | None], key: int
) -> BatchIterator:
    """Walk briefly from the index entry `floor(key)` on. Raises SuspectedDamage."""
    batches, entry, start = segment.batches(SMALL_READ_BYTES), None, None
    with contextlib.suppress(DecodeError):
        entry = floor(key)
        start = boundary_of_index_entry(segment, batches, entry)
    if start is not None:
        walk = batches.walk(*start, is_quick=True)
        interval = segment.expected.config.index_interval_bytes
        yield from islice(walk, _LOOK_UP_BATCHES_MAX + interval // HEADER_SIZE)
        if next(walk, None) is None:
            return
    raise wrong_index_error(segment, entry.last_offset if entry else 0)


def wrong_index_error(segment: Segment, offset: int) -> SuspectedDamage:
    offset = max(segment.base_offset, min(offset, segment.next_offset - 1))
    return SuspectedDamage(
        f"an index of {segment.path}.log contradicts it at offset {offset}", offset
    )
