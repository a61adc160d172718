"""Watches this controller's voter from the event loop (SAFETY.md, rule 25).

The *voter* is this node's member of the Raft quorum, and runs in a separate thread. If that thread
waits for a hung disk, it cannot report that it has lost the leadership. The event loop would
continue to respond to heartbeats, so the brokers would not look for the new active controller. The
new active controller would then fence them.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from controller.active.active_controller import ActiveController
from controller.quorum import remedies
from controller.quorum.members import NOT_A_VOTER_TEXT, WRONG_DIRECTORY_ID_TEXT
from controller.quorum.metadata_log import MonitoredVoter
from controller.timeouts import StallDetector
from ottla.core.clock import Clock
from ottla.core.health.problems import Problem, ProblemKind
from ottla.core.health.steps import Action, manual_step
from storage.process.tasks import repeat

CHECK_INTERVAL_MS: Final = 100
NO_LEADER_MS: Final = 15_000
"""A missing leader is reported after this time. An election takes at most a few seconds, even on a
slow machine.
"""


class VoterWatch:
    """Makes the active controller resign while its voter is stuck, and reports the problems of the
    quorum."""

    def __init__(
        self, node_id: int, voter: MonitoredVoter, active: ActiveController, clock: Clock
    ) -> None:
        self._node_id = node_id
        self._voter = voter
        self._active = active
        self._clock = clock
        self._thread_stall = StallDetector()
        self._disk_stall = StallDetector()
        self._without_leader_ms = 0

    async def run(self) -> None:
        """Check the voter every CHECK_INTERVAL_MS, until cancelled."""
        await repeat(CHECK_INTERVAL_MS / 1000, self.check)

    def check(self) -> None:
        """Check whether the voter is stuck or knows no leader.

        Call this every CHECK_INTERVAL_MS.
        """
        progress, now_ms = self._voter.progress(), self._clock.now_ms()
        # Each detector measures for how long the value that it observes has not changed.
        self._thread_stall.observe(progress.turn, now_ms)
        self._disk_stall.observe(progress.disk_probe_write_number, now_ms)
        # If another controller has taken over, it is already timing the brokers' leases. So resign
        # at the first sign of a stall, without waiting for the stall detector's limit.
        is_replaced = progress.has_successor and self._thread_stall.duration_ms > 0
        self._active.set_stuck(is_replaced or self._is_stuck)
        if self._active.leader_id is None and not self._is_stuck:
            self._without_leader_ms += CHECK_INTERVAL_MS
        else:
            self._without_leader_ms = 0

    @property
    def _is_stuck(self) -> bool:
        return self._thread_stall.is_stuck or self._disk_stall.is_stuck

    def problems(self) -> Iterator[Problem]:
        if self._is_stuck:
            yield self._stuck_problem()
        elif self._without_leader_ms >= NO_LEADER_MS and self._voter.is_voter:
            yield self._no_quorum_problem()

    def _stuck_problem(self) -> Problem:
        if self._disk_stall.duration_ms:
            cause = f"the disk of metadata.log.dir of controller {self._node_id} does not respond"
        else:
            cause = f"the quorum thread of controller {self._node_id} makes no progress"
        if self._voter.is_alone:
            cause += ", and no other controller exists, so the metadata cannot change"
        node_ids = [self._node_id]
        text = "check that disk: the controller continues by itself when the disk responds"
        restart = manual_step(Action.RESTART_NODE, "restart the node", node_ids=node_ids)
        return Problem.with_steps(
            ProblemKind.CONTROLLER_STUCK,
            cause,
            manual_step(Action.REPAIR_DISK, text, node_ids=node_ids),
            restart.only_if("if the disk works"),
        )

    def _no_quorum_problem(self) -> Problem:
        silent = self._voter.silent_voters()
        if not silent:
            text = "check the load, the disks and the network of the controllers"
            return Problem.with_steps(
                ProblemKind.NO_QUORUM,
                "the quorum elects no leader, although all voters respond",
                manual_step(Action.INVESTIGATE, text),
            )
        for why in silent.values():
            if NOT_A_VOTER_TEXT in why or WRONG_DIRECTORY_ID_TEXT in why:
                # If the other voter's refusal lists the voters, non_voter.py replaces this problem
                # with a more precise one.
                text = "compare metadata.log.dir with the directories in the quorum's description"
                step = manual_step(Action.INVESTIGATE, text, node_ids=[self._node_id])
                return Problem.with_steps(ProblemKind.NOT_A_VOTER, why, step)
        named = ", ".join(
            f"{voter_id} ({why})" if why else str(voter_id) for voter_id, why in silent.items()
        )
        return Problem.with_steps(
            ProblemKind.NO_QUORUM,
            f"the quorum has no leader, and these voters do not respond: {named}",
            remedies.start_controllers_step(silent),
            *remedies.quorum_recovery_steps(self._node_id, remedies.DISKS_LOST_CONDITION),
        )
