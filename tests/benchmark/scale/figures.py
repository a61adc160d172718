"""What a run measures, and how near it is to the ideal line. Pure."""

from __future__ import annotations

import statistics
from collections.abc import Sequence
from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class Point:
    series: str
    brokers: int
    mb_per_second: float
    reference_mb_per_second: float
    """Of a cluster of one broker with the same quota, in the same seconds."""
    quota_used: float


@dataclass(frozen=True, slots=True)
class Idle:
    """The cores that a cluster without clients uses."""

    brokers: int
    streams: int
    all_brokers_cores: float
    controller_cores: float


def grouped(points: Sequence[Point]) -> dict[str, dict[int, list[Point]]]:
    """By series and by the number of brokers."""
    found: dict[str, dict[int, list[Point]]] = {}
    for point in sorted(points, key=lambda point: (point.series, point.brokers)):
        found.setdefault(point.series, {}).setdefault(point.brokers, []).append(point)
    return found


def shares_of_ideal(series: dict[int, list[Point]], brokers: int, *, paired: bool) -> list[float]:
    """The throughput of each broker, divided by its median in the smallest cluster of the series.

    With `paired`, each throughput is first divided by that of its reference. A series that begins
    with one broker needs no median then: the reference is such a cluster.
    """

    def per_broker(point: Point) -> float:
        speed = point.reference_mb_per_second if paired else 1.0
        return point.mb_per_second / speed / point.brokers

    base = statistics.median(map(per_broker, series[min(series)]))
    if paired and 1 in series:
        base = 1.0
    return [per_broker(point) / base for point in series[brokers]]
