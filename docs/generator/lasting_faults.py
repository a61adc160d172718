"""The result files of `make bench WHAT=lasting-faults`, one for each system, and their table."""

from __future__ import annotations

import json
from collections.abc import Mapping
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
    """Return the table and its sources. It is empty without rows of Ottla."""
    if not ottla:
        return ""
    clients = [*next(iter(ottla.values())).gap_seconds]
    head = ["fault", "at"]
    head += [f"{system}, {client}" for client in clients for system in ("Ottla", "Kafka")]
    lines = []
    for name, row in ottla.items():
        runs = (row, kafka.get(name))
        gaps = [_format_gap(run, client) for client in clients for run in runs]
        loads = ", ".join(f"{run.load_average:.0f}" if run else "–" for run in runs)
        lines.append([*name.split(": "), *gaps, loads])
    sources = dict.fromkeys(
        [f"{row.software}, {row.form}, on {row.hardware}, {row.date}" for row in ottla.values()]
        + [f"{row.software} on {row.hardware}, {row.date}" for row in kafka.values()]
    )
    return f"{table([*head, 'load averages'], lines)}\n*{'; '.join(sources)}.*\n"


def _format_gap(row: FaultResultRow | None, client: str) -> str:
    if row is None:
        return "–"
    seconds = row.gap_seconds[client]
    return "not served" if seconds is None else f"{seconds:.1f} s"
