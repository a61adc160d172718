"""Apache Kafka's own ProducerPerformance and ConsumerPerformance.

Run as bin/kafka-*-perf-test.sh runs them (512 MiB of heap), with the defaults of the Java clients
unless a measure says otherwise. MB are 1,000,000 bytes of payload.
"""

from __future__ import annotations

import re
import subprocess
from collections.abc import Mapping

from tests.benchmark.compare.kafka_system import class_path

MB = 1_000_000
TOOL_SECONDS_MAX = 180
_SENT = re.compile(r"^(\d+) records sent, ", re.M)
_STEADY = re.compile(r"^\d+ steady state records sent, ([\d.]+) records/sec", re.M)


def producer_performance(
    bootstrap: str, topic: str, size: int, count: int, properties: Mapping[str, str]
) -> float:
    """MB/s of `count` records of `size` bytes as fast as they go, the first third left out."""
    said = _run(
        "org.apache.kafka.tools.ProducerPerformance",
        "--bootstrap-server", bootstrap, "--topic", topic, "--record-size", str(size),
        "--num-records", str(count), "--throughput", "-1", "--warmup-records", str(count // 3),
        "--command-property", *[f"{key}={value}" for key, value in properties.items()],
    )  # fmt: skip
    return produced_mb_per_second(said, size, count)


def produced_mb_per_second(said: str, size: int, count: int) -> float:
    """From the summary of what was sent after the warm-up, where all was sent."""
    steady = _STEADY.search(said)
    if steady is None or not any(int(sent) == count for sent in _SENT.findall(said)):
        raise RuntimeError(f"ProducerPerformance did not send {count} records: {said[-2000:]}")
    return float(steady[1]) * size / MB


def consumer_performance(bootstrap: str, topic: str, size: int, count: int) -> float:
    """MB/s of `count` records of `size` bytes from the beginning, once partitions are assigned."""
    said = _run(
        "org.apache.kafka.tools.ConsumerPerformance",
        "--bootstrap-server", bootstrap, "--topic", topic, "--num-records", str(count),
        "--hide-header", "--timeout", "60000",  # the first group of a cluster can need over 10 s
    )  # fmt: skip
    return consumed_mb_per_second(said, size, count)


def consumed_mb_per_second(said: str, size: int, count: int) -> float:
    """start, end, MiB, MiB/s, records, records/s, rebalance ms, fetch ms, fetch MiB/s, fetch
    records/s: the last leaves out the time in which the group was formed."""
    for line in said.splitlines():
        fields = [part.strip() for part in line.split(",")]
        if len(fields) == 10 and fields[4].isdigit() and int(fields[4]) >= count:
            return float(fields[9]) * size / MB
    raise RuntimeError(f"ConsumerPerformance did not read {count} records: {said[-2000:]}")


def _run(name: str, *arguments: str) -> str:
    done = subprocess.run(
        ["java", "-Xmx512M", "-cp", class_path(), name, *arguments],
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        timeout=TOOL_SECONDS_MAX,
        check=False,
    )
    if done.returncode:
        raise RuntimeError(f"{name} ended with {done.returncode}: {done.stdout[-2000:]}")
    return done.stdout
