"""The result of the call that confirms a jump of the cluster's time.

If the controller's clock jumps ahead, retention and expiry do not follow at once, because a wrong
clock would delete records. An operator accepts the new time with this call.
"""

from __future__ import annotations

from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class ClockStatus:
    """The fields of `ottla.core.clock.ClusterTime` before the confirmation."""

    timestamp_ms: int
    has_majority: bool = False
    jump_ms: int = 0
    wait_ms: int = 0
