"""The damage campaign (`make damage`): damaged files, power cuts and clock jumps on real nodes.

../README.md describes the faults. The repetitions of one fault share a
cluster. A repetition that fails leaves the cluster's folder behind, and the next gets a new one.
"""

# ruff: noqa: T201

from __future__ import annotations

import argparse
import os
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path

from tests.benchmark.recorded import record_campaign
from tests.chaos.damage import results
from tests.chaos.damage.compacted import CompactedRepetition
from tests.chaos.damage.machines import Machines
from tests.chaos.damage.plan import Fault, Plan
from tests.chaos.damage.repetition import Repetition
from tests.chaos.hosts import faketime_library


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m tests.chaos.damage", description=__doc__)
    parser.add_argument("--faults", nargs="+", type=Fault, choices=Fault, default=list(Fault))
    parser.add_argument("--times", type=int, default=50, help="repetitions of each fault")
    parser.add_argument("--first", type=int, default=0, help="the number of the first repetition")
    parser.add_argument(
        "--results", type=Path, help="append results to this file, and skip those that it has"
    )
    parser.add_argument("--render", action="store_true", help="record the result for the manual")
    options = parser.parse_args()
    if Fault.POWER in options.faults and os.geteuid():
        parser.error("power cuts need root; choose other faults with --faults")
    if Fault.CLOCK in options.faults and faketime_library() is None:
        parser.error("clocks need the package faketime; choose other faults with --faults")
    done = results.load(options.results) if options.results else []
    commit = subprocess.getoutput("git describe --always --dirty")
    for fault in options.faults:
        numbers = set(range(options.first, options.first + options.times))
        numbers -= {result.number for result in done if result.fault == fault}
        for result in _repeat(fault, sorted(numbers)):
            result.commit = commit
            done.append(result)
            if options.results:
                results.append(options.results, result)
    print(results.table(done))
    passed = not any(result.problems for result in done)
    if options.render:
        record_campaign(
            "damage",
            f"make damage ROUNDS={options.times}",
            rounds=min(sum(one.fault == fault for one in done) for fault in Fault),
            faults=f"{len(done)}; {sum(r.needed_operator for r in done)} needed an operator",
            acknowledged=sum(sum(result.acknowledged.values()) for result in done),
            lost=sum(sum(result.lost.values()) for result in done),
            passed=passed,
        )
    return 0 if passed else 1


def _repeat(fault: Fault, numbers: list[int]) -> Iterator[results.Result]:
    repetition = CompactedRepetition if fault is Fault.COMPACTED else Repetition
    while numbers:
        folder = Path(tempfile.mkdtemp(prefix="ottla-damage-"))
        problems: list[str] = []
        with Machines(folder, fault) as cluster:
            while numbers and not problems:
                began_at = time.monotonic()
                result = repetition(cluster, Plan(fault, numbers.pop(0))).run()
                took = time.monotonic() - began_at
                print(f"{fault} {result.number}, {took:.0f} s", *result.story, sep="; ", flush=True)
                problems = result.problems
                yield result
        if problems:
            print(f"FAILED, see {folder}", *problems, sep="\n  ", flush=True)
        else:
            shutil.rmtree(folder)


if __name__ == "__main__":
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # cleans up, like Ctrl-C
    sys.exit(main())
