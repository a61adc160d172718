"""Tracks which dead letters of a partition are retried or skipped. Pure logic.

A *letter* is a record in a dead letter topic. `ottla dlt retry` stores its progress as the
committed offsets of a consumer group, the *retry group*. All letters below the committed offset are
done. A user can also retry a later letter while earlier ones still wait. Such letters are listed in
the metadata string of the offset commit, so they are committed in the same transaction:

    ottla-retried:2+1,4+3    2 offsets wait, 1 is done, 4 wait, 3 are done

A letter that is skipped at offset n is also listed at `_SKIPPED_BASE + n`, which no log reaches.
Every release can therefore read the list, and keeps these marks when it commits.

Other metadata means that there are no such letters. Resetting the group's offset forgets them.
"""

import re
from bisect import bisect_right
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, replace
from typing import Final, Self

METADATA_CHARACTERS_MAX: Final = 4_096
"""The longest metadata of a commit, inclusive.

This is the default of `offset.metadata.max.bytes`.
"""
SKIPPED_RANGES_MAX: Final = 100
"""The most ranges of skipped letters that a partition remembers. The oldest are forgotten."""

_SKIPPED_BASE: Final = 10**17
_COMMIT_METADATA_PREFIX: Final = "ottla-retried:"
_COMMIT_METADATA_PATTERN: Final = re.compile(
    _COMMIT_METADATA_PREFIX + r"([0-9]{1,18}\+[0-9]{1,18},?)+"
)


@dataclass(frozen=True, slots=True)
class Progress:
    """The done letters of a partition: all below `offset`, and those in the ranges of `ahead`.

    `ahead` is sorted, and its ranges touch neither each other nor `offset`.
    """

    offset: int = 0
    ahead: tuple[range, ...] = ()
    skipped: tuple[range, ...] = ()
    """The done letters that are known to be skipped, in sorted ranges.

    Another done letter need not be retried: a reset of the group finishes letters too.
    """

    @classmethod
    def from_commit(cls, offset: int, metadata: str) -> Self:
        ahead, skipped, next_offset = [], [], offset
        if _COMMIT_METADATA_PATTERN.fullmatch(metadata):
            for gap, length in re.findall(r"(\d+)\+(\d+)", metadata):
                start = next_offset + int(gap)
                next_offset = start + int(length)
                if start < _SKIPPED_BASE:
                    ahead.append(range(start, next_offset))
                else:
                    skipped.append(range(start - _SKIPPED_BASE, next_offset - _SKIPPED_BASE))
        return cls(offset, tuple(ahead), tuple(skipped))

    @property
    def metadata(self) -> str:
        """The metadata of the commit. It omits the skipped letters if they do not fit."""
        marks = (range(_SKIPPED_BASE + r.start, _SKIPPED_BASE + r.stop) for r in self.skipped)
        text = self._encode((*self.ahead, *marks))
        return text if len(text) <= METADATA_CHARACTERS_MAX else self._encode(self.ahead)

    @property
    def required_characters(self) -> int:
        """The length of the metadata that is needed to retry no letter twice."""
        return len(self._encode(self.ahead))

    def is_done(self, offset: int) -> bool:
        return offset < self.offset or _contains(self.ahead, offset)

    def is_skipped(self, offset: int) -> bool:
        """Return whether the letter is known to be finished without sending its record."""
        return _contains(self.skipped, offset)

    def with_done(self, offsets: range) -> Self:
        """Return a copy in which the letters at `offsets` are done too."""
        if not offsets:
            return self
        merged = _merge((range(self.offset), *self.ahead, offsets))
        return replace(self, offset=merged[0].stop, ahead=merged[1:])

    def with_skipped(self, offset: int) -> Self:
        """Return a copy that marks the done letter at `offset` as skipped."""
        merged = _merge((*self.skipped, range(offset, offset + 1)))
        return replace(self, skipped=merged[-SKIPPED_RANGES_MAX:])

    def _encode(self, ranges: Sequence[range]) -> str:
        stops = (self.offset, *(offsets.stop for offsets in ranges))
        pairs = zip(stops, ranges, strict=False)
        text = ",".join(f"{offsets.start - stop}+{len(offsets)}" for stop, offsets in pairs)
        return _COMMIT_METADATA_PREFIX + text if text else ""


def _contains(sorted_ranges: Sequence[range], offset: int) -> bool:
    next_index = bisect_right(sorted_ranges, offset, key=lambda offsets: offsets.start)
    return next_index > 0 and offset in sorted_ranges[next_index - 1]


def _merge(ranges: Iterable[range]) -> tuple[range, ...]:
    """Sort the ranges, and join those that touch or overlap."""
    merged: list[range] = []
    for offsets in sorted(ranges, key=lambda offsets: offsets.start):
        if merged and offsets.start <= merged[-1].stop:
            merged[-1] = range(merged[-1].start, max(merged[-1].stop, offsets.stop))
        else:
            merged.append(offsets)
    return tuple(merged)
