"""Sets the broker's clock to the cluster's time, and reports clocks that differ from it.

The *cluster's time* is the wall time that the active controller sends with its heartbeat responses.
Retention and expiry use it, so that one wrong machine clock does not delete data early. A *jump* is
a sudden change of a controller's clock. The cluster ignores a jump until a waiting time has passed
or an operator runs `ottla clock confirm`.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from controller.generated import control_pb2 as pb
from ottla.core.clock import TOLERANCE_MS, Clock, ClusterClock, ClusterTime, cluster_clock_of
from ottla.core.health.problems import Problem, ProblemKind
from ottla.core.health.steps import Action, command_step, manual_step
from ottla.core.text.units import offset_text, time_text

_SYNCHRONIZE_ADVICE: Final = "synchronize that machine's clock, for example with NTP"


class ClusterTimeReceiver:
    """Applies the cluster's time from the active controller (controller/active/time_service.py)."""

    def __init__(self, node_id: int, clock: Clock) -> None:
        self.clock = cluster_clock_of(clock) or ClusterClock(clock)
        self._node_id = node_id
        self._last = pb.ClusterTime()

    def receive(self, response: pb.SessionResponse) -> None:
        if response.HasField("time"):
            self._last.CopyFrom(time := response.time)
            self.clock.set_time(
                ClusterTime(time.timestamp_ms, time.has_majority, time.jump_ms, time.wait_ms)
            )

    def problems(self) -> Iterator[Problem]:
        if (time := self.clock.time()) is None:
            return
        if time.jump_ms:
            yield Problem.with_steps(
                ProblemKind.CLOCK_UNCONFIRMED,
                f"a controller's clock is {offset_text(time.jump_ms)} the last confirmed time, "
                "after a stop, a sleep or a jump; retention and expiry ignore the difference for "
                f"another {time_text(time.wait_ms / 1000)}",
                manual_step(Action.REPAIR_HOST, "correct it").only_if("if the clock is wrong"),
                command_step("wait or run {}", "clock", "confirm").only_if("if it is right"),
            )
        offsets_ms = {**self._last.voter_offsets_ms, self._node_id: self.clock.offset_ms()}
        for node_id, offset_ms in sorted(offsets_ms.items()):
            is_explained = time.jump_ms > 0 and abs(offset_ms - time.jump_ms) <= TOLERANCE_MS
            if abs(offset_ms) > TOLERANCE_MS and not is_explained:
                yield Problem.with_steps(
                    ProblemKind.CLOCK_DIFFERS,
                    f"the clock of node {node_id} is {offset_text(offset_ms)} the cluster's time",
                    manual_step(Action.REPAIR_HOST, _SYNCHRONIZE_ADVICE, node_ids=[node_id]),
                )
