"""What a scrape costs a broker with many partitions: its event loop's time, and the wait."""

from __future__ import annotations

import time
import urllib.request

from prometheus_client.parser import text_string_to_metric_families

from ottla.testing import Cluster
from tests.benchmark.measure import Measure
from tests.support.cluster.topics import create_topic
from tests.support.coordinators.commits import commit_offsets
from tests.support.waiting import wait_until

PARTITIONS = 1_000
_COMMIT_SECONDS_MAX = 120.0
_OPEN_SECONDS_MAX = 120.0
_LOOP_TIME = "ottla_metrics_scrape_slice_seconds_sum"
_LONGEST = "ottla_metrics_scrape_slice_max_seconds"
_CPU_TIME = "ottla_metrics_scrape_cpu_seconds_total"
_SLICES = "ottla_metrics_scrape_slice_seconds_count"


def scrape(measures: list[Measure], tries: int) -> None:
    """Three brokers with all partitions on each, and a group that has committed in all of them."""
    loop_time = Measure(f"loop time of a scrape, {PARTITIONS:,} partitions", "ms", True, "50 ms")
    cpu_time = Measure("CPU time of it", "ms", True)
    slice_time = Measure("mean slice of it, between which others have a turn", "ms", True, "1 ms")
    longest = Measure("longest slice of a scrape: so long the loop stood still", "ms", True, "5 ms")
    waited = Measure("a scrape as Prometheus sees it", "ms", True)
    series = Measure("series of a scrape", "", True)
    size = Measure("size of its page", "KB", True)
    with Cluster(brokers=3) as cluster:
        create_topic(cluster.bootstrap, "many", partitions=PARTITIONS)
        offsets = {("many", partition): 0 for partition in range(PARTITIONS)}
        commit_offsets(cluster.bootstrap, "one", offsets, _COMMIT_SECONDS_MAX)
        address = cluster.http_address(1)
        _until_all_logs_are_open(address)
        before = _page(address)
        for _ in range(tries):
            began = time.monotonic()
            text = _fetch(address)
            waited.values.append((time.monotonic() - began) * 1000)
            size.values.append(len(text) / 1000)
            page = _values(text)
            # A page tells of the scrapes that ended before it.
            taken = (page[_LOOP_TIME] - before[_LOOP_TIME]) * 1000
            loop_time.values.append(taken)
            cpu_time.values.append((page[_CPU_TIME] - before[_CPU_TIME]) * 1000)
            slice_time.values.append(taken / (page[_SLICES] - before[_SLICES]))
            longest.values.append(page[_LONGEST] * 1000)
            series.values.append(len(page))
            before = page
    measures += [loop_time, cpu_time, slice_time, longest, waited, series, size]


def _until_all_logs_are_open(address: str) -> None:
    """A partition has series once its log is open."""
    wait_until(
        lambda: _page(address)["ottla_logs"] >= PARTITIONS,
        "all logs to be open",
        seconds_max=_OPEN_SECONDS_MAX,
        pause_seconds=0.2,
    )


def _page(address: str) -> dict[str, float]:
    return _values(_fetch(address))


def _fetch(address: str) -> str:
    with urllib.request.urlopen(f"http://{address}/metrics", timeout=30) as response:
        return str(response.read().decode())


def _values(text: str) -> dict[str, float]:
    return {
        sample.name + "".join(sample.labels.values()): sample.value
        for family in text_string_to_metric_families(text)
        for sample in family.samples
    }
