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
"""

from __future__ import annotations

import math
import re
from dataclasses import dataclass, replace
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

    @property
    def offset(self) -> int:
        """The offset to commit."""
        return self.unfinished[0] if self.unfinished else self.end_offset

    def metadata(self) -> str:
        """Return the metadata to commit, which is empty if the offset alone is sufficient."""
        holder_prefix = f"held:{self.holder}:" if self.holder else ""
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
            return replace(Bookmark.parse(offset, holder_match[2]), holder=holder_match[1])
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
