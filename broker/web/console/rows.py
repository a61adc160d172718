"""Prepares a record for the console's list of records.

A record is shown as one *line* in a table, with a cell for each JSON path that the user has chosen
as a column, and in a longer form with its key, value and headers. A *mark* is a range of characters
that matches the user's search, and is highlighted.

A `Shown` is a decoded key, value or header. A `Part` pairs it with its role in the record.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from itertools import islice
from typing import Final

from broker.web.console.marking import (
    EXCERPT_CHARACTERS_MAX,
    VALUE_COLUMN_CHARACTERS,
    HighlightedText,
    excerpt,
    split_at_highlights,
)
from ottla.client.consuming.fetcher import ConsumerRecord
from ottla.schemas.formats import WithBranches
from ottla.tools.search import Filter, Shown
from ottla.tools.search.conditions import Part
from ottla.tools.search.json_path import Step, locate

PREVIEW_CHARACTERS: Final = 1_000
PREVIEW_HEADERS_MAX: Final = 20
FULL_VIEW_CHARACTERS: Final = 1_100_000
FULL_VIEW_HEADERS_MAX: Final = 200
HEADER_CHARACTERS_MAX: Final = 10_000
SEARCHED_CHARACTERS_MAX: Final = 4_000_000
"""How many characters are searched for the match that a line shows."""
MATCHING_HEADERS_MAX: Final = 2
CELL_VALUES_MAX: Final = 10
_NARROW_COLUMN_CHARACTERS: Final = 14
"""About this many characters fit into the column of keys, or into the column of a field."""


@dataclass(frozen=True, slots=True)
class RecordRow:
    record: ConsumerRecord
    key_line: HighlightedText
    value_line: HighlightedText
    cells: list[list[HighlightedText]]
    """For each chosen column, the values that its path leads to."""
    has_other_match: bool
    """Whether the value has a match outside the chosen columns."""
    matching_headers: list[tuple[HighlightedText, HighlightedText]]
    key: HighlightedText
    value: HighlightedText
    headers: list[tuple[str, HighlightedText]]


class RecordRowBuilder:
    """Builds rows. `wanted` is the user's search, and each of `columns` is a parsed JSON path."""

    def __init__(self, wanted: Filter, columns: Iterable[tuple[Step, ...]]) -> None:
        self._filter = wanted
        self._decoder = wanted.decoder
        self._columns = [*columns]

    def row(self, record: ConsumerRecord, *, whole: bool = False) -> RecordRow:
        """Build the row of a record. With `whole`, the larger limits of the full view apply."""
        key = Part("key", self._decoder.key(record))
        value = Part("value", self._decoder.value(record))
        forms = [self._text_with_matches(form) for form in _value_with_unwrapped_unions(value)]
        text, marks = next((form for form in forms if form[1]), forms[0])
        cells = [_column_values(value.shown, forms, steps) for steps in self._columns]
        matches_in_cells = sum(
            is_match for cell in cells for field in cell for _, is_match in field.pieces
        )
        characters_max = HEADER_CHARACTERS_MAX if whole else EXCERPT_CHARACTERS_MAX
        headers = islice(
            self._headers(record), FULL_VIEW_HEADERS_MAX if whole else PREVIEW_HEADERS_MAX
        )
        return RecordRow(
            record=record,
            key_line=self._one_line_excerpt(key, _NARROW_COLUMN_CHARACTERS),
            value_line=excerpt(value.shown, text, marks),
            cells=cells,
            has_other_match=matches_in_cells < len(marks),
            matching_headers=self.matching_headers(record),
            key=self._highlighted_prefix(key, characters_max),
            value=self._highlighted_prefix(
                value, FULL_VIEW_CHARACTERS if whole else PREVIEW_CHARACTERS
            ),
            headers=[
                (header.name, self._highlighted_prefix(header, characters_max))
                for header in headers
            ],
        )

    def matching_headers(
        self, record: ConsumerRecord
    ) -> list[tuple[HighlightedText, HighlightedText]]:
        """Return the names and values of the first headers that match the search."""
        headers = islice(self._headers(record), FULL_VIEW_HEADERS_MAX if self._filter else 0)
        lines = ((self.line_of(header.name), self._one_line_excerpt(header)) for header in headers)
        matching = (line for line in lines if line[0].is_marked or line[1].is_marked)
        return [*islice(matching, MATCHING_HEADERS_MAX)]

    def line_of(self, text: str) -> HighlightedText:
        return self._one_line_excerpt(Part("other", Shown("text", b"", text)))

    def _headers(self, record: ConsumerRecord) -> Iterator[Part]:
        for name, data in record.headers:
            yield Part("header", self._decoder.header(name, data), name)

    def _one_line_excerpt(
        self, part: Part, visible: int = VALUE_COLUMN_CHARACTERS
    ) -> HighlightedText:
        return excerpt(part.shown, *self._text_with_matches(part), visible)

    def _text_with_matches(self, part: Part) -> tuple[str, list[range]]:
        is_searched = self._filter or self._columns
        text, _ = part.shown.line(
            SEARCHED_CHARACTERS_MAX if is_searched else EXCERPT_CHARACTERS_MAX + 1
        )
        return text, self._filter.marks(part, text)

    def _highlighted_prefix(self, part: Part, characters_max: int) -> HighlightedText:
        shown = part.shown
        text, is_cut = (shown.indented if part.role == "value" else shown.line)(characters_max)
        marks = self._filter.marks(part, text)
        return HighlightedText(shown, [*split_at_highlights(text, marks, range(len(text)))], is_cut)


def _value_with_unwrapped_unions(value: Part) -> Iterator[Part]:
    """Yield the value, and for a value with Avro unions also its plain form.

    Avro's JSON wraps a union's value in the name of its branch, as in `{"string": "x"}`. A user's
    path may include that name or omit it, so both forms are tried.
    """
    yield value
    if isinstance(source := value.shown.source, WithBranches):
        yield Part("value", replace(value.shown, source=source.plain))


def _column_values(
    shown: Shown, forms: Sequence[tuple[str, list[range]]], steps: tuple[Step, ...]
) -> list[HighlightedText]:
    """Return the excerpts of the fields at the JSON path `steps`, from the first form that has any.

    Each of `forms` is a text of the value, with its marks.
    """
    for text, marks in forms:
        if field_ranges := [*islice(locate(text, steps), CELL_VALUES_MAX + 1)]:
            excerpts = [
                _field_excerpt(shown, text, marks, place)
                for place in field_ranges[:CELL_VALUES_MAX]
            ]
            excerpts[-1] = replace(
                excerpts[-1], is_cut=excerpts[-1].is_cut or len(field_ranges) > len(excerpts)
            )
            return excerpts
    return []


def _field_excerpt(
    shown: Shown, text: str, marks: Sequence[range], place: range
) -> HighlightedText:
    """Return the excerpt of one field. A string is shown without its quotes."""
    if text.startswith('"', place.start):
        shown, place = replace(shown, kind="text"), place[1:-1]
    start, stop = place.start, place.stop
    inside = (range(max(mark.start, start) - start, min(mark.stop, stop) - start) for mark in marks)
    return excerpt(shown, text[start:stop], [*filter(None, inside)], _NARROW_COLUMN_CHARACTERS)
