"""Computes the points of the console's plots: the cluster's rates, latencies and lag.

A *pulse* is one broker's report of its cumulative traffic counters. A `ClusterTrafficSample` is
computed from the differences between two successive pulses of each broker.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Final

lazy from broker.generated.gateway_pb2 import Pulse

_NS_PER_MS: Final = 1e6


@dataclass(frozen=True, slots=True)
class ClusterTrafficSample:
    """The cluster's rates, latencies and lag at one moment.

    Rates are per second. Latencies are those of Produce in ms, and are None if there was no
    request. The lag is None if a part of it is unknown.
    """

    taken_seconds: float
    records_in: float
    records_out: float
    bytes_in: float
    bytes_out: float
    mean_ms: float | None
    p99_ms: float | None
    lag: int | None


def sample_between(
    earlier: Mapping[int, Pulse],
    later: Mapping[int, Pulse],
    seconds: float,
    taken_seconds: float,
    lag: int | None,
) -> ClusterTrafficSample:
    """Return the sample for the time between two rounds of pulses.

    A broker whose `broker_epoch` changed between its two pulses is left out, because a restart
    resets its counters.
    """
    pairs = [
        (earlier[broker_id], pulse)
        for broker_id, pulse in later.items()
        if broker_id in earlier and earlier[broker_id].broker_epoch == pulse.broker_epoch
    ]

    def growth(name: str) -> int:
        # A counter decreases when a topic is deleted. That must not give a negative rate.
        return sum(max(0, getattr(new, name) - getattr(old, name)) for old, new in pairs)

    buckets: Counter[int] = Counter()
    for old, new in pairs:
        buckets.update(dict(enumerate(new.produce_buckets)))
        buckets.subtract(dict(enumerate(old.produce_buckets)))
    count = buckets.total()
    mean_ms = p99_ms = None
    if count:
        mean_ms = growth("produce_total_ns") / count / _NS_PER_MS
        p99_ms = _quantile_ns(buckets, rank=0.99 * count) / _NS_PER_MS
    return ClusterTrafficSample(
        taken_seconds=taken_seconds,
        records_in=growth("records_in") / seconds,
        records_out=growth("records_out") / seconds,
        bytes_in=growth("bytes_in") / seconds,
        bytes_out=growth("bytes_out") / seconds,
        mean_ms=mean_ms,
        p99_ms=p99_ms,
        lag=lag,
    )


def _quantile_ns(buckets: Mapping[int, int], rank: float) -> float:
    """Estimate the duration at position `rank` in the histogram, in ns.

    Bucket n has the durations from 2^(n-1) to 2^n, which are assumed to be spread evenly.
    """
    for bits, count in sorted(buckets.items()):
        if count and rank <= count:
            lower_ns = 2.0 ** (bits - 1)
            return lower_ns * (1 + rank / count)
        rank -= count
    return 0.0
