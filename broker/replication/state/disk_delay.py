"""Decides when a disk is too slow for its replica to stay in the ISR. No I/O.

A replica leaves only if enough members with far faster disks remain: at least two, and at least
min.insync.replicas.

A disk's *delay* is how long its writes take. Each broker measures the delay in its writer threads,
so that network and CPU delays do not count. Followers report their delay to the leader.

Delays are rounded down to 0, 50, 100, 200, 400 ms and so on. A follower reports every change of its
delay, so the rounding saves messages.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterable
from typing import Final, NamedTuple

SAMPLE_MS: Final = 250
DELAY_STEP_MS_MIN: Final = 50
SLOW_WRITE_MS: Final = 200
"""A disk counts as slow only if its writes take at least this long."""
FAR_SLOWER_FACTOR: Final = 4
"""A disk is "far slower" if its delay is at least this many times another's."""
LEAVE_ISR_AFTER_MS: Final = 5_000
"""A replica leaves the ISR after its disk has been far slower than the others for this long."""
FAST_DISK_ISR_MEMBERS_MIN: Final = 2
"""A replica is removed from the ISR for its slow disk only if at least this many members with fast
disks remain, and at least `min.insync.replicas`."""

DELAY_WINDOW_SAMPLES: Final = 6
"""A disk's delay is the maximum of this many recent samples (1.5 s). An idle disk gets a test write
only once per second, so the window must be longer than 1 s."""
SUSTAINED_SLOW_SAMPLES: Final = 16
RECOVERY_MS_MIN: Final = 10_000
RECOVERY_MS_MAX: Final = 320_000
"""A disk that was slow for 4 s must stay fast for a recovery time before its replicas may rejoin
the ISR. This is the longest recovery time.

The recovery time starts at 10 s (RECOVERY_MS_MIN) and doubles with each relapse. It is reset once
the disk has been fast for twice RECOVERY_MS_MAX.
"""
SAMPLES_UNTIL_STUCK: Final = 60
"""If one disk operation lasts this many samples (15 s), the broker reports the disk as full, so
that replicas on other brokers take over."""
_DELAY_MS_MAX: Final = 1 << 20


class DiskWriteLatency(NamedTuple):
    """How long a disk's writes take. `now_ms` is the current delay, not a point in time."""

    now_ms: int = 0
    recent_ms: int = 0
    """The delay that decides whether a replica may join the ISR. It equals the current delay,
    except that a slow disk keeps its peak delay until it has recovered."""


NO_DELAY: Final = DiskWriteLatency()


def is_far_slower(delay_ms: int, others: Iterable[DiskWriteLatency], required_in_sync: int) -> bool:
    """Whether a disk whose writes take `delay_ms` is too slow for the ISR.

    `others` are the delays of the other ISR members. The disk is too slow if `delay_ms` is at least
    SLOW_WRITE_MS, and enough of the others are at least FAR_SLOWER_FACTOR times faster. Enough
    means FAST_DISK_ISR_MEMBERS_MIN or `required_in_sync` (the minimum ISR size), whichever is
    larger.

    Because delays are rounded down, each of `others` counts as twice its value, and as at least
    DELAY_STEP_MS_MIN. For example, a delay of 50 ms is fast enough only if `delay_ms` is 400 or
    more. A slow disk counts with its peak delay until it has recovered. Otherwise, if all disks are
    equally slow, the one that finishes a burst of syncs last would be removed.
    """
    if delay_ms < SLOW_WRITE_MS:
        return False
    # The real delay can be almost twice the rounded one.
    healthy = sum(
        FAR_SLOWER_FACTOR * max(2 * other.recent_ms, DELAY_STEP_MS_MIN) <= delay_ms
        for other in others
    )
    return healthy >= max(FAST_DISK_ISR_MEMBERS_MIN, required_in_sync)


class WriteLatencyHistory:
    """Tracks how long a disk's writes take, from periodic samples.

    Elapsed time is counted in samples, not by the clock. A long pause of the process therefore
    counts as one slow sample, not as a long period of slowness.
    """

    __slots__ = (
        "_fast_samples",
        "_peak_delay_ms",
        "_recovery_ms",
        "_running_samples",
        "_slow_samples",
        "_window",
        "delay",
    )

    def __init__(self) -> None:
        self.delay = NO_DELAY
        self._window: deque[int] = deque(maxlen=DELAY_WINDOW_SAMPLES)
        self._slow_samples = self._fast_samples = self._running_samples = 0
        self._peak_delay_ms = 0
        self._recovery_ms = 0

    @property
    def is_slow(self) -> bool:
        """Whether the disk has had a lasting slowdown and has not yet recovered.

        This becomes True once the delay has been at least SLOW_WRITE_MS for 4 s. It becomes False
        once the delay has stayed below SLOW_WRITE_MS for 10 s. Each further slowdown doubles that
        recovery time, up to RECOVERY_MS_MAX.
        """
        return bool(self._peak_delay_ms)

    @property
    def is_stuck(self) -> bool:
        """Whether one disk operation has been running for SAMPLES_UNTIL_STUCK samples."""
        return self._running_samples >= SAMPLES_UNTIL_STUCK

    def on_sample(self, longest_ms: int, running_ms: int) -> None:
        """Add a sample. `longest_ms` is the duration of the slowest disk operation since the last
        sample. `running_ms` is how long the current operation has run."""
        self._window.append(max(longest_ms, running_ms))
        self._running_samples = (
            self._running_samples + 1 if running_ms > self._running_samples * SAMPLE_MS / 2 else 0
        )
        # Round down to DELAY_STEP_MS_MIN times a power of two, or to 0.
        steps = min(max(self._window), _DELAY_MS_MAX) // DELAY_STEP_MS_MIN
        current_delay_ms = DELAY_STEP_MS_MIN << (steps.bit_length() - 1) if steps else 0
        if current_delay_ms >= SLOW_WRITE_MS:
            self._slow_samples, self._fast_samples = self._slow_samples + 1, 0
            if self._slow_samples >= SUSTAINED_SLOW_SAMPLES:
                if not self._peak_delay_ms:
                    doubled = max(2 * self._recovery_ms, RECOVERY_MS_MIN)
                    self._recovery_ms = min(doubled, RECOVERY_MS_MAX)
                self._peak_delay_ms = max(self._peak_delay_ms, current_delay_ms)
        else:
            self._slow_samples, self._fast_samples = 0, self._fast_samples + 1
            if self._fast_samples * SAMPLE_MS >= self._recovery_ms:
                self._peak_delay_ms = 0
            if self._fast_samples * SAMPLE_MS >= 2 * RECOVERY_MS_MAX:
                self._recovery_ms = 0
        self.delay = DiskWriteLatency(current_delay_ms, max(current_delay_ms, self._peak_delay_ms))
