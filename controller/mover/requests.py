"""Checks what an operator asks for, and turns it into goals and commands. Pure.

To *give up* a replica or folder is to accept the loss of records that only it may have.

Each function raises ProtocolError if a part of the request is wrong. Nothing has changed then.
"""

from __future__ import annotations

import os
from collections import defaultdict
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import replace
from typing import Final

from controller.decisions.bounds import check_item_count
from controller.decisions.goal_commands import unfinished_partitions
from controller.decisions.reassignment_commands import named_partition, reassign_partitions
from controller.decisions.set_aside_commands import folder_text, folders_with_unaccepted_loss
from controller.generated import metadata_pb2 as pb
from controller.metadata.codec import goal_message, set_aside_folder_message
from controller.metadata.goals import Goal, GoalKind, GoalState
from controller.metadata.state import ClusterState
from controller.metadata.topic_policy import check_replica_count
from controller.mover.delays import describe_records_at_risk
from controller.mover.disks import DiskReports
from controller.mover.space import ClusterDiskSpace, all_free_space
from controller.partitions.cordons import cordoned_broker_fault
from ottla.core.configs.config_spec import LONG_MAX, shown
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.core.reassignment.planner import Change
from ottla.core.text.units import bytes_text
from ottla.protocol.calls import moves
from storage import names

_GOAL_KINDS: Final = {kind.name.lower(): kind for kind in GoalKind if kind is not GoalKind.REPLACE}


def describe_goal(state: ClusterState, goal: Goal) -> moves.Goal:
    """Convert a stored goal to the form that clients see, with names instead of ids."""
    topic = None if goal.topic_id is None else state.topics[goal.topic_id].name
    return moves.Goal(goal.kind.name.lower(), goal.broker_id, topic, goal.replication_factor)


def goals_of(state: ClusterState, arguments: moves.Arguments) -> list[Goal]:
    """Return the goals of a request.

    An active goal keeps its rate, unless the request sets a rate.
    """
    check_item_count(arguments.goals, "goals")
    _check_throttle_rate(arguments.rate)
    rates = {goal.key: goal.rate for goal in state.active_goals()}
    goals = [_goal_of(state, requested) for requested in arguments.goals]
    if len({goal.key for goal in goals}) < len(goals):
        raise _invalid_request("the request has two goals for one broker or topic")
    return [replace(goal, rate=arguments.rate or rates.get(goal.key)) for goal in goals]


def _goal_of(state: ClusterState, requested: moves.Goal) -> Goal:
    kind = _GOAL_KINDS.get(requested.kind)
    if kind is None:
        raise _invalid_request(f"there is no goal '{shown(requested.kind)}'")
    if kind is GoalKind.REBALANCE:
        return Goal(kind)
    if kind is GoalKind.FACTOR:
        topic_id, factor = (
            _topic_id(state, requested.topic or ""),
            requested.replication_factor or 0,
        )
        if not 1 <= factor <= len(state.brokers):
            raise ProtocolError(
                ErrorCode.INVALID_REPLICATION_FACTOR,
                f"topic '{requested.topic}' cannot have {factor} replicas "
                f"on {len(state.brokers)} brokers",
            )
        partitions = state.topics[topic_id].partitions
        check_replica_count(state, factor, max(len(p.target_replicas) for p in partitions))
        return Goal(kind, topic_id=topic_id, replication_factor=factor)
    goal = Goal(kind, requested.broker_id)
    is_known = goal.broker_id in state.brokers or goal.key in state.goals
    if goal.broker_id is None or not (
        is_known or any(goal.broker_id in partition.replicas for partition in state.partitions())
    ):
        raise ProtocolError(
            ErrorCode.BROKER_ID_NOT_REGISTERED,
            f"broker {goal.broker_id} is not registered, and has no replicas",
        )
    return goal


def goal_withdrawal_command(
    state: ClusterState, topics: Sequence[str]
) -> tuple[pb.Command, list[moves.Goal]]:
    """Return the command that withdraws the operators' goals that move `topics`, and those goals.

    If `topics` is empty, all goals of operators are withdrawn.
    """
    active, topic_ids = state.active_goals(), {state.topic_ids.get(name, b"") for name in topics}

    def is_chosen(goal: Goal) -> bool:
        return not topics or any(
            partition.topic_id in topic_ids for partition in unfinished_partitions(state, goal)
        )

    goals = [goal for goal in active if not goal.is_from_healing and is_chosen(goal)]
    command = pb.PursueGoals(
        goals=[goal_message(replace(goal, state=GoalState.WITHDRAWN)) for goal in goals],
        premises=map(goal_message, active),
    )
    return pb.Command(pursue_goals=command), [describe_goal(state, goal) for goal in goals]


def reassignment_command(
    state: ClusterState, disks: DiskReports, arguments: moves.Arguments
) -> tuple[pb.Command, list[Change]]:
    """Return the command for a user's explicit reassignment, and the changes that it makes."""
    check_item_count(arguments.partitions, "partitions")
    _check_throttle_rate(arguments.rate)
    command = pb.ReassignPartitions(
        replication_factor_may_change=True, rate=arguments.rate or 0, is_atomic=True
    )
    for move in arguments.partitions:
        _topic_id(state, move.topic)
        try:
            name = pb.PartitionName(topic=move.topic, index=move.partition)
            command.partitions.add(
                partition=name, target=pb.ReplicaAssignment(replicas=move.replicas)
            )
        except ValueError:
            raise _invalid_request(
                f"{move.topic}-{move.partition}: a number is too large"
            ) from None
    # Decide the command only to raise its errors early. The result is discarded.
    reassign_partitions(state, command)
    changes = []
    for move, reassignment in zip(arguments.partitions, command.partitions, strict=True):
        before = named_partition(state, reassignment.partition)
        size = disks.size_bytes(before)
        if before.target_replicas != move.replicas:
            changes.append(
                Change(move.topic, move.partition, before.target_replicas, move.replicas, size)
            )
    if (refusal := add_directories(state, disks, command)) is not None:
        raise ProtocolError(ErrorCode.INVALID_REPLICA_ASSIGNMENT, refusal)
    return pb.Command(reassign_partitions=command), changes


def add_directories(
    state: ClusterState, disks: DiskReports, command: pb.ReassignPartitions
) -> str | None:
    """Choose a log directory for each new replica, and add the choices to `command`.

    Returns why a replica does not fit, or None if all fit. A broker that has not reported its disks
    is not checked. Its moves wait for it.
    """
    added: defaultdict[int, list[tuple[pb.Reassignment, int]]] = defaultdict(list)
    for reassignment in command.partitions:
        # An unknown partition is reported when the command is applied.
        with suppress(ProtocolError):
            before = named_partition(state, reassignment.partition)
            for broker_id in disks.reports.keys() & {*reassignment.target.replicas} - {
                *before.replicas
            }:
                added[broker_id].append((reassignment, disks.size_bytes(before)))
    space, refusal = (
        ClusterDiskSpace(state, disks, state.partitions()),
        cordoned_broker_fault(state, sorted(added)),
    )
    for broker_id, replicas in sorted(added.items()):
        sizes = [size for _, size in replicas]
        chosen = space.choose(broker_id, sizes, all_free_space)
        if any(size and disk is None for size, disk in zip(sizes, chosen, strict=True)):
            refusal = refusal or _no_space_message(broker_id, sum(sizes), space)
        for (reassignment, size), disk in zip(replicas, chosen, strict=True):
            if disk is not None and disks.has_several_directories(broker_id):
                reassignment.directories.add(broker_id=broker_id, directory_id=disk.add(size))
    return refusal


def _no_space_message(broker_id: int, needed_bytes: int, space: ClusterDiskSpace) -> str:
    free = [
        bytes_text(max(free_bytes, 0))
        for free_bytes in space.free_bytes(broker_id, all_free_space) or (0,)
    ]
    where = f" on {len(free)} disks" if len(free) > 1 else ""
    return (
        f"the plan copies {bytes_text(needed_bytes)} to broker {broker_id}, which has space for "
        f"{' and '.join(free)}{where}: free some, or move fewer partitions at a time"
    )


def give_up_replicas_command(
    state: ClusterState, disks: DiskReports, arguments: moves.Arguments
) -> tuple[pb.Command, list[moves.Loss]]:
    """Return the command that removes a broker's replicas although they may have the only copy of
    some records, and a list of what may be lost. Such a replica blocks its move until it is given
    up.
    """
    broker_id = arguments.broker_id
    if broker_id is None:
        raise _invalid_request("give-up needs a broker")
    chosen = {(requested.topic, requested.partition) for requested in arguments.partitions}
    command, losses = pb.GiveUpReplicas(), []
    for partition in state.partitions():
        name = (state.topics[partition.topic_id].name, partition.index)
        records = describe_records_at_risk(state, disks, partition, broker_id)
        if records is not None and (not chosen or name in chosen):
            losses.append(moves.Loss(*name, records))
            command.partitions.add(
                topic_id=partition.topic_id,
                index=partition.index,
                partition_epoch=partition.partition_epoch,
                replicas=[broker_id],
            )
    return pb.Command(give_up_replicas=command), losses


def give_up_folders_command(
    state: ClusterState, arguments: moves.Arguments
) -> tuple[pb.Command, list[moves.Loss]]:
    """Return the command that accepts the loss of a broker's set-aside folders, and a list of what
    may be lost. These are logs that the broker renamed out of use after an unclean election.
    """
    if arguments.broker_id is None:
        raise _invalid_request("give-up needs a broker")
    chosen = {(requested.topic, requested.partition) for requested in arguments.partitions}
    command, losses = pb.GiveUpFolders(broker_id=arguments.broker_id), []
    for folder in folders_with_unaccepted_loss(state, arguments.broker_id):
        name = names.parse_set_aside_folder_name(os.path.basename(folder.path))
        if name is not None and (not chosen or name in chosen):
            records = f"the records that are only in {folder_text(folder)}"
            losses.append(moves.Loss(*name, records, folder.path))
            command.folders.append(set_aside_folder_message(folder))
    return pb.Command(give_up_folders=command), losses


def _topic_id(state: ClusterState, name: str) -> bytes:
    if name not in state.topic_ids:
        raise ProtocolError(
            ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, f"there is no topic '{shown(name)}'"
        )
    return state.topic_ids[name]


def _check_throttle_rate(rate: int | None) -> None:
    if rate is not None and not 1 <= rate <= LONG_MAX:
        raise _invalid_request(f"a throttle must be from 1 to {LONG_MAX} bytes per second")


def _invalid_request(message: str) -> ProtocolError:
    return ProtocolError(ErrorCode.INVALID_REQUEST, message)
