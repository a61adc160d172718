"""`make bench WHAT=partitions`: create, write, idle, fail over and return with many partitions."""

from __future__ import annotations

import os
import time
import urllib.request

from confluent_kafka import Producer

from ottla.client.admin import Admin
from ottla.client.model import NewTopic, OffsetSpec
from ottla.testing import Cluster
from tests.benchmark.measure import Brokers, SyncedCluster
from tests.benchmark.recorded import Figures, Parser
from tests.support.waiting import attempts, wait_until

REPLICAS = 3
PER_TOPIC = 100
WINDOW_SECONDS = 5.0
"""The interval of the checkpoints, so each window contains the same periodic work."""
SECONDS_MAX = 600.0


class Run:
    """The steps of the benchmark, on one cluster."""

    def __init__(self, cluster: Cluster, partitions: int, figures: Figures) -> None:
        self._note = figures.note
        self._cluster = cluster
        self._brokers = Brokers(cluster)
        self._partitions = partitions
        self._topics = {
            f"many-{first}": min(PER_TOPIC, partitions - first)
            for first in range(0, partitions, PER_TOPIC)
        }

    def idle(self, name: str) -> None:
        """Measure the first window in which no log is synced, and none gets a new file."""
        self._metric("ottla_logs")  # the first scrape imports modules
        time.sleep(WINDOW_SECONDS + 1)  # and so does a node after its start
        for _ in attempts("the end of all syncs", seconds_max=SECONDS_MAX, pause_seconds=0.02):
            work = self._finished_work()
            cpu = self._brokers.cpu_seconds()
            time.sleep(WINDOW_SECONDS)
            cores = (self._brokers.cpu_seconds() - cpu) / WINDOW_SECONDS
            if work == self._finished_work():
                break
        self._note(name, cores, "cores")

    def create(self) -> None:
        megabytes = sum(self._brokers.resident_megabytes())
        began = time.monotonic()
        with Admin(self._cluster.bootstrap, timeout_seconds=SECONDS_MAX) as admin:
            admin.create_topics([NewTopic(*topic, REPLICAS) for topic in self._topics.items()])
        self._note("the topics are created", time.monotonic() - began, "s")
        wait_until(self._has_all_folders, seconds_max=SECONDS_MAX, pause_seconds=0.2)
        self._note("every replica has its log", time.monotonic() - began, "s")
        grown = sum(self._brokers.resident_megabytes()) - megabytes
        self._note("memory of a replica", grown * 1024 / (REPLICAS * self._partitions), "KiB")

    def write(self) -> None:
        began = time.monotonic()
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
        self._note("every partition has its first record", time.monotonic() - began, "s")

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
            admin.list_offsets({(last, index): OffsetSpec.LATEST for index in range(count)})
            self._note("new leaders serve after `kill -9`", time.monotonic() - began, "s")
            time.sleep(2)
            if not all(map(are_led, self._topics)):
                raise RuntimeError("a partition has no leader")
        began = time.monotonic()
        cluster.start(victim, wait=False)
        wait_until(lambda: self._is_ready(victim), seconds_max=SECONDS_MAX, pause_seconds=0.2)
        self._note("the restarted broker is in every ISR", time.monotonic() - began, "s")
        logs = "".join(map(cluster.log, cluster.node_ids))
        self._note("fenced brokers, including the killed one", logs.count(": fence it"), "")

    def _finished_work(self) -> tuple[list[float], int]:
        """Return the nodes' counts of flushes, and the time of the last change of a log's folder.

        The counts leave out the flushes that empty a journal. These write the first manifests.
        """
        folders = self._cluster.directory.glob("*/log/many-*")
        changed_ns = max((folder.stat().st_mtime_ns for folder in folders), default=0)
        return self._metric("ottla_log_flushes_total"), changed_ns

    def _has_all_folders(self) -> bool:
        return all(
            sum(name.startswith("many-") for name in os.listdir(folder)) == self._partitions
            for folder in self._cluster.directory.glob("*/log")
        )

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
    parser = Parser("partitions", __doc__)
    parser.add_argument("--partitions", type=int, default=10_000)
    options, figures = parser.parse_args(), Figures()
    for _ in range(options.rounds):
        os.sync()
        with SyncedCluster(brokers=REPLICAS) as cluster:
            run = Run(cluster, options.partitions, figures)
            run.idle("the idle cluster without partitions")
            run.create()
            run.write()
            run.idle("the idle cluster with them")
            run.fail_over_and_return()
    parser.report(options, "partitions", figures)


if __name__ == "__main__":
    main()
