"""The metric families that collectors yield, and the caps on their number of series.

A *family* is one Prometheus metric with all its series. A *collector* is a generator that runs at
each scrape of `/metrics`. For each metric it yields a GaugeMetricFamily, CounterMetricFamily or
HistogramMetricFamily. If the number of series grows with the number of topics, partitions, groups
or clients, the collector yields a `HighCardinalityFamily`. A collector that runs for a long time
yields None now and again, so that the event loop can do other work.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from functools import lru_cache
from typing import Any, Final, TypeAlias

from prometheus_client import generate_latest
from prometheus_client.core import (
    CounterMetricFamily,
    GaugeMetricFamily,
    HistogramMetricFamily,
    Metric,
)

from broker.http.metrics.activity import IDLE_RANK
from storage.process.measures import DurationHistogram

BUCKET_BOUND_EXPONENTS: Final = (18, 20, 22, 24, 26, 28, 30, 32, 34)
"""Upper bounds of durations, 2^n ns each: 0.26 ms, 1 ms, 4.2 ms, … 17 s."""
LABEL_CACHE_SIZE: Final = 24_576
"""How many label texts are cached.

This must exceed all caps on series together. Otherwise each scrape would evict the labels that the
next scrape needs.
"""

TOPICS_MAX: Final = 1_000
PARTITIONS_MAX: Final = 2_000
GROUP_TOPICS_MAX: Final = 1_000
GROUP_PARTITIONS_MAX: Final = 5_000
_CAPPED_SERIES_KINDS: Final = (
    "topics",
    "partitions",
    "group_topics",
    "group_partitions",
    "share_deliveries",
    "share_lags",
)


@dataclass(frozen=True, slots=True)
class HighCardinalityFamily:
    """A metric with a series for each partition, topic, group or client.

    prometheus_client takes 5 to 20 µs for a line of text and needs all samples at once. Lines of
    this family take 0.3 µs each, and `samples` may be a generator, which is read once.
    """

    head: CounterMetricFamily | GaugeMetricFamily
    """The family's name, help text and type, without samples."""
    samples: Iterable[tuple[str, float]]
    """The samples, each as (result of `label_text`, value)."""


Family: TypeAlias = Metric | HighCardinalityFamily


class FixedFamiliesCollector:
    """A few families in the form that the library's encoders read."""

    def __init__(self, *families: Metric) -> None:
        self._families = families

    def collect(self) -> Iterable[Metric]:
        return self._families


def add_samples[CounterOrGauge: (CounterMetricFamily, GaugeMetricFamily)](
    family: CounterOrGauge, series: Iterable[tuple[Sequence[object], float]]
) -> CounterOrGauge:
    """Add a sample for each (label values, value)."""
    for labels, value in series:
        family.add_metric([str(label) for label in labels], value)
    return family


def add_duration_histograms(
    family: HistogramMetricFamily, series: Iterable[tuple[Sequence[object], DurationHistogram]]
) -> HistogramMetricFamily:
    """Add a histogram in seconds for each (label values, durations)."""
    for labels, durations in series:
        counts = durations.buckets.copy()
        buckets = [
            (bound, sum(counts[: bits + 1]))
            for bits, bound in zip(BUCKET_BOUND_EXPONENTS, _BUCKET_BOUNDS, strict=True)
        ]
        buckets.append(("+Inf", sum(counts)))
        family.add_metric([str(label) for label in labels], buckets, durations.total_ns / 1e9)
    return family


@lru_cache(LABEL_CACHE_SIZE)
def label_text(*labels: tuple[str, str]) -> str:
    """Return the text that the library writes between the braces for these (name, value) pairs."""
    family = Metric("x", "", "gauge")
    family.add_sample("x", dict(labels), 0)
    line = generate_latest(FixedFamiliesCollector(family)).decode()
    return line[line.index("{") + 1 : line.rindex("}")]


_BUCKET_BOUNDS: Final = tuple(repr(2**bits / 1e9) for bits in BUCKET_BOUND_EXPONENTS)

# The constants `TOPICS_MAX` to `GROUP_PARTITIONS_MAX` cap the series of a page. Active items come
# first (activity.py). The items beyond a cap are only counted.


class OmittedSeriesCounts:
    """How many items the caps have left out of one scrape, by kind.

    Its metric comes after the others, because the counts are complete only then.
    """

    def __init__(self) -> None:
        self._counts = dict.fromkeys(_CAPPED_SERIES_KINDS, 0)
        self.active_kinds: set[str] = set()
        """The kinds of which an active item was left out."""

    def note(self, kind: str, count: int, *, has_active: bool) -> None:
        """Store how many items of `kind` were left out. A negative `count` is stored as 0."""
        self._counts[kind] = max(count, 0)
        if has_active:
            self.active_kinds.add(kind)

    def note_ranked(self, kind: str, ranked: Sequence[tuple[Any, ...]], count_max: int) -> None:
        """Count the items beyond `count_max`. Each item begins with its rank, the lowest first."""
        has_active = len(ranked) > count_max and ranked[count_max][0] < IDLE_RANK
        self.note(kind, len(ranked) - count_max, has_active=has_active)

    def families(self) -> Iterator[Family]:
        yield add_samples(
            GaugeMetricFamily(
                "ottla_metrics_left_out",
                "Topics, partitions and topics of groups that have no series because a cap is "
                "reached.",
                labels=["kind"],
            ),
            [([kind], count) for kind, count in self._counts.items()],
        )
