"""The result of each repetition, as one line of JSON in a file, and the table of all of them."""

from __future__ import annotations

import json
from collections.abc import Sequence
from dataclasses import asdict, dataclass, field
from pathlib import Path

from tests.chaos.damage.plan import Fault

MODES = ("default", "durable")


@dataclass
class Result:
    """The dictionaries count by mode."""

    fault: str
    number: int
    commit: str = ""
    story: list[str] = field(default_factory=list)
    acknowledged: dict[str, int] = field(default_factory=dict)
    destroyed: dict[str, int] = field(default_factory=dict)
    """Acknowledged records that the fault removed from the victim's disk."""
    lost: dict[str, int] = field(default_factory=dict)
    truncated: int = 0
    """How often a healthy replica dropped acknowledged records."""
    needed_operator: bool = False
    problems: list[str] = field(default_factory=list)
    """The first violations of each kind, and waits that ran out. If there are any, it failed."""


def load(path: Path) -> list[Result]:
    lines = path.read_text("utf-8").splitlines() if path.exists() else []
    return [Result(**json.loads(line)) for line in lines]


def append(path: Path, result: Result) -> None:
    with path.open("a", encoding="utf-8") as file:
        file.write(json.dumps(asdict(result)) + "\n")


def table(results: Sequence[Result]) -> str:
    """In Markdown. Pairs of numbers are for the default and the durable topic."""
    lines = [
        "| fault | runs | failed | acknowledged | destroyed on one disk | lost "
        "| healthy replica truncated | operator needed |",
        "|---" * 8 + "|",
    ]
    for fault in Fault:
        if own := [result for result in results if result.fault == fault]:
            cells = (
                fault,
                len(own),
                sum(bool(result.problems) for result in own),
                _by_mode([result.acknowledged for result in own]),
                _by_mode([result.destroyed for result in own]),
                _by_mode([result.lost for result in own]),
                sum(result.truncated for result in own),
                sum(result.needed_operator for result in own),
            )
            lines.append(f"| {' | '.join(map(str, cells))} |")
    return "\n".join(lines)


def _by_mode(counts: Sequence[dict[str, int]]) -> str:
    return " / ".join(f"{sum(count.get(mode, 0) for count in counts):,}" for mode in MODES)
