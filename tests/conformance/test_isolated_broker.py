"""Five clients with default settings leave a broker that is cut off from the other nodes.

Each client has its own topic of one partition, and its own group. With `-s`, the tests print what
each client has experienced.
"""

from __future__ import annotations

import contextlib
import itertools
import os
import subprocess
import sys
import threading
import time
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import NamedTuple

import pytest

from ottla.client import Admin
from ottla.client.model import NewTopic
from ottla.testing import Cluster
from tests.conformance.compatibility import program
from tests.support.cluster.readiness import wait_reported
from tests.support.kafka.apache_kafka import java
from tests.support.waiting import WaitTimeoutError, attempts, wait_until

pytestmark = [pytest.mark.default_leases, pytest.mark.needs("go", "javac")]

CLIENTS = ("java", "librdkafka", "franz-go", "aiokafka", "kafka-python")
GAP_SECONDS_MAX = 28.0
"""Below the clients' request timeouts of 30 s and more, which would move some of them anyway."""
SETTLED_SECONDS = 12.0
"""The broker is isolated this long after a cut. A client has to work later than that."""
SETTINGS = {
    "offsets.topic.num.partitions": 1,
    "broker.rack": "rack-{node.id}",
    "replica.selector.class": "org.apache.kafka.common.replica.RackAwareReplicaSelector",
}


def command(client: str, bootstrap: str) -> list[str]:
    if client == "java":
        return java(str(Path(__file__).parent / "kafka" / "Traffic.java"), bootstrap, client)
    if client == "franz-go":
        source = program.ClientProgram.load(program.CLIENTS / client)
        built = program.build(source, program.places(None))
        return [str(built.folder / "program"), "traffic", bootstrap, client]
    module = "tests.conformance.clients.shared.python.traffic"
    return [sys.executable, "-m", module, client, bootstrap, client]


class Traffic:
    """The output of a client's program (clients/shared/python/traffic.py), with wall times."""

    def __init__(self, client: str) -> None:
        self.client = client
        self._lines: list[tuple[float, str, str]] = []

    def collect(self, output: Iterator[str]) -> None:
        for line in output:
            kind, _, text = line.strip().partition(" ")
            self._lines.append((time.time(), kind, text))

    def times(self, kind: str) -> list[float]:
        return [moment for moment, found, _ in self._lines if found == kind]

    def texts(self, kind: str) -> list[str]:
        return [text for _, found, text in self._lines if found == kind]

    def has_committed_after(self, moment: float, admin: Admin) -> bool:
        """Whether the group has committed a record that the consumer read after `moment`."""
        offset = max(admin.committed_offsets(self.client).values(), default=0)
        return any(
            kind == "read" and read_at > moment and int(text) < offset
            for read_at, kind, text in self._lines
        )

    def longest_gap(self, kind: str, since: float, until: float) -> float:
        since = max([since, *self.times("started")])
        times = [since, *(one for one in self.times(kind) if since < one < until), until]
        return max(later - earlier for earlier, later in itertools.pairwise(times))


@contextlib.contextmanager
def running(
    cluster: Cluster, bootstrap: Sequence[int], clients: Sequence[str] = CLIENTS, rack: str = ""
) -> Iterator[list[Traffic]]:
    traffic = [Traffic(client) for client in clients]
    with contextlib.ExitStack() as stack:
        for one in traffic:
            process = subprocess.Popen(
                command(one.client, ",".join(map(cluster.address, bootstrap))),
                stdout=subprocess.PIPE,
                text=True,
                cwd=program.ROOT,
                env={**os.environ, "KAFKA_RACK": rack},
            )
            stack.enter_context(process)
            collector = threading.Thread(target=one.collect, args=(process.stdout,))
            collector.start()
            stack.callback(collector.join)
            stack.callback(process.kill)
        yield traffic


@pytest.fixture
def cluster() -> Iterator[Cluster]:
    command("franz-go", "")  # the build must not delay a start during a cut
    with Cluster(brokers=3, settings=SETTINGS) as started:
        yield started


def coordinator_first(cluster: Cluster) -> list[int]:
    """The ids of the brokers. The first one coordinates all groups."""
    with Admin(cluster.bootstrap) as admin:
        admin.committed_offsets("any")
    coordinator = cluster.leader("__consumer_offsets", 0)
    return [coordinator, *(one for one in cluster.node_ids if one != coordinator)]


def create_topics(cluster: Cluster, replicas: Sequence[int]) -> None:
    with Admin(cluster.bootstrap) as admin:
        admin.create_topics([NewTopic(name, assignments={0: tuple(replicas)}) for name in CLIENTS])


def wait_committed(cluster: Cluster, traffic: list[Traffic]) -> None:
    """Without a committed offset, a rebalance would reset the position on any cluster."""
    with Admin(cluster.bootstrap) as admin:
        wait_until(
            lambda: all(one.has_committed_after(0, admin) for one in traffic),
            "every consumer commits",
            pause_seconds=0.5,
        )


class Cut(NamedTuple):
    node: int
    began_at: float
    elected_at: float
    """When the test saw that other brokers lead all topics."""


def cut_off(cluster: Cluster, node: int) -> Cut:
    cut_at = time.time()
    cluster.partition(node)
    wait_until(lambda: all(cluster.leader(name, 0) != node for name in CLIENTS), "an election")
    return Cut(node, cut_at, time.time())


def faults_after(cut: Cut, cluster: Cluster, traffic: list[Traffic]) -> list[str]:
    """Wait until the clients work again, and return what went wrong for them."""
    healthy = next(node for node in cluster.node_ids if node != cut.node)
    settled_at = cut.began_at + SETTLED_SECONDS
    stuck = traffic
    with Admin(cluster.address(healthy)) as admin, contextlib.suppress(WaitTimeoutError):
        for _ in attempts(seconds_max=SETTLED_SECONDS + GAP_SECONDS_MAX, pause_seconds=0.5):
            if not (
                stuck := [one for one in stuck if not one.has_committed_after(settled_at, admin)]
            ):
                break
    until = time.time()
    acknowledged = {one.client: set(one.texts("acknowledged")) for one in traffic}
    cluster.heal()
    faults = []
    for one in traffic:
        cluster.wait_in_sync(one.client)
        stored = {record.raw_value.decode() for record in cluster.records(one.client)}
        lost = acknowledged[one.client] - stored
        gaps = [one.longest_gap(kind, cut.began_at, until) for kind in ("acknowledged", "read")]
        offsets = [int(text) for text in one.texts("read")]
        jumps = [(old, new) for old, new in itertools.pairwise(offsets) if new != old + 1]
        found = {
            "stalled": max(gaps) > GAP_SECONDS_MAX,
            "did not commit": one in stuck,
            "lost records": any(int(value) > cut.elected_at * 1_000 for value in lost),
            # After a rebalance, a consumer may repeat what it has read since its last commit.
            "was reset": any(new > old or new <= offsets[0] for old, new in jumps),
            "reported errors": bool(one.texts("error")),
        }
        faults += [f"{one.client} {fault}" for fault, is_found in found.items() if is_found]
        print(  # noqa: T201
            f"{one.client}: no write for {gaps[0]:.1f} s, no read for {gaps[1]:.1f} s, "
            f"{len(lost)} lost, jumps {jumps}, errors {sorted(set(one.texts('error')))}"
        )
    return faults


@pytest.mark.parametrize("is_coordinator", [True, False], ids=["and coordinator", "alone"])
def test_clients_leave_a_leader_that_is_cut_off(cluster: Cluster, is_coordinator: bool) -> None:
    brokers = coordinator_first(cluster)[:: 1 if is_coordinator else -1]
    create_topics(cluster, brokers)
    with running(cluster, brokers) as traffic:
        wait_committed(cluster, traffic)
        assert not faults_after(cut_off(cluster, brokers[0]), cluster, traffic)


def test_clients_start_while_their_first_address_is_in_doubt(cluster: Cluster) -> None:
    brokers = coordinator_first(cluster)
    create_topics(cluster, brokers)
    cut = cut_off(cluster, brokers[0])
    with running(cluster, brokers) as traffic:
        assert not faults_after(cut, cluster, traffic)


@pytest.mark.parametrize("count", [3, 1], ids=["of three", "and only"])
def test_clients_start_while_their_first_address_is_isolated(cluster: Cluster, count: int) -> None:
    brokers = coordinator_first(cluster)
    create_topics(cluster, brokers)
    cut = cut_off(cluster, brokers[0])
    wait_reported(cluster, cut.node, "sends its clients away")
    with running(cluster, brokers[:count]) as traffic:
        assert not faults_after(cut, cluster, traffic)


def test_consumers_leave_the_follower_in_their_rack_if_it_is_cut_off(cluster: Cluster) -> None:
    brokers = coordinator_first(cluster)
    create_topics(cluster, brokers)
    with running(cluster, brokers, CLIENTS[:3], rack=f"rack-{brokers[-1]}") as traffic:
        wait_committed(cluster, traffic)
        assert not faults_after(cut_off(cluster, brokers[-1]), cluster, traffic)
