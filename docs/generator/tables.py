"""Formats Markdown tables for the generated pages."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

NOTICE = "<!-- Made by `make generate` from the code; do not edit. -->\n"


def cell(text: str) -> str:
    """Return `text` as a table cell: on one line, and with its vertical bars escaped."""
    return " ".join(text.split()).replace("|", "\\|")


def table(head: Sequence[str], rows: Iterable[Sequence[str]]) -> str:
    lines = [head, ["---"] * len(head), *rows]
    return "".join("| " + " | ".join(map(cell, line)) + " |\n" for line in lines)


def table_without_empty_columns(head: Sequence[str], rows: Iterable[Sequence[str]]) -> str:
    columns = [column for column in zip(head, *rows, strict=True) if any(column[1:])]
    kept_head, *kept_rows = zip(*columns, strict=True)
    return table(kept_head, kept_rows)
