"""Plans a reassignment: which brokers should have which replicas. Pure.

The command `ottla reassign plan` and the controller's automatic moves both use `plan`. Its aims, in
this order:

1. No disk receives more than its free space.
2. Each partition is spread over as many racks as possible.
3. Each topic is spread evenly over the brokers, and so are its preferred leaders.
4. Brokers have similar totals of replicas, bytes and leaders.

Every plan first replaces the replicas on brokers that are dead or not in `brokers`. A *drain*
(`Wishes.keep`), which only empties those brokers, moves no other replicas. A *fill* (`Wishes.fill`)
then moves replicas to new brokers, in filling.py. A full rebalance continues in balancing.py. The
plan of a balanced cluster is empty.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field

from ottla.core.errors import ConfigError
from ottla.core.health.steps import Action, Step, manual_step, remedy_text
from ottla.core.reassignment.balancing import balance_leaders, balance_replicas
from ottla.core.reassignment.filling import balance_within_topics, fill_leaders, fill_replicas
from ottla.core.reassignment.layout import Broker as Broker
from ottla.core.reassignment.layout import Layout, PlannedPartition
from ottla.core.reassignment.layout import PartitionPlace as PartitionPlace
from ottla.core.text.units import bytes_text


class PlacementError(ConfigError):
    """No broker can receive a replica."""

    def __init__(self, cause: str, *steps: Step) -> None:
        super().__init__(cause, *steps)
        self.cause = cause
        self.steps = steps
        self.remedy = remedy_text(steps)

    def __str__(self) -> str:
        return f"{self.cause}: {self.remedy}"


@dataclass(frozen=True, slots=True)
class Change:
    """New replicas or a new preferred leader for one partition. The preferred leader comes
    first."""

    topic: str
    index: int
    before: tuple[int, ...]
    after: tuple[int, ...]
    size_bytes: int

    @property
    def added(self) -> tuple[int, ...]:
        return tuple(broker for broker in self.after if broker not in self.before)

    @property
    def removed(self) -> tuple[int, ...]:
        return tuple(broker for broker in self.before if broker not in self.after)

    @property
    def bytes_to_move(self) -> int:
        return self.size_bytes * len(self.added)


@dataclass(frozen=True, slots=True)
class Wishes:
    """The options of a reassignment plan, in addition to the aim of balance."""

    replication_factor: int | None = None
    """The new replication factor, or None if each partition keeps its own."""
    fill: frozenset[int] = field(default_factory=frozenset)
    """The only brokers that get additional replicas. If the set is empty, all brokers may."""
    keep: bool = False
    """Whether replicas on the remaining brokers stay where they are (drain)."""
    level_bytes: bool = True
    """Whether replicas are also swapped to even out the bytes of the brokers."""
    partial: bool = False
    """Whether a replica stays where it is if no broker can receive it. Otherwise the plan fails."""
    may_keep_rack_spread: bool = False
    """Whether a replica that must leave its broker may go to a rack that leaves the spread over
    racks as it is. This applies if the racks that would improve the spread lack the space.
    """
    balances_within_topics: bool = False
    """Whether the plan only evens out the replica counts within each topic.

    Partitions with `is_pinned` are counted but not moved.
    """


def plan(
    partitions: Sequence[PartitionPlace], brokers: Iterable[Broker], wishes: Wishes | None = None
) -> list[Change]:
    """Return the changes that spread `partitions` over `brokers`, or none if nothing is better.

    Raises ConfigError if there are fewer brokers than replicas, or if they lack the space.
    """
    wishes = wishes or Wishes()
    layout = Layout(partitions, brokers)
    for partition in layout.partitions:
        _place_replicas(layout, partition, wishes)
    is_limited_plan = wishes.keep or wishes.balances_within_topics or bool(wishes.fill)
    targets = sorted(wishes.fill.intersection(layout.receivers))
    if not is_limited_plan:
        balance_replicas(layout, level_bytes=wishes.level_bytes)
    elif wishes.balances_within_topics:
        balance_within_topics(layout)
    elif targets and not wishes.keep:
        fill_replicas(layout, targets)
    _replace_leaders(layout)
    if not is_limited_plan:
        balance_leaders(layout)
    elif targets:
        fill_leaders(layout, targets)
    planned_replicas = {
        partition.place: _ordered_replicas(partition) for partition in layout.partitions
    }
    return [
        Change(place.topic, place.index, place.replicas, planned_replicas[place], place.size_bytes)
        for place in partitions
        if planned_replicas.get(place, place.replicas) != place.replicas
    ]


def _place_replicas(layout: Layout, partition: PlannedPartition, wishes: Wishes) -> None:
    """Add and remove replicas until the partition has its replication factor on allowed brokers."""
    place, total = partition.place, layout.total
    factor = wishes.replication_factor or len(place.replicas)
    leaving = [broker for broker in place.replicas if broker not in layout.brokers]
    for broker in leaving:
        layout.remove(partition, broker)

    def load(broker: int) -> tuple[int, ...]:
        """Return a sort key by which the least loaded broker comes first."""
        stored_bytes = total.bytes[broker] if place.size_bytes else 0
        return partition.topic.replicas[broker], stored_bytes, total.replicas[broker], broker

    def removal_priority(broker: int) -> tuple[int, ...]:
        """Return a sort key for the partition's replicas. The highest is removed first."""
        description = layout.brokers[broker]
        is_unwanted = description.is_absent or description.is_drained
        is_behind = broker in place.out_of_sync
        unfitness = (is_behind, is_unwanted, is_behind and broker not in place.eligible)
        return (
            *unfitness,
            layout.replicas_in_rack(partition, broker),
            broker != partition.leader,
            *load(broker),
        )

    while len(partition.replicas) > factor:
        layout.remove(partition, max(partition.replicas, key=removal_priority))
    while len(partition.replicas) < factor:
        rack_counts = {
            b: layout.replicas_in_rack(partition, b)
            for b in layout.receivers
            if b not in partition.replicas
        }
        fewest_in_rack = min(rack_counts.values(), default=0)
        # Only the racks with the fewest replicas are candidates, even if their disks are full. If
        # the replica went to a worse rack, a later plan would have to move it again.
        candidates = [broker for broker, count in rack_counts.items() if count == fewest_in_rack]
        if (
            wishes.may_keep_rack_spread
            and leaving
            and len(partition.replicas) < len(place.replicas)
        ):
            previous_in_rack = min(layout.replicas_in_rack(partition, broker) for broker in leaving)
            candidates += [
                broker
                for broker, count in rack_counts.items()
                if fewest_in_rack < count <= previous_in_rack
            ]
        if fitting := [broker for broker in candidates if layout.fits(partition, broker)]:
            layout.add(
                partition, min(fitting, key=lambda broker: (rack_counts[broker], *load(broker)))
            )
        elif wishes.partial and leaving:
            leaving.sort(key=lambda broker: layout.replicas_in_rack(partition, broker))
            layout.add(partition, leaving.pop(0))
        elif wishes.partial:
            return
        elif candidates and all(layout.brokers[broker].is_absent for broker in candidates):
            raise PlacementError(
                f"the brokers that may receive {place.topic}-{place.index} "
                f"({_broker_ids_text(candidates)}) are down",
                manual_step(
                    Action.START_NODE, "start one of them, or add a broker", node_ids=candidates
                ),
            )
        elif candidates:
            raise PlacementError(
                f"{place.topic}-{place.index} needs {bytes_text(place.size_bytes)}, and the "
                f"brokers that may receive it ({_broker_ids_text(candidates)}) lack the space",
                manual_step(Action.ENLARGE_DISK, "free some, or add a broker", node_ids=candidates),
            )
        else:
            raise PlacementError(
                f"{place.topic}-{place.index} needs {factor} replicas, and only "
                f"{len(layout.receivers)} brokers may have them "
                f"({_broker_ids_text(layout.receivers)})",
                manual_step(
                    Action.ADD_BROKER,
                    "start more brokers, name more of them, or ask for fewer replicas",
                ),
            )


def _replace_leaders(layout: Layout) -> None:
    """Choose a new preferred leader for each partition whose preferred leader is not among its
    planned replicas.

    A partition that moves anyway also changes its leader if that spreads the leaders of its topic
    more evenly.
    """
    total_leaders = layout.total.leaders
    moved = [
        partition
        for partition in layout.partitions
        if partition.replicas != {*partition.place.replicas}
    ]
    leaderless = [partition for partition in moved if partition.leader not in partition.replicas]
    for partition in leaderless:
        layout.set_leader(partition, None)
    for partition in (*leaderless, *moved):
        topic_leaders = partition.topic.leaders
        *_, least_loaded = min(
            (b not in layout.brokers, topic_leaders[b], total_leaders[b], b)
            for b in partition.replicas
        )
        if (
            partition.leader is None
            or topic_leaders[partition.leader] - topic_leaders[least_loaded] >= 2
        ):
            layout.set_leader(partition, least_loaded)


def _ordered_replicas(partition: PlannedPartition) -> tuple[int, ...]:
    """Return the planned replicas: the preferred leader, the other staying ones, the added ones."""
    staying = [broker for broker in partition.place.replicas if broker in partition.replicas]
    added = sorted(partition.replicas.difference(staying))
    return tuple(sorted((*staying, *added), key=lambda broker: broker != partition.leader))


def _broker_ids_text(brokers: Iterable[int]) -> str:
    return ", ".join(str(broker) for broker in sorted(brokers)) or "none"
