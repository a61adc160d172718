"""Prepares a record for a template: its line with the chosen columns, its body, and the matches."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from itertools import islice
from typing import Final

from broker.web.console.marking import LINE_CHARACTERS, VISIBLE_CHARACTERS, Text, excerpt, pieces_of
from ottla.client.consuming.fetcher import ConsumerRecord
from ottla.schemas.formats import WithBranches
from ottla.tools.search import Filter, Shown
from ottla.tools.search.conditions import Part
from ottla.tools.search.json_path import Step, locate

PREVIEW_CHARACTERS: Final = 1_000
PREVIEW_HEADERS: Final = 20
WHOLE_CHARACTERS: Final = 1_100_000
WHOLE_HEADERS: Final = 200
HEADER_CHARACTERS: Final = 10_000
MARKED_CHARACTERS: Final = 4_000_000
"""How many characters are searched for the match that a line shows."""
MATCHING_HEADERS_MAX: Final = 2
CELL_VALUES_MAX: Final = 10
_NARROW_CHARACTERS: Final = 14
"""About this many characters fit into the column of keys, or into the column of a field."""


@dataclass(frozen=True, slots=True)
class Row:
    record: ConsumerRecord
    key_line: Text
    value_line: Text
    cells: list[list[Text]]
    """For each chosen column, the values that its path leads to."""
    has_other_match: bool
    """Whether the value has a match outside the chosen columns."""
    matching_headers: list[tuple[Text, Text]]
    key: Text
    value: Text
    headers: list[tuple[str, Text]]


class Rows:
    def __init__(self, wanted: Filter, columns: Iterable[tuple[Step, ...]]) -> None:
        self._filter = wanted
        self._decoder = wanted.decoder
        self._columns = [*columns]

    def row(self, record: ConsumerRecord, *, whole: bool = False) -> Row:
        key = Part("key", self._decoder.key(record))
        value = Part("value", self._decoder.value(record))
        forms = [self._marked(form) for form in _forms(value)]
        text, marks = next((form for form in forms if form[1]), forms[0])
        cells = [_cell(value.shown, forms, steps) for steps in self._columns]
        covered = sum(is_match for cell in cells for field in cell for _, is_match in field.pieces)
        brief = HEADER_CHARACTERS if whole else LINE_CHARACTERS
        headers = islice(self._headers(record), WHOLE_HEADERS if whole else PREVIEW_HEADERS)
        return Row(
            record=record,
            key_line=self._line(key, _NARROW_CHARACTERS),
            value_line=excerpt(value.shown, text, marks),
            cells=cells,
            has_other_match=covered < len(marks),
            matching_headers=self.matching_headers(record),
            key=self._start(key, brief),
            value=self._start(value, WHOLE_CHARACTERS if whole else PREVIEW_CHARACTERS),
            headers=[(header.name, self._start(header, brief)) for header in headers],
        )

    def matching_headers(self, record: ConsumerRecord) -> list[tuple[Text, Text]]:
        """Return the names and values of the first headers that match the search."""
        headers = islice(self._headers(record), WHOLE_HEADERS if self._filter else 0)
        lines = ((self.line_of(header.name), self._line(header)) for header in headers)
        matching = (line for line in lines if line[0].is_marked or line[1].is_marked)
        return [*islice(matching, MATCHING_HEADERS_MAX)]

    def line_of(self, text: str) -> Text:
        return self._line(Part("other", Shown("text", b"", text)))

    def _headers(self, record: ConsumerRecord) -> Iterator[Part]:
        for name, data in record.headers:
            yield Part("header", self._decoder.header(name, data), name)

    def _line(self, part: Part, visible: int = VISIBLE_CHARACTERS) -> Text:
        return excerpt(part.shown, *self._marked(part), visible)

    def _marked(self, part: Part) -> tuple[str, list[range]]:
        is_searched = self._filter or self._columns
        text, _ = part.shown.line(MARKED_CHARACTERS if is_searched else LINE_CHARACTERS + 1)
        return text, self._filter.marks(part, text)

    def _start(self, part: Part, characters_max: int) -> Text:
        shown = part.shown
        text, is_cut = (shown.indented if part.role == "value" else shown.line)(characters_max)
        marks = self._filter.marks(part, text)
        return Text(shown, [*pieces_of(text, marks, range(len(text)))], is_cut)


def _forms(value: Part) -> Iterator[Part]:
    """Yield the value, and also its form without union branches if it has them.

    A path may name the branch of a union, or leave it out.
    """
    yield value
    if isinstance(source := value.shown.source, WithBranches):
        yield Part("value", replace(value.shown, source=source.plain))


def _cell(
    shown: Shown, forms: Sequence[tuple[str, list[range]]], steps: tuple[Step, ...]
) -> list[Text]:
    for text, marks in forms:
        if places := [*islice(locate(text, steps), CELL_VALUES_MAX + 1)]:
            found = [_field(shown, text, marks, place) for place in places[:CELL_VALUES_MAX]]
            found[-1] = replace(found[-1], is_cut=found[-1].is_cut or len(places) > len(found))
            return found
    return []


def _field(shown: Shown, text: str, marks: Sequence[range], place: range) -> Text:
    """Return the excerpt of one field. A string is shown without its quotes."""
    if text.startswith('"', place.start):
        shown, place = replace(shown, kind="text"), place[1:-1]
    start, stop = place.start, place.stop
    inside = (range(max(mark.start, start) - start, min(mark.stop, stop) - start) for mark in marks)
    return excerpt(shown, text[start:stop], [*filter(None, inside)], _NARROW_CHARACTERS)
