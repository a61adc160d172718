"""Decides which moves begin next, and which goals end. Pure.

The active controller calls `decide_round` periodically. Each round plans from scratch, from the
metadata and the brokers' latest disk reports. No plan is kept between rounds, so a failover, a
pause or a user's change cannot leave a stale plan behind.

Healing plans first, because its partitions lack a replica. An operator's new goal is planned in a
round too, and a dry run is that round without its commit.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace

from controller.generated import control_pb2
from controller.generated import metadata_pb2 as pb
from controller.metadata.goals import Goal
from controller.metadata.state import ClusterState
from controller.mover.delays import MoveWaitReasons, proof_progress_by_verifier
from controller.mover.disks import DiskReports
from controller.mover.healing import HealingPlanner
from controller.mover.history import MoverHistory
from controller.mover.operator_goals import GoalPlan, OperatorGoalPlanner, progress_of
from controller.mover.planning import PlanningRound
from controller.partitions.healing_policy import HealingPolicy
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.core.reassignment.planner import Change
from ottla.protocol.calls.healing import HealingStatus
from ottla.protocol.calls.moves import Progress


@dataclass(frozen=True, slots=True)
class RoundOutcome:
    """The result of one planning round: the command to propose, and the status to report."""

    command: pb.PursueGoals
    explanations: Mapping[tuple[str, int], str]
    """The explanation of each move of the command, by topic and partition."""
    healing: HealingStatus
    goals: Mapping[Goal, Progress]
    """The progress of each active goal of an operator."""
    moves: Progress
    """The progress of all running moves, whoever began them."""
    plan: Sequence[Change]
    """The moves needed for the goals that an operator has set in this round.

    A dry run prints them.
    """
    needs_disk_reports: bool
    """Whether the controller should keep asking the brokers for disk reports."""

    @property
    def has_changes(self) -> bool:
        return bool(self.command.moves or self.command.goals or self.command.filled_broker_ids)

    @property
    def is_idle(self) -> bool:
        """Whether another round is needless until the metadata changes."""
        is_healed = self.healing.state in ("off", "idle")
        return is_healed and not (self.needs_disk_reports or self.has_changes)


def decide_round(
    state: ClusterState,
    reports: Mapping[int, control_pb2.DiskReport],
    policy: HealingPolicy,
    history: MoverHistory,
    now_ms: int,
    stated: Sequence[Goal] = (),
) -> RoundOutcome:
    """Plan one round, update `history`, and return the outcome. `reports` contains the disk reports
    by broker id, and `stated` the goals that an operator sets in this round.

    Raises ProtocolError if one of the `stated` goals is new, and no complete plan for it exists.
    """
    if any(goal.topic_id and goal.topic_id not in state.topics for goal in stated):
        raise ProtocolError(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, "a topic has just been deleted")
    current = PlanningRound(state, DiskReports(reports), policy, history, now_ms, stated)
    history.on_copy_progress(
        {(p.topic_id, p.index, b): current.disks.bytes_left(p, b) for p, b in current.copying}
    )
    history.on_proof_progress(proof_progress_by_verifier(current))
    healing = HealingPlanner(current)
    status = healing.decide()
    goal_plans = OperatorGoalPlanner(current).decide()
    needs_reports = bool(current.moving or goal_plans or healing.needs_disk_reports)
    history.on_reports_needed(is_asking=needs_reports)

    requested = [goal_plan for goal_plan in goal_plans if goal_plan.goal in stated]
    _check_new_goals(state, requested)
    changes = {change for goal_plan in requested for _, change in goal_plan.planned}
    delays = MoveWaitReasons(current)
    delays.explain(current.moving)
    return RoundOutcome(
        command=current.command,
        explanations=current.explanations,
        healing=status,
        goals={goal_plan.goal: goal_plan.progress(current) for goal_plan in goal_plans},
        moves=progress_of(current, current.moving, delays),
        plan=sorted(changes, key=lambda change: (change.topic, change.index)),
        needs_disk_reports=needs_reports,
    )


def _check_new_goals(state: ClusterState, requested: Sequence[GoalPlan]) -> None:
    """Raise INVALID_REPLICA_ASSIGNMENT if a goal has no complete plan and is not active yet."""
    active = {replace(goal, rate=None) for goal in state.active_goals()}
    for goal_plan in requested:
        if goal_plan.refusal is not None and replace(goal_plan.goal, rate=None) not in active:
            raise ProtocolError(ErrorCode.INVALID_REPLICA_ASSIGNMENT, str(goal_plan.refusal))
