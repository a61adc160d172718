"""Remembers how much space a disk had left during its last hour. Pure."""

from __future__ import annotations

from collections import deque
from typing import Final, NamedTuple

HISTORY_MS: Final = 3_600_000
SAMPLE_INTERVAL_MS: Final = 10_000
SILENCE_MS_MAX: Final = 60_000
"""After this long without a measurement, as on a disk that hangs, the history is void."""


class SpaceSample(NamedTuple):
    time_ms: int
    left_bytes: int
    """The free bytes above the reserve."""


class SpaceHistory:
    """At most one sample for every 10 seconds of the last hour."""

    def __init__(self) -> None:
        self._samples: deque[SpaceSample] = deque()

    def note(self, left_bytes: int, now_ms: int) -> None:
        samples = self._samples
        if not self._is_current(now_ms):
            samples.clear()
        elif now_ms - samples[-1].time_ms < SAMPLE_INTERVAL_MS:
            return
        samples.append(SpaceSample(now_ms, left_bytes))
        while now_ms - samples[0].time_ms > HISTORY_MS:
            samples.popleft()

    def samples(self, now_ms: int) -> list[SpaceSample]:
        """Return the samples, with the oldest first."""
        return [*self._samples] if self._is_current(now_ms) else []

    def _is_current(self, now_ms: int) -> bool:
        return bool(self._samples) and now_ms - self._samples[-1].time_ms <= SILENCE_MS_MAX
