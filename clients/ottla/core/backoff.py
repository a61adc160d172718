"""Exponential back-off. It only computes the delays: the caller waits."""

from random import Random


class Backoff:
    """The delays between the attempts of one operation. They double from `first_ms` to `max_ms`.

    With `jitter`, each delay is shortened by up to a half, so that peers do not retry in step.
    """

    __slots__ = ("_first_ms", "_jitter", "_max_ms", "delay_ms")

    def __init__(self, first_ms: int, max_ms: int, *, jitter: Random | None = None) -> None:
        self._first_ms, self._max_ms, self._jitter = min(first_ms, max_ms), max_ms, jitter
        self.delay_ms = self._first_ms
        """The next delay, without jitter."""

    @property
    def is_at_max(self) -> bool:
        return self.delay_ms == self._max_ms

    def next_delay_ms(self) -> int:
        return round(1000 * self.next_delay_seconds())

    def next_delay_seconds(self) -> float:
        """Return the delay before the next attempt, and double the one after it."""
        delay_ms, self.delay_ms = self.delay_ms, min(2 * self.delay_ms, self._max_ms)
        return delay_ms * (self._jitter.uniform(0.5, 1.0) if self._jitter else 1) / 1000

    def reset(self) -> None:
        self.delay_ms = self._first_ms
