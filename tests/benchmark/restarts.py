"""`make bench WHAT=restarts`: one broker with many partitions, beside the latest release.

Each round starts a new broker of each version, in alternating order. The client is that of this
checkout.
"""

from __future__ import annotations

import argparse
import os
import subprocess
import sys
import time
from collections import defaultdict
from collections.abc import Iterator
from pathlib import Path

from confluent_kafka import Producer

from ottla.client.admin import Admin
from ottla.client.model import NewTopic, OffsetSpec
from tests.benchmark.release import report
from tests.support.paths import program_text
from tests.upgrade.releases import RELEASES, released

PER_TOPIC = 100
SECONDS_MAX = 600.0
_BROKER = program_text(__file__, "restarts_broker.py")


def measure(python: Path, partitions: int) -> Iterator[tuple[str, float]]:
    """Yield the name and the seconds of each step."""
    topics = [f"many-{number}" for number in range(partitions // PER_TOPIC)]
    pipe = subprocess.PIPE
    with subprocess.Popen([python, "-I", "-c", _BROKER], stdin=pipe, stdout=pipe, text=True) as run:
        bootstrap = run.stdout.readline().strip()

        def command(name: str) -> None:
            print(name, file=run.stdin, flush=True)
            if not run.stdout.readline():
                raise RuntimeError(f"the broker did not {name}")

        def create() -> None:
            with Admin(bootstrap, timeout_seconds=SECONDS_MAX) as admin:
                admin.create_topics([NewTopic(topic, PER_TOPIC, 1) for topic in topics])
            until_served(bootstrap, topics)

        def start() -> None:
            command("start")
            until_served(bootstrap, topics)

        steps = {
            "create": create,
            "write a record to each, and stop": lambda: (write(bootstrap, topics), command("stop")),
            "start after a clean stop": start,
            "write again, and kill -9": lambda: (write(bootstrap, topics), command("kill")),
            "start after kill -9": start,
        }
        for name, step in steps.items():
            os.sync()
            began = time.monotonic()
            step()
            yield name, time.monotonic() - began
        command("kill")


def until_served(bootstrap: str, topics: list[str]) -> None:
    with Admin(bootstrap, timeout_seconds=SECONDS_MAX) as admin:
        for topic in topics:
            admin.list_offsets({(topic, index): OffsetSpec.LATEST for index in range(PER_TOPIC)})


def write(bootstrap: str, topics: list[str]) -> None:
    errors: list[object] = []
    producer = Producer({"bootstrap.servers": bootstrap, "acks": "all", "log_level": 0})
    for topic in topics:
        for index in range(PER_TOPIC):
            producer.produce(
                topic, b"x", partition=index, on_delivery=lambda e, _: errors.append(e)
            )
    if producer.flush(SECONDS_MAX) or any(errors):
        raise RuntimeError("a record was not acknowledged")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--pairs", type=int, default=3)
    parser.add_argument("--partitions", type=int, default=10_000)
    options = parser.parse_args()
    pythons = released(RELEASES[-1]).with_name("python"), Path(sys.executable)
    seconds: dict[str, tuple[list[float], list[float]]] = defaultdict(lambda: ([], []))
    for number in range(options.pairs):
        for side in (0, 1) if number % 2 else (1, 0):
            for name, taken in measure(pythons[side], options.partitions):
                seconds[name][side].append(taken)
    print("| step | the release | this version | ratio (quartiles) |\n|---|---|---|---|")
    for name, (old, new) in seconds.items():
        report(f"{options.partitions:,} partitions, {name}: s", old, new)


if __name__ == "__main__":
    main()
