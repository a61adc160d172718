"""Keeps the leadership of a partition from circling among brokers that are all cut off. No I/O."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final

PAUSE_MS_MIN: Final = 10_000
PAUSE_MS_MAX: Final = 300_000


@dataclass(frozen=True, slots=True)
class ResignationPause:
    """The time in which a replica does not resign to an eligible leader replica again.

    It doubles with each resignation, and is forgotten once the partition has enough members in
    sync.
    """

    until_ms: int = 0
    duration_ms: int = 0

    def is_over(self, now_ms: int) -> bool:
        return not self.duration_ms or now_ms >= self.until_ms

    def doubled(self, now_ms: int) -> ResignationPause:
        duration_ms = min(max(2 * self.duration_ms, PAUSE_MS_MIN), PAUSE_MS_MAX)
        return ResignationPause(now_ms + duration_ms, duration_ms)


NO_PAUSE: Final = ResignationPause()
