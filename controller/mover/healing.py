"""Self-healing: plans moves that replace dead brokers' replicas and fill new brokers. Pure.

A broker is *down* while it is not live.

In each round, healing does the first of these that applies:

1. Cancel the moves of healing that cannot end, or are not needed any more.
2. Replace the replicas of dead brokers.
3. Fill the brokers that await it.
"""

from __future__ import annotations

from collections import Counter
from typing import Final

from controller.metadata.goals import Goal, GoalKind, GoalState
from controller.metadata.state import MoveReason, PartitionMetadata
from controller.mover.delays import CANCEL_REASSIGNMENT_STEP, MoveWaitReasons, NoLeaderObstacle
from controller.mover.planning import MOVES_MAX, PlannedMoves, PlanningRound, is_user_reassignment
from controller.mover.space import disk_percent_space_limit
from controller.partitions.healing_policy import is_paused
from controller.partitions.remedies import if_gone_for_good_text
from ottla.core.health.remedies import broker_list_text, start_brokers_step
from ottla.core.health.steps import Action, command_step, manual_step
from ottla.core.reassignment.planner import Change, Wishes
from ottla.core.text.units import time_text
from ottla.protocol.calls.healing import HealingMove, HealingStatus, Obstacle

COPIES_PER_BROKER_MAX: Final = 50
COPY_BYTES_PER_BROKER_MAX: Final = 1 << 30
"""A broker receives no further replica while it has COPIES_PER_BROKER_MAX replicas, or
COPY_BYTES_PER_BROKER_MAX bytes, left to copy.
"""


class HealingPlanner:
    """Plans the self-healing moves of one planning round.

    `current` is that round (planning.py). delays.py explains delays and obstacles.
    """

    def __init__(self, current: PlanningRound) -> None:
        # Whether the brokers should be asked for reports of their disks and log sizes.
        self.needs_disk_reports = False
        self._round = current
        self._state = current.state
        self._policy = current.policy
        self._history = current.history
        self._dead = current.dead
        self._down = current.absent_ms.keys() - current.dead
        receivers = current.live - current.drained - current.brokers_with_goal(GoalKind.FILL)
        # A cordoned broker has closed all its log directories to new replicas.
        self._brokers_to_fill = {
            b for b in receivers - current.cordoned if current.state.brokers[b].awaits_fill
        }
        self._moving = [
            partition for partition in current.moving if partition.move_reason.is_from_healing
        ]
        self._copying = [(p, b) for p, b in current.copying if p.move_reason.is_from_healing]
        # A function that returns how many bytes healing may add to a disk.
        self._limit = disk_percent_space_limit(current.policy.disk_percent_max)
        self._delays = MoveWaitReasons(current)

    def decide(self) -> HealingStatus:
        """Add healing's moves and goals to the round's command, and return healing's status."""
        self._end_goals()
        if not self._policy.is_enabled:
            return HealingStatus()
        self._note_countdowns()
        if not self._is_suspended():
            self.needs_disk_reports = bool(self._dead or self._brokers_to_fill)
            self._add_dead_broker_goals()
            for step in (self._cancel_moves, self._replace, self._fill_new_brokers):
                if not self._round.command.moves:
                    step()
        self._delays.explain(
            partition for partition in self._moving if not self._round.is_planned(partition)
        )
        return self._status()

    def _add_dead_broker_goals(self) -> None:
        """Store a goal in the metadata for each dead broker.

        A new active controller restarts its timers, and would otherwise wait the whole healing
        delay again.

        The goal says that the broker's replicas are to be replaced.
        """
        for broker_id in sorted(self._dead - self._round.brokers_with_goal(GoalKind.REPLACE)):
            self._round.record(Goal(GoalKind.REPLACE, broker_id), GoalState.ACTIVE)

    def _end_goals(self) -> None:
        """End healing's goals for brokers that have returned or have no replicas left.

        If healing is off, end all its goals.
        """
        for goal in self._round.goals:
            if not goal.is_from_healing:
                continue
            if goal.broker_id in self._round.live or not self._policy.is_enabled:
                self._round.record(goal, GoalState.WITHDRAWN)
            elif goal.broker_id not in self._dead:
                self._round.record(goal, GoalState.REACHED)

    def _note_countdowns(self) -> None:
        """Report for each broker that is down how soon it counts as dead."""
        for broker_id in sorted(self._down):
            time_left = time_text((self._policy.delay_ms - self._round.absent_ms[broker_id]) / 1000)
            self._delays.add(f"broker {broker_id} is down, and counts as dead in {time_left}")
        if self._dead or self._brokers_to_fill:
            self._delays.add_full_disk_delays()

    def _is_suspended(self) -> bool:
        """Return whether healing must not change anything: an operator has paused it, or so many
        brokers are or were just down together that it looks like an outage.
        """
        outage_ms, now_ms = self._history.last_outage_ms, self._history.now_ms
        if is_paused(self._state):
            cause = f"it is paused, and the replicas of {broker_list_text(self._dead)} are missing"
            steps = [command_step("run {}", "healing", "resume")]
        # The outage was seen in this very round, so it is still going on.
        elif outage_ms == now_ms:
            absent = broker_list_text(self._round.absent_ms)
            cause = f"{absent} are down together, which looks like an outage"
            steps = self._round.start_or_remove_steps(self._round.absent_ms)
        elif outage_ms is not None and now_ms - outage_ms < self._policy.wait_for_more_brokers_ms:
            self._delays.add("an outage has just ended, and more brokers may return")
            return True
        else:
            return False
        if self._dead:
            self._delays.add(Obstacle.with_steps(cause, *steps))
        return True

    # ---- the three steps

    def _cancel_moves(self) -> None:
        current = self._round
        for partition in self._moving:
            if not partition.copying_replicas or partition.leader_id is None:
                continue
            if current.cancel_if_impossible(partition):
                continue
            if self._has_dead_broker_returned(partition):
                current.cancel(
                    partition, f"{broker_list_text(partition.outgoing_original_replicas)} returned"
                )

    def _replace(self) -> None:
        """Begin the moves that replace dead brokers' replicas, or record why none can begin."""
        current = self._round
        if not self._dead:
            return
        movable: set[PartitionMetadata] = set()
        for partition in current.partitions:
            if self._dead.isdisjoint(
                partition.target_replicas if partition.isr else partition.replicas
            ):
                continue
            if (obstacle := self._replacement_obstacle(partition)) is None:
                movable.add(partition)
            else:
                self._delays.add(obstacle, partition)
        if not movable or (current.awaits_missing_reports and self._delays.note_missing_reports()):
            return
        changes = current.plan(
            lambda partition: (
                partition in movable and not current.disks.awaits_size_report(partition)
            ),
            current.brokers(self._limit, emptied=self._dead),
            Wishes(keep=True, partial=True),
        )
        self._begin_moves(changes, MoveReason.REPLACE)
        if changes or self._is_replacing() or self._down:
            return
        self._delays.note_missing_reports()
        percent = self._policy.disk_percent_max
        lacks_space = any(
            current.live - current.drained - {*partition.replicas} for partition in movable
        )
        text = f"free disk space: healing fills a disk up to {percent} %"
        freeing = manual_step(Action.ENLARGE_DISK, text, node_ids=current.live)
        obstacle = Obstacle.with_steps(
            f"no broker can receive the replicas of {{}} from {broker_list_text(self._dead)}",
            start_brokers_step(self._dead),
            manual_step(Action.ADD_BROKER, "add a broker in the same rack").only_if(
                if_gone_for_good_text(self._dead)
            ),
            *([freeing.only_if("if a broker of that rack lacks the space")] if lacks_space else []),
        )
        self._delays.add(obstacle, *movable)

    def _fill_new_brokers(self) -> None:
        """Begin the moves that fill new brokers, and mark those with their share as filled."""
        current = self._round
        if not self._brokers_to_fill:
            return
        if (why := self._fill_wait_reason()) is not None:
            self._delays.add(f"{broker_list_text(self._brokers_to_fill)} will be filled once {why}")
            return
        if self._delays.note_missing_reports():
            return
        wishes = Wishes(fill=frozenset(self._brokers_to_fill), partial=True)
        changes = current.plan(current.is_movable_and_in_sync, current.brokers(self._limit), wishes)
        self._begin_moves(changes, MoveReason.FILL)
        if changes or self._copying:
            return
        if full := current.brokers_short_of_space(self._brokers_to_fill, self._limit):
            percent = self._policy.disk_percent_max
            obstacle = Obstacle.with_steps(
                f"{broker_list_text(full)} cannot be filled: a disk would be above {percent} %",
                manual_step(
                    Action.ENLARGE_DISK,
                    "free space, such as folders that end in -stray, or raise the setting "
                    "ottla.healing.disk.max.percent",
                    node_ids=full,
                ),
            )
            self._delays.add(obstacle)
        if gone := current.gone_brokers_blocking_fill(self._brokers_to_fill, self._limit):
            self._delays.add(
                f"{broker_list_text(self._brokers_to_fill)} will be filled once the replicas of "
                f"{broker_list_text(gone)} are replaced"
            )
        elif current.is_settled:
            filled = self._brokers_to_fill.difference(full, self._history.retry_at_ms)
            current.command.filled_broker_ids.extend(sorted(filled))
        else:
            self._delays.add(
                f"{broker_list_text(self._brokers_to_fill)} will be filled once all replicas are "
                "in sync"
            )

    # ---- conditions

    def _replacement_obstacle(
        self, partition: PartitionMetadata
    ) -> Obstacle | NoLeaderObstacle | None:
        """Return why the dead replica of a partition cannot be replaced, or None if it can."""
        if partition.leader_id is None:
            return NoLeaderObstacle.of(self._round, partition)
        dead = self._dead.intersection(partition.replicas)
        if is_user_reassignment(partition):
            cause = "a user's reassignment of {} waits for a dead broker"
            return Obstacle.with_steps(
                cause,
                start_brokers_step(dead),
                CANCEL_REASSIGNMENT_STEP.only_if(if_gone_for_good_text(dead)),
            )
        return None

    def _has_dead_broker_returned(self, partition: PartitionMetadata) -> bool:
        """Return whether a replacement is needless, because all original replicas are in sync
        again.
        """
        return (
            partition.move_reason is MoveReason.REPLACE
            and {*partition.original_replicas} <= {*partition.isr}
            and self._round.drained.isdisjoint(partition.outgoing_original_replicas)
        )

    def _is_replacing(self) -> bool:
        return any(partition.move_reason is MoveReason.REPLACE for partition, _ in self._copying)

    def _fill_wait_reason(self) -> str | None:
        """Return the condition for which filling brokers must wait, as a text, or None if it can
        begin.
        """
        if self._down:
            return "all brokers are live"
        if (
            self._history.now_ms - self._history.last_broker_start_ms
            < self._policy.wait_for_more_brokers_ms
        ):
            return (
                "no broker has started for "
                f"{time_text(self._policy.wait_for_more_brokers_ms / 1000)}"
            )
        if self._is_replacing():
            return "the dead replicas are replaced"
        if len(self._round.moving) > len(self._moving):
            return "the reassignments of users have ended"
        if any(self._is_restoring(topic_id) for topic_id in self._state.restores):
            return "the restore has ended"
        return None

    def _is_restoring(self, topic_id: bytes) -> bool:
        return topic_id in self._state.topics and not self._state.restores[topic_id].is_finished

    # ---- moves and the status

    def _begin_moves(self, changes: PlannedMoves, reason: MoveReason) -> None:
        """Begin as many of the planned moves as the limits allow.

        Among replacements, partitions with the fewest in-sync replicas come first.
        """
        copies: Counter[int] = Counter()
        bytes_left: Counter[int] = Counter()
        for partition, broker_id in self._copying:
            if partition.leader_id is not None:
                copies[broker_id] += 1
                bytes_left[broker_id] += self._round.disks.bytes_left(partition, broker_id)

        def urgency(pair: tuple[PartitionMetadata, Change]) -> tuple[int, ...]:
            partition, change = pair
            # A fill keeps the planner's order (largest first), so that later rounds continue it.
            if reason is MoveReason.FILL:
                return (-change.size_bytes,)
            return (
                len(partition.isr),
                not self._state.topics[partition.topic_id].internal,
                change.size_bytes,
            )

        for partition, change in sorted(
            self._round.choose_disks(changes, self._limit), key=urgency
        ):
            if all(
                copies[b] < COPIES_PER_BROKER_MAX and bytes_left[b] < COPY_BYTES_PER_BROKER_MAX
                for b in change.added
            ):
                copies.update(change.added)
                bytes_left.update(dict.fromkeys(change.added, change.size_bytes))
                if reason is MoveReason.REPLACE:
                    why = f"it replaces the dead {broker_list_text(change.removed)}"
                else:
                    why = f"it fills {broker_list_text(change.added or change.after[:1])}"
                self._round.move(partition, change.after, reason, why)

    def _status(self) -> HealingStatus:
        current, waiting, obstacles = self._round, self._delays.waiting, self._delays.obstacles
        moves = tuple(
            HealingMove(
                *current.name(partition),
                partition.joining_replicas,
                partition.removing_replicas,
                partition.move_reason.name.lower(),
                sum(current.disks.bytes_left(partition, b) for b in partition.joining_replicas),
            )
            for partition in self._moving[:MOVES_MAX]
        )
        # The first state whose value is not empty or false applies.
        states = {
            "paused": is_paused(self._state),
            "blocked": obstacles,
            "moving": moves or current.command.moves or current.command.filled_broker_ids,
            "waiting": waiting or self._dead,
        }
        state = next((name for name, applies in states.items() if applies), "idle")
        return HealingStatus(state, moves, waiting, obstacles)
