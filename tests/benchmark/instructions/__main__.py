"""`make bench WHAT=instructions`: the bytecode that three nodes execute under the services' load.

The figure for a record is the difference between two low rates, at which each record is a batch of
its own. The idle figure is that of the same clients at one record a second.
"""

from __future__ import annotations

import argparse
import sys
import tempfile
from pathlib import Path

from tests.benchmark.instructions.counts import CountedCluster, Counts, counted_cluster
from tests.benchmark.services.__main__ import TOPICS
from tests.benchmark.services.load import CLIENTS, Load, command_of, started
from tests.upgrade.releases import RELEASES, released

PARTITIONS = 12
IDLE_RATE, LOW_RATE, HIGH_RATE = 1, 50, 150
_SETTLE_SECONDS = 10
_MEDIAN_MS_MAX = 100


def count_at(cluster: CountedCluster, load: Load, rate: int, seconds: int) -> Counts:
    figures = {}
    counts = cluster.count(lambda: figures.update(load.run(rate, seconds)))
    print(f"{rate} records a second: a median of {figures['p50_ms']:.0f} ms", flush=True)
    if figures["p50_ms"] > _MEDIAN_MS_MAX:
        sys.exit("this machine is too busy: records share requests, so the count would be too low")
    return counts


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--release", action="store_true", help="count the latest release")
    parser.add_argument("--secure", action="store_true")
    parser.add_argument("--client", choices=CLIENTS, default=CLIENTS[0])
    parser.add_argument("--seconds", type=int, default=20, help="of each rate")
    parser.add_argument("--only", choices=("record", "idle"))
    parser.add_argument("--details", action="store_true", help="list files and functions")
    options = parser.parse_args()
    python = released(RELEASES[-1]).with_name("python") if options.release else sys.executable
    with (
        tempfile.TemporaryDirectory(prefix="ottla-services-") as folder,
        counted_cluster(python, secure=options.secure) as cluster,
    ):
        cluster.target.provide(TOPICS, PARTITIONS)
        with started(command_of(options.client, Path(folder)), cluster.target, TOPICS) as load:
            load.run(300, 5)  # the groups join, and each partition receives its first record
            if options.only != "idle":
                load.run(LOW_RATE, _SETTLE_SECONDS)
                low = count_at(cluster, load, LOW_RATE, options.seconds)
                high = count_at(cluster, load, HIGH_RATE, options.seconds)
                rate = HIGH_RATE - LOW_RATE * high.seconds / low.seconds
                record = high.beyond(low).divided(rate * options.seconds)
                print(f"a record: {record.summary()}")
                if options.details:
                    print(record.details(instructions_min=1))
            if options.only != "record":
                load.run(IDLE_RATE, _SETTLE_SECONDS)
                idle = count_at(cluster, load, IDLE_RATE, options.seconds)
                second = idle.divided(idle.seconds)
                print(f"an idle second: {second.instructions.total():,.0f} instructions")
                if options.details:
                    print(second.details(instructions_min=200))


if __name__ == "__main__":
    main()
