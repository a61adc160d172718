"""Remembers which offsets of a partition a group has received. This module does no I/O.

A listener skips a record that `ottla dlt retry` has sent for other groups, but only if its own
group has received the original. A committed offset above the original does not prove that. The
group may have started later, or been reset, and retention or compaction may have removed the
original first.

A *gap* is a range of offsets for which the consumer returned no record. Most gaps are transaction
markers and aborted records, but a gap can also hide a record that compaction has removed.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Sequence
from typing import Any, Final, Protocol

from ottla.app.engine.bookmark import Bookmark

GAPS_MAX: Final = 1_000
"""The most gaps that are remembered for a partition. Beyond it, the older half is forgotten."""


class _HasOffset(Protocol):
    def offset(self) -> Any: ...


class Coverage:
    """The offsets that a group has received in one partition, continuing at `bookmark`."""

    def __init__(self, bookmark: Bookmark) -> None:
        self.log_start_offset = 0
        """The log start offset in the latest fetch response."""
        self.read_from = bookmark.read_from
        """From this offset on, the group has skipped no record. None until a record arrives."""
        self._next_offset = bookmark.offset
        self._gaps: list[range] = []
        self._gaps_known_from = (
            bookmark.offset if bookmark.gapless_from is None else bookmark.gapless_from
        )

    @property
    def gapless_from(self) -> int:
        """From this offset on, the group has received a record for every offset."""
        return self._gaps[-1].stop if self._gaps else self._gaps_known_from

    def add(self, records: Sequence[_HasOffset]) -> None:
        """Note the next fetched records, whose offsets are ascending."""
        first, last = records[0].offset(), records[-1].offset()
        if self.read_from is None or first < self._next_offset:
            self.read_from = self._gaps_known_from = self._next_offset = first
            self._gaps.clear()
        if last - self._next_offset >= len(records):
            for record in records:
                if (offset := record.offset()) > self._next_offset:
                    self.skip_to(offset)
                self._next_offset = offset + 1
        self._next_offset = last + 1

    def skip_to(self, offset: int) -> None:
        """Note that the consumer has reached `offset` without returning another record."""
        if offset <= self._next_offset or self.read_from is None:
            return
        if self._next_offset < self.log_start_offset:  # retention may have overtaken the group
            self.read_from = offset
        self._gaps.append(range(self._next_offset, offset))
        self._next_offset = offset
        if len(self._gaps) > GAPS_MAX:
            self._gaps_known_from = self._gaps[GAPS_MAX // 2 - 1].stop
            del self._gaps[: GAPS_MAX // 2]

    def has_received(self, offset: int, *, is_compacted: bool) -> bool:
        """Return whether the group has certainly received the record that was at `offset`."""
        if self.read_from is None or not self.read_from <= offset < self._next_offset:
            return False
        if offset < self._gaps_known_from:
            return not is_compacted
        index = bisect_right(self._gaps, offset, key=lambda gap: gap.start)
        return index == 0 or offset not in self._gaps[index - 1]
