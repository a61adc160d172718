"""The result files that benchmarks and fault campaigns write, and their tables."""

from __future__ import annotations

import json
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from statistics import median

from docs.generator.tables import table

FOLDER = Path(__file__).parents[2] / "tests" / "benchmark" / "results"
ROUNDS_MIN = 3
INTERPRETED_SUFFIX = "-interpreted"
"""Ends the name of a result that repeats another one with OTTLA_INTERPRETED=1."""
_TRIAL_OPTIONS = ("SHORT=", "SECONDS=", "PARTITIONS=")
"""With one of these, a run differs from the method that the manual describes."""
_FOOTNOTES = {
    "†": "† Kafka's JIT compilers were still busy in at least one round, so a warm Kafka may do "
    "better.",
    "‡": "‡ The producers could not keep this rate in every round.",
}


@dataclass(slots=True)
class Figure:
    """One cell of a table, and Kafka's cell beside it. The lists have one value for each round."""

    row: str
    column: str
    unit: str
    ottla: list[float] = field(default_factory=list)
    kafka: list[float] = field(default_factory=list)
    cold_rounds: int = 0
    """The rounds in which Kafka's JIT compilers were busy."""
    lagging: list[str] = field(default_factory=list)
    """The systems ("ottla", "kafka") on which the producers could not keep the target rate."""

    @property
    def higher_is_better(self) -> bool:
        return self.unit.endswith("/s")

    @property
    def is_cold(self) -> bool:
        """Whether Kafka's JIT compilers were still busy in at least half of the rounds.

        If most rounds are warm, the median is no worse than the worst warm round.
        """
        return 0 < len(self.kafka) <= 2 * self.cold_rounds

    @property
    def shows_kafka(self) -> bool:
        """Whether Kafka's value is published beside Ottla's.

        It is omitted if Kafka lacks a round, or if Ottla would win against a cold Kafka.
        """
        if not self.kafka or len(self.kafka) < len(self.ottla):
            return False
        if not self.is_cold:
            return True
        return (
            bool(self.ottla) and (median(self.kafka) > median(self.ottla)) == self.higher_is_better
        )

    def cells(self, *, ranges: bool) -> tuple[str, str]:
        """Return the texts of Ottla's and Kafka's cells. A range with a cold round is omitted."""
        ottla = self._cell(self.ottla, "‡" * ("ottla" in self.lagging), ranges)
        if not self.shows_kafka:
            return ottla, "–"
        marks = "†" * bool(self.cold_rounds) + "‡" * ("kafka" in self.lagging)
        return ottla, self._cell(self.kafka, marks, ranges and not self.cold_rounds)

    def _cell(self, values: Sequence[float], marks: str, has_range: bool) -> str:
        if not values:
            return "–"
        text = f"{format_number(median(values))} {self.unit}".strip() + marks
        low, high = format_number(min(values)), format_number(max(values))
        return f"{text} ({low}–{high})" if has_range and low != high else text


@dataclass(frozen=True, slots=True)
class Result:
    """One result file. A benchmark has `figures`, and a fault campaign has one `row` of text."""

    command: str
    release: str
    date: str
    hardware: str
    software: list[str]
    rounds: int
    figures: list[Figure]
    row: dict[str, str]
    form: str = "interpreted"
    """The form of the loops over records. Releases before 0.7.0 have only this one."""


def load(folder: Path = FOLDER) -> dict[str, Result]:
    """Load all result files, and return them by file name without the suffix."""
    results = {}
    for file in sorted(folder.glob("*.json")):
        fields = json.loads(file.read_text("utf-8"))
        fields["figures"] = [Figure(**figure) for figure in fields["figures"]]
        results[file.stem] = Result(**fields)
    return results


def reasons_not_to_publish(results: Mapping[str, Result]) -> Iterator[str]:
    """Yield the reason and the remedy for each result that must not appear in the manual."""
    for name, result in results.items():
        words = result.command.split()
        if result.rounds < ROUNDS_MIN:
            reason = f"has {result.rounds} of at least {ROUNDS_MIN} rounds"
        elif any(word.startswith(_TRIAL_OPTIONS) for word in words):
            reason = "is of a trial run"
        else:
            continue
        command = " ".join(
            word for word in words if not word.startswith(("ROUNDS=", *_TRIAL_OPTIONS))
        )
        yield f"{name}.json {reason}: run `{command} RENDER=1`, and then `make generate`"


def format_number(value: float) -> str:
    """Format a number with at most three significant digits, and without an exponent."""
    return f"{float(f'{value:.3g}'):,.6f}".rstrip("0").rstrip(".")


def figure_table(figures: Sequence[Figure], *, ranges: bool = True, other: str = "Kafka") -> str:
    """Return the figures as a Markdown table, or an empty string if there are none.

    Rows and columns have the order in which they first appear. A column without values is omitted.
    """
    if not figures:
        return ""
    rows: dict[str, dict[str, str]] = {}
    for figure in figures:
        row = rows.setdefault(figure.row, {})
        row[figure.column], other_cell = figure.cells(ranges=ranges)
        if figure.kafka:
            row[other if figure.column == "Ottla" else f"{other}'s {figure.column}"] = other_cell
    columns = [
        column
        for column in dict.fromkeys(column for row in rows.values() for column in row)
        if any(row.get(column, "–") != "–" for row in rows.values())
    ]
    lines = ([title, *(row.get(column, "–") for column in columns)] for title, row in rows.items())
    text = table(["", *columns], lines)
    return text + "".join(f"\n{meaning}\n" for mark, meaning in _FOOTNOTES.items() if mark in text)
