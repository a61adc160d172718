"""Many partitions with three replicas on three brokers: create, write, idle, fail over, return.

    python -m tests.benchmark.many_partitions --partitions 10000

To measure another checkout, run this file by its path with the Python of that checkout, and with
that checkout as working directory and as PYTHONPATH.

CPU time is that of all three nodes, kernel included. The cost of a step includes the syncs and
checkpoints that follow it in the background. What the idle cluster uses meanwhile is subtracted.
"""

from __future__ import annotations

import argparse
import os
import time
import urllib.request

from confluent_kafka import Producer

from controller.codec import record_message
from controller.state import PartitionMetadata, partition_records
from ottla.client.admin import Admin
from ottla.client.model import NewTopic, OffsetSpec
from ottla.testing import Cluster
from tests.benchmark.measure import Brokers
from tests.support.waiting import wait_until

REPLICAS = 3
WINDOW_SECONDS = 5.0
"""The interval of the checkpoints, so each window contains the same periodic work."""
SECONDS_MAX = 600.0


def show(name: str, value: float, unit: str) -> None:
    print(f"{name:<62}{value:>9.3f} {unit}", flush=True)


class Run:
    """The steps of the benchmark, on one cluster."""

    def __init__(self, cluster: Cluster, partitions: int, per_topic: int) -> None:
        self._cluster = cluster
        self._brokers = Brokers(cluster)
        self._partitions = partitions
        self._topics = {
            f"many-{first}": min(per_topic, partitions - first)
            for first in range(0, partitions, per_topic)
        }

    def idle(self, name: str) -> None:
        self._metric("ottla_logs")  # the first scrape imports modules
        time.sleep(WINDOW_SECONDS)  # and so does a node after its start
        began, cpu = time.monotonic(), self._brokers.cpu_seconds()
        time.sleep(2 * WINDOW_SECONDS)
        show(name, (self._brokers.cpu_seconds() - cpu) / (time.monotonic() - began), "cores")

    def create(self) -> None:
        megabytes = sum(self._brokers.resident_megabytes())
        began, cpu = time.monotonic(), self._brokers.cpu_seconds()
        with Admin(self._cluster.bootstrap, timeout_seconds=SECONDS_MAX) as admin:
            admin.create_topics([NewTopic(*topic, REPLICAS) for topic in self._topics.items()])
        show("create: response", time.monotonic() - began, "s")
        wait_until(self._has_all_folders, seconds_max=SECONDS_MAX, pause_seconds=0.2)
        show("create: every replica has its log", time.monotonic() - began, "s")
        show("create: CPU per replica (aim 0.5)", self._cost_ms(began, cpu), "ms")
        grown = sum(self._brokers.resident_megabytes()) - megabytes
        show("memory per replica", grown * 1024 / (REPLICAS * self._partitions), "KiB")
        show("metadata records per partition", self._metadata_bytes() / self._partitions, "bytes")
        self._show_stall()

    def write(self) -> None:
        began, cpu = time.monotonic(), self._brokers.cpu_seconds()
        errors: list[object] = []
        producer = Producer({"bootstrap.servers": self._cluster.bootstrap, "acks": "all"})
        for topic, count in self._topics.items():
            for index in range(count):
                producer.produce(
                    topic, b"x", partition=index, on_delivery=lambda error, _: errors.append(error)
                )
        if producer.flush(SECONDS_MAX) or any(errors):
            raise RuntimeError("a record was not acknowledged")
        del producer
        show("first record of each partition: acknowledged", time.monotonic() - began, "s")
        show("first record of each partition: CPU per replica", self._cost_ms(began, cpu), "ms")
        self._show_stall()

    def fail_over_and_return(self) -> None:
        """Kill a broker that is not the active controller, and start it again."""
        cluster = self._cluster
        controller = cluster.controller()
        victim = next(node for node in cluster.node_ids if node != controller)
        # One command elects all leaders, and brokers apply it in the order of the topics. Polling
        # only the last topic keeps the cost of the polls out of the result.
        last, count = [*self._topics.items()][-1]
        with Admin(cluster.address(controller), timeout_seconds=SECONDS_MAX) as admin:

            def are_led(*names: str) -> bool:
                topics = admin.describe_topics(names)
                return all(p.leader_id not in (None, victim) for t in topics for p in t.partitions)

            began = time.monotonic()
            cluster.kill(victim)
            wait_until(lambda: are_led(last), seconds_max=SECONDS_MAX, pause_seconds=0.05)
            show("kill -9: every partition has a leader", time.monotonic() - began, "s")
            admin.list_offsets({(last, index): OffsetSpec.LATEST for index in range(count)})
            show("kill -9: the leaders of the last topic serve", time.monotonic() - began, "s")
            time.sleep(2)
            self._show_stall()
            if not all(map(are_led, self._topics)):
                raise RuntimeError("a partition has no leader")
        began, cpu = time.monotonic(), self._brokers.cpu_seconds()
        cluster.start(victim, wait=False)
        wait_until(lambda: self._is_ready(victim), seconds_max=SECONDS_MAX, pause_seconds=0.2)
        show("return: from the start until in every ISR (aim 5)", time.monotonic() - began, "s")
        show("return: CPU until then", self._brokers.cpu_seconds() - cpu, "s")
        self._show_stall()
        logs = "".join(map(cluster.log, cluster.node_ids))
        show("brokers fenced (1 was killed)", logs.count(": fence it"), "")

    def _cost_ms(self, began: float, cpu_before: float) -> float:
        """Wait for a window without background work. Return the CPU per replica before it."""
        time.sleep(WINDOW_SECONDS + 1)
        scrapes = 0
        while time.monotonic() - began < SECONDS_MAX:
            ended, cpu = time.monotonic(), self._brokers.cpu_seconds()
            flushes = self._metric("ottla_log_flushes_total")
            scraped = self._brokers.cpu_seconds()
            time.sleep(WINDOW_SECONDS)
            idle_cores = (self._brokers.cpu_seconds() - scraped) / WINDOW_SECONDS
            if flushes == self._metric("ottla_log_flushes_total"):
                used = cpu - cpu_before - idle_cores * (ended - began) - scrapes * (scraped - cpu)
                return used * 1000 / (REPLICAS * self._partitions)
            scrapes += 2
        raise TimeoutError("the brokers do not stop syncing")

    def _metadata_bytes(self) -> int:
        """The size of the partitions in a snapshot, or in a change that a broker receives."""
        size = 0
        with Admin(self._cluster.bootstrap, timeout_seconds=SECONDS_MAX) as admin:
            for name in self._topics:
                partitions = [
                    PartitionMetadata(bytes(16), p.index, p.replicas, p.isr, p.leader_id, 1, 1)
                    for p in admin.describe_topic(name).partitions
                ]
                for record in partition_records(bytes(16), partitions):
                    size += record_message(record).ByteSize()
        return size

    def _has_all_folders(self) -> bool:
        return all(
            sum(name.startswith("many-") for name in os.listdir(folder)) == self._partitions
            for folder in self._cluster.directory.glob("*/log")
        )

    def _show_stall(self) -> None:
        stall = max(self._metric("ottla_event_loop_lag_max_seconds"))
        show("  longest stall of a running node's event loop so far", stall, "s")

    def _metric(self, name: str) -> list[float]:
        """The value on each running node."""
        pages = "".join(self._get(node, "/metrics") for node in self._cluster.running)
        return [
            float(line.split()[1]) for line in pages.splitlines() if line.startswith(f"{name} ")
        ]

    def _is_ready(self, node: int) -> bool:
        try:
            self._get(node, "/health/ready")
        except OSError:
            return False
        return True

    def _get(self, node: int, path: str) -> str:
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        url = f"http://{self._cluster.http_address(node)}{path}"
        with opener.open(url, timeout=SECONDS_MAX) as response:
            return str(response.read().decode())


def main() -> None:
    parser = argparse.ArgumentParser(description="Measure three brokers with many partitions.")
    parser.add_argument("--partitions", type=int, default=10_000)
    parser.add_argument("--per-topic", type=int, default=100, help="partitions of each topic")
    parser.add_argument("--empty", action="store_true", help="write no record to the partitions")
    arguments = parser.parse_args()
    with Cluster(brokers=REPLICAS) as cluster:
        run = Run(cluster, arguments.partitions, arguments.per_topic)
        run.idle("idle without partitions")
        run.create()
        if not arguments.empty:
            run.write()
        run.idle("idle (aim 0.12)")
        run.fail_over_and_return()


if __name__ == "__main__":
    main()
