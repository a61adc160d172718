"""`make simulate-files`: every fault of one or two files of a replica."""

from __future__ import annotations

import argparse
import re
import time
from collections import Counter
from functools import partial
from pathlib import Path

from tests.simulation.campaign import replay, shared_pool
from tests.simulation.files.campaign import SITUATIONS, run_situation
from tests.simulation.files.limits import limit_of
from tests.simulation.files.settings import Case, settings_for


def main() -> int:
    parser = argparse.ArgumentParser(prog="make simulate-files", description=__doc__)
    parser.add_argument("--case", type=Case.parse, help="this one alone, with its event log")
    parser.add_argument("--log", type=Path, default=Path("simulation.log"), metavar="FILE")
    parser.add_argument("--only", default="", metavar="REGEX", help="of KIND/SETUP/STOP")
    parser.add_argument("--faults", default="", metavar="REGEX", help="of the names of the cases")
    parser.add_argument("--shown", type=int, default=5, help="failures to show of each situation")
    parser.add_argument("--jobs", type=int, default=2, help="processes")
    options = parser.parse_args()
    if options.case is not None:
        violation = replay(0, options.log, None, settings_for(options.case)).violation
        print(f"{violation or 'nothing is wrong'}\nevents: {options.log}")
        return 1 if violation else 0
    start = time.monotonic()
    chosen = [one for one in SITUATIONS if re.search(options.only, str(one))]
    count = failed = 0
    excused: Counter[str] = Counter()
    run = partial(run_situation, pattern=options.faults)
    for result in shared_pool(options.jobs).map(run, chosen):
        limits = {case: limit_of(case, failure) for case, failure in result.failures.items()}
        excused.update(limit.reason for limit in limits.values() if limit)
        wrong = [case for case in limits if not limits[case]]
        count, failed = count + result.count, failed + len(wrong)
        cpu = f" {result.cpu_seconds:6.1f} CPU s"
        print(
            f"{result.situation!s:32} {result.count:6,} cases {len(wrong):6,} failed{cpu}",
            flush=True,
        )
        for case in _smallest(wrong)[: options.shown]:
            print(f"  {case}: {result.failures[case]}", flush=True)
    for reason, number in excused.most_common():
        print(f"{number:6,} cases cannot be detected: {reason}")
    print(f"{failed:,} of {count:,} cases failed, in {time.monotonic() - start:.0f} s")
    if failed:
        print("again, with events: make simulate-files CASE=NAME")
    return 1 if failed or not count else 0


def _smallest(failed: list[Case]) -> list[Case]:
    """Leave out the pairs with a fault that fails alone."""
    alone = {case.faults[0] for case in failed if len(case.faults) == 1}
    smallest = (case for case in failed if len(case.faults) < 2 or alone.isdisjoint(case.faults))
    return sorted(smallest, key=lambda case: (len(case.faults), case.faults))


if __name__ == "__main__":
    raise SystemExit(main())
