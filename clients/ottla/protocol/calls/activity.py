"""The arguments and results of the calls that report the sizes and the growth of logs and disks."""

from __future__ import annotations

from dataclasses import dataclass
from enum import StrEnum


@dataclass(frozen=True, slots=True)
class ActivityQuestion:
    """Asks a broker for the size and the rate of writes of the partitions that it leads."""

    topics: tuple[str, ...] | None = None
    """None means all topics."""


@dataclass(frozen=True, slots=True)
class LeaderActivity:
    """A table with one row for each partition.

    It is sent as columns of equal length, because that takes a fraction of the time of objects.
    """

    topics: tuple[str, ...]
    partitions: tuple[int, ...]
    size_bytes: tuple[int, ...]
    records_per_second: tuple[float, ...]
    bytes_per_second: tuple[float, ...]


class DiskTrend(StrEnum):
    UNKNOWN = "unknown"
    NOT_GROWING = "not growing"
    GROWING = "growing"
    FULL = "full"


@dataclass(frozen=True, slots=True)
class DiskForecast:
    """When a log directory refuses writes, if its disk goes on filling as in the last hour."""

    path: str
    trend: str = DiskTrend.UNKNOWN
    """A value of `DiskTrend`."""
    full_in_ms: int | None = None
    """0 if the disk is full. None unless it is full or growing."""
    growth_bytes_per_second: int | None = None
    """None unless the disk is growing."""
