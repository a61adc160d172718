"""Remembers the batches whose keys a compaction pass could not read. Pure."""

from __future__ import annotations

from typing import Final

from ottla.record.batch import BatchHeader

BATCHES_MAX: Final = 100_000
"""The most batches that are remembered one by one. One range covers all further batches."""


class UnreadableBatches:
    """The batches that a pass must keep, by their base offsets.

    A pass reads the log twice: first to collect the latest record of each key, then to filter.
    Decompression may fail only the first time, for example if memory is short. The batch's keys are
    then not collected, and without this set the filter would remove its records as outdated.
    """

    __slots__ = ("_base_offsets", "_offsets", "_overflow_range")

    def __init__(self) -> None:
        self._base_offsets: set[int] = set()
        self._overflow_range = range(0)
        self._offsets = range(0)  # from the first to the last batch

    def __bool__(self) -> bool:
        return bool(self._offsets)

    def __contains__(self, base_offset: object) -> bool:
        return base_offset in self._base_offsets or base_offset in self._overflow_range

    def add(self, header: BatchHeader) -> None:
        self._offsets = _extend_range(self._offsets, header)
        if len(self._base_offsets) < BATCHES_MAX:
            self._base_offsets.add(header.base_offset)
        else:
            self._overflow_range = _extend_range(self._overflow_range, header)

    def may_overlap(self, base_offset: int, next_offset: int) -> bool:
        """Whether one of the batches may lie in [`base_offset`, `next_offset`)."""
        return self._offsets.start < next_offset and base_offset < self._offsets.stop


def _extend_range(offsets: range, header: BatchHeader) -> range:
    if not offsets:
        return range(header.base_offset, header.next_offset)
    return range(min(offsets.start, header.base_offset), max(offsets.stop, header.next_offset))
