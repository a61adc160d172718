"""`make compatibility`: runs the tables of clients and of frameworks, or the selected parts."""

from __future__ import annotations

import argparse
import os
import sys
from datetime import date
from pathlib import Path

from tests.conformance.compatibility.outcomes import Cell, read_known
from tests.conformance.compatibility.program import BuiltClient, build, load_clients, places
from tests.conformance.compatibility.report import Column, made_text, page
from tests.conformance.compatibility.run import TableRun, in_order
from tests.conformance.compatibility.scenarios import SCENARIOS
from tests.conformance.frameworks.catalog import FRAMEWORKS
from tests.conformance.frameworks.table import run_row, section, split_page
from tests.support.kafka.apache_kafka import JARS_VARIABLE

_ERRORS_SHOWN = 1_500


def main() -> int:
    parser = argparse.ArgumentParser(prog="make compatibility")
    parser.add_argument("--clients", help="folders, with commas; all unless told")
    parser.add_argument("--scenarios", help="names, with commas; all unless told")
    parser.add_argument("--frameworks", help=f"with commas, of: {', '.join(FRAMEWORKS)}")
    parser.add_argument(
        "--out", type=Path, help="the page; a run of some cells replaces only these"
    )
    arguments = parser.parse_args()
    frameworks = _chosen(arguments.frameworks, list(FRAMEWORKS))
    selects_cells = arguments.clients or arguments.scenarios
    failures = 0
    if selects_cells or not arguments.frameworks:
        failures += _run_clients(arguments)
    if arguments.frameworks or not selects_cells:
        failures += _run_frameworks(frameworks, arguments.out)
    return 1 if failures else 0


def _run_clients(arguments: argparse.Namespace) -> int:
    """Returns the number of cells with an unexpected outcome."""
    programs = {program.id: program for program in load_clients()}
    known = read_known(programs)
    chosen = _chosen(arguments.clients, list(programs))
    scenarios = _chosen(arguments.scenarios, list(SCENARIOS))
    jars = os.environ.get(JARS_VARIABLE)
    found = places(Path(jars) if jars else None)
    built = {}
    for name in chosen:
        if programs[name].not_offered.keys() >= set(scenarios):
            built[name] = BuiltClient(programs[name], programs[name].folder, found)
            continue
        print(f"building {name}", flush=True)
        built[name] = build(programs[name], found, scenarios=scenarios)
    columns = [
        Column(name, programs[name].name, programs[name].language, client.version())
        for name, client in built.items()
    ]
    with TableRun(built, in_order(chosen, scenarios), known, _tell) as run:
        cells = {key: future.result() for key, future in run.cells.items()}
    if arguments.out:
        is_whole = len(cells) == len(programs) * len(SCENARIOS)
        before, frameworks = _read_page(arguments.out)
        clients = page(columns, cells, made_text(date.today()), "" if is_whole else before)
        arguments.out.write_text(clients + frameworks, "utf-8")
    surprises = [cell for cell in cells.values() if not cell.outcome.is_expected]
    print(f"{len(cells)} cells, {len(surprises)} that were not expected")
    return len(surprises)


def _run_frameworks(names: list[str], out: Path | None) -> int:
    """Returns the number of frameworks that failed."""
    failures = 0
    for name in names:
        print(f"running {name}", flush=True)
        row = run_row(FRAMEWORKS[name])
        print(row.text(), flush=True)
        if row.logs:
            failures += 1
            print(f"{name} failed; its logs are in {row.logs}", flush=True)
        if out:
            made = made_text(date.today())
            clients, before = _read_page(out)
            out.write_text(clients + section([row], made, before), "utf-8")
    return failures


def _read_page(file: Path) -> tuple[str, str]:
    return split_page(file.read_text("utf-8") if file.exists() else "")


def _chosen(named: str | None, every: list[str]) -> list[str]:
    names = named.split(",") if named else every
    if unknown := set(names) - set(every):
        sys.exit(f"unknown name: {', '.join(sorted(unknown))}; choose from {', '.join(every)}")
    return names


def _tell(cell: Cell) -> None:
    said = f"{cell.client} {cell.scenario}: {cell.outcome.value}"
    if cell.verdict is not None:
        said += f" in {cell.verdict.seconds:.1f} s: {cell.verdict.detail}"
        if not cell.outcome.is_expected or cell.scenario == "rolling-restart":
            said += "\n" + cell.verdict.errors[-_ERRORS_SHOWN:]
    print(said, flush=True)


if __name__ == "__main__":
    sys.exit(main())
