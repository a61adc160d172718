"""The two experiments: new topics on ever more brokers, and one topic that spreads over them."""

from __future__ import annotations

import contextlib
import itertools
import time
from collections.abc import Iterator
from dataclasses import dataclass, field

from ottla.client.model import OffsetSpec
from ottla.core.errors import ProtocolError
from tests.benchmark.compare.session import QUIET
from tests.benchmark.scale import load
from tests.benchmark.scale.cgroups import CpuController
from tests.benchmark.scale.cluster import GrowingCluster
from tests.benchmark.scale.figures import Idle, Point
from tests.support.cluster.ledger import SteadyProducer

BROKERS = (1, 2, 3, 6, 9)
PARTITIONS_PER_BROKER = 8
"""Enough that each of nine brokers follows every other."""
_TRIES = 3
_REPEATS_MAX = 5
_IDLE_SECONDS = 3.0
_TOPICS = itertools.count(1)


@dataclass(slots=True)
class Runs:
    cpu: CpuController
    reference: GrowingCluster
    cores: float
    seconds: float
    records: int
    points: list[Point] = field(default_factory=list)
    idle: list[Idle] = field(default_factory=list)
    fill_seconds: list[float] = field(default_factory=list)
    repeats: int = 0
    """Loads that began again because a broker refused a request, as after a change of leader."""

    def new_topics(self) -> None:
        """One round, on a new cluster."""
        with contextlib.closing(GrowingCluster(self.cpu, self.cores, BROKERS[-1])) as cluster:
            for brokers in BROKERS:
                cluster.grow(brokers)
                for replicas in (1, 3) if brokers >= 3 else (1,):
                    with _topic(cluster, PARTITIONS_PER_BROKER * brokers, replicas) as topic:
                        if brokers in (BROKERS[0], BROKERS[-1]):
                            self._measure_idle(cluster, topic)
                        self._measure(f"RF {replicas}", cluster, topic)

    def filled(self) -> None:
        first, *larger = (brokers for brokers in BROKERS if brokers >= 3)
        with contextlib.closing(GrowingCluster(self.cpu, self.cores, BROKERS[-1])) as cluster:
            cluster.grow(first)
            count = PARTITIONS_PER_BROKER * BROKERS[-1]
            with _topic(cluster, count, 3) as topic:
                for brokers in (first, *larger):
                    if brokers > first:
                        self._fill(cluster, topic, brokers)
                    with cluster.admin() as admin:  # the next move copies only the next records
                        admin.delete_records({(topic, n): OffsetSpec.LATEST for n in range(count)})
                    self._measure("RF 3, filled", cluster, topic)

    def _fill(self, cluster: GrowingCluster, topic: str, brokers: int) -> None:
        bootstrap = cluster.plan.address(1)
        with SteadyProducer(bootstrap, topic, keys=500, per_second=20, settings=QUIET) as producer:
            for broker_id in cluster.grow(brokers):
                began = time.monotonic()
                cluster.fill(broker_id)
                self.fill_seconds.append(time.monotonic() - began)
                print(f"ottla broker fill {broker_id}: {self.fill_seconds[-1]:.1f} s", flush=True)
        if producer.ledger.failed:
            raise RuntimeError(f"a send failed during the move: {producer.ledger.failed[0]}")

    def _measure(self, series: str, cluster: GrowingCluster, topic: str) -> None:
        brokers = len(cluster.brokers)
        for found, reference in self._tries(cluster, topic):
            used = found.cores / (brokers * self.cores)
            self.points.append(
                Point(series, brokers, found.mb_per_second, reference.mb_per_second, used)
            )
            print(
                f"{series}, {brokers} brokers: {found.mb_per_second:.1f} MB/s with {used:.0%} of "
                f"the quota; reference {reference.mb_per_second:.1f} MB/s",
                flush=True,
            )

    def _tries(self, cluster: GrowingCluster, topic: str) -> list[list[load.Throughput]]:
        with _topic(self.reference, PARTITIONS_PER_BROKER, 1) as other:
            while True:
                self.reference.settle()
                cluster.settle()
                loads = [
                    load.Load(cluster, topic, self.records),
                    load.Load(self.reference, other, self.records),
                ]
                try:
                    tries = load.measure(loads, self.seconds, _TRIES)
                except* ProtocolError as errors:
                    print(f"{errors.exceptions[0]!r}; the controllers' last lines:")
                    for one in (cluster, self.reference):
                        print(*one.controller_log()[-5:], sep="\n", flush=True)
                    self.repeats += 1
                    if self.repeats > _REPEATS_MAX:
                        raise
                else:
                    return tries

    def _measure_idle(self, cluster: GrowingCluster, topic: str) -> None:
        partitions = cluster.partitions(topic)
        streams = {(p.leader_id, r) for p in partitions for r in p.replicas if r != p.leader_id}
        cluster.settle()
        for _ in range(_TRIES):
            cores = cluster.cores_during(_IDLE_SECONDS / _TRIES)
            controller = cores.pop(cluster.controller_id)
            self.idle.append(Idle(len(cores), len(streams), sum(cores.values()), controller))


@contextlib.contextmanager
def _topic(cluster: GrowingCluster, partitions: int, replicas: int) -> Iterator[str]:
    name = f"scale-{next(_TOPICS)}"
    with cluster.admin() as admin:
        admin.create_topic(name, partitions, replicas)
        yield name
        admin.delete_topic(name)
