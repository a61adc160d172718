"""Decides the cluster's time from the voters' wall clocks, so that one wrong clock deletes no data.

    the clocks that this voter hears                 the cluster's time
    a majority of two or more agrees                 is theirs at once, also after a jump
    one of them continues a majority's time          continues
    otherwise, the earliest one continues the time   continues, but counts as a single clock
    otherwise                                        ignores the jump until a wait is over

The first matching row applies. The voters are the controllers of the quorum. A clock *continues* a
time if it is within TOLERANCE_MS of that time plus the time that has elapsed since. A larger
difference is a *jump*.

Between two decisions, the time advances with the monotonic clock. It does not advance while the
process is stopped or the machine sleeps. Both look like a jump, since nothing distinguishes them
from a wrong clock. The wait grows with the jump, so a machine that slept for a night accepts its
clock after some minutes.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from ottla.core.clock import TOLERANCE_MS, ClusterTime

JUMP_TO_WAIT_RATIO: Final = 24
"""The wait before a clock jump is accepted is the size of the jump divided by this number: one hour
for a jump of one day.
"""
WAIT_MS_MAX: Final = 24 * 3_600_000
CLOCK_JUMP_AT_START_MS_MAX: Final = 300_000
"""After a start, a clock is accepted if it is at most this far ahead of the stored time."""


class Timekeeper:
    """Keeps the cluster's time.

    `stored` is the last time that the previous process knew. If it is None, the first clocks are
    trusted.
    """

    def __init__(self, stored: ClusterTime | None = None) -> None:
        self.time = None if stored is None else stored._replace(has_majority=False)
        self._decided_ms: int | None = None

    def on_voter_clocks(
        self, now_ms: int, timestamps_ms: Sequence[int], *, voter_count: int, is_active: bool
    ) -> ClusterTime:
        """Decide the cluster's time from the voters' clocks, and return it.

        `timestamps_ms` includes this voter's clock. Only the active controller counts down the wait
        after a jump, so that an isolated voter never starts to trust its own clock.
        """
        clocks = sorted(timestamps_ms)
        before = self.time or ClusterTime(clocks[0])
        elapsed_ms = 0 if self._decided_ms is None else now_ms - self._decided_ms
        ahead_ms_max = CLOCK_JUMP_AT_START_MS_MAX if self._decided_ms is None else TOLERANCE_MS
        expected_ms = before.timestamp_ms + elapsed_ms
        agreed_timestamps_ms = [
            first
            for first, last in zip(clocks, clocks[max(voter_count // 2, 1) :], strict=False)
            if last - first <= TOLERANCE_MS
        ]
        if not agreed_timestamps_ms and before.has_majority and voter_count > 1:
            agreed_timestamps_ms = [
                clock_ms for clock_ms in clocks if abs(clock_ms - expected_ms) <= TOLERANCE_MS
            ][:1]
        jump_ms = clocks[0] - expected_ms
        waited_ms = elapsed_ms if is_active else 0
        # Count down the wait, and lengthen it if the size of the jump has changed.
        wait_ms = before.wait_ms - waited_ms if before.wait_ms else 0
        wait_ms = min(
            wait_ms + _wait_after_jump_ms(jump_ms - before.jump_ms), _wait_after_jump_ms(jump_ms)
        )
        if agreed_timestamps_ms:
            self.time = ClusterTime(agreed_timestamps_ms[-1], has_majority=True)
        elif -TOLERANCE_MS <= jump_ms <= ahead_ms_max or wait_ms <= 0:
            self.time = ClusterTime(clocks[0])
        else:
            self.time = ClusterTime(expected_ms, jump_ms=jump_ms, wait_ms=wait_ms)
        self._decided_ms = now_ms
        return self.time

    def on_confirmed(self, now_ms: int, time: ClusterTime) -> None:
        """Accept a time that an operator or the active controller has confirmed."""
        self.time, self._decided_ms = time, now_ms


def _wait_after_jump_ms(jump_ms: int) -> int:
    return min(abs(jump_ms) // JUMP_TO_WAIT_RATIO, WAIT_MS_MAX)
