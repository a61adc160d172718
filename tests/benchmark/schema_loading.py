"""The time and memory in which a broker loads a registry.

Each size runs on a new broker whose web process is running. A schema has about 1 KB.
Both the node and its web process load the registry.
"""

from __future__ import annotations

import time
from pathlib import Path

from ottla.client.admin import Admin
from ottla.client.producer import Producer
from ottla.testing import Cluster
from tests.support.http import web
from tests.support.http.numbered_schemas import schema_record

FIELDS = 25


def resident_bytes(node_pid: int) -> int:
    """The memory of the node and its children. Needs Linux."""
    lists = Path(f"/proc/{node_pid}/task").glob("*/children")
    pids = [node_pid, *(pid for one in lists for pid in one.read_text().split())]
    statuses = [Path(f"/proc/{pid}/status").read_text() for pid in pids]
    return sum(int(one.partition("VmRSS:")[2].split()[0]) * 1024 for one in statuses)


def measure(count: int) -> tuple[float, int]:
    with Cluster(brokers=1) as cluster, web.client(cluster) as http:
        web.ok(http.get("/subjects"))
        with Admin(cluster.bootstrap) as admin:
            admin.create_topic("_schemas", 1, configs={"cleanup.policy": "compact"})
        with Producer(cluster.bootstrap, batch_bytes=1) as producer:  # as a registry writes
            for number in range(1, count + 1):
                key, value = schema_record(number, FIELDS)
                producer.send("_schemas", value, key)
        before, start = resident_bytes(cluster.pid(1)), time.perf_counter()
        web.ok(http.get(f"/schemas/ids/{count}"))
        web.ok(http.get(f"/schemas/ids/{count}/versions"))
        return time.perf_counter() - start, resident_bytes(cluster.pid(1)) - before


def report() -> str:
    lines = ["| Schemas | s | MB | µs each | KB each |", "|---|---|---|---|---|"]
    for count in (1_000, 10_000, 20_000):
        seconds, size = measure(count)
        lines.append(
            f"| {count:,} | {seconds:.2f} | {size / 1e6:.1f} | "
            f"{seconds / count * 1e6:.0f} | {size / count / 1e3:.1f} |"
        )
    return "\n".join(lines)
