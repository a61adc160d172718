"""clients/COMPATIBILITY.md: the table, its footnotes and its figures, as Markdown."""

from __future__ import annotations

import platform
import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from datetime import date

from ottla import __version__
from tests.conformance.compatibility.outcomes import Cell, Key, Outcome
from tests.conformance.compatibility.scenarios import SCENARIOS

_MARKS = {
    Outcome.PASSED: "✓",
    Outcome.FAILED: "**✗**",
    Outcome.FAILED_AS_KNOWN: "✗",
    Outcome.PASSED_BESIDE_KNOWN: "✓",
    Outcome.NOT_OFFERED: "–",
}
_MEASURED = "measured"
_FIGURES = {
    "longest gap between acknowledgements when the leader is killed, ms": (
        "leader-killed",
        "longest_gap_ms",
    ),
    "longest gap in a partition during the rolling restart, ms": (
        "rolling-restart",
        "longest_gap_ms",
    ),
    "the same gap on Apache Kafka, ms": ("rolling-restart", "kafka_longest_gap_ms"),
    "errors during the rolling restart": ("rolling-restart", "errors"),
    "the same errors on Apache Kafka": ("rolling-restart", "kafka_errors"),
    "messages read twice in the rebalance": ("rebalance", "duplicates"),
}
"""What programs measured, while they shared the machine with the cluster: (scenario, number)."""
_NOTE = re.compile(r"^(\d+)\. (.+)$", re.MULTILINE)


@dataclass(frozen=True, slots=True)
class Column:
    """A client at the head of the table."""

    id: str
    name: str
    language: str
    version: str


@dataclass(frozen=True, slots=True)
class Entry:
    """One field of a table, and the text of its footnote."""

    text: str
    note: str = ""


Entries = Mapping[tuple[str, str], Entry]
"""By (name of the client, title of the row)."""


def page(columns: Sequence[Column], cells: Mapping[Key, Cell], made: str, before: str = "") -> str:
    """The whole file; `made` is a result of `made_text`. Clients and cells that did not
    run are taken from `before`, the text of an earlier page."""
    entries = {**_read(before), **_entries(columns, cells)}
    names = list(dict.fromkeys(name for name, _ in entries))
    notes = _Notes()

    def row(title: str, missing: str) -> str:
        found = [entries.get((name, title), Entry(missing)) for name in names]
        return f"| {title} | " + " | ".join(map(notes.mark, found)) + " |"

    lines = [
        "# Clients that work with Ottla",
        "",
        f"Made by `make compatibility`, last {made};",
        "do not edit it by hand. For each cell, a program in the client's own language runs a",
        "scenario on a cluster of three brokers (`gaps`: of one) and checks what it reads. [The",
        "scenarios](../tests/conformance/clients/README.md) are described there.",
        "",
        "✓ passed · – the client does not offer it · ✗ fails because of the client, for",
        "the reason given below",
        "",
        "| | " + " | ".join(names) + " |",
        "|---" * (len(names) + 1) + "|",
        *(row(title, "") for title in ("language", "version")),
        *(row(scenario, "not run") for scenario in SCENARIOS),
        *notes.lines(),
        "",
        f"| {_MEASURED} | " + " | ".join(names) + " |",
        "|---" * (len(names) + 1) + "|",
        *(row(title, "") for title in _FIGURES),
    ]
    return "\n".join(lines) + "\n"


def _entries(columns: Sequence[Column], cells: Mapping[Key, Cell]) -> Entries:
    """Of the clients and cells of one run."""
    found: dict[tuple[str, str], Entry] = {}
    for column in columns:
        found[column.name, "language"] = Entry(column.language)
        found[column.name, "version"] = Entry(column.version)
        for scenario in SCENARIOS:
            if cell := cells.get((column.id, scenario)):
                found[column.name, scenario] = Entry(_MARKS[cell.outcome], _note(cell))
        for title, (scenario, number) in _FIGURES.items():
            if cell := cells.get((column.id, scenario)):
                value = cell.verdict.numbers.get(number) if cell.verdict else None
                found[column.name, title] = Entry("" if value is None else f"{value:,.0f}")
    return found


def _read(text: str) -> Entries:
    """The inverse of `page`."""
    notes = dict(_NOTE.findall(text))
    names: list[str] = []
    found: dict[tuple[str, str], Entry] = {}
    for line in text.splitlines():
        if not line.startswith("| "):
            continue
        title, *fields = (field.strip() for field in line[1:-1].split("|"))
        if title in ("", _MEASURED):
            names = fields
            continue
        for name, field in zip(names, fields, strict=True):
            shown, _, number = field.partition(" <sup>")
            found[name, title] = Entry(
                shown, notes[number.removesuffix("</sup>")] if number else ""
            )
    return found


class _Notes:
    """Footnotes by their text: the same reason has one number."""

    def __init__(self) -> None:
        self._numbers: dict[str, int] = {}

    def mark(self, entry: Entry) -> str:
        if not entry.note:
            return entry.text
        number = self._numbers.setdefault(entry.note, len(self._numbers) + 1)
        return f"{entry.text} <sup>{number}</sup>"

    def lines(self) -> list[str]:
        if not self._numbers:
            return []
        return ["", *(f"{number}. {text}" for text, number in self._numbers.items())]


def _note(cell: Cell) -> str:
    match cell.outcome:
        case Outcome.NOT_OFFERED:
            return f"Not offered: {cell.reason}"
        case Outcome.FAILED_AS_KNOWN:
            return f"{cell.reason} ({cell.issue})" if cell.issue else cell.reason
        case Outcome.FAILED:
            return " ".join(f"Unexpected: {cell.verdict.detail if cell.verdict else ''}".split())
        case Outcome.PASSED_BESIDE_KNOWN:
            return f"Listed as failing: {cell.reason}"
        case _:
            return f"Fails now and then: {cell.reason}" if cell.reason else ""


def made_text(today: date) -> str:
    """The date, the version of Ottla and the platform of a run."""
    machine = f"{platform.system()} {platform.machine()}, Python {platform.python_version()}"
    return f"on {today.isoformat()}, Ottla {__version__}, {machine}"
