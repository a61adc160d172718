"""Rate limits for the scrubber, which periodically reads all logs to find damage. Pure.

A *pass* reads all logs of a directory once, and a *piece* is the part of a log that one step reads.
A pass is either scheduled by the scrub interval, or *requested* by an operator.

A limit of bytes protects the disk. It does not protect the event loop: small batches cost a hundred
times the CPU of large ones, and their check holds the interpreter's lock. So CPU has a limit too.
"""

from __future__ import annotations

from typing import Final

CPU_SHARE_DEFAULT: Final = 0.02
"""The share of one core that scrubbing usually gets, for all log directories together."""
CPU_SHARE_WHEN_LATE: Final = 0.1
"""The share of one core for a pass that has taken half of its interval."""
CPU_SHARE_WHEN_IDLE: Final = 0.5
"""The share of one core for a requested pass, while the rest of the broker uses less than
IDLE_LOAD_MAX of a core.
"""
IDLE_LOAD_MAX: Final = 0.1
LOAD_WINDOW_MS: Final = 250
CPU_CREDIT_MS_MAX: Final = 20.0
LOOP_MS_PER_THREAD_JOB: Final = 0.5
"""The approximate time that the event loop spends on one job of a thread."""
TARGET_CPU_MS_PER_PIECE: Final = 8.0
"""The CPU time to aim at for one piece.

The event loop can take the GIL during a piece (`short_gil_switch_interval`). Smaller pieces cost
more CPU in total.
"""
PIECE_BYTES_MIN: Final = 32 << 10
PIECE_BYTES_MAX: Final = 1 << 20
BYTES_PER_SECOND_MIN: Final = 1 << 20


class CpuTokenBucket:
    """A token bucket of CPU time."""

    def __init__(self, now_ms: int, process_ms: float) -> None:
        self.spent_ms = 0.0
        self._credit_ms = CPU_CREDIT_MS_MAX
        self._last_refill_ms = now_ms
        # The start of the window for measuring the load, and the CPU time that everything but the
        # scrubber had used by then.
        self._window = (now_ms, process_ms)
        self._is_idle = False

    def spend(self, cpu_ms: float) -> None:
        """Charge the CPU time of one job in a thread, and the event loop's overhead for it."""
        self.spent_ms += cpu_ms + LOOP_MS_PER_THREAD_JOB
        self._credit_ms -= cpu_ms + LOOP_MS_PER_THREAD_JOB

    def pause_ms(
        self, now_ms: int, process_ms: float, *, is_requested: bool, is_late: bool
    ) -> float:
        """Return how long to wait before asking again, or 0 if the next piece may begin.

        `process_ms` is the CPU time that the whole process has used so far.
        """
        began_ms, others_before_ms = self._window
        if now_ms - began_ms >= LOAD_WINDOW_MS:
            others_ms = process_ms - self.spent_ms
            self._is_idle = others_ms - others_before_ms < IDLE_LOAD_MAX * (now_ms - began_ms)
            self._window = (now_ms, others_ms)
        share = CPU_SHARE_WHEN_LATE if is_late else CPU_SHARE_DEFAULT
        if is_requested and self._is_idle:
            share = CPU_SHARE_WHEN_IDLE
        self._credit_ms = min(
            self._credit_ms + share * (now_ms - self._last_refill_ms), CPU_CREDIT_MS_MAX
        )
        self._last_refill_ms = now_ms
        return 0 if self._credit_ms >= 0 else min(1 - self._credit_ms / share, LOAD_WINDOW_MS)


def next_piece_bytes(piece_bytes: int, read_bytes: int, cpu_ms: float, rate: int) -> int:
    """Return the size of the next piece to scrub.

    A piece takes about `TARGET_CPU_MS_PER_PIECE` of CPU, and at most one second at `rate` bytes per
    second.
    """
    wanted_bytes = (
        int(read_bytes * TARGET_CPU_MS_PER_PIECE / cpu_ms) if cpu_ms > 0 else PIECE_BYTES_MAX
    )
    return max(PIECE_BYTES_MIN, min(wanted_bytes, 4 * piece_bytes, rate, PIECE_BYTES_MAX))


def scheduled_bytes_per_second(total_bytes: int, interval_ms: int, rate_max: int) -> int:
    """Return the bytes per second with which a pass takes a quarter of its interval."""
    return min(max(4_000 * total_bytes // interval_ms, BYTES_PER_SECOND_MIN), rate_max)
