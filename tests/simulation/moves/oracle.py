"""Checks rules 50 and 51 at the commit of each command, against the bytes on the disks."""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Iterable
from typing import TYPE_CHECKING, Any

from controller.generated import metadata_pb2 as pb
from controller.metadata.goals import Goal, GoalKind, GoalState
from controller.metadata.state import ClusterState, MoveReason, PartitionMetadata
from controller.mover.requests import give_up_replicas_command
from ottla.protocol.calls.moves import Loss
from storage import names
from tests.simulation.ageing.ledger import Stored
from tests.simulation.records import Batch, Key

if TYPE_CHECKING:
    from tests.simulation.moves.world import MoveWorld


class MoveOracle:
    """A folder that is set aside is no copy here, since an operator may delete it."""

    def __init__(self, world: MoveWorld) -> None:
        self._world = world
        self.given_up: defaultdict[Key, set[Batch]] = defaultdict(set)
        """The batches whose last intact copy an operator has given up."""
        self._named: defaultdict[tuple[Key, int], set[int]] = defaultdict(set)
        """The offsets that a give-up has named, by partition and partition epoch."""

    def intact(self, key: Key, broker_id: int) -> dict[Batch, Stored]:
        """The committed batches that are intact on a broker's disk."""
        world = self._world
        ledger, topic = world.ledger.partitions[key], world.oracle.state.topics[key[0]]
        node, name = world.brokers[broker_id], names.folder_name(topic.name, key[1])
        found = [
            one
            for folder in node.folders
            for one in world.ledger.on_disk(ledger, node.disk, f"{folder}/{name}")
        ]
        return {
            one.batch: one for one in found if one.batch and ledger.at(one.batch.base) == one.batch
        }

    def intact_on_any(self, key: Key, broker_ids: Iterable[int]) -> set[Batch]:
        return {batch for broker_id in broker_ids for batch in self.intact(key, broker_id)}

    def giving_up(self, *arguments: Any) -> tuple[pb.Command, list[Loss]]:
        """Wraps the product's function, because its response may never reach the operator."""
        command, losses = give_up_replicas_command(*arguments)
        for one, loss in zip(command.give_up_replicas.partitions, losses, strict=True):
            named = self._named[(one.topic_id, one.index), one.partition_epoch]
            for first, last in re.findall(r"(\d+) to (\d+)", loss.records):
                named.update(range(int(first), int(last) + 1))
        return command, losses

    def check(self, before: ClusterState, command: pb.Command) -> None:
        world, state = self._world, self._world.oracle.state
        for new in state.partitions():
            old = before.partition(new.topic_id, new.index)
            if old is not None and {*old.replicas} - {*new.replicas}:
                self._check_removal(old, new, is_given_up=command.HasField("give_up_replicas"))
            if new.move_rate is not None and not new.joining_replicas:
                world.ledger.fail(f"a rate outlasts its move: {new}")
        for goal in state.goals.values():
            if goal.state is GoalState.REACHED and before.goals.get(goal.key) != goal:
                world.counts[f"goals reached: {goal.kind.name.lower()}"] += 1
                if not _is_fulfilled(before, state, goal):
                    world.ledger.fail(f"a goal is reported as reached, but is not: {goal}")

    def _check_removal(
        self, old: PartitionMetadata, new: PartitionMetadata, *, is_given_up: bool
    ) -> None:
        world, key = self._world, (new.topic_id, new.index)
        removed = {*old.replicas} - {*new.replicas}
        world.counts["replicas given up" if is_given_up else "replicas released"] += len(removed)
        lost = self.intact_on_any(key, removed) - self.intact_on_any(key, new.replicas)
        if is_given_up:
            named = self._named[key, old.partition_epoch]
            self.given_up[key] |= {b for b in lost if named.issuperset(range(b.base, b.next))}
        if lost := lost - self.given_up[key]:
            kind = "cancelled" if removed <= {*old.adding_replicas} else "old"
            world.ledger.fail(
                f"{world.ledger.partitions[key].name}: the {kind} replicas {sorted(removed)} "
                f"{'are given up' if is_given_up else 'leave'} with the only intact copy of the "
                f"batches at {sorted(batch.base for batch in lost)}, whose loss nobody accepted"
            )


def _is_fulfilled(before: ClusterState, state: ClusterState, goal: Goal) -> bool:
    """Balance depends on which brokers were able to receive, so the world checks it at the end."""
    match goal.kind:
        case GoalKind.FACTOR:  # the same command may begin a move for another goal
            return all(
                len(one.original_replicas) == len(one.target_replicas) == goal.replication_factor
                and not before.partition(one.topic_id, one.index).is_reassigning
                for one in state.topics[goal.topic_id].partitions
            )
        case GoalKind.FILL:
            own = (p for p in state.partitions() if p.move_reason is MoveReason.REQUESTED_FILL)
            return all(
                goal.broker_id not in p.adding_replicas for p in (*before.partitions(), *own)
            )
        case GoalKind.REBALANCE:
            return all(one.move_reason is not MoveReason.REBALANCE for one in state.partitions())
        case GoalKind.REMOVE if goal.broker_id in state.brokers:
            return False
        case _:
            return all(goal.broker_id not in one.replicas for one in state.partitions())
