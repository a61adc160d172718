"""The guard of all moves: a replica leaves its partition only on proof (SAFETY.md, rule 50). Pure.

From level 29 on, only the commands of this module remove a replica. A reassignment, a cancellation
or a goal merely lists it in `removing_replicas`. It is then *leaving*:

    a replica that the partition had before    once all target replicas are in sync
    a replica that a cancelled move has added  at once

One remaining in-sync replica is the *verifier*. It reads its log from the disk, repairs it from all
other replicas, and syncs it (broker/repair/verifier.py). It then releases the leaving replicas that
can have no committed record which it lacks. Proof and removal are one command, which names the
partition epoch. So no proof is stored, and none outlasts a change of the partition.

No verifier can release an unmatched replica: its committed records may belong to another history.
Such a replica leaves once it has been in sync, or when an operator gives it up.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from dataclasses import replace

from controller.decisions.decision import Decision, records_of, registered
from controller.generated import metadata_pb2 as pb
from controller.metadata.state import ClusterState, PartitionMetadata
from controller.partitions.elections import (
    ElectionRules,
    Electorate,
    completed,
    one_step_on,
    with_replicas,
)
from ottla.core.identifiers import Uuid


def leaving_replicas(partition: PartitionMetadata) -> tuple[int, ...]:
    """The replicas that only wait for the proof."""
    if partition.removing_replicas and partition.is_target_in_sync:
        return partition.removing_replicas
    return partition.abandoned_replicas


def releasable_replicas(partition: PartitionMetadata) -> tuple[int, ...]:
    """The leaving replicas that the verifier may release."""
    return tuple(r for r in leaving_replicas(partition) if r not in partition.unmatched_replicas)


def verifier_of(partition: PartitionMetadata) -> int | None:
    """None if no replica is leaving, or no other one is in sync. An added replica is preferred,
    since nobody has read its disk yet."""
    leaving = leaving_replicas(partition)
    if not leaving:
        return None
    candidates = (*partition.adding_replicas, *partition.replicas)
    return next((r for r in candidates if r in partition.isr and r not in leaving), None)


def release_replicas(state: ClusterState, command: pb.ReleaseReplicas) -> Decision:
    """Remove the replicas that their verifier does not need. The result names the partitions."""
    registered(state, command.broker_id, command.broker_epoch)

    def permitted(partition: PartitionMetadata) -> tuple[int, ...]:
        is_verifier = verifier_of(partition) == command.broker_id
        return releasable_replicas(partition) if is_verifier else ()

    return _remove(state, command.partitions, permitted, is_proven=True)


def give_up_replicas(state: ClusterState, command: pb.GiveUpReplicas) -> Decision:
    """Remove leaving replicas without a proof, because an operator accepts the loss."""
    return _remove(state, command.partitions, leaving_replicas, is_proven=False)


def _remove(
    state: ClusterState,
    removals: Iterable[pb.ReplicaRemoval],
    permitted: Callable[[PartitionMetadata], tuple[int, ...]],
    *,
    is_proven: bool,
) -> Decision:
    result = pb.Result()
    electorate = Electorate.of(state)
    changed: dict[Uuid, dict[int, PartitionMetadata]] = {}
    for removal in removals:
        before = state.partition(removal.topic_id, removal.index)
        if before is None or before.partition_epoch != removal.partition_epoch:
            continue
        removed = set(removal.replicas).intersection(permitted(before))
        if not removed or verifier_of(before) is None:
            continue
        name = state.topics[removal.topic_id].name
        after = _without(before, removed, electorate, ElectionRules.of(state, name))
        if not is_proven:
            after = replace(after, given_up_replicas=(*after.given_up_replicas, *sorted(removed)))
        changed.setdefault(removal.topic_id, {})[removal.index] = after
        result.partitions.add(topic=name, index=removal.index)
    return Decision(result, records_of(changed))


def _without(
    before: PartitionMetadata, removed: set[int], electorate: Electorate, rules: ElectionRules
) -> PartitionMetadata:
    def remaining(replicas: tuple[int, ...]) -> tuple[int, ...]:
        return tuple(r for r in replicas if r not in removed)

    # Once an original replica has left, a cancellation must keep the new ones.
    is_final = not removed.issubset(before.abandoned_replicas)
    adding = before.abandoned_replicas if is_final else before.adding_replicas
    after = with_replicas(
        before,
        remaining(before.replicas),
        remaining(adding),
        remaining(before.removing_replicas),
        electorate,
        rules,
    )
    return one_step_on(before, completed(after, electorate, rules))


def may_have_only_copy(partition: PartitionMetadata, broker_id: int) -> bool:
    """Whether the metadata shows that the partition may lose records with this stopped broker."""
    if partition.leader_id is not None:
        return broker_id in leaving_replicas(partition)
    if partition.elr:
        return partition.elr == (broker_id,)
    return broker_id in partition.last_known_elr
