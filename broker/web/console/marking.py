"""Shortens a record's key, value or header to one line for the console, keeping matches visible.

A *mark* is the range of characters that matches the user's search, and is highlighted. This module
does no I/O.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import Final

from broker.web.console.rendering import TEMPLATE_VALUE_CHARACTERS_MAX
from ottla.tools.search import Shown

EXCERPT_CHARACTERS_MAX: Final = 200
VALUE_COLUMN_CHARACTERS: Final = 56
"""About this many characters fit into the column of values on a laptop."""
_HIGHLIGHTS_PER_LINE_MAX: Final = 6
_JSON_STRING_PATTERN: Final = r'"(?:[^"\\]++|\\.)*+"'
_JSON_MEMBER_PATTERN: Final = re.compile(
    rf'(?:{_JSON_STRING_PATTERN}: )?({_JSON_STRING_PATTERN}|[^][{{}},"\s]+|[][{{}}])'
)
"""Matches a JSON scalar or bracket (group 1), together with the field name before it, if any."""


@dataclass(frozen=True, slots=True)
class HighlightedText:
    """An excerpt of a key, value or header, with its search matches.

    The text is split at matches and into short pieces, because the renderer truncates any template
    value that is longer than `TEMPLATE_VALUE_CHARACTERS_MAX`.
    """

    shown: Shown
    """The decoded key, value or header from which the excerpt comes."""
    pieces: list[tuple[str, bool]]
    """The pieces of the text, each with whether it matches the search."""
    is_cut: bool
    """Whether the end of the text is left out."""

    @property
    def is_marked(self) -> bool:
        return any(is_match for _, is_match in self.pieces)


def split_at_highlights(
    text: str, marks: Sequence[range], kept: range
) -> Iterator[tuple[str, bool]]:
    """Yield the pieces of the range `kept` of the text, each with whether it is marked.

    `marks` must be in order and must not overlap.
    """
    start = kept.start
    edges = [edge for mark in marks for edge in (mark.start, mark.stop)]
    for number, edge in enumerate((*edges, kept.stop)):
        while start < (stop := min(edge, kept.stop, start + TEMPLATE_VALUE_CHARACTERS_MAX)):
            yield text[start:stop], number % 2 == 1
            start = stop


def excerpt(
    shown: Shown, text: str, marks: Sequence[range], visible: int = VALUE_COLUMN_CHARACTERS
) -> HighlightedText:
    """Shorten the text to one line.

    If a mark ends after the first `visible` characters, text before the marks is left out.
    """
    kept_ranges = [range(0)]
    if marks and marks[-1].stop > visible:
        for span in _context_ranges(
            text, marks[:_HIGHLIGHTS_PER_LINE_MAX], visible // 5, shown.is_json
        ):
            if span.start <= kept_ranges[-1].stop + len(", "):
                kept_ranges[-1] = range(kept_ranges[-1].start, max(kept_ranges[-1].stop, span.stop))
            else:
                kept_ranges.append(span)
    kept_ranges[-1] = range(kept_ranges[-1].start, len(text))
    pieces: list[tuple[str, bool]] = []
    characters_left = EXCERPT_CHARACTERS_MAX
    for span in kept_ranges:
        pieces += [("…", False)] * (span.start > 0)
        pieces += split_at_highlights(text, marks, span[:characters_left])
        if (characters_left := characters_left - len(span)) < 0:
            break
    return HighlightedText(shown, pieces, characters_left < 0)


def _context_ranges(text: str, marks: Sequence[range], margin: int, is_json: bool) -> list[range]:
    """Return the ranges of the marks with their margins, in order.

    In JSON, the ranges also keep the name and the quotes of each marked field.
    """
    members = _JSON_MEMBER_PATTERN.finditer(text if is_json else "")
    member = next(members, None)
    spans = []
    for mark in marks:
        start, stop = max(0, mark.start - margin), mark.stop + margin
        while member and member.end() <= mark.start:
            member = next(members, None)
        if member:
            spans.append(range(member.start(), member.start(1) + 1))
            start = min(mark.start, max(start, member.start()))
        while member and member.end() < mark.stop:
            member = next(members, None)
        if member:
            stop = min(stop, member.end())
            if mark is not marks[-1]:
                spans.append(range(member.end() - 1, member.end()))
        spans.append(range(start, stop))
    return sorted(spans, key=lambda span: span.start)
