"""The progress of a reassignment, measured by the bytes that are copied. Pure."""

from __future__ import annotations

from collections import deque
from collections.abc import Collection, Mapping
from dataclasses import dataclass
from typing import Final

WINDOW_MS: Final = 30_000
"""The rate is the average over this time.

The window is short, so that the rate soon reflects a throttle or a dead broker.
"""

Sizes = Mapping[int, Mapping[tuple[str, int], int]]
"""Bytes of each log, by broker and (topic, partition index)."""


@dataclass(frozen=True, slots=True)
class Copying:
    """A partition that is copied to the `adding` brokers. `others` are the brokers that already
    have it."""

    topic: str
    index: int
    adding: tuple[int, ...]
    others: tuple[int, ...]

    @property
    def key(self) -> tuple[str, int]:
        return self.topic, self.index


def bytes_of(sizes: Sizes, topic: str, index: int, brokers: tuple[int, ...]) -> int:
    """Return the size of the partition's largest log on these brokers."""
    return max((sizes.get(b, {}).get((topic, index), 0) for b in brokers), default=0)


def copied(sizes: Sizes, copying: Copying) -> tuple[int, int]:
    """Return the bytes that the adding brokers have, and the bytes that they will have."""
    partition_bytes = bytes_of(sizes, copying.topic, copying.index, copying.others)
    key = (copying.topic, copying.index)
    copied_bytes = sum(min(sizes.get(b, {}).get(key, 0), partition_bytes) for b in copying.adding)
    return copied_bytes, partition_bytes * len(copying.adding)


class Measure:
    """Tracks the bytes that are copied for one partition's reassignment.

    The final size is what the added replicas had at the first observation after the copy ended.
    Later records are not part of the move.
    """

    def __init__(self, copying: Copying) -> None:
        self.copying = copying
        self.there = 0
        """The bytes that the added replicas have received so far."""
        self.whole = 0
        """The bytes that the added replicas will have when the copy ends."""
        self.is_measured = False
        """Whether the copy has ended and all added brokers have reported their sizes since."""

    def note(self, sizes: Sizes, responded: Collection[int], *, is_open: bool) -> None:
        """Record an observation.

        `is_open` states whether the copy was in progress shortly before `sizes` were requested. For
        brokers that are not in `responded`, `sizes` has the previous values.
        """
        if self.is_measured:
            return
        if is_open:
            self.there, self.whole = copied(sizes, self.copying)
            return
        copying = self.copying
        self.is_measured = all(broker in responded for broker in copying.adding)
        self.there = self.whole = sum(sizes.get(b, {}).get(copying.key, 0) for b in copying.adding)


class Pace:
    """Estimates the rate of a reassignment over the last WINDOW_MS, and the remaining time."""

    def __init__(self) -> None:
        self._samples: deque[tuple[int, int]] = deque()

    def note(self, done: int, now_ms: int) -> None:
        """Record that `done` bytes in total have been copied by `now_ms`."""
        self._samples.append((now_ms, done))
        while self._samples[0][0] < now_ms - WINDOW_MS:
            self._samples.popleft()

    @property
    def bytes_per_second(self) -> float | None:
        """The average rate, or None until it can be measured."""
        if len(self._samples) < 2:
            return None
        (first_ms, first), (last_ms, last) = self._samples[0], self._samples[-1]
        if last_ms <= first_ms:
            return None
        return max(0, last - first) * 1_000 / (last_ms - first_ms)

    def seconds_left(self, rest: int) -> float | None:
        """Return the time that `rest` bytes will take, or None while nothing moves."""
        rate = self.bytes_per_second
        return rest / rate if rate else None
