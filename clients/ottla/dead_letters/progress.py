"""Tracks which dead letters of a partition have been retried. Pure logic.

A *letter* is a record in a dead letter topic. `ottla dlt retry` stores its progress as the
committed offsets of a consumer group, the *retry group*. All letters below the committed offset are
done. A user can also retry a later letter while earlier ones still wait. Such letters are listed in
the metadata string of the offset commit, so they are committed in the same transaction:

    ottla-retried:2+1,4+3    skip 2 offsets, 1 is done, skip 4, 3 are done

Other metadata means that there are no such letters. Resetting the group's offset forgets them.
"""

import re
from bisect import bisect_right
from dataclasses import dataclass
from typing import Final, Self

METADATA_CHARACTERS_MAX: Final = 4_096
"""The longest metadata of a commit, inclusive.

This is the default of `offset.metadata.max.bytes`.
"""

_COMMIT_METADATA_PREFIX: Final = "ottla-retried:"
_COMMIT_METADATA_PATTERN: Final = re.compile(
    _COMMIT_METADATA_PREFIX + r"([0-9]{1,18}\+[0-9]{1,18},?)+"
)


@dataclass(frozen=True, slots=True)
class Progress:
    """The retried letters of a partition: all below `offset`, and those in the ranges of `ahead`.

    `ahead` is sorted, and its ranges touch neither each other nor `offset`.
    """

    offset: int = 0
    ahead: tuple[range, ...] = ()

    @classmethod
    def from_commit(cls, offset: int, metadata: str) -> Self:
        ahead, next_offset = [], offset
        if _COMMIT_METADATA_PATTERN.fullmatch(metadata):
            for skipped, done in re.findall(r"(\d+)\+(\d+)", metadata):
                ahead.append(
                    range(next_offset + int(skipped), next_offset + int(skipped) + int(done))
                )
                next_offset = ahead[-1].stop
        return cls(offset, tuple(ahead))

    @property
    def metadata(self) -> str:
        stops = (self.offset, *(done.stop for done in self.ahead))
        pairs = zip(stops, self.ahead, strict=False)
        text = ",".join(f"{done.start - stop}+{len(done)}" for stop, done in pairs)
        return _COMMIT_METADATA_PREFIX + text if text else ""

    def is_done(self, offset: int) -> bool:
        next_range_index = bisect_right(self.ahead, offset, key=lambda done: done.start)
        return offset < self.offset or (
            next_range_index > 0 and offset in self.ahead[next_range_index - 1]
        )

    def with_done(self, offsets: range) -> Self:
        """Return a copy in which the letters at `offsets` count as retried too."""
        if not offsets:
            return self
        merged = [range(self.offset)]
        for done in sorted((*self.ahead, offsets), key=lambda done: done.start):
            if done.start <= merged[-1].stop:
                merged[-1] = range(merged[-1].start, max(merged[-1].stop, done.stop))
            else:
                merged.append(done)
        return type(self)(merged[0].stop, tuple(merged[1:]))
