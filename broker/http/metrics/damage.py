"""Metrics of damaged data on the disks, of its repair, and of the scrubber that finds it.

The *scrubber* periodically reads all logs to detect corruption. A damaged *range* is a range of
offsets in one log that cannot be read.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator

from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily

from broker.http.metrics.families import Family, add_samples
from broker.repair.service import RepairService
from broker.repair.status import RangeState
from storage.scrubbing.scrubber import Scrubber


def damage_families(scrubber: Scrubber, repair: RepairService) -> Iterator[Family]:
    scrubs = {scrub.directory.path: scrub for scrub in scrubber.directories}
    states = {path: scrub.current() for path, scrub in scrubs.items()}

    def by_directory(
        kind: type[CounterMetricFamily | GaugeMetricFamily],
        name: str,
        description: str,
        values: dict[str, float],
    ) -> Family:
        family = kind(name, description, labels=["directory"])
        for path in scrubs:
            family.add_metric([path], values.get(path, 0))
        return family

    yield by_directory(
        CounterMetricFamily,
        "ottla_damage_found",
        "Damaged ranges, indexes and other files that a reader or the scrubber found.",
        {path: scrub.directory.damage_count for path, scrub in scrubs.items()},
    )
    yield by_directory(
        GaugeMetricFamily,
        "ottla_damage_recent_places",
        "Damaged ranges and files that were found within 30 days, also before a restart.",
        {path: state.damage_count for path, state in states.items()},
    )
    yield by_directory(
        CounterMetricFamily,
        "ottla_damage_repaired_ranges",
        "Damaged ranges that were repaired from a replica or the archive.",
        {path: counts.repaired for path, counts in repair.counts.items()},
    )
    yield by_directory(
        CounterMetricFamily,
        "ottla_damage_given_up_ranges",
        "Damaged ranges whose loss an operator accepted.",
        {path: counts.given_up for path, counts in repair.counts.items()},
    )
    ranges = Counter(damaged.state for damaged in repair.ranges())
    yield add_samples(
        GaugeMetricFamily(
            "ottla_damaged_ranges",
            "Ranges of offsets that this broker cannot serve: repairing, waiting or no_copy.",
            labels=["state"],
        ),
        [([state.value], ranges[state]) for state in RangeState],
    )
    yield by_directory(
        CounterMetricFamily,
        "ottla_scrub_read_bytes",
        "Bytes that the scrubber has read.",
        {path: scrub.read_bytes for path, scrub in scrubs.items()},
    )
    yield by_directory(
        GaugeMetricFamily,
        "ottla_scrub_age_seconds",
        "Time since the last complete scrub of a log directory ended, or since its first use.",
        {path: (state.time_ms - (state.finished_ms or 0)) / 1000 for path, state in states.items()},
    )
    yield CounterMetricFamily(
        "ottla_scrub_cpu_seconds", "CPU time of the scrubber.", scrubber.cpu_limit.spent_ms / 1000
    )
