"""`make campaign WHAT=reassign`: run the campaign, and print its results."""

from __future__ import annotations

import argparse
import signal
import sys
import time

from tests.chaos.moves.campaign import run, table


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--partitions", type=int, default=100)
    parser.add_argument("--records", type=int, default=2_000, help="in each partition, before")
    parser.add_argument("--per-second", type=int, default=500, help="records, in all partitions")
    parser.add_argument("--rate", type=int, default=5_000_000, help="the throttle, bytes a second")
    given = parser.parse_args()
    result = run(
        partitions=given.partitions,
        records=given.records,
        per_second=given.per_second,
        rate=given.rate,
        say=lambda text: print(f"{time.strftime('%H:%M:%S')} {text}", file=sys.stderr, flush=True),
    )
    print(table(result))
    return 1 if result.faults() else 0


if __name__ == "__main__":
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # cleans up, like Ctrl-C
    sys.exit(main())
