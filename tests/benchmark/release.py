"""`make bench WHAT=release`: this checkout beside the latest release, on the same Python.

Both clusters run at the same time, and take each load in short turns. The speed of a shared machine
then changes little within a pair. The client is that of this checkout.
"""

from __future__ import annotations

import argparse
import contextlib
import json
import os
import statistics
import subprocess
import sys
import time
from collections.abc import Iterator
from functools import partial
from pathlib import Path

from ottla.record.build import build_batch
from tests.benchmark.pipelined_load import PARTITIONS, Connection, drive
from tests.benchmark.requests import produce_request, read_response
from tests.support.paths import program_text
from tests.upgrade.releases import RELEASES, released

LOADS = (
    (1, -1, 3, 300),
    (15, -1, 3, 3),
    (15, -1, 3, 18),
    (990, -1, 3, 3),
    (15, 1, 3, 3),
    (15, 1, 1, 3),
    (990, 1, 1, 3),
    (15, -1, 3, 3, 8),
    (15, 1, 3, 3, 8),
)
"""Records of 1 KB in a batch, acks, replicas, connections, and batches in a request if not one."""
TURN_SECONDS = 0.5
SUSTAINED_SECONDS = (3, 15)
"""The first nearly fills the part of the page cache that may be dirty. The second exceeds it."""
_SETTLE_SECONDS = 7
_CLUSTER = program_text(__file__, "release_cluster.py")


@contextlib.contextmanager
def cluster(
    python: Path, program: str = _CLUSTER, argument: str = str(PARTITIONS)
) -> Iterator[dict[str, list[str]]]:
    """The leaders of the topics, whose names begin with their numbers of replicas.

    Nodes run the server that is installed for `python`. PYTHONPATH would not select another one.
    """
    pipe = subprocess.PIPE
    with subprocess.Popen(
        [python, "-I", "-c", program, argument], stdin=pipe, stdout=pipe
    ) as process:
        assert process.stdout is not None
        yield json.loads(process.stdout.readline())


def connect(
    leaders, records: int, acks: int, replicas: int, count: int, batches: int = 1
) -> list[Connection]:
    batch = bytes(build_batch([(None, os.urandom(1000), (), 1_700_000_000_000)] * records))
    topic, connections = f"{replicas}{'-wide' * (batches > 1)}", []
    for number in range(count):
        leader = leaders[topic][number % PARTITIONS]
        host, _, port = leader.partition(":")
        led = [index for index, one in enumerate(leaders[topic]) if one == leader]
        request = bytes(produce_request(topic, led[:batches], acks, batch))
        connections.append(connection := Connection((host, int(port)), request))
        connection.socket.sendall(request)
        read_response(connection.socket)  # `drive` would count an error as a response
    return connections


def requests_per_second(connections: list[Connection], seconds: float = TURN_SECONDS) -> float:
    began = time.monotonic()
    rate = len(drive(connections, seconds)) / (time.monotonic() - began)
    time.sleep(0.2)  # followers catch up
    os.sync()  # neither side's write-back may run in the other's turn
    return rate


def lone_ms(connections: list[Connection], percentile: int = 50) -> float:
    """A percentile of requests that follow each other at 5 ms."""
    (connection,), taken = connections, []
    for _ in range(100 if percentile == 50 else 300):
        connection.send()
        read_response(connection.socket)
        taken.append(time.monotonic() - connection.sent_at.popleft())
        time.sleep(max(0.0, 0.005 - taken[-1]))
    return 1000 * statistics.quantiles(taken, n=100, method="inclusive")[percentile - 1]


def compare(name: str, clusters, load, measure, pairs: int) -> None:
    sides = [(connect(leaders, *load), []) for leaders in clusters]
    os.sync()
    for number in range(pairs + 1):
        for connections, values in sides[:: 1 if number % 2 else -1]:
            values.append(measure(connections))
    for connections, _ in sides:
        for connection in connections:
            connection.socket.close()
    report(name, *(values[1:] for _, values in sides))


def compare_sustained(pythons, load, seconds: int, pairs: int) -> None:
    """Each turn has a cluster of its own, since it writes gigabytes."""
    sides = [(python, []) for python in pythons]
    for number in range(pairs):
        for python, values in sides[:: 1 if number % 2 else -1]:
            with cluster(python) as leaders:
                connections = connect(leaders, *load)
                os.sync()
                values.append(requests_per_second(connections, seconds))
    report(f"{name_of(*load)} for {seconds} s", *(values for _, values in sides))


def name_of(records: int, acks: int, replicas: int, count: int, batches: int = 1) -> str:
    size = f"{batches} batches of " * (batches > 1) + f"{records} KB"
    shown = "all" if acks < 0 else acks
    return f"{size}, acks={shown}, RF {replicas}, {count} connections: requests/s"


def report(name: str, old: list[float], new: list[float]) -> None:
    low, median, high = statistics.quantiles([b / a for a, b in zip(old, new, strict=True)])
    figures = " | ".join(f"{float(f'{statistics.median(one):.3g}'):,g}" for one in (old, new))
    print(f"| {name} | {figures} | {median:.2f} ({low:.2f} to {high:.2f}) |", flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--pairs", type=int, default=12)
    parser.add_argument("--python", type=Path, help="of another environment with Ottla")
    options = parser.parse_args()
    other = options.python or released(RELEASES[-1]).with_name("python")
    with cluster(other) as old, cluster(Path(sys.executable)) as new:
        time.sleep(_SETTLE_SECONDS)  # a new node still imports its rare handlers
        print("| load | the release | this version | ratio (quartiles) |\n|---|---|---|---|")
        compare("a lone request, acks=all: ms", (old, new), (1, -1, 3, 1), lone_ms, options.pairs)
        p99 = partial(lone_ms, percentile=99)
        compare(
            "a lone request, acks=all: p99 in ms", (old, new), (1, -1, 3, 1), p99, options.pairs
        )
        for load in LOADS:
            compare(name_of(*load), (old, new), load, requests_per_second, options.pairs)
    for load in (one for one in LOADS if one[0] == 990):
        for seconds in SUSTAINED_SECONDS:
            pairs = max(3, 2 * options.pairs // seconds)
            compare_sustained((other, Path(sys.executable)), load, seconds, pairs)


if __name__ == "__main__":
    main()
