"""Decides the command `PursueGoals`, which creates and ends goals, and begins their moves. Pure.

A *goal* is a stored target for the placement of replicas, such as "broker 3 has no replicas"
(metadata/goals.py). Operators set goals, and so does *healing*, the automatic replacement of a dead
broker's replicas. A *move* is a reassignment of one partition. A *drain* moves all replicas off a
broker, and a *fill* moves a fair share of replicas onto one. The planner in mover/ builds the
command.
"""

from __future__ import annotations

import contextlib
from collections.abc import Iterable
from dataclasses import replace

from controller.decisions.broker_commands import unregister_broker
from controller.decisions.decision import Decision, changed_partition_records
from controller.decisions.directory_commands import planned_directory_records
from controller.decisions.reassignment_commands import with_reassignment
from controller.decisions.set_aside_commands import folders_with_unaccepted_loss
from controller.generated import metadata_pb2 as pb
from controller.metadata.codec import goal_from_message
from controller.metadata.goals import Goal, GoalKind, GoalState
from controller.metadata.state import ClusterState, MoveReason, PartitionMetadata, Record
from controller.partitions.cordons import is_cordoned
from controller.partitions.demotion import drained_brokers, drained_setting_record
from controller.partitions.elections import ElectionBrokers, ElectionRules
from controller.partitions.healing_policy import is_paused
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.core.identifiers import Uuid


def pursue_goals(state: ClusterState, command: pb.PursueGoals) -> Decision:
    """Apply the planned goals and moves that are still valid. The result names the partitions that
    move.

    The command was planned on earlier metadata. A user may have reassigned a partition, created a
    topic or paused healing since. Raises the retriable REQUEST_TIMED_OUT if the goals have changed.
    """
    # The premises are the goals that were active when the command was planned.
    if set(map(goal_from_message, command.premises)) != set(state.active_goals()):
        raise ProtocolError(ErrorCode.REQUEST_TIMED_OUT, "the goals have changed meanwhile")
    staged = state.copy() if command.goals else state
    records: list[Record] = []
    for goal in map(goal_from_message, command.goals):
        for record in _goal_records(staged, goal):
            staged.replay(record)
            records.append(record)
    moves = _begin_moves(staged, command)
    return Decision(moves.result, [*records, *moves.records])


def unfinished_partitions(state: ClusterState, goal: Goal) -> list[PartitionMetadata]:
    """Return the partitions that prevent a goal from being reached.

    For a fill or a rebalance, these are only the partitions that are being moved. Whether more must
    be moved is known only to the planner.
    """
    if goal.topic_id is not None:
        return [
            partition
            for partition in state.topics[goal.topic_id].partitions
            if len(partition.replicas) != goal.replication_factor or partition.is_reassigning
        ]
    if goal.kind is GoalKind.FILL:
        return [
            partition
            for partition in state.partitions()
            if goal.broker_id in partition.adding_replicas
        ]
    if goal.kind is GoalKind.REBALANCE:
        return [
            partition
            for partition in state.partitions()
            if partition.move_reason is MoveReason.REBALANCE
        ]
    return [partition for partition in state.partitions() if goal.broker_id in partition.replicas]


def _goal_records(state: ClusterState, goal: Goal) -> Iterable[Record]:
    """Return the records of the goal and of its effects on its broker.

    Returns no records if the goal's topic does not exist, or if the goal is reported as reached but
    the current metadata shows that it is not.
    """
    if goal.topic_id is not None and goal.topic_id not in state.topics:
        return ()
    if goal.state is GoalState.REACHED and unfinished_partitions(state, goal):
        return ()
    if (
        goal.state is GoalState.REACHED
        and goal.drains
        and folders_with_unaccepted_loss(state, goal.broker_id)
    ):
        return ()
    broker = None if goal.broker_id is None else state.brokers.get(goal.broker_id)
    if broker is None or goal.is_from_healing or goal.state is GoalState.WITHDRAWN:
        return (goal,)
    if goal.state is GoalState.ACTIVE:
        return goal, drained_setting_record(state, broker.broker_id, is_drained=goal.drains)
    if goal.kind is GoalKind.FILL:
        return goal, replace(broker, awaits_fill=False)
    if goal.kind is GoalKind.DRAIN:
        return (goal,)
    # What remains is a reached removal, which unregisters the broker once it has stopped.
    if not broker.fenced:
        return ()
    removal = unregister_broker(state, pb.UnregisterBroker(broker_id=broker.broker_id))
    return goal, *removal.records


def _begin_moves(state: ClusterState, command: pb.PursueGoals) -> Decision:
    """Start the planned reassignments.

    A move is skipped if its partition has changed since it was planned, if it adds a broker that
    may not receive replicas, or if it belongs to healing and healing is paused.
    """
    result = pb.Result()
    electorate, drained, paused = (
        ElectionBrokers.of(state),
        drained_brokers(state),
        is_paused(state),
    )
    changed: dict[Uuid, dict[int, PartitionMetadata]] = {}
    directories: list[Record] = []
    # The new value of `awaits_fill` by broker id: whether healing is to fill that broker.
    awaits_fill = {} if paused else dict.fromkeys(command.filled_broker_ids, False)
    for move in command.moves:
        before, target = state.partition(move.topic_id, move.index), tuple(move.target)
        reason = MoveReason(move.reason)
        if before is None or before.partition_epoch != move.partition_epoch:
            continue
        if paused and reason.is_from_healing:
            continue
        added = {*target} - {*before.replicas}
        if any(b in drained or is_cordoned(state, b) or not state.is_active(b) for b in added):
            continue
        name = state.topics[move.topic_id].name
        rules = ElectionRules.of(state, name)
        with contextlib.suppress(ProtocolError):
            after = with_reassignment(before, target, electorate, rules, reason, move.rate or None)
            changed.setdefault(move.topic_id, {})[move.index] = after
            directories += planned_directory_records(state, before, after, move.directories)
            result.partitions.add(topic=name, index=move.index)
            if reason is MoveReason.REPLACE:
                awaits_fill |= {
                    b: True for b in after.outgoing_original_replicas if b not in after.isr
                }
    brokers = [
        replace(broker, awaits_fill=value)
        for broker_id, value in sorted(awaits_fill.items())
        if (broker := state.brokers.get(broker_id)) is not None and broker.awaits_fill != value
    ]
    return Decision(result, [*brokers, *changed_partition_records(changed), *directories])
