"""Decisions about single partitions: ISR changes, ends of logs, replicas that cannot serve.

Brokers send these commands. An *eligible leader replica* (ELR, KIP-966) has left the ISR but still
has all committed records. If a partition has neither an ISR nor an ELR, its candidates report where
their logs end, and the longest log wins (partitions/elections.py).

The *electorate* is the set of brokers that an election considers. In `elect`, `unable` lists the
replicas that are offline or full.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import cache, partial

from controller.decisions.decision import (
    Decision,
    changed_partition_records,
    current_registration,
    format_ids,
)
from controller.decisions.set_aside_commands import with_reported_folders
from controller.generated import metadata_pb2 as pb
from controller.metadata.codec import epoch_starts_from_messages, partition_message
from controller.metadata.rules import finalized_level
from controller.metadata.state import ClusterState, LogEnd, PartitionMetadata
from controller.partitions.elections import (
    ElectionBrokers,
    ElectionRules,
    UnavailableReplicas,
    awaits_log_ends,
    bump_epochs,
    elect,
    maybe_complete_reassignment,
    with_isr,
    with_log_end,
    with_resume_offset,
)
from controller.partitions.missing_directories import with_log_found_in
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.core.identifiers import Uuid
from ottla.core.levels import Level


def alter_partitions(state: ClusterState, command: pb.AlterPartitions) -> Decision:
    """Change ISRs as their leader proposes, with a result for each partition (SAFETY.md, rule 5).

    A leader resigns by proposing an ISR without itself. If its followers cannot reach it, it
    proposes one follower as the whole ISR. From `metadata.version` 31 on, that follower may be an
    eligible leader replica. From 32 on, a leader that is alone in the ISR may propose any follower
    whose log extends its own (broker/replication/state/probation.py). If the leader's disk is slow,
    it proposes all other members of the ISR.

    A partition can fail with UNKNOWN_TOPIC_ID, UNKNOWN_TOPIC_OR_PARTITION, FENCED_LEADER_EPOCH,
    INVALID_UPDATE_VERSION (the partition has changed since), INELIGIBLE_REPLICA or INVALID_REQUEST.
    """
    current_registration(state, command.broker_id, command.broker_epoch)
    result = pb.Result()
    electorate = ElectionBrokers.of(state)
    rules_for = cache(partial(ElectionRules.of, state))
    changed: dict[Uuid, dict[int, PartitionMetadata]] = {}
    for wanted in command.partitions:
        response = result.partitions.add(topic_id=wanted.topic_id, index=wanted.index)
        altered = changed.setdefault(wanted.topic_id, {})
        try:
            if wanted.index in altered:
                raise ProtocolError(
                    ErrorCode.INVALID_REQUEST, "the request names the partition twice"
                )
            after = _alter_partition(state, command.broker_id, wanted, electorate, rules_for)
        except ProtocolError as error:
            response.error_code = error.code
            response.message = error.message or ""
        else:
            altered[wanted.index] = after
            response.partition.CopyFrom(partition_message(after, with_topic=True))
    return Decision(result, changed_partition_records(changed))


def _alter_partition(
    state: ClusterState,
    broker_id: int,
    wanted: pb.AlterPartition,
    electorate: ElectionBrokers,
    rules_for: Callable[[str], ElectionRules],
) -> PartitionMetadata:
    """Validate one proposed ISR, and return the partition with it.

    Raises the errors that `alter_partitions` lists.
    """
    topic = state.topics.get(wanted.topic_id)
    if topic is None:
        raise ProtocolError(ErrorCode.UNKNOWN_TOPIC_ID, "the topic does not exist (any more)")
    partition = state.partition(wanted.topic_id, wanted.index)
    if partition is None:
        raise ProtocolError(
            ErrorCode.UNKNOWN_TOPIC_OR_PARTITION,
            f"topic {topic.name} has no partition {wanted.index}",
        )
    if wanted.leader_epoch < partition.leader_epoch:
        raise ProtocolError(
            ErrorCode.FENCED_LEADER_EPOCH,
            f"the leader epoch is {partition.leader_epoch}, not {wanted.leader_epoch}",
        )
    if partition.leader_id != broker_id or wanted.leader_epoch > partition.leader_epoch:
        raise ProtocolError(
            ErrorCode.INVALID_REQUEST,
            f"broker {broker_id} does not lead the partition at epoch {wanted.leader_epoch}",
        )
    if wanted.partition_epoch != partition.partition_epoch:
        raise ProtocolError(
            ErrorCode.INVALID_UPDATE_VERSION,
            f"the partition epoch is {partition.partition_epoch}, not {wanted.partition_epoch}",
        )
    proposed = wanted.isr[:]  # a slice is faster to iterate than a repeated field
    members = [member.broker_id for member in proposed]
    if len(set(members)) != len(members) or not set(members).issubset(partition.replicas):
        raise ProtocolError(
            ErrorCode.INVALID_REQUEST, f"{format_ids(members)} must be different replicas"
        )
    if broker_id not in members and not _is_resignation(state, partition, members):
        raise ProtocolError(ErrorCode.INVALID_REQUEST, "the leader leaves itself out of the ISR")
    for member in proposed:
        _check_eligible(state, partition, member)
    rules = rules_for(topic.name)
    if broker_id not in members:
        return _apply_resignation(partition, members, electorate, rules)
    after = maybe_complete_reassignment(with_isr(partition, members, rules), electorate, rules)
    if after.leader_id in after.full_replicas or after.leader_id in electorate.demoted:
        # The leader's disk is full, or an operator has demoted its broker. If a better candidate
        # has just joined the ISR, elect that candidate.
        after = elect(after, electorate, rules)
    return bump_epochs(partition, after)


def _is_resignation(state: ClusterState, partition: PartitionMetadata, members: list[int]) -> bool:
    """Return whether a proposed ISR without the leader is a valid resignation.

    It must consist of other members of the ISR, or of a single eligible leader replica. Each of
    them has all committed records. So has a follower whose log extends that of a leader from the
    ELR. Only the leader can check that, and it stays eligible.
    """
    if (
        finalized_level(state) >= Level.LONGER_SUCCESSORS
        and len(members) == len(partition.isr) == 1
        and partition.elr
    ):
        return True
    if (
        finalized_level(state) >= Level.SUCCESSORS
        and len(members) == 1
        and members[0] in partition.elr
    ):
        return True
    return (
        finalized_level(state) >= Level.RESIGNATIONS
        and bool(members)
        and set(members).issubset(partition.isr)
    )


def _apply_resignation(
    partition: PartitionMetadata,
    members: list[int],
    electorate: ElectionBrokers,
    rules: ElectionRules,
) -> PartitionMetadata:
    """Return the partition with `members` as its ISR, and one of them as its leader.

    A single successor may be dead and not yet fenced, so the former leader must stay eligible. The
    former leader stays eligible only if an ISR of one is below min.insync.replicas. Raises
    INELIGIBLE_REPLICA if that setting was lowered to 1 meanwhile.
    """
    if len(members) == 1 and partition.required_in_sync(rules.min_insync_replicas) <= 1:
        raise ProtocolError(ErrorCode.INELIGIBLE_REPLICA, "the leader needs no follower to commit")
    return bump_epochs(partition, elect(with_isr(partition, members, rules), electorate, rules))


def _check_eligible(
    state: ClusterState, partition: PartitionMetadata, member: pb.IsrMember
) -> None:
    """Raise INELIGIBLE_REPLICA if the broker may not be in the ISR, or has registered again since
    the leader's proposal.
    """
    broker = state.brokers.get(member.broker_id)
    if broker is None:
        fault = "is not registered"
    elif broker.broker_epoch != member.broker_epoch:
        fault = f"has epoch {broker.broker_epoch}, not {member.broker_epoch}"
    elif broker.fenced:
        fault = "is fenced"
    elif broker.in_controlled_shutdown:
        fault = "is shutting down"
    elif member.broker_id in partition.isr:
        return
    elif member.broker_id in partition.offline_replicas:
        fault = "cannot serve its replica"
    elif member.broker_id in partition.full_replicas:
        fault = "has no room for its replica"
    else:
        return
    raise ProtocolError(ErrorCode.INELIGIBLE_REPLICA, f"broker {member.broker_id} {fault}")


def report_log_ends(state: ClusterState, command: pb.ReportLogEnds) -> Decision:
    """Store where a broker's logs end, for partitions that have neither in-sync nor eligible
    replicas. When the last awaited report of a partition arrives, the replica with the longest log
    is elected (SAFETY.md, rules 2 and 68).

    A leader's report sets the resume offset, if its partition awaits one (rule 66).
    """
    broker = current_registration(state, command.broker_id, command.broker_epoch)
    electorate = ElectionBrokers.of(state)
    changed: dict[Uuid, dict[int, PartitionMetadata]] = {}
    for report in command.partitions:
        partition = state.partition(report.topic_id, report.index)
        if partition is None or broker.broker_id not in partition.replicas:
            continue
        topic = state.topics[report.topic_id]
        if (
            partition.awaits_resume_offset
            and partition.leader_id == broker.broker_id
            and report.is_leading
        ):
            is_exempt = topic.internal or state.is_mirrored(topic.topic_id)
            resumed = with_resume_offset(partition, report.log_end_offset, is_exempt=is_exempt)
            changed.setdefault(topic.topic_id, {})[partition.index] = resumed
        if not awaits_log_ends(partition):
            continue
        rules = ElectionRules.of(state, topic.name)
        end = LogEnd(
            broker.broker_id,
            broker.broker_epoch,
            report.last_epoch,
            report.log_end_offset,
            report.is_unreadable,
            report.log_start_offset,
            epoch_starts_from_messages(report.epoch_starts),
        )
        located = partition
        # A log with records shows in which directory the replica is.
        if report.log_end_offset > 0:
            located = with_log_found_in(partition, broker.broker_id, report.directory_id)
        after = with_log_end(located, end, electorate, rules)
        # Only the directories have changed, and the epochs are not raised yet.
        if after is located is not partition:
            after = bump_epochs(partition, located)
        if after is not partition:
            changed.setdefault(report.topic_id, {})[report.index] = after
    return Decision(pb.Result(), changed_partition_records(changed))


def report_replicas(state: ClusterState, command: pb.ReportReplicas) -> Decision:
    """Store which replicas a broker can serve (SAFETY.md, rule 9), and which log folders it has
    renamed out of use although they contain committed records (rule 60). A repeated report changes
    nothing.

    OFFLINE and DAMAGED remove the replica from ISR and ELR, because nobody knows what is left of
    data that cannot be read. If the report names a partition twice, the first state counts.
    """
    broker = current_registration(state, command.broker_id, command.broker_epoch)
    electorate = ElectionBrokers.of(state)
    changed: dict[Uuid, dict[int, PartitionMetadata]] = {}
    handled_partitions: set[tuple[Uuid, int]] = set()
    for report in command.partitions:
        partition = state.partition(report.topic_id, report.index)
        if partition is None or broker.broker_id not in partition.replicas:
            continue
        if (report.topic_id, report.index) in handled_partitions:
            continue
        handled_partitions.add((report.topic_id, report.index))
        rules = ElectionRules.of(state, state.topics[report.topic_id].name)
        after = _with_replica_state(partition, broker.broker_id, report.state, electorate, rules)
        if after is not partition:
            changed.setdefault(report.topic_id, {})[report.index] = after
    records = changed_partition_records(changed)
    if finalized_level(state) >= Level.SET_ASIDE_FOLDERS and command.HasField("set_aside"):
        reported = with_reported_folders(broker, command.set_aside)
        if reported is not broker:
            records.append(reported)
    return Decision(pb.Result(), records)


def _with_replica_state(
    partition: PartitionMetadata,
    broker_id: int,
    state: pb.ReplicaState.ValueType,
    electorate: ElectionBrokers,
    rules: ElectionRules,
) -> PartitionMetadata:
    """Return the partition after an election that considers the reported state of this broker's
    replica.
    """
    others = UnavailableReplicas.of(partition).without(broker_id)
    match state:
        case pb.REPLICA_STATE_ABLE:
            return elect(partition, electorate, rules, unable=others)
        case pb.REPLICA_STATE_FULL:
            full = _in_replica_order(partition, (*others.full, broker_id))
            return elect(
                partition, electorate, rules, unable=UnavailableReplicas(others.offline, full)
            )
        case pb.REPLICA_STATE_OFFLINE | pb.REPLICA_STATE_DAMAGED:
            offline = _in_replica_order(partition, (*others.offline, broker_id))
            return elect(
                partition,
                electorate,
                rules,
                lost_data=frozenset({broker_id}),
                unable=UnavailableReplicas(offline, others.full),
            )
        case _:
            return partition  # a state that this version does not know


def _in_replica_order(partition: PartitionMetadata, members: tuple[int, ...]) -> tuple[int, ...]:
    return tuple(r for r in partition.replicas if r in members)
