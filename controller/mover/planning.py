"""The state of one planning round: its view of the cluster, and the command it builds. Pure.

Terms for brokers:

- *absent*: has replicas, and is not live.
- *dead*: absent for longer than the delay after which its replicas are replaced automatically.
- *gone*: dead or unregistered.
- *silent*: live, but has sent no recent disk report.
- *cordoned*: all its log directories are closed to new replicas by `cordoned.log.dirs`.

A `SpaceLimit` returns how many bytes moves may add to a disk (space.py). `Wishes` are the options
of the placement planner.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Sequence, Set
from dataclasses import replace
from functools import cached_property
from typing import Final, TypeAlias

from controller.generated import metadata_pb2 as pb
from controller.metadata.codec import goal_message
from controller.metadata.goals import Goal, GoalKind, GoalState
from controller.metadata.state import ClusterState, MoveReason, PartitionMetadata
from controller.mover.disks import DiskReports
from controller.mover.history import MoverHistory
from controller.mover.space import ClusterDiskSpace, Disk, SpaceLimit, all_free_space
from controller.partitions.cordons import cordoned_brokers
from controller.partitions.demotion import drained_brokers
from controller.partitions.healing_policy import HealingPolicy
from controller.partitions.remedies import broker_emptying_steps, if_gone_for_good_text
from ottla.core.health.remedies import broker_list_text, start_brokers_step
from ottla.core.health.steps import Action, Step, manual_step
from ottla.core.identifiers import Uuid
from ottla.core.reassignment.planner import Broker, Change, PartitionPlace, Wishes, plan

MOVES_MAX: Final = 1_000
"""The most moves in one command, and the most moves of operators' goals that copy at the same time.
"""
MISSING_REPORT_WAIT_MS_MAX: Final = 30_000
"""After this time, replicas are replaced without the reports that are missing."""
SPACE_WAIT_MS_MAX: Final = 600_000
"""How long lowering a replication factor waits for disk space (`should_wait_for_space`).

After this time, it keeps the in-sync replicas even if their disks are full.
"""

PlannedMoves: TypeAlias = list[tuple[PartitionMetadata, Change]]
PartitionFilter: TypeAlias = Callable[[PartitionMetadata], bool]


class PlanningRound:
    """The view of the cluster that all goals of one round plan with.

    Each plan therefore counts the moves of the earlier plans. A round changes a partition at most
    once. `stated` are the goals that an operator sets in this round. The constructor updates
    `history`.
    """

    def __init__(
        self,
        state: ClusterState,
        disks: DiskReports,
        policy: HealingPolicy,
        history: MoverHistory,
        now_ms: int,
        stated: Sequence[Goal],
    ) -> None:
        self.state = state
        self.disks = disks
        self.policy = policy
        self.history = history
        self.partitions = [*state.partitions()]
        self.moving = [partition for partition in self.partitions if partition.is_reassigning]
        # A (partition, broker id) pair for each added replica that is not in sync yet.
        self.copying = [
            (partition, b) for partition in self.moving for b in partition.copying_replicas
        ]
        history.on_brokers(
            state, {b for partition in self.partitions for b in partition.replicas}, now_ms
        )
        self._record_full_disks()

        active = state.active_goals()
        self.goals = [*{goal.key: goal for goal in (*active, *stated)}.values()]
        self.live = {b for b in state.brokers if state.is_active(b)}
        self.silent = self.live - disks.reports.keys()
        # For how long each absent broker has been absent.
        self.absent_ms = {b: now_ms - ms for b, ms in history.absent_since_ms.items()}
        self.dead = {b for b, ms in self.absent_ms.items() if ms >= policy.delay_ms}
        self.dead |= self.brokers_with_goal(GoalKind.REPLACE) & self.absent_ms.keys()
        self.cordoned = cordoned_brokers(state)
        self.drained = self.brokers_with_goal(GoalKind.DRAIN, GoalKind.REMOVE) | (
            drained_brokers(state) - {goal.broker_id for goal in stated}
        )

        # `premises` are the active goals that this round's plan assumes.
        self.command = pb.PursueGoals(
            goals=map(goal_message, stated), premises=map(goal_message, active)
        )
        self.explanations: dict[tuple[str, int], str] = {}
        """The explanation of each move of the command, by topic and partition."""
        self._targets: dict[tuple[str, int], tuple[int, ...]] = {}
        self._emptying_steps: dict[tuple[frozenset[int], str, str], list[Step]] = {}
        self._chosen_disks: dict[tuple[PartitionMetadata, int], Disk] = {}
        """The disk of each replica that a plan of this round adds."""

    def _record_full_disks(self) -> None:
        """Record in `history` the brokers and directories that were too full for a replica that a
        goal added.
        """
        brokers: set[int] = set()
        directories: set[tuple[int, Uuid]] = set()
        for partition, broker_id in self.copying:
            if partition.move_reason and broker_id in partition.full_replicas:
                if (stored := self.state.directory_of(partition, broker_id)) is None:
                    brokers.add(broker_id)
                else:
                    directories.add((broker_id, stored.directory_id))
        self.history.on_full_disks(brokers, directories)

    # ---- facts

    def brokers_with_goal(self, *kinds: GoalKind) -> set[int]:
        return {g.broker_id for g in self.goals if g.kind in kinds and g.broker_id is not None}

    def name(self, partition: PartitionMetadata) -> tuple[str, int]:
        return self.state.topics[partition.topic_id].name, partition.index

    def target(self, partition: PartitionMetadata) -> tuple[int, ...]:
        """Return the target replicas after this round's plans."""
        return self._targets.get(self.name(partition)) or partition.target_replicas

    def is_planned(self, partition: PartitionMetadata) -> bool:
        """Return whether this round has already chosen new target replicas for the partition."""
        return self.name(partition) in self._targets

    def is_gone(self, broker_id: int) -> bool:
        """Return whether the broker is dead or unregistered, and is therefore not expected back
        soon.
        """
        return broker_id in self.dead or broker_id not in self.state.brokers

    @property
    def awaits_missing_reports(self) -> bool:
        """Whether missing reports may still arrive."""
        history = self.history
        if history.reports_requested_since_ms is None:
            return True
        return (
            history.now_ms - max(history.reports_requested_since_ms, history.last_broker_start_ms)
            < MISSING_REPORT_WAIT_MS_MAX
        )

    def should_wait_for_space(self, partition: PartitionMetadata) -> bool:
        """Return whether lowering the replication factor should wait for disk space, so that the
        full leader can be the replica that is dropped.

        If the leader's disk is full, the followers' disks may be full too, and the followers out of
        sync. Dropping replicas of the topic's other partitions frees those disks, so that the
        followers can catch up. Without the wait, the plan would keep the leader's replica, and its
        disk would stay full.
        """
        since_ms = self.history.reports_requested_since_ms
        return (
            partition.leader_id in partition.full_replicas
            and len(self.state.topics[partition.topic_id].partitions) >= len(partition.replicas)
            and (since_ms is None or self.history.now_ms - since_ms < SPACE_WAIT_MS_MAX)
        )

    def _out_of_sync(self, partition: PartitionMetadata) -> tuple[int, ...]:
        """Return the replicas outside the ISR, except full ones while the plan waits for disk
        space.
        """
        tolerated_full_replicas = (
            partition.full_replicas if self.should_wait_for_space(partition) else ()
        )
        return tuple(
            b
            for b in partition.replicas
            if b not in partition.isr and b not in tolerated_full_replicas
        )

    def is_movable(self, partition: PartitionMetadata) -> bool:
        """Return whether it is safe to move the partition just to balance the cluster."""
        return not (
            partition.is_reassigning or partition.unmatched_replicas
        ) and self.disks.is_known(partition)

    def is_movable_and_in_sync(self, partition: PartitionMetadata) -> bool:
        """Return whether a partition is movable and all its replicas are in sync.

        A replica that is out of sync only because its disk is full or has failed is tolerated,
        since waiting would not help.
        """
        return self.is_movable(partition) and all(
            b in partition.isr or (b in self.live and self._waits_for_disk(partition, b))
            for b in partition.replicas
        )

    def _waits_for_disk(self, partition: PartitionMetadata, broker_id: int) -> bool:
        has_failed = self.disks.is_on_failed_disk(self.state, partition, broker_id)
        return broker_id in partition.full_replicas or (
            has_failed and partition.leader_id is not None
        )

    @cached_property
    def space(self) -> ClusterDiskSpace:
        """The space on the brokers' disks. It also counts the replicas that this round has planned
        so far.
        """
        barred = {directory_id for _, directory_id in self.history.barred_until_ms}
        return ClusterDiskSpace(self.state, self.disks, self.partitions, barred)

    @cached_property
    def _copies_to_cancel_for_space(self) -> set[tuple[PartitionMetadata, int]]:
        """The (partition, broker id) copies to cancel, because their disk has filled up since they
        were planned. The largest copies are chosen, until the remaining ones fit.
        """
        sized_partitions = [
            partition for partition in self.partitions if self.disks.is_known(partition)
        ]
        space, overfilling = ClusterDiskSpace(self.state, self.disks, sized_partitions), set()
        for partition, broker_id in sorted(
            self.copying, key=lambda pair: -self.disks.bytes_left(*pair)
        ):
            bytes_left, disk = (
                self.disks.bytes_left(partition, broker_id),
                space.disk_of(partition, broker_id),
            )
            if not (bytes_left and partition.move_reason and self.disks.is_known(partition)):
                continue
            if disk is not None and disk.free_bytes(all_free_space) < 0:
                disk.expected_bytes -= bytes_left
                overfilling.add((partition, broker_id))
        return overfilling

    def _barred_brokers(self, partition: PartitionMetadata) -> frozenset[int]:
        """Return the brokers on which the planner must not place this partition
        (`PartitionPlace.barred`).

        These brokers have an out-of-sync replica of it that is being removed, and whose disk is
        full, offline or too small. The replica cannot switch to another disk of the broker until it
        has been removed.
        """
        unable = (*partition.offline_replicas, *partition.full_replicas)
        return frozenset(
            b
            for b in partition.removing_replicas
            if b not in partition.isr
            and (b in unable or not self._has_space_to_catch_up(partition, b))
        )

    def _has_space_to_catch_up(self, partition: PartitionMetadata, broker_id: int) -> bool:
        """Return whether a replica that is to leave could stay, and catch up."""
        disk = self.space.disk_of(partition, broker_id)
        bytes_left = (
            self.disks.bytes_left(partition, broker_id)
            if broker_id in partition.cancelled_move_replicas
            else 0
        )
        return disk is not None and bytes_left <= disk.free_bytes(all_free_space)

    @property
    def is_settled(self) -> bool:
        """Whether all partitions are steady, except those that wait for a broker that is gone."""
        return not self._targets and all(
            self.is_movable_and_in_sync(partition) or any(map(self.is_gone, partition.replicas))
            for partition in self.partitions
        )

    # ---- plans

    def brokers(self, limit: SpaceLimit, emptied: Set[int] = frozenset()) -> list[Broker]:
        """Return the brokers for a plan that replaces the replicas on `emptied`.

        Any other absent broker keeps its replicas. It still counts as a member of its rack until it
        is dead or unregistered.
        """
        registrations = self.state.brokers
        rejecting = {
            b
            for partition, b in self.copying
            if b in partition.offline_replicas
            and not self.disks.is_on_failed_disk(self.state, partition, b)
        }
        receiver_ids = self.live - rejecting - self.history.retry_at_ms.keys()
        return [
            Broker(
                b,
                registrations[b].rack if b in registrations else None,
                free_bytes=-1,
                is_drained=b in self.drained or b in self.cordoned or self.is_gone(b),
                is_dead=b in emptied,
                is_absent=b not in self.live,
                disks=self.space.free_bytes(b, limit) if b in receiver_ids else (),
            )
            for b in sorted(self.live | self.absent_ms.keys())
        ]

    def plan(
        self, may_move: PartitionFilter, brokers: Iterable[Broker], wishes: Wishes
    ) -> PlannedMoves:
        """Plan moves as if all reassignments had ended.

        Raises ConfigError if no complete plan exists, unless `wishes` allows a partial plan.
        """
        by_name = {self.name(partition): partition for partition in self.partitions}
        places = [
            PartitionPlace(
                *name,
                self.target(partition),
                self.disks.size_bytes(partition),
                is_pinned=name in self._targets or not may_move(partition),
                out_of_sync=self._out_of_sync(partition),
                eligible=(*partition.elr, *partition.full_replicas),
                barred=self._barred_brokers(partition),
            )
            for name, partition in by_name.items()
        ]
        changes = plan(places, brokers, replace(wishes, may_keep_rack_spread=True))
        return [(by_name[change.topic, change.index], change) for change in changes]

    def choose_disks(self, planned: PlannedMoves, limit: SpaceLimit) -> PlannedMoves:
        """Choose a disk for each new replica. A change that finds none is left to a later round."""
        added: defaultdict[int, list[PartitionMetadata]] = defaultdict(list)
        for partition, change in planned:
            for broker_id in {*change.after} - {*partition.replicas}:
                added[broker_id].append(partition)
        left_out = set()
        for broker_id, partitions in added.items():
            disks = self.space.choose(broker_id, [*map(self.disks.size_bytes, partitions)], limit)
            for partition, disk in zip(partitions, disks, strict=True):
                if disk is None:
                    left_out.add(partition)
                else:
                    self._chosen_disks[partition, broker_id] = disk
        return [(partition, change) for partition, change in planned if partition not in left_out]

    def gone_brokers_blocking_fill(self, filled: Set[int], limit: SpaceLimit) -> set[int]:
        """Return the gone brokers whose partitions the `filled` brokers would need to reach their
        share.

        Partitions with a replica on a gone broker may not be moved for balance. An empty plan
        therefore does not prove that the `filled` brokers have their share.
        """
        if not (gone := set(filter(self.is_gone, self.absent_ms))):
            return set()
        changes = self.plan(
            lambda partition: (
                self.is_movable_and_in_sync(partition) or not gone.isdisjoint(partition.replicas)
            ),
            self.brokers(limit),
            Wishes(fill=frozenset(filled), partial=True),
        )
        return {
            b for partition, change in changes if change.added for b in partition.replicas
        } & gone

    def brokers_short_of_space(self, filled: Set[int], limit: SpaceLimit) -> set[int]:
        """Return the `filled` brokers that lack space.

        A broker lacks space if its disks are filled above `limit`, or if other files take up space
        that it would otherwise use for replicas. A disk that is merely small does not count: it
        just gets a smaller share.
        """
        free = {b: max(self.space.free_bytes(b, limit), default=-1) for b in filled}
        wishes = Wishes(fill=frozenset(filled), partial=True)
        receiving = self.receivers_if_disks_cleared(filled, limit, wishes)
        return {b for b in filled if b in receiving or free[b] < 0}

    def receivers_if_disks_cleared(
        self, cleared: Set[int], limit: SpaceLimit, wishes: Wishes
    ) -> set[int]:
        """Return the brokers that would receive a replica if the disks of the `cleared` brokers
        contained nothing but logs.
        """
        brokers = list(self.brokers(limit))
        for index, broker in enumerate(brokers):
            if broker.broker_id in cleared and broker.broker_id not in self.history.retry_at_ms:
                disks = self.space.free_without_other_files(broker.broker_id, limit)
                brokers[index] = replace(broker, disks=disks)
        changes = self.plan(self.is_movable_and_in_sync, brokers, wishes)
        return {b for _, change in changes for b in change.added}

    # ---- remedies

    def broker_emptying_steps(
        self, broker_ids: Iterable[int], verb: str, condition: str
    ) -> list[Step]:
        """Return the result of `remedies.broker_emptying_steps`, cached for this round because it
        scans all partitions.

        These are the steps that tell an operator to run `ottla broker drain` or `ottla broker
        remove`, as `verb` says.
        """
        key = frozenset(broker_ids), verb, condition
        if key not in self._emptying_steps:
            self._emptying_steps[key] = broker_emptying_steps(self.state, *key)
        return self._emptying_steps[key]

    def start_or_remove_steps(self, broker_ids: Collection[int]) -> list[Step]:
        """Return the remedy for brokers that are down, except for those that are being drained."""
        undrained_ids = {*broker_ids} - self.brokers_with_goal(GoalKind.DRAIN, GoalKind.REMOVE)
        if not undrained_ids:
            return [
                manual_step(Action.WAIT, f"let the drain of {broker_list_text(broker_ids)} end")
            ]
        return [
            start_brokers_step(undrained_ids),
            *self.broker_emptying_steps(
                undrained_ids, "remove", if_gone_for_good_text(undrained_ids)
            ),
        ]

    # ---- the command

    def reserve(
        self, partition: PartitionMetadata, target: Sequence[int]
    ) -> list[pb.PlannedDirectory]:
        """Make later plans of this round count a move, even if the move does not begin yet.

        Returns the directories of its new replicas. `choose_disks` must have chosen their disks.
        """
        self._targets[self.name(partition)] = tuple(target)
        directories = []
        for broker_id in sorted({*target} - {*partition.replicas}):
            directory_id = self._chosen_disks[partition, broker_id].add(
                self.disks.size_bytes(partition)
            )
            if self.disks.has_several_directories(broker_id):
                directories.append(
                    pb.PlannedDirectory(broker_id=broker_id, directory_id=directory_id)
                )
        for broker_id in {*target}.intersection(partition.cancelled_move_replicas):
            if (disk := self.space.disk_of(partition, broker_id)) is not None:
                disk.expected_bytes += self.disks.bytes_left(partition, broker_id)
        return directories

    def move(
        self,
        partition: PartitionMetadata,
        target: Sequence[int],
        reason: MoveReason,
        why: str,
        rate: int | None = None,
    ) -> None:
        """Add a move of `partition` to `target` to the round's command. `why` is logged."""
        directories = self.reserve(partition, target)
        if len(self.command.moves) < MOVES_MAX:
            self.command.moves.add(
                topic_id=partition.topic_id,
                index=partition.index,
                partition_epoch=partition.partition_epoch,
                target=target,
                reason=reason,
                rate=rate,
                directories=directories,
            )
            text = f"from {[*partition.target_replicas]} to {[*target]}: {why}"
            self.explanations[self.name(partition)] = text

    def cancel(self, partition: PartitionMetadata, why: str) -> None:
        """Cancel the added replicas that are not in sync yet, and keep old replicas in their place.

        An added replica that is already in sync stays.
        """
        returning = sorted(partition.outgoing_original_replicas, key=lambda b: (b in self.dead, b))
        target = []
        for broker_id in partition.target_replicas:
            if broker_id not in partition.copying_replicas:
                target.append(broker_id)
            elif returning:
                target.append(returning.pop(0))
        if {*target} == {*partition.original_order}:
            target = [*partition.original_order]
        self.move(partition, target, partition.move_reason, f"the move is cancelled: {why}")

    def cancel_if_impossible(self, partition: PartitionMetadata) -> bool:
        """Cancel a move whose new replica cannot be stored, so that another broker is chosen.

        Returns whether the move was cancelled.
        """
        unable = [
            b
            for b in partition.copying_replicas
            if self.is_gone(b) or b in self.drained or self._cannot_store(partition, b)
        ]
        if not unable or partition.leader_id is None:
            return False
        self.cancel(partition, f"{broker_list_text(unable)} cannot receive it")
        return True

    def _cannot_store(self, partition: PartitionMetadata, broker_id: int) -> bool:
        return (
            broker_id in partition.full_replicas
            or self.disks.is_on_failed_disk(self.state, partition, broker_id)
            or (partition, broker_id) in self._copies_to_cancel_for_space
        )

    def record(self, goal: Goal, state: GoalState) -> None:
        """Add a goal with its new state to the round's command."""
        self.command.goals.append(goal_message(replace(goal, state=state)))


def is_user_reassignment(partition: PartitionMetadata) -> bool:
    """Return whether a user has named the target of the partition's move. No goal changes such a
    move.
    """
    return not partition.move_reason and bool(
        partition.joining_replicas or partition.outgoing_original_replicas
    )
