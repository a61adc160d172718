"""What each repetition does. Its fault and its number decide everything but the timing."""

from __future__ import annotations

from dataclasses import dataclass
from enum import StrEnum
from itertools import product


class Fault(StrEnum):
    FLIP = "flip"
    CUT = "cut"
    FILES = "files"
    SNAPSHOT = "snapshot"
    POWER = "power"
    CLOCK = "clock"
    COMPACTED = "compacted"


class Outage(StrEnum):
    """Which nodes are down while the files of the victim are damaged."""

    ALONE = "alone"
    TOGETHER = "together"
    """All nodes. The victim returns first."""
    IN_TURN = "in turn"
    """One node, and later the other two. The victim returns with the node that lags, so that it is
    the only replica that can be elected."""


FILES = (
    "last segment",
    "offset index",
    "log/checkpoints.lmdb/data.mdb",
    "batch header",
    "metadata/journal",
    "segment",
    "time index",
    "log/stop.mark",
    "last segment",
    "partition.metadata",
    "metadata/voter.mark",
    "batch header",
    "log/meta.properties",
)
"""Paths are files of the node. The others are damaged once in each of the victim's logs. The length
shares no factor with that of `_STOPS`, so that all pairs occur."""
_STOPS = tuple(product((True, False), Outage))


@dataclass(frozen=True, slots=True)
class Plan:
    fault: Fault
    number: int

    @property
    def is_kill(self) -> bool:
        """Whether nodes end by SIGKILL, and not by a clean stop."""
        return _STOPS[self.number % len(_STOPS)][0]

    @property
    def outage(self) -> Outage:
        return _STOPS[self.number % len(_STOPS)][1]

    @property
    def file(self) -> str:
        return FILES[self.number % len(FILES)]

    @property
    def loses_checkpoints(self) -> bool:
        return self.number % 5 in (1, 3)

    @property
    def ends_compaction(self) -> bool:
        """Whether a compacted topic gets `cleanup.policy=delete` before the damage.

        Eight repetitions have all combinations of this and the next two properties.
        """
        return not self.number & 1

    @property
    def moves_replica(self) -> bool:
        return not self.number & 2

    @property
    def has_open_transaction(self) -> bool:
        return not self.number & 4

    @property
    def snapshot_folders(self) -> tuple[str, ...]:
        """An old voter and a voter that lags are a majority, which Raft does not survive."""
        return ("log",) if self.outage is Outage.IN_TURN else ("log", "metadata")
