"""Removes a replica only once another is proven to have its records (SAFETY.md, rule 50). Pure.

From `metadata.version` 29 on, only the commands of this module remove a replica. A reassignment, a
cancellation or a goal such as a drain merely lists the replica in `removing_replicas`. The replica
becomes *leaving*, which means ready for removal, at a time that depends on its kind:

    a replica that the partition had before    one for each added replica that is in sync
    the surplus of a lower replication factor  together and last, if enough replicas stay in sync
    a replica that a cancelled move has added  at once, if enough replicas stay in sync

An added replica that has replaced an old one counts as an original replica. The number of original
replicas therefore changes only when a reassignment (a *move*) ends, and a cancellation returns to
that number. At `metadata.version` 29, the rules are simpler: old replicas leave once all target
replicas are in sync, and the replicas of a cancelled move leave at once.

One remaining in-sync replica is the *verifier*. It reads its log from the disk, repairs it from all
other replicas, and syncs it (broker/repair/verifier.py). This check is the *proof*. The verifier
then sends a command that *releases* (removes) each leaving replica whose committed records it is
sure to have. The command contains the partition epoch, so it is ignored if the partition has
changed since the proof. Proofs are never stored.

An *unmatched* replica has not been in sync since an election that may have lost records. It may
hold committed records that the current leader never had, so no verifier can release it. It is
removed once it has been in sync again, or when an operator accepts the loss (*gives it up*).
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from dataclasses import replace

from controller.decisions.decision import Decision, changed_partition_records, current_registration
from controller.generated import metadata_pb2 as pb
from controller.metadata.rules import finalized_level
from controller.metadata.state import ClusterState, PartitionMetadata
from controller.partitions.elections import (
    ElectionBrokers,
    ElectionRules,
    bump_epochs,
    maybe_complete_reassignment,
    with_replicas,
)
from ottla.core.health.definitions import default_min_isr
from ottla.core.identifiers import Uuid
from ottla.core.levels import Level


def replicas_awaiting_removal(state: ClusterState, partition: PartitionMetadata) -> tuple[int, ...]:
    """Return the replicas that only wait for the proof, in the order in which they leave."""
    if not partition.removing_replicas:
        return ()
    if finalized_level(state) < Level.MOVES_IN_STEPS:
        is_ready = partition.is_target_in_sync
        return partition.removing_replicas if is_ready else partition.cancelled_move_replicas
    min_insync_replicas = state.min_insync_replicas(state.topics[partition.topic_id].name)
    if partition.joining_replicas:
        old = _replaced_by_added(state, partition)
    else:
        old = _surplus_replicas(partition, min_insync_replicas)
    return (*old, *_removable_abandoned_replicas(partition, old, min_insync_replicas))


def _replaced_by_added(state: ClusterState, partition: PartitionMetadata) -> tuple[int, ...]:
    """Return one old replica for each added one that is in sync. The ISR is then at least as large
    as it would be without the move, whatever the state of the replicas that stay.
    """
    added = [r for r in partition.joining_replicas if r in partition.isr]
    if not added:
        return ()
    racks = {r: state.brokers[r].rack for r in partition.replicas if r in state.brokers}
    preferred_leader = partition.original_replicas[0]

    # The replicas that are least useful by this key leave first.
    def usefulness(replica: int) -> tuple[bool, ...]:
        return (
            replica in partition.isr,
            replica in partition.unmatched_replicas,
            replica in partition.elr,
            racks.get(replica) != racks.get(added[0]),
            replica == preferred_leader,
            replica == partition.leader_id,
        )

    return tuple(sorted(partition.outgoing_original_replicas, key=usefulness)[: len(added)])


def _surplus_replicas(
    partition: PartitionMetadata, min_insync_replicas: int | None
) -> tuple[int, ...]:
    """Return the old replicas that are removed without a replacement, because the replication
    factor is lowered. Returns none while too few target replicas are in sync.
    """
    target, surplus = partition.target_replicas, partition.outgoing_original_replicas
    in_sync_count = sum(r in partition.isr for r in target)
    shrinks_isr = any(r in partition.isr for r in surplus)
    min_isr = min_insync_replicas or default_min_isr(len(target))
    required_count = min(min_isr, len(target)) if shrinks_isr else 1
    return surplus if in_sync_count >= required_count else ()


def _removable_abandoned_replicas(
    partition: PartitionMetadata, old: Sequence[int], min_insync_replicas: int | None
) -> tuple[int, ...]:
    """Return the replicas that a cancelled move added and that can be removed.

    In-sync ones are kept if the ISR needs them to stay at its minimum size after `old` has left.
    """
    staying = [r for r in partition.isr if r not in old]
    spare_count = max(0, len(staying) - partition.required_in_sync(min_insync_replicas))
    in_sync = [r for r in partition.cancelled_move_replicas if r in staying]
    return tuple(r for r in partition.cancelled_move_replicas if r not in in_sync[spare_count:])


def releasable_replicas(state: ClusterState, partition: PartitionMetadata) -> tuple[int, ...]:
    """Return the leaving replicas that the verifier may release."""
    unreleasable = set(partition.unmatched_replicas)
    is_last_step = finalized_level(state) >= Level.MOVES_IN_STEPS and not partition.joining_replicas
    if is_last_step and unreleasable.intersection(partition.outgoing_original_replicas):
        unreleasable.update(partition.outgoing_original_replicas)
    return tuple(r for r in replicas_awaiting_removal(state, partition) if r not in unreleasable)


def removal_verifier_of(state: ClusterState, partition: PartitionMetadata) -> int | None:
    """Return the replica that verifies the removal.

    Returns None if no replica is leaving, or no other replica is in sync. An added replica is
    preferred, since nothing has read its disk yet.
    """
    leaving = replicas_awaiting_removal(state, partition)
    if not leaving:
        return None
    candidates = (*partition.joining_replicas, *partition.replicas)
    return next((r for r in candidates if r in partition.isr and r not in leaving), None)


def release_replicas(state: ClusterState, command: pb.ReleaseReplicas) -> Decision:
    """Remove the leaving replicas whose records the sender has verified that it has.

    The result lists the partitions that changed.
    """
    current_registration(state, command.broker_id, command.broker_epoch)

    def permitted(state: ClusterState, partition: PartitionMetadata) -> tuple[int, ...]:
        is_verifier = removal_verifier_of(state, partition) == command.broker_id
        return releasable_replicas(state, partition) if is_verifier else ()

    return _remove_replicas(state, command.partitions, permitted, is_proven=True)


def give_up_replicas(state: ClusterState, command: pb.GiveUpReplicas) -> Decision:
    """Remove leaving replicas without a proof, because an operator accepts the loss."""
    return _remove_replicas(state, command.partitions, replicas_awaiting_removal, is_proven=False)


def _remove_replicas(
    state: ClusterState,
    removals: Iterable[pb.ReplicaRemoval],
    permitted: Callable[[ClusterState, PartitionMetadata], tuple[int, ...]],
    *,
    is_proven: bool,
) -> Decision:
    """Remove the named replicas that `permitted` allows.

    Unless `is_proven`, record them as given up.
    """
    result = pb.Result()
    electorate = ElectionBrokers.of(state)
    changed: dict[Uuid, dict[int, PartitionMetadata]] = {}
    for removal in removals:
        before = state.partition(removal.topic_id, removal.index)
        if before is None or before.partition_epoch != removal.partition_epoch:
            continue
        removed = [r for r in permitted(state, before) if r in removal.replicas]
        verifier_id = removal_verifier_of(state, before)
        if not removed or verifier_id is None:
            continue
        name = state.topics[removal.topic_id].name
        rules = ElectionRules.of(state, name)
        after = _without_replicas(before, removed, verifier_id, electorate, rules)
        if not is_proven:
            given_up = sorted({*before.replicas} - {*after.replicas})
            after = replace(after, given_up_replicas=(*after.given_up_replicas, *given_up))
        changed.setdefault(removal.topic_id, {})[removal.index] = after
        result.partitions.add(topic=name, index=removal.index)
    return Decision(result, changed_partition_records(changed))


def _without_replicas(
    before: PartitionMetadata,
    removed: Sequence[int],
    verifier_id: int,
    electorate: ElectionBrokers,
    rules: ElectionRules,
) -> PartitionMetadata:
    """Return the partition without the removed replicas.

    If the verifier is an added replica, its proof covers only itself. So only the first old replica
    is removed, and the verifier takes its place among the original replicas.
    """
    old = [r for r in removed if r in before.outgoing_original_replicas]
    adding, order = before.adding_replicas, before.original_order
    if old and not rules.moves_in_steps:
        adding = before.cancelled_move_replicas  # a cancellation must keep all new replicas
    elif old and verifier_id in before.joining_replicas:
        removed = [r for r in removed if r not in old[1:]]
        adding = tuple(r for r in adding if r != verifier_id)
        order = tuple(verifier_id if r == old[0] else r for r in before.original_replicas)

    def remaining(replicas: tuple[int, ...]) -> tuple[int, ...]:
        return tuple(r for r in replicas if r not in removed)

    after = with_replicas(
        replace(before, original_order=order),
        remaining(before.replicas),
        remaining(adding),
        remaining(before.removing_replicas),
        electorate,
        rules,
    )
    return bump_epochs(before, maybe_complete_reassignment(after, electorate, rules))


def may_have_only_copy(state: ClusterState, partition: PartitionMetadata, broker_id: int) -> bool:
    """Return whether this stopped broker may have the only copy of some of the partition's
    committed records, according to the metadata.
    """
    if partition.leader_id is not None:
        return broker_id in replicas_awaiting_removal(state, partition)
    if partition.elr:
        return partition.elr == (broker_id,)
    return broker_id in partition.last_known_elr
