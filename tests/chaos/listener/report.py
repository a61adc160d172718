"""The result of a campaign for one listener, and its text."""

from __future__ import annotations

from collections import Counter
from dataclasses import dataclass

from tests.chaos.listener.checker import Verdict
from tests.chaos.listener.history import ATTEMPTS, History, Interruption


@dataclass(frozen=True, slots=True, repr=False)
class Outcome:
    mode: str
    history: History
    verdict: Verdict
    faults: Counter[str]
    longest_gap_seconds: float

    def __str__(self) -> str:
        history, verdict = self.history, self.verdict
        failures = Counter(one.failures for one in history.inputs)
        causes = Counter(one.cause for one in history.events if isinstance(one, Interruption))
        rows = {
            "faults": _listed(self.faults),
            "interruptions": _listed(causes),
            "records": f"{len(history.inputs):,}",
            "records that fail at first": f"{sum(failures[n] for n in range(1, ATTEMPTS)):,}",
            "poison + undecodable records": f"{failures[ATTEMPTS]:,} + {failures[None]:,}",
            "dead letters": f"{len(history.letters):,}",
            "answers": f"{len(history.answers):,}",
            "repeated answers": f"{verdict.repeated_answers:,}",
            "late answers among them": f"{verdict.late_answers:,}",
            "records handled again, by cause": _listed(verdict.repeats),
            "longest gap of a partition": f"{self.longest_gap_seconds:.1f} s",
            "violations": _listed({kind: len(cases) for kind, cases in verdict.violations.items()}),
        }
        lines = [f"| measure | `APP={self.mode}` |", "|---|---|"]
        lines += [f"| {name} | {text} |" for name, text in rows.items()]
        for kind, cases in verdict.violations.items():
            lines += [f"{kind}: {case}" for case in cases[:3]]
        return "\n".join(lines)


def _listed(counts: dict[str, int]) -> str:
    return ", ".join(f"{name} {count:,}" for name, count in sorted(counts.items())) or "none"
