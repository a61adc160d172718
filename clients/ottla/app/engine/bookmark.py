"""Encodes a *bookmark*: the finished records of a partition, as a committed offset with metadata.

Records finish out of order, and an offset can only name the first unfinished one. The metadata
names the others, so that the next owner of the partition does not repeat finished records::

    ottla1:OFFSET:END:STEPS

OFFSET repeats the committed offset: if a tool moves the offset, the two differ and the metadata is
ignored. All records below END (exclusive) are finished, except the one at OFFSET and those that
STEPS lists. Each *step* is the distance from one unfinished offset to the next. A step is a number
in base 32, whose last digit is from `_VARINT_FINAL_DIGITS` and whose others are from
`_VARINT_CONTINUATION_DIGITS`.

The metadata begins with ``held:NAME:`` while a previous owner still runs a call (handover.py).

A bookmark also says since when the group has read the partition (coverage.py)::

    ottla-read:OFFSET:READ_FROM:GAPLESS_FROM      if all records below END are finished
    held:READ_FROM:ottla1:OFFSET:END:STEPS        otherwise, with 16 hexadecimal digits

The second form looks like a hold, because a member of 0.8.0 would repeat the finished records after
any other addition. Such a member finds no holder of that name, and continues. A real name is a
random 64-bit number, and therefore above OFFSET.
"""

from __future__ import annotations

import math
import re
from dataclasses import dataclass, field, replace
from itertools import pairwise
from typing import Final

STEP_CHARACTERS_MAX: Final = 4_000
"""The most characters of STEPS.

Together with the rest of the metadata, this stays below Kafka's default `offset.metadata.max.bytes`
of 4096.
"""
_VARINT_FINAL_DIGITS: Final = "0123456789abcdefghijklmnopqrstuv"
_VARINT_CONTINUATION_DIGITS: Final = "ABCDEFGHIJKLMNOPQRSTUVWXYZwxyz-_"
_OFFSET_DELTA_PATTERN: Final = re.compile(
    f"([{re.escape(_VARINT_CONTINUATION_DIGITS)}]{{0,12}})([{_VARINT_FINAL_DIGITS}])"
)
_HOLDER_PATTERN: Final = re.compile("held:([0-9a-f]{16}):(.*)")
_COVERAGE_PATTERN: Final = re.compile("ottla-read:([0-9]{1,19}):([0-9]{1,19}):([0-9]{1,19})")
_METADATA_PATTERN: Final = re.compile(
    f"ottla1:([0-9]{{1,19}}):([0-9]{{1,19}}):((?:{_OFFSET_DELTA_PATTERN.pattern})*)"
)


@dataclass(frozen=True, slots=True)
class Bookmark:
    """The progress in one partition.

    All records below `end_offset` are finished, except those in `unfinished`, which is ascending.
    """

    end_offset: int = 0
    unfinished: tuple[int, ...] = ()
    holder: str | None = None
    """The name of the previous owner, if that member still runs a call for the partition."""
    read_from: int | None = field(default=None, compare=False)
    """From this offset on, the group has skipped no record. None if that is unknown."""
    gapless_from: int | None = field(default=None, compare=False)
    """From this offset on, the group has received a record for every offset."""

    @property
    def offset(self) -> int:
        """The offset to commit."""
        return self.unfinished[0] if self.unfinished else self.end_offset

    def metadata(self) -> str:
        """Return the metadata to commit, which is empty if the offset alone is sufficient."""
        holder_prefix = f"held:{self.holder}:" if self.holder else ""
        if self.read_from is not None and self.read_from <= self.offset:
            if not self.unfinished:
                gapless_from = self.offset if self.gapless_from is None else self.gapless_from
                offsets = f"{self.offset}:{self.read_from}:{min(gapless_from, self.offset)}"
                return f"{holder_prefix}ottla-read:{offsets}"
            holder_prefix += f"held:{self.read_from:016x}:"
        if not self.unfinished:
            return holder_prefix
        steps = "".join(
            _encode_offset_delta(after - before) for before, after in pairwise(self.unfinished)
        )
        return f"{holder_prefix}ottla1:{self.offset}:{self.end_offset}:{steps}"

    @staticmethod
    def parse(offset: int, metadata: str | None) -> Bookmark:
        """Return the bookmark of a commit. Metadata of other programs is ignored."""
        if holder_match := _HOLDER_PATTERN.fullmatch(metadata or ""):
            bookmark = Bookmark.parse(offset, holder_match[2])
            if (number := int(holder_match[1], 16)) > offset:
                return replace(bookmark, holder=holder_match[1])
            # Without unfinished records, a tool has moved the offset.
            return replace(bookmark, read_from=number) if bookmark.unfinished else bookmark
        if (read := _COVERAGE_PATTERN.fullmatch(metadata or "")) and int(read[1]) == offset:
            return Bookmark(offset, read_from=int(read[2]), gapless_from=int(read[3]))
        match = _METADATA_PATTERN.fullmatch(metadata or "")
        if match is None or int(match[1]) != offset:
            return Bookmark(offset)
        unfinished = [offset]
        for leading_digits, final_digit in _OFFSET_DELTA_PATTERN.findall(match[3]):
            step = 0
            for digit in leading_digits:
                step = 32 * step + _VARINT_CONTINUATION_DIGITS.index(digit)
            unfinished.append(unfinished[-1] + 32 * step + _VARINT_FINAL_DIGITS.index(final_digit))
        if unfinished[-1] >= int(match[2]):
            return Bookmark(offset)
        return Bookmark(int(match[2]), tuple(unfinished))


def fits(records: int, span: int) -> bool:
    """Return whether the metadata has room for any `records` offsets out of `span` consecutive
    offsets.

    A step of size s has at most 1 + log32(s) digits, so steps of equal size are the worst case.
    """
    return records * (1 + math.log(max(span / records, 1), 32)) <= STEP_CHARACTERS_MAX


def _encode_offset_delta(step: int) -> str:
    text = _VARINT_FINAL_DIGITS[step % 32]
    while step := step // 32:
        text = _VARINT_CONTINUATION_DIGITS[step % 32] + text
    return text
