"""`make bench WHAT=lasting-faults`: how long one fault that stays keeps clients from a partition.

Plays each fault once on Ottla and on Apache Kafka, and fails if Ottla serves later or loses more
than it promises. Needs root, because the nodes run in network namespaces.
"""

from __future__ import annotations

import argparse
import logging
import sys
from datetime import UTC, datetime

from docs.generator.lasting_faults import FaultResultRow, lasting_faults_table, load_rows, save_rows
from ottla import __version__
from tests.benchmark.compare.kafka_system import kafka_versions
from tests.benchmark.lasting_faults.clusters import SYSTEMS, running
from tests.benchmark.lasting_faults.faults import FAULTS
from tests.benchmark.lasting_faults.play import Outcome, create_topic, play
from tests.benchmark.recorded import form_of_loops, hardware


def row_of(system: str, outcome: Outcome) -> FaultResultRow:
    return FaultResultRow(
        gap_seconds=outcome.gap_seconds,
        load_average=outcome.load_average,
        date=datetime.now(UTC).date().isoformat(),
        software=kafka_versions()[0] if system == "kafka" else f"Ottla {__version__}",
        hardware=hardware(),
        form=form_of_loops(),
    )


def record(system: str, name: str, row: FaultResultRow) -> None:
    """Replace one row of the result file, so that an interrupted run keeps what it has played."""
    rows = load_rows(system) | {name: row}
    save_rows(system, {fault.name: rows[fault.name] for fault in FAULTS if fault.name in rows})


def main() -> int:
    parser = argparse.ArgumentParser(prog="make bench WHAT=lasting-faults", description=__doc__)
    parser.add_argument("--only", default="", help="the faults whose names begin with a,b")
    parser.add_argument("--systems", default=",".join(SYSTEMS))
    parser.add_argument("--render", action="store_true", help="replace rows of the result files")
    options = parser.parse_args()
    beginnings, systems = tuple(options.only.split(",")), options.systems.split(",")
    names = [fault.name for fault in FAULTS]
    for beginning in beginnings:
        if not any(name.startswith(beginning) for name in names):
            parser.error(f"no fault begins with {beginning!r}; there are {'; '.join(names)}")
    if not set(systems) <= set(SYSTEMS):
        parser.error(f"the systems are {' and '.join(SYSTEMS)}")
    logging.disable()  # the admin clients report every time-out
    rows: dict[str, dict[str, FaultResultRow]] = {system: {} for system in SYSTEMS}
    has_failed = False
    for system in systems:
        with running(system) as (nodes, network):
            create_topic()
            for fault in (fault for fault in FAULTS if fault.name.startswith(beginnings)):
                outcome = play(fault, nodes, network)
                lost = f"{len(outcome.lost_at_seconds)} records with acks=1 lost"
                if outcome.lost_at_seconds:
                    lost += f", the last from second {max(outcome.lost_at_seconds)}"
                print(f"{system}, {fault.name}: {outcome.gap_seconds}; {lost}", flush=True)
                rows[system][fault.name] = row_of(system, outcome)
                if options.render:
                    record(system, fault.name, rows[system][fault.name])
                if system == "ottla" and (outcome.late_clients(fault) or outcome.forbidden_losses):
                    has_failed = True
                    print(f"served too late, or lost too much: {outcome.story}", flush=True)
    print(f"\n{lasting_faults_table(rows['ottla'], rows['kafka'])}")
    return int(has_failed)


if __name__ == "__main__":
    sys.exit(main())
