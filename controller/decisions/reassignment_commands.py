"""Decisions about reassignments: which brokers have the replicas of a partition (KIP-455, KIP-860).

A reassignment is part of the partition's metadata from the command that requests it to the command
that ends it. It therefore continues under every controller, whichever nodes fail meanwhile:

    replicas            the target replicas in their order, then the replicas to remove
    adding_replicas     catch up like any replica, and join the ISR when the leader proposes it
    removing_replicas   stay in sync, and may lead, until they are replaced
    original_order      the replicas that a cancellation restores, with their preferred leader first

The reassignment ends when the added replicas are in sync (elections.py) and the others are removed
(removal_commands.py). A second reassignment replaces the first. Its target is compared with the
replicas that the partition had before the first one. Replicas that only the first one added are
*abandoned*: they stop copying. They are removed once a remaining replica has verified that it has
all their committed records, or at once below `metadata.version` 29. To cancel a reassignment is to
reassign the partition to its original replicas.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace
from typing import assert_never

from controller.decisions.decision import Decision, changed_partition_records, format_ids
from controller.decisions.directory_commands import planned_directory_records
from controller.generated import metadata_pb2 as pb
from controller.metadata.goals import Goal, GoalKind, GoalState
from controller.metadata.state import (
    BrokerRegistration,
    ClusterState,
    MoveReason,
    PartitionMetadata,
    ReplicaDirectory,
)
from controller.metadata.topic_policy import check_replica_count
from controller.partitions.cordons import cordoned_broker_fault
from controller.partitions.elections import (
    ElectionBrokers,
    ElectionRules,
    bump_epochs,
    maybe_complete_reassignment,
    with_replicas,
)
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.core.identifiers import Uuid


def reassign_partitions(state: ClusterState, command: pb.ReassignPartitions) -> Decision:
    """Begin, replace or cancel reassignments, with a result for each partition. A repeated command
    changes nothing. An atomic command fails as a whole with the first error of a partition.

    A partition can fail with UNKNOWN_TOPIC_OR_PARTITION, INVALID_REPLICA_ASSIGNMENT,
    INVALID_REPLICATION_FACTOR, NO_REASSIGNMENT_IN_PROGRESS, POLICY_VIOLATION or INVALID_REQUEST.
    """
    result = pb.Result()
    electorate = ElectionBrokers.of(state)
    changed: dict[Uuid, dict[int, PartitionMetadata]] = {}
    directories: list[ReplicaDirectory] = []
    handled_partitions: set[tuple[str, int]] = set()
    for wanted in command.partitions:
        name = wanted.partition
        response = result.partitions.add(topic=name.topic, index=name.index)
        try:
            if (name.topic, name.index) in handled_partitions:
                raise ProtocolError(
                    ErrorCode.INVALID_REQUEST, "the request names the partition twice"
                )
            handled_partitions.add((name.topic, name.index))
            before = named_partition(state, name)
            rules = ElectionRules.of(state, name.topic)
            if wanted.HasField("target"):
                target = tuple(wanted.target.replicas)
                _check_target(state, target)
                # A broker whose log directories are all cordoned accepts no new replica.
                if fault := cordoned_broker_fault(state, sorted({*target} - {*before.replicas})):
                    raise ProtocolError(ErrorCode.INVALID_REPLICA_ASSIGNMENT, fault)
                if not command.replication_factor_may_change:
                    _check_replication_factor(before, target)
                # During a move, the policy allows both repeating it and returning to its start.
                count_before = min(len(before.original_replicas), len(before.target_replicas))
                check_replica_count(state, len(target), count_before)
            elif before.is_reassigning:
                target = before.original_replicas
            else:
                raise ProtocolError(
                    ErrorCode.NO_REASSIGNMENT_IN_PROGRESS,
                    f"{name.topic}-{name.index} is not being reassigned",
                )
            rate = command.rate or before.move_rate
            after = with_reassignment(before, target, electorate, rules, MoveReason.NONE, rate)
        except ProtocolError as error:
            if command.is_atomic:
                message = f"{name.topic[:249]}-{name.index}: {error.message}"
                raise ProtocolError(error.code, message) from None
            response.error_code = error.code
            response.message = error.message or ""
        else:
            if after is not before:
                changed.setdefault(after.topic_id, {})[after.index] = after
                directories += planned_directory_records(state, before, after, wanted.directories)
    brokers, goals = _emptied_brokers(state, changed), _withdraw_conflicting_goals(state, changed)
    return Decision(result, [*brokers, *goals, *changed_partition_records(changed), *directories])


def _withdraw_conflicting_goals(
    state: ClusterState, changed: Mapping[Uuid, Mapping[int, PartitionMetadata]]
) -> list[Goal]:
    """Withdraw and return the operators' goals that would undo a reassignment.

    A goal is a stored target for the placement of replicas, such as draining a broker
    (metadata/goals.py). An explicit reassignment takes precedence over a goal.
    """
    withdrawn = []
    for goal in state.active_goals():
        topic_ids = changed if goal.topic_id is None else changed.keys() & {goal.topic_id}
        if any(
            _would_undo_reassignment(goal, state.topics[topic_id].partitions[index], after)
            for topic_id in topic_ids
            for index, after in changed[topic_id].items()
        ):
            withdrawn.append(replace(goal, state=GoalState.WITHDRAWN))
    return withdrawn


def _would_undo_reassignment(
    goal: Goal, before: PartitionMetadata, after: PartitionMetadata
) -> bool:
    old, new = before.target_replicas, after.target_replicas
    match goal.kind:
        case GoalKind.DRAIN | GoalKind.REMOVE:
            return goal.broker_id in new and goal.broker_id not in old
        case GoalKind.FILL:
            return goal.broker_id in old and goal.broker_id not in new
        case GoalKind.FACTOR:
            return len(new) != goal.replication_factor
        case GoalKind.REBALANCE:
            return new != old
        case GoalKind.REPLACE:
            return False
        case _:
            assert_never(goal.kind)


def _emptied_brokers(
    state: ClusterState, changed: Mapping[Uuid, Mapping[int, PartitionMetadata]]
) -> list[BrokerRegistration]:
    """Return the brokers whose last replicas the command removes, with `awaits_fill` cleared.

    Automatic healing moves replicas onto brokers that have `awaits_fill` set. It must not do that
    to a broker that a user has deliberately emptied, whichever tool the user chose.
    """
    emptied = {
        broker_id
        for topic_id, partitions in changed.items()
        for index, after in partitions.items()
        for broker_id in state.topics[topic_id].partitions[index].original_replicas
        if broker_id not in after.target_replicas
    } & {broker.broker_id for broker in state.brokers.values() if broker.awaits_fill}
    for topic in state.topics.values():
        if not emptied:
            break
        of_topic = changed.get(topic.topic_id, {})
        for partition in topic.partitions:
            emptied.difference_update(of_topic.get(partition.index, partition).target_replicas)
    return [replace(state.brokers[broker_id], awaits_fill=False) for broker_id in sorted(emptied)]


def named_partition(state: ClusterState, name: pb.PartitionName) -> PartitionMetadata:
    """Return the partition with this name. Raises UNKNOWN_TOPIC_OR_PARTITION if there is none."""
    topic = state.topic_named(name.topic)
    if topic is None:
        raise ProtocolError(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, f"no topic '{name.topic[:249]}'")
    partition = state.partition(topic.topic_id, name.index)
    if partition is None:
        raise ProtocolError(
            ErrorCode.UNKNOWN_TOPIC_OR_PARTITION,
            f"topic '{topic.name}' has no partition {name.index}",
        )
    return partition


def _check_target(state: ClusterState, target: tuple[int, ...]) -> None:
    unknown = [broker_id for broker_id in target if broker_id not in state.brokers]
    if not target:
        fault = "a partition needs at least one replica"
    elif len(set(target)) != len(target):
        fault = f"{format_ids(target)} names a broker twice"
    elif unknown:
        fault = f"broker {unknown[0]} is not registered"
    else:
        return
    raise ProtocolError(ErrorCode.INVALID_REPLICA_ASSIGNMENT, fault)


def _check_replication_factor(partition: PartitionMetadata, target: tuple[int, ...]) -> None:
    factor = len(partition.target_replicas)
    if len(target) != factor:
        raise ProtocolError(
            ErrorCode.INVALID_REPLICATION_FACTOR,
            f"The replication factor is changed from {factor} to {len(target)}",
        )


def _check_committed_records_kept(before: PartitionMetadata, replicas: tuple[int, ...]) -> None:
    """Raise INVALID_REPLICA_ASSIGNMENT if reducing the partition to `replicas` could lose committed
    records.
    """
    holders = before.isr or before.elr
    kept_holders = [r for r in holders if r in replicas]
    if not holders:
        # Nobody knows yet which of the last-known members has the longest log.
        holders = before.last_known_elr
        kept_holders = [*holders] if set(holders).issubset(replicas) else []
    if holders and not kept_holders:
        raise ProtocolError(
            ErrorCode.INVALID_REPLICA_ASSIGNMENT,
            f"committed records may be on {format_ids(holders)} alone, which the current "
            f"reassignment added and {format_ids(replicas)} leaves out: wait until it has ended, "
            "or keep these replicas",
        )


def with_reassignment(
    before: PartitionMetadata,
    target: tuple[int, ...],
    electorate: ElectionBrokers,
    rules: ElectionRules,
    reason: MoveReason,
    rate: int | None,
) -> PartitionMetadata:
    """Return the partition with a reassignment to `target`.

    Raises INVALID_REPLICA_ASSIGNMENT if the new target drops replicas that an earlier reassignment
    added, and only those replicas may have all committed records.

    `rate` is the throttle of the copy in bytes per second, or None.
    """
    original = before.original_replicas
    adding = tuple(r for r in target if r not in original)
    removing = tuple(r for r in original if r not in target)
    if target != before.target_replicas:
        _check_committed_records_kept(before, (*target, *removing))
    with_reason = replace(before, move_reason=reason, move_rate=rate if adding else None)
    if rules.verifies_before_removal:
        abandoned = tuple(r for r in before.adding_replicas if r not in target)
        adding += abandoned
        removing += abandoned
    replicas = (*target, *removing)
    if (replicas, adding, removing) == (
        before.replicas,
        before.adding_replicas,
        before.removing_replicas,
    ):
        if not before.is_reassigning or with_reason == before:
            return before
        return bump_epochs(before, with_reason)
    if rules.moves_in_steps:
        with_reason = replace(with_reason, original_order=original)
    begun = with_replicas(with_reason, replicas, adding, removing, electorate, rules)
    return bump_epochs(before, maybe_complete_reassignment(begun, electorate, rules))
