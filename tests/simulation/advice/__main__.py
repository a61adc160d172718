"""Run seeds of the generated test. With one seed, print what the operator read and did."""

from __future__ import annotations

import argparse
import logging

from tests.simulation.advice.stories import Story
from tests.simulation.ledger import Violation


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m tests.simulation.advice", description=__doc__)
    parser.add_argument("--first", type=int, default=0)
    parser.add_argument("--seeds", type=int, default=1)
    options = parser.parse_args()
    logging.disable()
    failed = 0
    for seed in range(options.first, options.first + options.seeds):
        story = Story.draw(seed)
        try:
            diary = story.check_advice().diary
        except (AssertionError, Violation) as error:
            failed += 1
            print(f"seed {seed} fails: {', '.join(story.faults)}\n{error}\n", flush=True)
        else:
            if options.seeds == 1:
                print(story, *diary, sep="\n")
    print(f"{failed} of {options.seeds} seeds failed")
    return 1 if failed else 0


if __name__ == "__main__":
    raise SystemExit(main())
