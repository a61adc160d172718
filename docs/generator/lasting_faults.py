"""The result files of `make bench WHAT=lasting-faults`, one for each system, and their table."""

from __future__ import annotations

import json
from collections.abc import Mapping, Sequence
from dataclasses import asdict, dataclass
from pathlib import Path

from docs.generator.results import FOLDER as RESULTS
from docs.generator.tables import table

FOLDER = RESULTS / "lasting-faults"


@dataclass(frozen=True, slots=True)
class FaultResultRow:
    """The measured result of one run of one fault, on either Ottla or Kafka."""

    gap_seconds: dict[str, float | None]
    """Each client's longest interruption, or None if its service did not recover for good."""
    load_average: float
    date: str
    software: str
    hardware: str
    form: str = "interpreted"
    """The form of Ottla's loops over records. Rows of Kafka ignore it."""


def load_rows(system: str, folder: Path = FOLDER) -> dict[str, FaultResultRow]:
    """Return the rows of "ottla" or "kafka", by the name of the fault."""
    file = folder / f"{system}.json"
    rows = json.loads(file.read_text("utf-8")) if file.exists() else {}
    return {name: FaultResultRow(**fields) for name, fields in rows.items()}


def save_rows(system: str, rows: Mapping[str, FaultResultRow], folder: Path = FOLDER) -> None:
    """Write one line for each row, so that a diff is readable."""
    lines = (f" {json.dumps(name)}: {json.dumps(asdict(row))}" for name, row in rows.items())
    folder.mkdir(exist_ok=True)
    (folder / f"{system}.json").write_text("{\n" + ",\n".join(lines) + "\n}\n", "utf-8")


def lasting_faults_table(
    ottla: Mapping[str, FaultResultRow], kafka: Mapping[str, FaultResultRow]
) -> str:
    """Return the table and its sources. It is empty without rows of Ottla.

    A fault is played at several nodes, and the table has its longest gap.
    """
    if not ottla:
        return ""
    clients = [*next(iter(ottla.values())).gap_seconds]
    head = ["fault"]
    head += [f"{system}, {client}" for client in clients for system in ("Ottla", "Kafka")]
    plays_by_fault: dict[str, list[str]] = {}
    for name in ottla:
        plays_by_fault.setdefault(name.split(": ")[0], []).append(name)
    lines = []
    for fault, names in plays_by_fault.items():
        systems = [[rows[name] for name in names if name in rows] for rows in (ottla, kafka)]
        gaps = [_format_longest_gap(plays, client) for client in clients for plays in systems]
        lines.append([fault, *gaps])
    loads_by_source: dict[str, list[float]] = {}
    for rows in (ottla, kafka):
        for row in rows.values():
            software = f"{row.software}, {row.form}" if rows is ottla else row.software
            source = f"{software}, on {row.hardware}, {row.date}"
            loads_by_source.setdefault(source, []).append(row.load_average)
    sources = (
        f"{source}, at a load average of up to {max(loads):.1f}"
        for source, loads in loads_by_source.items()
    )
    return f"{table(head, lines)}\n*{'; '.join(sources)}.*\n"


def _format_longest_gap(plays: Sequence[FaultResultRow], client: str) -> str:
    if not plays:
        return "–"
    gaps = [gap for play in plays if (gap := play.gap_seconds[client]) is not None]
    return f"{max(gaps):.1f} s" if len(gaps) == len(plays) else "not served"
