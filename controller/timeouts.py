"""Time-outs that adapt to the usual delay of a peer or a thread."""

from __future__ import annotations

from typing import Final

DELAY_WEIGHT_HALF_LIFE_MS: Final = 15_000
"""The weight of an observed delay halves in this time."""
DELAY_MARGIN_FACTOR: Final = 6
"""A time-out is this many times the peer's usual delay."""
STUCK_MS_MIN: Final = 5_000
STUCK_MS_MAX: Final = 30_000
OBSERVATION_GAP_MS_MAX: Final = 600
"""The most time that one gap between two observations adds to a stall.

If the gap is longer, the observing thread was paused too, and probably the whole process or
machine.
"""


class PeerDelayEstimator:
    """Learns how late the messages of a live peer usually are, and how long to wait for them. Pure.

    A fixed time-out is too long on a quiet machine and too short on a busy one. Delays on a busy
    machine have a long tail, so their mean and variance say little about the next long one. The
    estimate is therefore the second longest recent delay: a single outlier does not count as usual.

    Callers record only the delays of messages that arrived before their time-out. A longer silence
    is a failure, and learning from it would slow down the detection of the next one.
    """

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
        """Return how long to wait for a message, within the inclusive bounds."""
        return min(
            max(least_ms, DELAY_MARGIN_FACTOR * self._second_ms * self._weight(now_ms)), most_ms
        )

    def _weight(self, now_ms: float) -> float:
        """Return the factor by which the recorded delays have decayed since the last `note`."""
        return float(0.5 ** ((now_ms - self._noted_at_ms) / DELAY_WEIGHT_HALF_LIFE_MS))


class StallDetector:
    """Measures how long another thread has been at the same step of its work. Pure.

    The thread is stuck after STUCK_MS_MIN. If its steps are usually slow, the limit grows up to
    STUCK_MS_MAX. A disk that needs seconds for every write is therefore not reported as stuck on
    every write.
    """

    def __init__(self) -> None:
        self.duration_ms = 0.0
        self.is_stuck = False
        self._step: int | None = None
        self._observed_at_ms = 0.0
        self._usual = PeerDelayEstimator()

    def observe(self, step: int | None, now_ms: float) -> None:
        """Record the number of the thread's current step. `step` is None if the thread is idle."""
        if step is not None and step == self._step:
            self.duration_ms += min(now_ms - self._observed_at_ms, OBSERVATION_GAP_MS_MAX)
            if self.duration_ms >= STUCK_MS_MIN:
                limit_ms = self._usual.timeout_ms(now_ms, STUCK_MS_MIN, STUCK_MS_MAX)
                self.is_stuck = self.is_stuck or self.duration_ms >= limit_ms
        elif self.duration_ms:
            # A shorter step could not raise the limit above STUCK_MS_MIN, so it is not recorded.
            if DELAY_MARGIN_FACTOR * self.duration_ms > STUCK_MS_MIN:
                self._usual.note(self.duration_ms, now_ms)
            self.duration_ms, self.is_stuck = 0.0, False
        self._step, self._observed_at_ms = step, now_ms
