"""Lays out a table that must not wrap, for a screen that refreshes."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

lazy from rich.cells import cell_len, set_cell_size

from ottla.cli.terminal.output import visible

_GAP: Final = "  "
_FIRST_COLUMN_WIDTH_MIN: Final = 12


def table_lines(
    columns: Sequence[str], rows: Sequence[Sequence[str]], width: int | None = None
) -> list[str]:
    """Return the heading and one line for each row, with control characters as escapes.

    A column whose name begins with '#' is right-aligned. If the table is wider than `width`, the
    cells of its first column are shortened.
    """
    cells = [[name.lstrip("#") for name in columns], *([*map(visible, row)] for row in rows)]
    widths = [max(map(width_of, column)) for column in zip(*cells, strict=True)]
    if width is not None:
        others = sum(widths[1:]) + len(_GAP) * len(widths[1:])
        widths[0] = min(widths[0], max(width - others, _FIRST_COLUMN_WIDTH_MIN))
    return [
        _GAP.join(
            _pad(shorten(cell, size), size, is_number=name.startswith("#"))
            for name, cell, size in zip(columns, row, widths, strict=True)
        ).rstrip(" ")
        for row in cells
    ]


def shorten(text: str, width: int) -> str:
    """Replace the middle of a text that is too wide, because names often differ at their end."""
    if width_of(text) <= width:
        return text
    if width <= 1:
        return "…"
    end_width = (width - 1) // 2
    end = set_cell_size(text[::-1], end_width)[::-1]
    return f"{set_cell_size(text, width - 1 - end_width)}…{end}"


def _pad(text: str, width: int, *, is_number: bool) -> str:
    padding = " " * (width - width_of(text))
    return padding + text if is_number else text + padding


def width_of(text: str) -> int:
    """Return the number of columns that a text fills in a terminal."""
    return len(text) if text.isascii() else cell_len(text)
