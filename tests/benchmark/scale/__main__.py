"""`make bench-scale`: throughput by the number of brokers, each limited to a share of a core.

It writes the tables and the plot of docs/scaling.md, which also describes the method.
"""

from __future__ import annotations

import argparse
import contextlib
import os
import signal
from pathlib import Path
from statistics import median

from tests.benchmark.compare.conditions import circumstances
from tests.benchmark.scale import large_metadata, plot, tables
from tests.benchmark.scale.cgroups import CpuController
from tests.benchmark.scale.cluster import GrowingCluster
from tests.benchmark.scale.runs import BROKERS, Runs

PAGE = Path(__file__).parents[3] / "docs" / "scaling.md"
_CORES_OF_LOAD = 0.5  # the controllers included


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--cores", type=float, default=0.12, help="the quota of each broker")
    parser.add_argument("--records", type=int, default=16, help="of 1 KB in a batch")
    parser.add_argument("--seconds", type=float, default=4.0, help="of each try")
    parser.add_argument("--rounds", type=int, default=1)
    parser.add_argument("--out", type=Path, default=PAGE.parent, help="folder for page and plot")
    options = parser.parse_args()
    most = (len(os.sched_getaffinity(0)) - _CORES_OF_LOAD) / (BROKERS[-1] + 1)
    if not 0.01 <= options.cores <= most:
        parser.error(f"on this machine --cores must be between 0.01 and {most:.2f}")
    try:
        cpu = CpuController.find()
    except OSError as error:
        parser.error(str(error))
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # so that the cgroups are removed
    conditions = "; ".join(f"{name} {value}" for name, value in circumstances().items())

    costs = large_metadata.measure()
    with contextlib.closing(GrowingCluster(cpu, options.cores, 1)) as reference:
        reference.grow(1)
        runs = Runs(cpu, reference, options.cores, options.seconds, options.records)
        for _ in range(options.rounds):
            runs.new_topics()
            runs.filled()

    throughput = (
        f"{tables.throughput(runs.points)}\n"
        f"One `ottla broker fill` takes {median(runs.fill_seconds):.1f} s "
        f"({max(runs.fill_seconds):.1f} s). Loads repeated after an error: {runs.repeats}.\n\n"
        f"Conditions: {options.cores:g} cores for each broker, cgroup v{cpu.version}; batches of "
        f"{options.records} KB; tries of {options.seconds:g} s; {conditions}.\n"
    )
    limits = tables.limits(costs, runs.idle)
    print(throughput, limits, sep="\n")
    page = tables.replaced(PAGE.read_text("utf-8"), "throughput", throughput)
    options.out.mkdir(parents=True, exist_ok=True)
    (options.out / PAGE.name).write_text(tables.replaced(page, "limits", limits), "utf-8")
    plot.write(runs.points, options.out / "scaling.svg")


if __name__ == "__main__":
    main()
