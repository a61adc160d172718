"""Learns how late the messages of a live peer usually are, and how long to wait for them. Pure.

A fixed time-out is too long on a quiet machine and too short on a busy one. Delays on a busy
machine have a long tail, so their mean and variance say little about the next long one. The
estimate is therefore the second longest recent delay: a single hiccup does not count as usual.

Callers note only delays that ended before they gave up. A longer silence is a failure, and learning
from it would slow down the detection of the next one.
"""

from __future__ import annotations

from typing import Final

HALF_LIFE_MS: Final = 15_000
"""After this time, a delay counts half."""
MARGIN: Final = 6
"""A peer may be this many times later than usual."""


class UsualDelay:
    """See the module."""

    __slots__ = ("_longest_ms", "_noted_at_ms", "_second_ms")

    def __init__(self) -> None:
        self._longest_ms = 0.0
        self._second_ms = 0.0
        self._noted_at_ms = float("-inf")

    def note(self, delay_ms: float, now_ms: float) -> None:
        """Count a message that came `delay_ms` late. An early one has a negative delay."""
        weight = self._weight(now_ms)
        _, self._second_ms, self._longest_ms = sorted(
            (delay_ms, self._second_ms * weight, self._longest_ms * weight)
        )
        self._noted_at_ms = now_ms

    def timeout_ms(self, now_ms: float, least_ms: float, most_ms: float) -> float:
        """How long to wait for a message, within the inclusive bounds."""
        return min(max(least_ms, MARGIN * self._second_ms * self._weight(now_ms)), most_ms)

    def _weight(self, now_ms: float) -> float:
        return float(0.5 ** ((now_ms - self._noted_at_ms) / HALF_LIFE_MS))
