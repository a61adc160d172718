"""The two ways to measure usage against a quota: a rate over time windows, and a token bucket.

A *pause* is the throttle time of a client that exceeds its quota. This module reads no clock: the
time is an argument.
"""

from __future__ import annotations

import math
from collections import deque
from typing import Final

DEFAULT_WINDOW_COUNT: Final = 11
"""Default of quota.window.num: the windows kept, including the current one."""
DEFAULT_WINDOW_MS: Final = 1_000
"""Default of quota.window.size.seconds."""


class WindowedRate:
    """The recorded amounts of the last windows, one number per window, at most `windows`.

    A rate is an average over at least `windows` - 1 windows, even if the client became active
    later. A client that was idle may therefore use the quota of all these windows in one burst.
    """

    __slots__ = ("_samples", "_window_ms", "_windows")

    def __init__(
        self, windows: int = DEFAULT_WINDOW_COUNT, window_ms: int = DEFAULT_WINDOW_MS
    ) -> None:
        self._windows = windows
        self._window_ms = window_ms
        self._samples: deque[tuple[int, float]] = deque(maxlen=windows)  # (begun at, amount)

    def record(self, amount: float, now_ms: int) -> None:
        if self._samples and now_ms - self._samples[-1][0] < self._window_ms:
            begun_ms, earlier_amount = self._samples.pop()
            self._samples.append((begun_ms, earlier_amount + amount))
        else:
            self._samples.append((now_ms, amount))

    def throttle_ms(self, limit: float, now_ms: int, amount: float = 0.0) -> int:
        """Return how long to pause until the rate, with `amount` added, is `limit` per second.

        Returns 0 if the rate is within the limit.
        """
        samples = self._samples
        while samples and now_ms - samples[0][0] >= self._windows * self._window_ms:
            samples.popleft()
        elapsed_ms = now_ms - samples[0][0] if samples else 0
        missing_windows = self._windows - 1 - elapsed_ms // self._window_ms
        if missing_windows > 0:
            elapsed_ms += missing_windows * self._window_ms
        # With `windows` = 1 the elapsed time may be 0, so divide by one window at least.
        elapsed_ms = max(elapsed_ms, self._window_ms)
        rate = (sum(recorded for _, recorded in samples) + amount) * 1_000 / elapsed_ms
        return 0 if rate <= limit else round((rate - limit) / limit * elapsed_ms)

    @property
    def is_idle(self) -> bool:
        """Whether nothing is recorded. `throttle_ms` removes expired windows: call it first."""
        return not self._samples

    def burst(self, limit: float) -> float:
        """Return the most that an idle client may use at once without a pause."""
        return limit * max(self._windows - 1, 1) * self._window_ms / 1_000


_ROUNDING_TOLERANCE_MS: Final = 1e-6


class TokenBucket:
    """A bucket that starts full and gains `rate` tokens per second.

    It stores no more tokens than it gains in `burst_seconds`.

    A caller may take more tokens than the bucket has, so that no request is too large to ever
    succeed. The bucket is then below zero, and callers must wait until it has refilled to zero.
    """

    __slots__ = ("_burst_seconds", "_rate", "_tokens", "_updated_ms")

    def __init__(self, rate: float, burst_seconds: float, now_ms: int) -> None:
        self._rate = rate
        self._burst_seconds = burst_seconds
        self._tokens = rate * burst_seconds
        self._updated_ms = now_ms

    def set_rate(self, rate: float, now_ms: int) -> None:
        """Change the rate from `now_ms` on. A bucket below zero stays below zero."""
        self._refill(now_ms)
        self._rate = rate
        self._tokens = min(self._tokens, rate * self._burst_seconds)

    def take(self, count: float, now_ms: int) -> None:
        """Take `count` tokens, however many are left. A negative count returns tokens."""
        self._refill(now_ms)
        self._tokens = min(self._tokens - count, self._rate * self._burst_seconds)

    def throttle_ms(self, now_ms: int) -> int:
        """Return how long the bucket needs to refill to zero; 0 if it is not below zero."""
        self._refill(now_ms)
        owed_ms = -self._tokens / self._rate * 1_000
        return max(0, math.ceil(owed_ms - _ROUNDING_TOLERANCE_MS))

    def _refill(self, now_ms: int) -> None:
        gained = (now_ms - self._updated_ms) / 1_000 * self._rate
        self._tokens = min(self._tokens + gained, self._rate * self._burst_seconds)
        self._updated_ms = now_ms
