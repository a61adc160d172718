"""Metrics of mirror links. Only the broker that runs the links reports samples."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator

from prometheus_client.core import GaugeMetricFamily

from broker.http.metrics.families import Family
lazy from ottla.protocol.calls.mirror import LinkStatus


def mirror_families(statuses: Iterable[LinkStatus]) -> Iterator[Family]:
    records = GaugeMetricFamily(
        "ottla_mirror_lag_records",
        "Offsets that the source has and the copy lacks. Absent while that is unknown.",
        labels=["link"],
    )
    seconds = GaugeMetricFamily(
        "ottla_mirror_lag_seconds",
        "How far the slowest partition is behind the source. Absent while that is unknown.",
        labels=["link"],
    )
    topics = GaugeMetricFamily(
        "ottla_mirror_topics",
        "Topics that are mirroring, stopped, promoting or promoted.",
        labels=["link", "state"],
    )
    for status in statuses:
        name = status.link.name
        if (lag_records := status.lag_records) is not None:
            records.add_metric([name], lag_records)
        if (lag_ms := status.lag_ms) is not None:
            seconds.add_metric([name], lag_ms / 1000)
        for state, count in Counter(topic.state for topic in status.topics).items():
            topics.add_metric([name, state], count)
    yield from (records, seconds, topics)
