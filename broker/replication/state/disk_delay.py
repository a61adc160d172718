"""Decides when a disk is too slow for its replica to stay in the ISR. No I/O.

A replica leaves only if its disk is far slower than those of enough other members. A disk's *delay*
is how long its writes take. Each broker measures it in its writer threads, which excludes network
and CPU delays. Followers report their delay to the leader.

Delays are rounded down to 0, 50, 100, 200, 400 ms and so on, so that they rarely change.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterable
from typing import Final, NamedTuple

SAMPLE_MS: Final = 250
STEP_MS_MIN: Final = 50
SLOW_MS: Final = 200
"""A disk with less delay is never slow."""
FACTOR: Final = 4
"""A disk is "far slower" if its delay is at least this many times another's."""
LEAVE_AFTER_MS: Final = 5_000
"""A replica leaves the ISR after its disk has been far slower than the others for this long."""
HEALTHY_MIN: Final = 2
"""A slow disk never shrinks the ISR below this size, or below `min.insync.replicas`."""

WINDOW_SAMPLES: Final = 6
"""A disk's delay is the maximum of this many recent samples (1.5 s). That covers the second between
two probes of an idle disk."""
LASTING_SAMPLES: Final = 16
RECOVERY_MS_MIN: Final = 10_000
RECOVERY_MS_MAX: Final = 320_000
"""A disk that was slow for 4 s must be fast for RECOVERY_MS_MIN before its replicas rejoin the ISR.
Each relapse doubles that wait, up to RECOVERY_MS_MAX. The doubling starts over once the disk has
been fast for twice RECOVERY_MS_MAX."""
STUCK_SAMPLES: Final = 60
"""A disk whose current operation has run for 15 s is treated as full."""
_DELAY_MS_MAX: Final = 1 << 20


class DiskDelay(NamedTuple):
    now_ms: int = 0
    recent_ms: int = 0
    """The peak delay of a slow disk until it has recovered; otherwise the current delay."""


NO_DELAY: Final = DiskDelay()


def is_far_slower(delay_ms: int, others: Iterable[DiskDelay], required_in_sync: int) -> bool:
    """Whether the `others` include enough disks far faster than `delay_ms` to form an ISR."""
    if delay_ms < SLOW_MS:
        return False
    # The real delay can be almost twice the rounded one.
    healthy = sum(FACTOR * max(2 * one.now_ms, STEP_MS_MIN) <= delay_ms for one in others)
    return healthy >= max(HEALTHY_MIN, required_in_sync)


class DelayHistory:
    """Computes a disk's delay from samples.

    Time is counted in samples, so a process pause counts as only one slow operation.
    """

    __slots__ = ("_fast", "_held_ms", "_recovery_ms", "_running", "_slow", "_window", "delay")

    def __init__(self) -> None:
        self.delay = NO_DELAY
        self._window: deque[int] = deque(maxlen=WINDOW_SAMPLES)
        self._slow = self._fast = self._running = 0
        self._held_ms = 0
        self._recovery_ms = 0

    @property
    def is_slow(self) -> bool:
        """Whether the disk has been slow for some seconds, and has not recovered yet."""
        return bool(self._held_ms)

    @property
    def is_stuck(self) -> bool:
        return self._running >= STUCK_SAMPLES

    def on_sample(self, longest_ms: int, running_ms: int) -> None:
        """Record the duration of the slowest disk operation since the last sample, and how long the
        current operation has run."""
        self._window.append(max(longest_ms, running_ms))
        self._running = self._running + 1 if running_ms > self._running * SAMPLE_MS / 2 else 0
        steps = min(max(self._window), _DELAY_MS_MAX) // STEP_MS_MIN
        now_ms = STEP_MS_MIN << (steps.bit_length() - 1) if steps else 0
        if now_ms >= SLOW_MS:
            self._slow, self._fast = self._slow + 1, 0
            if self._slow >= LASTING_SAMPLES:
                if not self._held_ms:
                    doubled = max(2 * self._recovery_ms, RECOVERY_MS_MIN)
                    self._recovery_ms = min(doubled, RECOVERY_MS_MAX)
                self._held_ms = max(self._held_ms, now_ms)
        else:
            self._slow, self._fast = 0, self._fast + 1
            if self._fast * SAMPLE_MS >= self._recovery_ms:
                self._held_ms = 0
            if self._fast * SAMPLE_MS >= 2 * RECOVERY_MS_MAX:
                self._recovery_ms = 0
        self.delay = DiskDelay(now_ms, max(now_ms, self._held_ms))
