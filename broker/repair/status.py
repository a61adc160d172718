"""The states and counts of repairs that a broker reports to operators."""

from __future__ import annotations

from dataclasses import dataclass
from enum import StrEnum


class RangeState(StrEnum):
    """The progress of the repair of one damaged range."""

    REPAIRING = "repairing"
    """The first attempt has not ended."""
    WAITING = "waiting"
    """A source that may have the records is unavailable, or they could not be written to this disk.
    """
    NO_COPY = "no_copy"
    """All sources have responded, and none has the records."""


@dataclass(frozen=True, slots=True)
class RangeStatus:
    """The damaged offsets [`base_offset`, `end_offset`) of a replica on this broker."""

    topic: str
    partition: int
    base_offset: int
    end_offset: int
    directory: str
    age_ms: int
    state: RangeState
    reason: str
    """What each source has responded."""
    absent: tuple[int, ...]
    """The brokers that may have the records, but cannot provide them now."""


@dataclass(slots=True)
class RepairCounts:
    """Counts the ranges of one log directory since the broker started. Each part of a range counts
    separately.
    """

    repaired: int = 0
    repaired_bytes: int = 0
    from_archive: int = 0
    """How many of the repaired ranges needed the archive."""
    given_up: int = 0
