"""A year of moved time on one secure cluster with every feature (`make campaign WHAT=year`)."""

from __future__ import annotations

import argparse
import random
import shutil
import signal
import tempfile
from functools import partial
from pathlib import Path

from tests.chaos.year.campaign import run


def main() -> None:
    parser = argparse.ArgumentParser(prog="python -m tests.chaos.year", description=__doc__)
    parser.add_argument("--minutes", type=float, default=60, help="the real time of the year")
    parser.add_argument("--seed", type=int, default=random.randrange(1_000_000))
    options = parser.parse_args()
    if options.minutes <= 0:
        parser.error("--minutes must be above 0")
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # so that the cgroups are removed
    say = partial(print, flush=True)
    folder = Path(tempfile.mkdtemp(prefix="ottla-year-"))
    say(f"make campaign WHAT=year MINUTES={options.minutes:g} SEED={options.seed}")
    say(f"If the year fails, its logs and disks stay in {folder}")
    run(folder, options.seed, 60 * options.minutes, say)
    shutil.rmtree(folder)
    say("The year passed.")


if __name__ == "__main__":
    main()
