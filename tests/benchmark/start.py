"""`make bench ONLY=start`: how soon three nodes serve, and their memory while they are idle.

RSS counts every page that a node has in memory. PSS divides each shared page among the processes
that share it, so the PSS of all nodes adds up to what the cluster costs. Other Python processes on
the machine lower it a little, because they share the interpreter.
"""

from __future__ import annotations

import os
import subprocess
import sys
import tempfile
import time
from pathlib import Path

import confluent_kafka

from broker.api.handlers import PRELOAD_DELAY_SECONDS
from tests.benchmark.measure import Measure
from tests.support.cluster.shell import User, first_port
from tests.support.cluster.topics import create_topic
from tests.support.paths import program_text

_TEST_RUN = program_text(__file__, "start_test_run.py")


def start(measures: list[Measure], tries: int) -> None:
    _ottla_up(measures, tries)
    _test_clusters(measures, tries)


def _ottla_up(measures: list[Measure], tries: int) -> None:
    """From typing the command to a record that three replicas of a new topic have."""
    ready = Measure("`ottla up --detach` returns", "s", True)
    record = Measure("`ottla up` to first acknowledged record", "s", True)
    memory = {
        field: Measure(f"idle memory of a node, {field.upper()}", "MB", True)
        for field in ("Rss", "Pss")
    }
    for attempt in range(tries + 1):
        with tempfile.TemporaryDirectory(prefix="ottla-bench-") as folder:
            user, port = User(Path(folder)), first_port(3)
            user.environment.pop("PYTHONDONTWRITEBYTECODE", None)
            cpu_before, began = _children_cpu_seconds(), time.monotonic()
            user.well("up", "--detach", "--port", port)
            try:
                returned = time.monotonic()
                acknowledged = _first_record(f"127.0.0.1:{port}")
                if attempt == 0:
                    continue  # it compiles the modules, which installing a package also does
                pids = user.pids().values()
                ready.values.append(returned - began)
                record.values.append(acknowledged - began)
                command = _children_cpu_seconds() - cpu_before  # with its launcher
                record.cpu_seconds.append(command + sum(map(_cpu_seconds, pids)))
                if attempt == tries:
                    # Wait until the nodes have loaded all handlers.
                    time.sleep(PRELOAD_DELAY_SECONDS + 3)
                    for field, measure in memory.items():
                        measure.values += [_megabytes(pid, field) for pid in pids]
            finally:
                user.well("down")
    measures += [ready, record, *memory.values()]


def _test_clusters(measures: list[Measure], tries: int) -> None:
    first = Measure("`Cluster` ready, the first of a process", "s", True)
    later = Measure("`Cluster` ready, a later one", "s", True)
    for _ in range(tries):
        printed = subprocess.check_output([sys.executable, "-I", "-c", _TEST_RUN], timeout=150)
        for measure, seconds in zip((first, later), printed.split(), strict=True):
            measure.values.append(float(seconds))
    measures += [first, later]


def _first_record(bootstrap: str) -> float:
    """Create a topic and write to it. Returns the time of the acknowledgement."""
    create_topic(bootstrap, "first")
    errors = []
    producer = confluent_kafka.Producer({"bootstrap.servers": bootstrap, "acks": "all"})
    producer.produce("first", b"x", on_delivery=lambda error, _: errors.append(error))
    producer.flush(60)
    if errors != [None]:
        raise RuntimeError(f"the first record was not acknowledged: {errors}")
    return time.monotonic()


def _children_cpu_seconds() -> float:
    times = os.times()
    return times.children_user + times.children_system


def _cpu_seconds(pid: int) -> float:
    fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


def _megabytes(pid: int, field: str) -> float:
    words = Path(f"/proc/{pid}/smaps_rollup").read_text().split()
    return int(words[words.index(f"{field}:") + 1]) * 1024 / 1e6
