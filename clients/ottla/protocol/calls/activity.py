"""The arguments and results of the calls that report the sizes and the growth of logs and disks."""

from __future__ import annotations

from dataclasses import dataclass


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
