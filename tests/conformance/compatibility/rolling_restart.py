"""The scenario `rolling-restart`: all clients work while Ottla, and then Kafka, is restarted.

../clients/README.md describes what the programs do and print.
"""

from __future__ import annotations

import contextlib
import os
import signal
import subprocess
import threading
import time
from collections import Counter
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field

from ottla.client.admin import Admin
from ottla.core.errors import OttlaError
from ottla.testing import Cluster
from tests.conformance.clients.shared.python.restart_scenario import PARTITIONS
from tests.conformance.compatibility.cell import Verdict
from tests.conformance.compatibility.kafka_cluster import NODE_IDS, KafkaCluster, kafka_cluster
from tests.conformance.compatibility.program import BuiltClient
from tests.support.waiting import attempts

SETTINGS = {
    "offsets.topic.num.partitions": 6,
    "offsets.topic.replication.factor": 3,
    "group.initial.rebalance.delay.ms": 0,
    "min.insync.replicas": 2,
}
DOWN_SECONDS = 3.0
UP_SECONDS = 2.0
"""How long all brokers serve between two restarts."""
WAIT_SECONDS_MAX = 90.0
PROGRESS_SECONDS_MAX = 50.0
"""Longer than a session time-out, for which a lost member can block its group."""
CHANCE_ERRORS_MAX = len(NODE_IDS)
"""Each stop can interrupt a call on one system, and by chance none on the other."""
WITHOUT_ADMIN = frozenset({"kcat"})


@dataclass(slots=True)
class Tally:
    """What one program has printed. Errors and gaps count only while `is_measuring`."""

    has_admin: bool = True
    is_measuring: bool = False
    acknowledged: list[int] = field(default_factory=list)
    read: set[int] = field(default_factory=set)
    descriptions: int = 0
    errors: Counter[str] = field(default_factory=Counter)
    longest_gap_s: float = 0.0
    failure: str | None = None
    last_other_line: str = ""
    _acknowledged_s: dict[int, float] = field(default_factory=dict)

    def add(self, line: str, now_s: float) -> None:
        match line.split():
            case ["acknowledged", number]:
                self.acknowledged.append(int(number))
                partition = int(number) % PARTITIONS
                gap_s = now_s - self._acknowledged_s.get(partition, now_s)
                self._acknowledged_s[partition] = now_s
                if self.is_measuring:
                    self.longest_gap_s = max(self.longest_gap_s, gap_s)
            case ["read", number]:
                self.read.add(int(number))
            case ["described"]:
                self.descriptions += 1
            case ["error", *_] if self.is_measuring:
                self.errors[line.strip()] += 1
            case _:
                self.last_other_line = line.strip()

    def missing_work(self, acknowledgements: int, descriptions: int) -> str | None:
        """Return what the program has not done since it had these counts, or None."""
        new = self.acknowledged[acknowledgements:]
        if len({number % PARTITIONS for number in new}) < PARTITIONS:
            return "the producer does not write to every partition"
        if unread := set(self.acknowledged[: acknowledgements + 1]) - self.read:
            return f"{len(unread)} acknowledged records are not read"
        if self.has_admin and self.descriptions == descriptions:
            return "the admin client cannot describe the groups"
        return None


def compare_with_kafka(clients: Mapping[str, BuiltClient]) -> dict[str, Verdict]:
    """Run the scenario on both systems, and return the verdict of each client."""
    started_s = time.monotonic()
    with Cluster(len(NODE_IDS), settings=SETTINGS) as ottla:
        on_ottla = restart_under_load(ottla, clients)
    with kafka_cluster(SETTINGS) as kafka:
        on_kafka = restart_under_load(kafka, clients)
    seconds = time.monotonic() - started_s
    return {name: judge(on_ottla[name], on_kafka[name], seconds) for name in clients}


def judge(ottla: Tally, kafka: Tally, seconds: float) -> Verdict:
    """Return a pass if the client still works, and Ottla has caused no more errors than Kafka."""
    errors, kafka_errors = ottla.errors.total(), kafka.errors.total()
    numbers = {
        "errors": errors,
        "kafka_errors": kafka_errors,
        "longest_gap_ms": round(ottla.longest_gap_s * 1_000),
        "kafka_longest_gap_ms": round(kafka.longest_gap_s * 1_000),
    }
    passed = ottla.failure is None and errors <= kafka_errors + CHANCE_ERRORS_MAX
    detail = ottla.failure or f"{errors} errors, and {kafka_errors} on Kafka"
    if kafka.failure:
        detail += f"; on Kafka, {kafka.failure}"
    texts = "".join(
        f"{system}, {count} times: {text}\n"
        for system, tally in (("Kafka", kafka), ("Ottla", ottla))
        for text, count in tally.errors.items()
    )
    return Verdict(passed, detail, seconds, numbers, texts)


def restart_under_load(
    cluster: Cluster | KafkaCluster, clients: Mapping[str, BuiltClient]
) -> dict[str, Tally]:
    """Restart each broker in turn while the programs run, and return what they have printed."""
    _wait_in_sync(cluster.bootstrap)
    with Admin(cluster.bootstrap, timeout_seconds=WAIT_SECONDS_MAX) as admin:
        for name in clients:
            admin.create_topic(f"{name}-group", PARTITIONS, len(NODE_IDS))
    _wait_in_sync(cluster.bootstrap)
    with contextlib.ExitStack() as programs:
        tallies = {
            name: programs.enter_context(_running(name, client, cluster.bootstrap))
            for name, client in clients.items()
        }
        _wait_working(tallies, "before the restart")
        for tally in tallies.values():
            tally.is_measuring = True
        for node_id in NODE_IDS:
            cluster.stop(node_id)
            time.sleep(DOWN_SECONDS)
            cluster.start(node_id)
            _wait_in_sync(cluster.bootstrap)
            time.sleep(UP_SECONDS)
        _wait_working(tallies, "after the restart")
    return tallies


@contextlib.contextmanager
def _running(name: str, client: BuiltClient, bootstrap: str) -> Iterator[Tally]:
    tally = Tally(has_admin=name not in WITHOUT_ADMIN)
    with subprocess.Popen(
        client.command("rolling-restart", bootstrap, name),
        cwd=client.folder,
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        stderr=subprocess.DEVNULL,
        text=True,
        errors="replace",
        process_group=0,
    ) as process:

        def read_lines() -> None:
            for line in process.stdout or ():
                tally.add(line, time.monotonic())

        reader = threading.Thread(target=read_lines)
        reader.start()
        try:
            yield tally
        finally:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)
            reader.join()


def _wait_working(tallies: Mapping[str, Tally], when: str) -> None:
    """Wait until every role of every program makes progress, or record that program's failure."""
    waiting = [
        (tally, len(tally.acknowledged), tally.descriptions)
        for tally in tallies.values()
        if tally.failure is None
    ]
    deadline_s = time.monotonic() + PROGRESS_SECONDS_MAX
    for tally, *counts in waiting:
        while missing := tally.missing_work(*counts):
            if time.monotonic() > deadline_s:
                tally.failure = f"{when}, {missing}. {tally.last_other_line}"
                break
            time.sleep(0.1)


def _wait_in_sync(bootstrap: str) -> None:
    """Wait until each broker reports that all brokers are alive and all replicas are in sync."""
    for address in bootstrap.split(","):
        for _ in attempts(f"replicas in sync at {address}", seconds_max=WAIT_SECONDS_MAX):
            with contextlib.suppress(OttlaError), Admin(address, timeout_seconds=5.0) as admin:
                if len(admin.describe_cluster().brokers) == len(NODE_IDS) and all(
                    len(partition.isr) == len(partition.replicas)
                    for topic in admin.list_topics(internal=True)
                    for partition in topic.partitions
                ):
                    break
            time.sleep(0.3)
