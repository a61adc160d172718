"""Shows a record's headers as lines of a form, and reads the edited lines back. Pure.

A line cannot carry a value that is null, binary or long, or that has spaces at its ends. Such a
value appears as a *placeholder*, which stands for the original bytes under any name:

    trace: 00 ff 1a [original value 3]

A name that a line cannot carry appears in quotes.
"""

from __future__ import annotations

import re
from typing import Final

from broker.http.site.problems import Problem
from ottla.dead_letters.headers import Header
from ottla.tools.search.shown import Shown

NEW_HEADERS_MAX: Final = 100
"""How many headers a form may add to those of the original record."""
EDITABLE_CHARACTERS_MAX: Final = 1_000
"""The longest header value that is shown whole."""
EXCERPT_CHARACTERS_MAX: Final = 100
"""How much of its value a placeholder shows."""

_PLACEHOLDER_MARK: Final = re.compile(r"\[original value \d+\]")
_ORIGINAL_NAME: Final = re.compile(r"""('(?:[^'\\]|\\.)*'|"(?:[^"\\]|\\.)*"|.*?):(?: |$)""")
"""The start of a line as `HeaderLines.add` writes it: a quoted or a plain name, and a colon."""


class HeaderLines:
    """The lines that show the headers of an original record. A new record has none."""

    def __init__(self) -> None:
        self._lines: list[str] = []
        self._names_by_text: dict[str, str] = {}
        self._values_by_placeholder: dict[str, bytes | None] = {}

    @property
    def text(self) -> str:
        return "\n".join(self._lines)

    @property
    def has_placeholders(self) -> bool:
        return bool(self._values_by_placeholder)

    def add(self, name: str, value: bytes | None, shown: Shown) -> None:
        """Add the line of an original header. `shown` is its decoded value."""
        is_plain = _fits_line(name) and name[:1] not in ("", "'", '"') and ": " not in name
        name_text = name if is_plain else repr(name)
        self._names_by_text[name_text] = name
        text, _ = shown.line(EDITABLE_CHARACTERS_MAX)
        if text.encode() != value or not _fits_line(text) or _PLACEHOLDER_MARK.search(text):
            text = f"{_excerpt(shown)} [original value {len(self._lines) + 1}]".strip()
            self._values_by_placeholder[text] = value
        self._lines.append(f"{name_text}: {text}")

    def parse(self, text: str) -> list[Header]:
        """Parse lines of `name: value` or `name=value`. Raises Problem 422 for other lines."""
        lines = [*filter(None, map(str.strip, text.split("\n")))]
        if len(lines) > len(self._lines) + NEW_HEADERS_MAX:
            raise Problem(422, f"write up to {NEW_HEADERS_MAX} headers")
        return [*map(self._parse_line, lines)]

    def _parse_line(self, line: str) -> Header:
        # An original header's name may contain a separator.
        original_name = _ORIGINAL_NAME.match(line)
        if original_name and original_name[1] in self._names_by_text:
            name, text = self._names_by_text[original_name[1]], line[original_name.end() :].strip()
        else:
            name, *rest = map(str.strip, re.split("[:=]", line, maxsplit=1))
            if not name or not rest:
                raise Problem(422, "write headers as name: value, one on a line")
            text = rest[0]
        if text in self._values_by_placeholder:
            return name, self._values_by_placeholder[text]
        if self.has_placeholders and (mark := _PLACEHOLDER_MARK.search(text)):
            raise Problem(
                422,
                f"the text before {mark[0]} is not the exact value of the header '{name}', so you "
                "cannot edit it; undo the edit, or replace both the text and the brackets",
            )
        return name, text.encode()


def _fits_line(text: str) -> bool:
    return text.isprintable() and text == text.strip()


def _excerpt(shown: Shown) -> str:
    if shown.kind == "null":
        return "null"
    text, is_cut = shown.line(EXCERPT_CHARACTERS_MAX)
    return "".join(c if c.isprintable() else ascii(c)[1:-1] for c in text) + "…" * is_cut
