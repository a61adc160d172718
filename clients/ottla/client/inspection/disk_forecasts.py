"""Asks the brokers when their disks are full, and finds the topics that fill a disk."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Final

from ottla.client.inspection.activity import PartitionActivity
from ottla.client.inspection.broker_calls import ask_brokers
from ottla.core.text.units import duration_text
from ottla.protocol.calls import table
from ottla.protocol.calls.activity import DiskForecast, DiskTrend
from ottla.protocol.calls.call import NoArguments
lazy from ottla.client.admin import Admin
lazy from ottla.client.reassignments import LogDirectoryDescription

_YEAR_MS: Final = 365 * 86_400_000


@dataclass(frozen=True, slots=True)
class TopicOnDisk:
    """The replicas of one topic in one log directory."""

    topic: str
    path: str
    size_bytes: int
    bytes_per_second: float | None
    """What the leaders of these replicas accept. It is None if one of them did not report."""


def disk_forecasts(
    admin: Admin, broker_ids: Iterable[int]
) -> Mapping[int, tuple[DiskForecast, ...]]:
    """Return the forecast of each log directory, by broker. A broker that fails is absent."""
    return ask_brokers(admin.cluster, broker_ids, table.LOGS_FORECAST, NoArguments())[0]


def most_urgent(forecasts: Sequence[DiskForecast]) -> DiskForecast:
    """Return the forecast that stands for a broker: that of the disk that is full first.

    A broker is "not growing" only if that is known of all its disks.
    """

    def urgency(forecast: DiskForecast) -> tuple[bool, int, bool]:
        full_in_ms = forecast.full_in_ms
        return full_in_ms is None, full_in_ms or 0, forecast.trend == DiskTrend.NOT_GROWING

    return min(forecasts, key=urgency, default=DiskForecast(""))


def forecast_text(forecast: DiskForecast | None) -> str:
    """Return a forecast as text: "in 2 h 05 min", "full", "not growing" or "unknown"."""
    if forecast is None:
        return DiskTrend.UNKNOWN.value
    if forecast.trend != DiskTrend.GROWING or forecast.full_in_ms is None:
        return str(forecast.trend)
    if forecast.full_in_ms > _YEAR_MS:
        return "in over a year"
    return f"in {duration_text(forecast.full_in_ms)}"


def topics_on_disks(
    directories: Iterable[LogDirectoryDescription], partitions: Iterable[PartitionActivity]
) -> list[TopicOnDisk]:
    """Return the topics in one broker's directories, ranked by bytes per second and then by size.

    Only the logs of `partitions` count, so topics that the user may not describe are left out.
    """
    rates = {(row.topic, row.partition): row.bytes_per_second for row in partitions}
    found = []
    for directory in directories:
        keys_by_topic = defaultdict(list)
        for key in sorted(directory.sizes.keys() & rates.keys()):
            keys_by_topic[key[0]].append(key)
        for topic, keys in keys_by_topic.items():
            known = [rate for key in keys if (rate := rates[key]) is not None]
            size_bytes = sum(directory.sizes[key] for key in keys)
            total = round(sum(known), 2) if len(known) == len(keys) else None
            found.append(TopicOnDisk(topic, directory.path, size_bytes, total))
    return sorted(found, key=lambda row: (-(row.bytes_per_second or 0), -row.size_bytes))
