"""`make bench WHAT=scale`: throughput by the number of brokers, each limited to a share of a core.

docs/reference/measurements.md describes the method.
"""

from __future__ import annotations

import contextlib
import itertools
from collections.abc import Iterator, Mapping
from statistics import median
from typing import NamedTuple

from ottla.core.errors import ProtocolError
from tests.benchmark.recorded import Figures, Parser
from tests.benchmark.scale import load
from tests.benchmark.scale.cgroups import CpuController
from tests.benchmark.scale.cluster import GrowingCluster

BROKERS = (3, 6, 9)
QUOTA_CORES = 0.12
"""Of each broker. Nine, the reference and the load then fit on two cores."""
PARTITIONS_PER_BROKER = 8
"""Enough that each of nine brokers follows every other."""
_BATCH_RECORDS, _TRIES, _TRY_SECONDS, _ATTEMPTS = 16, 2, 4.0, 3
_TOPICS = itertools.count(1)


class Point(NamedTuple):
    mb_per_second: float
    reference_mb_per_second: float
    """Of a cluster of one broker with the same quota, in the same seconds."""
    cores: float


def note_round(figures: Figures, points: Mapping[int, Point]) -> None:
    """`points` are by the number of brokers."""
    per_broker = {n: p.mb_per_second / p.reference_mb_per_second / n for n, p in points.items()}
    for brokers, point in points.items():
        row, share = f"{brokers} brokers", per_broker[brokers] / per_broker[min(points)]
        figures.note(row, point.mb_per_second, "MB/s", "throughput")
        figures.note(row, 100 * share, "%", "share of linear growth")
        figures.note(row, 100 * point.cores / (brokers * QUOTA_CORES), "%", "quota used")


def measure(cluster: GrowingCluster, reference: GrowingCluster) -> Point:
    """The load begins again if a broker refuses a request, as after a change of leader."""
    with _topic(cluster, replicas=3) as topic, _topic(reference, replicas=1) as other:
        for _ in range(_ATTEMPTS):
            reference.settle()
            cluster.settle()
            loads = [
                load.Load(cluster, topic, _BATCH_RECORDS),
                load.Load(reference, other, _BATCH_RECORDS),
            ]
            try:
                tries = load.measure(loads, _TRY_SECONDS, _TRIES)
            except* ProtocolError as errors:
                print(repr(errors.exceptions[0]), *cluster.controller_log()[-5:], sep="\n")
            else:
                points = [(own.mb_per_second, one.mb_per_second, own.cores) for own, one in tries]
                return Point(*map(median, zip(*points, strict=True)))
    raise RuntimeError(f"the brokers refused the load {_ATTEMPTS} times")


@contextlib.contextmanager
def _topic(cluster: GrowingCluster, replicas: int) -> Iterator[str]:
    name = f"scale-{next(_TOPICS)}"
    with cluster.admin() as admin:
        admin.create_topic(name, PARTITIONS_PER_BROKER * len(cluster.brokers), replicas)
        yield name
        admin.delete_topic(name)


def main() -> None:
    parser = Parser("scale", __doc__)
    options = parser.parse_args()
    try:
        cpu = CpuController.find()
    except OSError as error:
        parser.error(str(error))
    figures = Figures()
    with contextlib.closing(GrowingCluster(cpu, QUOTA_CORES, 1)) as reference:
        reference.grow(1)
        for _ in range(options.rounds):
            points = {}
            with contextlib.closing(GrowingCluster(cpu, QUOTA_CORES, BROKERS[-1])) as cluster:
                for brokers in BROKERS:
                    cluster.grow(brokers)
                    points[brokers] = measure(cluster, reference)
            note_round(figures, points)
    parser.report(options, "scale", figures)


if __name__ == "__main__":
    main()
