"""Keeps the leadership of a partition from passing endlessly between disconnected brokers. No I/O.

A leader that too few followers reach *resigns*: it hands the leadership to another replica that has
all committed records (an *eligible leader replica*). If all brokers are cut off from each other,
each new leader would do the same. A pause between resignations slows this down.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final

PAUSE_MS_MIN: Final = 10_000
PAUSE_MS_MAX: Final = 300_000


@dataclass(frozen=True, slots=True)
class ResignationPause:
    """The time during which a replica that has resigned does not resign again.

    The pause doubles with each resignation, and is reset once the partition has enough in-sync
    replicas.
    """

    until_ms: int = 0
    duration_ms: int = 0

    def is_over(self, now_ms: int) -> bool:
        return not self.duration_ms or now_ms >= self.until_ms

    def doubled(self, now_ms: int) -> ResignationPause:
        duration_ms = min(max(2 * self.duration_ms, PAUSE_MS_MIN), PAUSE_MS_MAX)
        return ResignationPause(now_ms + duration_ms, duration_ms)


NO_PAUSE: Final = ResignationPause()
