"""The CPU time that three brokers need for a GB and for a request, with acks=all and 3 replicas.

The loads resemble those of the comparison with Apache Kafka. With `--perf FILE`, perf samples
the brokers during the measured runs; read the profile with `perf report -i FILE`.
"""

from __future__ import annotations

import argparse
import contextlib
import os
import resource
import signal
import socket
import statistics
import subprocess
from collections.abc import Callable, Iterator
from pathlib import Path

from ottla.record.build import build_batch
from ottla.testing import Cluster
from tests.benchmark.compare import librdkafka
from tests.benchmark.requests import produce_request, read_response
from tests.support.cluster.topics import create_topic

_TOPIC = "costs"
_PARTITIONS = 3
_TICKS = os.sysconf("SC_CLK_TCK")

Run = Callable[[], int]
"""Produces records, and returns their number."""


@contextlib.contextmanager
def large_batches(cluster: Cluster) -> Iterator[Run]:
    """librdkafka with its defaults."""

    def run(count: int = 200_000) -> int:
        librdkafka.produce(cluster.bootstrap, _TOPIC, 1_000, count, {"acks": "all"})
        return count

    yield run


@contextlib.contextmanager
def busy_connections(cluster: Cluster) -> Iterator[Run]:
    """999 connections, each with one request of one record in flight."""
    _, most = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (most, most))
    batch = bytes(build_batch([(None, bytes(1_000), (), 1_700_000_000_000)]))
    requests = [produce_request(_TOPIC, index, -1, batch) for index in range(_PARTITIONS)]
    leaders = [cluster.address(cluster.leader(_TOPIC, index)) for index in range(_PARTITIONS)]
    senders: dict[socket.socket, bytearray] = {}

    def run(rounds: int = 20) -> int:
        for _ in range(rounds):
            for connection, request in senders.items():
                read_response(connection)
                connection.sendall(request)
        return rounds * len(senders)

    with contextlib.ExitStack() as opened:
        for leader, request in list(zip(leaders, requests, strict=True)) * 333:
            host, _, port = leader.partition(":")
            connection = opened.enter_context(socket.create_connection((host, int(port)), 60))
            connection.sendall(request)
            senders[connection] = request
        yield run


LOADS = {"bytes": (large_batches, "s/GB"), "requests": (busy_connections, "µs/request")}
"""A record has 1 KB, so both units are seconds per million records."""


def _used(pids: list[int]) -> tuple[float, float, float]:
    """Seconds in user space, seconds in the kernel, and minor page faults of the processes."""
    rows = [Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split() for pid in pids]
    user, kernel, faults = (sum(int(row[column]) for row in rows) for column in (11, 12, 7))
    return user / _TICKS, kernel / _TICKS, faults


@contextlib.contextmanager
def _profiled(pids: list[int], path: str) -> Iterator[None]:
    command = ["perf", "record", "-qgBN", "-e", "cpu-clock", "-F", "999", "-o", path]
    with subprocess.Popen([*command, "-p", ",".join(map(str, pids))]) as perf:
        try:
            yield
        finally:
            perf.send_signal(signal.SIGINT)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("load", choices=LOADS)
    parser.add_argument("--tries", type=int, default=3)
    parser.add_argument("--perf", metavar="FILE")
    options = parser.parse_args()
    load, unit = LOADS[options.load]
    runs = []
    with Cluster(brokers=3) as cluster:
        create_topic(cluster.bootstrap, _TOPIC, _PARTITIONS, 3)
        pids = [cluster.pid(node) for node in cluster.running]
        librdkafka.produce(cluster.bootstrap, _TOPIC, 1_000, 10_000, {"acks": "all"})  # warm-up
        profile = _profiled(pids, options.perf) if options.perf else contextlib.nullcontext()
        with load(cluster) as run, profile:
            for _ in range(options.tries):
                before = _used(pids)
                millions = run() / 1e6
                after = _used(pids)
                runs.append([(b - a) / millions for a, b in zip(before, after, strict=True)])
    totals = [user + kernel for user, kernel, _ in runs]
    user, kernel, faults = map(statistics.median, zip(*runs, strict=True))
    print(
        f"{statistics.median(totals):.2f} {unit} (worst {max(totals):.2f}): user {user:.2f}, "
        f"kernel {kernel:.2f}; {faults:,.0f} page faults per million records"
    )


if __name__ == "__main__":
    main()
