"""A year of moved time on one secure cluster with every feature (`make campaign WHAT=year`)."""

from __future__ import annotations

import argparse
import random
import shutil
import signal
import tempfile
from functools import partial
from pathlib import Path

from tests.benchmark.recorded import record_campaign
from tests.chaos.year.campaign import run


def main() -> None:
    parser = argparse.ArgumentParser(prog="python -m tests.chaos.year", description=__doc__)
    parser.add_argument("--minutes", type=float, default=60, help="the real time of the year")
    parser.add_argument("--seed", type=int, default=random.randrange(1_000_000))
    parser.add_argument("--render", action="store_true", help="record the result for the manual")
    options = parser.parse_args()
    if options.minutes <= 0:
        parser.error("--minutes must be above 0")
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # so that the cgroups are removed
    say = partial(print, flush=True)
    folder = Path(tempfile.mkdtemp(prefix="ottla-year-"))
    command = f"make year MINUTES={options.minutes:g} SEED={options.seed}"
    say(command)
    say(f"If the year fails, its logs and disks stay in {folder}")
    totals = run(folder, options.seed, 60 * options.minutes, say)
    if options.render:
        record_campaign(
            "year",
            command,
            rounds=totals.events.total(),
            faults=f"{totals.events.total()} events, {totals.flipped_bits:,} flipped bits",
            acknowledged=totals.acknowledged,
            lost=0,  # `run` raises at the first lost record
            passed=True,
        )
    shutil.rmtree(folder)
    say("The year passed.")


if __name__ == "__main__":
    main()
