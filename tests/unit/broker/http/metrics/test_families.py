from __future__ import annotations

import itertools

import pytest
from prometheus_client.core import HistogramMetricFamily

from broker.api.telemetry import series
from broker.http.metrics import families
from broker.http.metrics.families import LABEL_CACHE_SIZE, add_duration_histograms
from storage.process.measures import DurationHistogram


def test_a_bucket_holds_what_is_below_its_bound() -> None:
    durations = DurationHistogram()
    for nanoseconds in (0, 200_000, 2**20 - 1, 2**20, 10**12):
        durations.note(nanoseconds)
    family = add_duration_histograms(
        HistogramMetricFamily("c_seconds", "A c.", labels=["api"]), [(["Fetch"], durations)]
    )
    buckets = {sample.labels["le"]: sample.value for sample in family.samples[:-2]}
    assert list(buckets.items())[:3] == [("0.000262144", 2), ("0.001048576", 3), ("0.004194304", 4)]
    assert buckets["17.179869184"] == 4
    assert buckets["+Inf"] == 5
    assert all(low <= high for low, high in itertools.pairwise(buckets.values()))
    count, total = family.samples[-2:]
    assert (count.name, count.value) == ("c_seconds_count", 5)
    assert total.name == "c_seconds_sum"
    assert total.value == pytest.approx(1000.0023, abs=1e-4)


def test_the_labels_of_a_full_page_are_kept_for_the_next_one() -> None:
    ours = families.TOPICS_MAX + families.PARTITIONS_MAX + families.GROUP_TOPICS_MAX
    ours += families.GROUP_PARTITIONS_MAX
    ours += families.TOPICS_MAX + families.PARTITIONS_MAX  # those of a controller
    assert ours + series.SERIES_MAX + series.CLIENTS_MAX <= LABEL_CACHE_SIZE
