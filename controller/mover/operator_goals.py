"""Plans the moves for operators' goals, such as drains and rebalances, in one round. Pure.

`current` is always the current round (planning.py).

Goals of one kind are planned together, so that one drain does not move replicas onto another
drained broker. The order is: replication factors, drains, fills, and a rebalance. Replication
factors come first, because a lower factor may make a drain possible.

delays.py explains delays and obstacles.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence, Set
from dataclasses import dataclass, field, replace
from typing import Final

from controller.decisions.broker_commands import replace_node_step
from controller.decisions.goal_commands import unfinished_partitions
from controller.decisions.removal_commands import replicas_awaiting_removal
from controller.decisions.set_aside_commands import set_aside_folder_obstacle
from controller.metadata.goals import Goal, GoalKind, GoalState
from controller.metadata.state import MoveReason, PartitionMetadata
from controller.mover.delays import (
    MoveWaitReasons,
    NoLeaderObstacle,
    down_broker_remedy,
    escape_braces,
    repair_disk_step,
)
from controller.mover.planning import MOVES_MAX, PlannedMoves, PlanningRound, is_user_reassignment
from controller.mover.space import operator_goal_space_limit
from controller.partitions.cordons import uncordon_step
from ottla.core.health.remedies import broker_list_text, start_brokers_step
from ottla.core.health.steps import Action, command_step, manual_step
from ottla.core.reassignment.planner import Broker, Change, PlacementError, Wishes
from ottla.protocol.calls.healing import Obstacle
from ottla.protocol.calls.moves import Progress

STOPPED_AFTER_MS: Final = 10_000
"""A fenced broker that has not shut down counts as stopped after this time. Before that, its
process may only be paused. If it were unregistered then, it would resume and register again as a
new broker.
"""
_MOVE_REASON_BY_GOAL: Final = {
    GoalKind.DRAIN: MoveReason.DRAIN,
    GoalKind.REMOVE: MoveReason.DRAIN,
    GoalKind.FILL: MoveReason.REQUESTED_FILL,
    GoalKind.FACTOR: MoveReason.FACTOR,
    GoalKind.REBALANCE: MoveReason.REBALANCE,
}


@dataclass(slots=True)
class GoalPlan:
    """One goal's unfinished partitions, planned moves and delays in one planning round."""

    goal: Goal
    unfinished: list[PartitionMetadata]
    delays: MoveWaitReasons
    planned: PlannedMoves = field(default_factory=list)
    """All further moves that the goal needs and that are possible, whether they begin or not."""
    refusal: Obstacle | None = None
    """Why no complete plan exists. A new goal is refused with this reason."""

    def refuse(self, obstacle: Obstacle) -> None:
        self.refusal = obstacle
        self.delays.add(obstacle)

    def progress(self, current: PlanningRound) -> Progress:
        partitions = {*self.unfinished, *(partition for partition, _ in self.planned)}
        progress = progress_of(current, [*partitions], self.delays)
        return replace(progress, is_blocked=False) if self.planned else progress


def progress_of(
    current: PlanningRound, partitions: Sequence[PartitionMetadata], delays: MoveWaitReasons
) -> Progress:
    """Return what these partitions still have to copy, and what they wait for."""
    bytes_left = sum(
        current.disks.bytes_left(partition, broker_id)
        for partition in partitions
        for broker_id in current.target(partition)
        if broker_id not in partition.isr and broker_id not in partition.original_replicas
    )
    waiting, obstacles = delays.waiting, delays.obstacles
    is_blocked = bool(obstacles) and not (waiting or delays.is_copying)
    return Progress(len(partitions), bytes_left, waiting, obstacles, is_blocked)


class OperatorGoalPlanner:
    """Plans the moves for all goals of operators in one planning round."""

    def __init__(self, current: PlanningRound) -> None:
        self._round = current
        self._goal_plans = [
            GoalPlan(goal, unfinished_partitions(current.state, goal), MoveWaitReasons(current))
            for goal in current.goals
            if not goal.is_from_healing
        ]
        self._moving = [
            partition
            for partition in current.moving
            if partition.move_reason in _MOVE_REASON_BY_GOAL.values()
        ]
        self._copy_count = sum(
            bool(partition.isr and partition.copying_replicas) for partition in self._moving
        )

    def decide(self) -> list[GoalPlan]:
        """Add the moves of all goals to the round's command, and return the plan of each goal."""
        self._cancel_moves()
        factors = self._plans_of_kind(GoalKind.FACTOR)
        for factor in dict.fromkeys(goal_plan.goal.replication_factor for goal_plan in factors):
            plans_with_factor = [
                goal_plan for goal_plan in factors if goal_plan.goal.replication_factor == factor
            ]
            self._place_replicas(plans_with_factor, Wishes(factor, keep=True))
        self._place_replicas(
            self._plans_of_kind(GoalKind.DRAIN, GoalKind.REMOVE), Wishes(keep=True)
        )
        self._fill(self._plans_of_kind(GoalKind.FILL))
        for goal_plan in self._plans_of_kind(GoalKind.REBALANCE):
            self._rebalance(goal_plan)
            self._rebalance_around_obstacles(goal_plan)
        self._update_move_throttles()
        for goal_plan in self._goal_plans:
            goal_plan.delays.explain(
                partition for partition in goal_plan.unfinished if partition.is_reassigning
            )
        return self._goal_plans

    def _plans_of_kind(self, *kinds: GoalKind) -> list[GoalPlan]:
        return [goal_plan for goal_plan in self._goal_plans if goal_plan.goal.kind in kinds]

    def _cancel_moves(self) -> None:
        """Cancel the running moves that cannot end, or that a newer goal has made needless."""
        current = self._round
        draining = current.brokers_with_goal(GoalKind.DRAIN, GoalKind.REMOVE)
        filling = current.brokers_with_goal(GoalKind.FILL)
        for partition in self._moving:
            sources, receivers = (
                {*partition.outgoing_original_replicas},
                {*partition.copying_replicas},
            )
            if current.is_planned(partition) or partition.leader_id is None:
                continue
            if _drops_needed_replica(current, partition) and not sources & draining:
                why = "the move is cancelled: a replica that was to stay is not in sync"
                current.move(partition, partition.original_replicas, partition.move_reason, why)
                continue  # the next plan keeps the replicas that are in sync
            if not receivers:
                continue
            if sources & draining and receivers & draining:
                continue  # `_place_replicas` chooses another receiver
            if partition.move_reason is MoveReason.DRAIN and sources and sources <= filling:
                current.cancel(
                    partition, f"a fill has replaced the drain of {broker_list_text(sources)}"
                )
            else:
                current.cancel_if_impossible(partition)

    # ---- drains and replication factors

    def _place_replicas(self, goal_plans: Sequence[GoalPlan], wishes: Wishes) -> None:
        """Plan moves so that each partition has the wanted number of replicas, and none of them is
        on a broker that is being drained.
        """
        current = self._round
        misplaced: dict[Goal, set[PartitionMetadata]] = {}
        for goal_plan in goal_plans:
            if not goal_plan.unfinished:
                self._finish_goal(goal_plan)
            elif movable := self._movable_partitions(goal_plan):
                awaits_reports = (
                    goal_plan.delays.note_missing_reports() and current.awaits_missing_reports
                )
                if not awaits_reports:
                    misplaced[goal_plan.goal] = movable
        if not misplaced:
            return
        emptied = current.brokers_with_goal(GoalKind.DRAIN, GoalKind.REMOVE)
        brokers = current.brokers(operator_goal_space_limit, emptied)
        partitions_to_move = {
            partition for partitions in misplaced.values() for partition in partitions
        }
        planned = current.plan(
            partitions_to_move.__contains__, brokers, replace(wishes, partial=True)
        )
        targets = {partition: change.after for partition, change in planned}
        obstacle = None
        for goal_plan in goal_plans:
            goal_partitions = misplaced.get(goal_plan.goal, ())
            if not all(
                _replicas_fulfil_goal(goal_plan.goal, targets.get(p, p.target_replicas))
                for p in goal_partitions
            ):
                obstacle = obstacle or self._placement_obstacle(partitions_to_move, brokers, wishes)
                goal_plan.refuse(self._with_down_broker_remedies(obstacle, goal_plan.goal))
                goal_plan.delays.add_full_disk_delays()
        self._begin_moves(goal_plans, planned)

    def _movable_partitions(self, goal_plan: GoalPlan) -> set[PartitionMetadata]:
        """Return the partitions whose target replicas must change and may change now."""
        current, movable = self._round, set()
        draining = current.brokers_with_goal(GoalKind.DRAIN, GoalKind.REMOVE)
        for partition in goal_plan.unfinished:
            if current.is_planned(partition) or _replicas_fulfil_goal(
                goal_plan.goal, partition.target_replicas
            ):
                continue
            topic, _ = current.name(partition)
            if is_user_reassignment(partition):
                goal_plan.delays.add_wait_for_earlier_move(
                    "a user's reassignment of {} has to end first", partition
                )
            elif partition.leader_id is None and current.state.unclean_election_allowed(topic):
                # The topic allows unclean elections, so a new, empty replica would become the
                # leader. `ottla leader elect --unclean` adds that replica.
                goal_plan.delays.add(NoLeaderObstacle.of(current, partition), partition)
            elif _has_records_only_on(partition, draining & {*partition.joining_replicas}):
                goal_plan.delays.add_wait_for_earlier_move(
                    "the move of {} has to end first", partition
                )
            else:
                movable.add(partition)
        return movable

    def _placement_obstacle(
        self, wanted: set[PartitionMetadata], brokers: Sequence[Broker], wishes: Wishes
    ) -> Obstacle:
        """Return why a partial plan has left some partitions out.

        To find the reason, request a complete plan and use its error.
        """
        current = self._round
        try:
            current.plan(wanted.__contains__, brokers, wishes)
        except PlacementError as error:
            cause, steps = error.cause, [*error.steps]
        else:
            cause = "no broker can receive the replicas"
            steps = [manual_step(Action.ADD_BROKER, "add a broker")]
        drained = [
            broker.broker_id
            for broker in brokers
            if not broker.is_dead and broker.broker_id in current.drained
        ]
        if drained:
            fill = command_step("run {}", "broker", "fill", drained[0])
            steps.append(fill.only_if(f"if the drained broker {drained[0]} may receive replicas"))
        if cordoned := (current.live & current.cordoned) - current.drained:
            condition = "if a cordoned broker may receive replicas"
            steps.append(uncordon_step(min(cordoned)).only_if(condition))
        return Obstacle.with_steps(cause, *steps)

    def _with_down_broker_remedies(self, obstacle: Obstacle, goal: Goal) -> Obstacle:
        """Add further remedies to the refusal of a new drain or removal, if its broker is down.

        The remedies are to start the broker or to replace it. They are not added for a goal that is
        already active, because that goal would still lack a receiving broker after the broker's
        return.
        """
        state, broker_id = self._round.state, goal.broker_id
        is_active = any(active.key == goal.key for active in state.active_goals())
        if broker_id is None or broker_id in self._round.live or is_active:
            return obstacle
        first, *others = obstacle.steps
        if first.action == Action.ADD_BROKER:
            first = manual_step(Action.ADD_BROKER, "add a broker first")
        return Obstacle.with_steps(
            obstacle.cause,
            first,
            *others,
            start_brokers_step([broker_id]).only_if(f"if broker {broker_id} can return"),
            replace_node_step(state, broker_id).only_if("if a new node is to take its place"),
        )

    def _finish_goal(self, goal_plan: GoalPlan) -> None:
        """Mark a goal without unfinished partitions as reached, or record what it waits for."""
        goal = goal_plan.goal
        # The broker may still have logs that it renamed out of use after an unclean election.
        if (obstacle := set_aside_folder_obstacle(self._round.state, goal.broker_id)) is not None:
            goal_plan.delays.add(replace(obstacle, cause=escape_braces(obstacle.cause)))
        elif goal.kind is GoalKind.REMOVE and not self._has_stopped(goal.broker_id):
            goal_plan.delays.add(
                f"broker {goal.broker_id} is empty, and is unregistered once you stop it"
            )
        else:
            self._round.record(goal, GoalState.REACHED)

    def _has_stopped(self, broker_id: int | None) -> bool:
        """Return whether the broker is unregistered, has shut down, or has been fenced for
        STOPPED_AFTER_MS.
        """
        history = self._round.history
        broker = None if broker_id is None else self._round.state.brokers.get(broker_id)
        if broker is None or not broker.fenced:
            return broker is None
        fenced_ms = history.now_ms - history.fenced_since_ms[broker.broker_id, broker.broker_epoch]
        return broker.in_controlled_shutdown or fenced_ms >= STOPPED_AFTER_MS

    # ---- fills and a rebalance

    def _fill(self, goal_plans: Sequence[GoalPlan]) -> None:
        """Plan the moves of all fills.

        If no move is left, end each goal or record why it cannot end.
        """
        current = self._round
        fillable_plans = {
            broker_id: goal_plan
            for goal_plan in goal_plans
            if (broker_id := goal_plan.goal.broker_id) is not None
            and self._can_fill(goal_plan, broker_id)
        }
        if not fillable_plans:
            return
        if planned := self._plan_moves_from_gone_brokers(fillable_plans.keys()):
            self._begin_moves([*fillable_plans.values()], planned)
            if any(goal_plan.planned for goal_plan in fillable_plans.values()):
                return
        wishes = Wishes(fill=frozenset(fillable_plans), partial=True)
        planned = current.plan(
            current.is_movable_and_in_sync, current.brokers(operator_goal_space_limit), wishes
        )
        self._begin_moves([*fillable_plans.values()], planned)
        receiving_ids = {
            broker_id for broker_id, goal_plan in fillable_plans.items() if goal_plan.unfinished
        }
        if planned or len(receiving_ids) == len(fillable_plans):
            return
        full = current.brokers_short_of_space(fillable_plans.keys(), operator_goal_space_limit)
        for broker_id, goal_plan in fillable_plans.items():
            if receiving_ids:
                # Called only to record the running moves for which this fill waits.
                self._check_cluster_steady(goal_plan)
            elif broker_id in full:
                goal_plan.refuse(_no_space_obstacle(broker_id))
                if current.history.barred_until_ms:
                    goal_plan.delays.add_full_disk_delays()
            elif broker_id in current.history.retry_at_ms:
                goal_plan.delays.add_full_disk_delays()
            elif not self._check_cluster_steady(goal_plan):
                continue
            elif gone := current.gone_brokers_blocking_fill({broker_id}, operator_goal_space_limit):
                cause = (
                    f"broker {broker_id} lacks its share of the partitions that wait for "
                    f"{broker_list_text(gone)}"
                )
                goal_plan.delays.add(
                    Obstacle.with_steps(cause, *current.start_or_remove_steps(gone))
                )
            else:
                current.record(goal_plan.goal, GoalState.REACHED)

    def _plan_moves_from_gone_brokers(self, filled: Set[int]) -> PlannedMoves:
        """Plan moves from dead or unregistered brokers to the `filled` brokers. Each receives
        replicas up to the mean count, and no partition ends up in fewer racks.
        """
        current = self._round
        if not (gone := set(filter(current.is_gone, current.absent_ms))):
            return []
        brokers = [
            replace(broker, is_drained=broker.broker_id not in filled)
            for broker in current.brokers(operator_goal_space_limit, gone)
        ]
        planned = current.plan(
            lambda partition: partition.leader_id is not None and current.is_movable(partition),
            brokers,
            Wishes(keep=True, partial=True),
        )
        racks = {broker.broker_id: broker.rack for broker in brokers}
        counts = Counter(b for partition in current.partitions for b in current.target(partition))
        mean = counts.total() / len(current.live - current.drained)
        chosen = []
        for partition, change in planned:
            keeps_racks = len({*map(racks.get, change.after)}) >= len(
                {*map(racks.get, change.before)}
            )
            if change.added and keeps_racks and all(counts[b] < mean for b in change.added):
                counts.update(change.added)
                chosen.append((partition, change))
        return chosen

    def _can_fill(self, goal_plan: GoalPlan, broker_id: int) -> bool:
        """Return whether the fill can be planned in this round.

        If not, record the reason in `goal_plan`.
        """
        if broker_id not in self._round.live:
            start = manual_step(Action.START_NODE, "start it first", node_ids=[broker_id])
            steps = [start]
            if any(goal.key == goal_plan.goal.key for goal in self._round.state.active_goals()):
                steps += self._round.broker_emptying_steps(
                    [broker_id], "remove", "if it is gone for good"
                )
            goal_plan.refuse(Obstacle.with_steps(f"broker {broker_id} is not live", *steps))
        elif broker_id in self._round.cordoned:
            cause = f"all log directories of broker {broker_id} are cordoned"
            goal_plan.refuse(Obstacle.with_steps(cause, uncordon_step(broker_id)))
        elif broker_id in self._round.drained:
            step = command_step("run {} again", "broker", "fill", broker_id)
            goal_plan.refuse(Obstacle.with_steps(f"broker {broker_id} is marked as drained", step))
        return goal_plan.refusal is None and not goal_plan.delays.note_missing_reports()

    def _rebalance(self, goal_plan: GoalPlan) -> None:
        """Plan the moves of a rebalance.

        The planner balances only the partitions that may move, so it runs only when every partition
        may move. Otherwise the result would not be balanced for the whole cluster.
        """
        current = self._round
        if current.absent_ms:
            cause = f"the replicas of {broker_list_text(current.absent_ms)} are down"
            goal_plan.refuse(
                Obstacle.with_steps(cause, *current.start_or_remove_steps(current.absent_ms))
            )
            return
        if (
            goal_plan.unfinished
            or goal_plan.delays.note_missing_reports()
            or not self._check_cluster_steady(goal_plan)
        ):
            return
        limit, wishes = operator_goal_space_limit, Wishes(partial=True)
        if planned := current.plan(current.is_movable_and_in_sync, current.brokers(limit), wishes):
            self._begin_moves([goal_plan], planned)
        # A broker or disk recently failed to store a replica, and receives none for a while.
        elif current.history.retry_at_ms or current.history.barred_until_ms:
            goal_plan.delays.add_full_disk_delays()
        elif full := current.receivers_if_disks_cleared(current.live, limit, wishes):
            for broker_id in sorted(full):
                goal_plan.refuse(_no_space_obstacle(broker_id))
        else:
            current.record(goal_plan.goal, GoalState.REACHED)

    def _rebalance_around_obstacles(self, goal_plan: GoalPlan) -> None:
        """If the rebalance is blocked until an operator acts, balance the partitions that may
        move."""
        current = self._round
        goal_plan.delays.explain(goal_plan.unfinished)
        # A silent broker is live, but has sent no recent disk report.
        if not current.silent and goal_plan.progress(current).is_blocked:
            brokers = current.brokers(operator_goal_space_limit)
            wishes = Wishes(partial=True, balances_within_topics=True)
            self._begin_moves([goal_plan], current.plan(current.is_movable, brokers, wishes))

    def _check_cluster_steady(self, goal_plan: GoalPlan) -> bool:
        """Return whether the cluster is calm enough to balance it (`PlanningRound.is_settled`).

        If not, record what the goal waits for.
        """
        current = self._round
        if current.is_settled:
            return True
        for partition in current.partitions:
            if partition.is_reassigning or current.is_planned(partition):
                goal_plan.delays.add_wait_for_earlier_move(
                    "the move of {} has to end first", partition
                )
            elif offline := current.live.intersection(partition.offline_replicas):
                drain = current.broker_emptying_steps(offline, "drain", "if that is impossible")
                cause = "a replica of {} is offline"
                goal_plan.delays.add(
                    Obstacle.with_steps(cause, repair_disk_step(offline), *drain), partition
                )
            elif down := current.absent_ms.keys() & partition.replicas:
                text = f"broker {min(down)} is down, and has replicas of {{}}"
                goal_plan.delays.add(f"{text}; {down_broker_remedy(current, min(down))}", partition)
            elif not current.is_movable_and_in_sync(partition):
                goal_plan.delays.add("all replicas of {} have to be in sync first", partition)
        goal_plan.delays.explain(current.moving)
        return False

    # ---- moves

    def _begin_moves(self, goal_plans: Sequence[GoalPlan], planned: PlannedMoves) -> None:
        """Begin the planned moves that advance these goals, until MOVES_MAX moves are copying.

        The other moves only reserve their space. Partitions with the smallest ISR come first.
        """
        planned = self._round.choose_disks(planned, operator_goal_space_limit)
        for partition, change in sorted(planned, key=lambda pair: len(pair[0].isr)):
            advanced_plans = [
                goal_plan
                for goal_plan in goal_plans
                if _advances_goal(goal_plan.goal, partition, change)
            ]
            for goal_plan in advanced_plans:
                goal_plan.planned.append((partition, change))
            if not advanced_plans or (change.added and self._copy_count >= MOVES_MAX):
                self._round.reserve(partition, change.after)
                continue
            self._copy_count += bool(change.added)
            kind = advanced_plans[0].goal.kind
            why = f"an operator has stated the goal '{kind.name.lower()}'"
            self._round.move(
                partition,
                change.after,
                _MOVE_REASON_BY_GOAL[kind],
                why,
                _lowest_rate(advanced_plans),
            )

    def _update_move_throttles(self) -> None:
        """Update the rates of running moves, since an operator may have set a goal again with
        another rate.
        """
        owners: dict[PartitionMetadata, list[GoalPlan]] = {}
        for goal_plan in self._goal_plans:
            for partition in goal_plan.unfinished:
                if (
                    partition.move_reason is _MOVE_REASON_BY_GOAL[goal_plan.goal.kind]
                    and partition.copying_replicas
                ):
                    owners.setdefault(partition, []).append(goal_plan)
        for partition, goal_plans in owners.items():
            rate = _lowest_rate(goal_plans)
            if rate not in (None, partition.move_rate) and not self._round.is_planned(partition):
                why = f"its rate is {rate} bytes per second"
                self._round.move(
                    partition, partition.target_replicas, partition.move_reason, why, rate
                )


def _drops_needed_replica(current: PlanningRound, partition: PartitionMetadata) -> bool:
    """Return whether a move that lowers the replication factor is stuck, because the ISR would be
    too small without a replica that the move removes.
    """
    return (
        partition.move_reason is MoveReason.FACTOR
        and bool(partition.original_order)
        and not partition.adding_replicas
        and not current.should_wait_for_space(partition)
        and not replicas_awaiting_removal(current.state, partition)
    )


def _has_records_only_on(partition: PartitionMetadata, broker_ids: Set[int]) -> bool:
    """Return whether only replicas on these brokers are known to have all committed records.

    If a move has added these replicas, a new target that leaves them out is refused.
    """
    holders = partition.isr or partition.elr
    return bool(holders) and broker_ids >= {*holders}


def _no_space_obstacle(broker_id: int) -> Obstacle:
    cause = f"broker {broker_id} lacks the space for its share"
    text = "free some, such as folders that end in -stray"
    return Obstacle.with_steps(cause, manual_step(Action.ENLARGE_DISK, text, node_ids=[broker_id]))


def _replicas_fulfil_goal(goal: Goal, target: Sequence[int]) -> bool:
    """Return whether the target replicas fulfil a drain or a replication factor."""
    return goal.broker_id not in target if goal.drains else len(target) == goal.replication_factor


def _advances_goal(goal: Goal, partition: PartitionMetadata, change: Change) -> bool:
    if goal.drains:
        return goal.broker_id in change.removed
    if goal.kind is GoalKind.FILL:
        return goal.broker_id in (change.added or change.after[:1])
    return goal.topic_id in (None, partition.topic_id)


def _lowest_rate(goal_plans: Sequence[GoalPlan]) -> int | None:
    """Return the lowest throttle of these goals in bytes per second, or None if they have none."""
    return min(
        (goal_plan.goal.rate for goal_plan in goal_plans if goal_plan.goal.rate is not None),
        default=None,
    )
