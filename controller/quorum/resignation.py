"""Decides when the controllers' Raft leader transfers its leadership to another voter.

It does so on request, and while its node is *stuck*, which means that its disk or its event loop
makes no progress.

The Raft thread makes this decision, not the event loop. On a node that is also a broker, a disk
that hangs can block the event loop too (SAFETY.md, rule 25).
"""

from __future__ import annotations

from controller.quorum import library
from controller.quorum.disk_probe import DiskProbe
from controller.quorum.engine import RaftEngine
from controller.timeouts import StallDetector

RESIGN_RETRY_SECONDS = 0.1


class Resignation:
    """Owns the reasons to resign, and the time of the next attempt.

    The voter's thread calls `is_due` and `try_transfer_leadership`. The event loop calls
    `record_event_loop_alive`.
    """

    def __init__(self) -> None:
        self.is_requested = False
        """Whether the event loop has asked this voter to resign. It then refuses commands."""
        self.successor_id: int | None = None
        """The voter that should take over, if the request names one."""
        self.probe: DiskProbe | None = None
        """The disk probe, which is set when the voter starts."""
        self._next_attempt_at = float("-inf")
        self._loop_step: int | None = None
        self._disk_stall = StallDetector()
        self._loop_stall = StallDetector()

    def record_event_loop_alive(self) -> None:
        """Note that the event loop is running."""
        self._loop_step = (self._loop_step or 0) + 1

    @property
    def disk_probe_write_number(self) -> int | None:
        """The number of the disk probe's test write that is under way, or None."""
        return None if self.probe is None else self.probe.write_number

    def is_due(self) -> bool:
        """Return whether this voter should give up its leadership.

        Call this in every iteration of the Raft thread's loop, because it also samples the progress
        of the disk and of the event loop.
        """
        return self._is_node_stuck() or self.is_requested

    def _is_node_stuck(self) -> bool:
        """Return whether the disk or the event loop is stuck, so that this node cannot serve
        brokers.
        """
        now_ms = 1000 * library.now()
        self._disk_stall.observe(self.disk_probe_write_number, now_ms)
        self._loop_stall.observe(self._loop_step, now_ms)
        return self._disk_stall.is_stuck or self._loop_stall.is_stuck

    def try_transfer_leadership(self, engine: RaftEngine) -> float:
        """Try to hand leadership over. Returns the seconds until the next attempt."""
        if not engine.is_leading():
            self.is_requested = False
            return float("inf")
        now = library.now()
        if now >= self._next_attempt_at:
            self._next_attempt_at = now + RESIGN_RETRY_SECONDS
            engine.try_transfer_leadership(self.successor_id if self.is_requested else None)
            return 0.0  # the engine's next `turn` sends the request
        return self._next_attempt_at - now
