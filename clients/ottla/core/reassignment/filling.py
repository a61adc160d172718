"""Plans moves that fill new brokers with their share of replicas, bytes and leaders. Pure.

Replicas and leaders move in one direction only: from the other brokers to the new ones. Repeated
planning therefore terminates, even if the sizes change between plans.

planner.py calls these functions, which change a `Layout` (the planned placement) in place.
`targets` are the new brokers.

`layout.receivers` are the brokers that may receive replicas. `partition.topic` and `layout.total`
are `Load` objects: they count the replicas, bytes and leaders of each broker, for one topic and for
all topics.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import Final, TypeAlias

from ottla.core.reassignment.layout import Layout, Load, PlannedPartition

TOLERANCE: Final = 0.1
"""A difference in bytes below this share of the mean is not worth a move."""

_MovePredicate: TypeAlias = Callable[[PlannedPartition, int, int], bool]
"""Decides whether a partition's replica should move from a source broker to a target broker."""


def fill_replicas(layout: Layout, targets: Sequence[int]) -> None:
    """Move replicas to the brokers `targets`, until they have their share.

    Moves that spread a partition over more racks come first, then moves that even out a topic, and
    then moves that even out the totals.
    """

    def adds_rack(partition: PlannedPartition, source: int, target: int) -> bool:
        # Negative crowding means that fewer replicas share a rack after the move.
        return layout.rack_crowding_change(partition, source, target) < 0

    previous_counts = None
    while previous_counts != (counts := [layout.total.replicas[target] for target in targets]):
        previous_counts = counts
        for partitions in layout.topics.values():
            topic = partitions[0].topic
            _move_to_targets(
                layout, partitions, targets, _replica_count_key(layout, topic), adds_rack
            )
            if max(topic.replicas.values(), default=0) > 1:
                _move_topic_to_targets(layout, partitions, targets)
        _balance_cluster_totals(layout, targets)


def balance_within_topics(layout: Layout) -> None:
    """Make only the moves that spread a topic more evenly.

    Partitions that must not move (`is_pinned`) are included in the replica counts.
    """

    def evens_count(partition: PlannedPartition, source: int, target: int) -> bool:
        return partition.topic.replicas[source] - partition.topic.replicas[target] >= 2

    for partitions in layout.topics.values():
        load_key = _replica_count_key(layout, partitions[0].topic)
        for target in sorted(layout.receivers, key=load_key):
            _move_to_targets(layout, reversed(partitions), [target], load_key, evens_count)


def fill_leaders(layout: Layout, targets: Sequence[int]) -> None:
    """Let `targets` lead their share of each topic, and then of all partitions."""
    total_leaders = layout.total.leaders

    def move_leaders(partitions: Iterable[PlannedPartition], load: Load) -> None:
        """Move leaderships to the targets while a source leads at least two more partitions in
        `load`.
        """
        queues = _candidate_queues(
            partitions, targets, lambda partition: partition.replicas & {partition.leader}
        )
        while queues:
            source, target = pair = max(
                queues, key=lambda p: (load.leaders[p[0]] - load.leaders[p[1]], total_leaders[p[0]])
            )
            if load.leaders[source] - load.leaders[target] < 2:
                return
            for partition in queues[pair]:
                has_more = partition.topic.leaders[source] > partition.topic.leaders[target]
                if partition.leader == source and target in partition.replicas and has_more:
                    layout.set_leader(partition, target)
                    break
            else:
                del queues[pair]

    for partitions in layout.topics.values():
        move_leaders(partitions, partitions[0].topic)
    move_leaders(layout.partitions, layout.total)


def _move_topic_to_targets(
    layout: Layout, partitions: Sequence[PlannedPartition], targets: Sequence[int]
) -> None:
    """Move replicas of one topic to `targets`.

    Large partitions move until the targets have the mean of the bytes, and then small ones until
    they have the mean count.
    """
    topic = partitions[0].topic
    mean = topic.bytes.total() / len(layout.receivers)

    def evens_count(partition: PlannedPartition, source: int, target: int) -> bool:
        return topic.replicas[source] - topic.replicas[target] >= 2

    def evens_both(partition: PlannedPartition, source: int, target: int) -> bool:
        return evens_count(partition, source, target) and _move_evens_bytes(
            topic, mean, partition, source, target
        )

    _move_to_targets(layout, partitions, targets, _replica_count_key(layout, topic), evens_both)
    _move_to_targets(
        layout, reversed(partitions), targets, _replica_count_key(layout, topic), evens_count
    )


def _balance_cluster_totals(layout: Layout, targets: Sequence[int]) -> None:
    """Even out bytes and counts over all topics, with moves that make no topic less even."""
    total = layout.total
    mean = total.bytes.total() / len(layout.receivers)

    def evens_bytes(partition: PlannedPartition, source: int, target: int) -> bool:
        has_more = partition.topic.replicas[source] > partition.topic.replicas[target]
        return has_more and _move_evens_bytes(total, mean, partition, source, target)

    def evens_count(partition: PlannedPartition, source: int, target: int) -> bool:
        size = partition.place.size_bytes
        return (
            partition.topic.replicas[source] > partition.topic.replicas[target]
            and total.replicas[source] - total.replicas[target] >= 2
            and (not size or total.bytes[target] + size <= total.bytes[source] + TOLERANCE * mean)
        )

    _move_to_targets(layout, layout.partitions, targets, lambda b: (total.bytes[b],), evens_bytes)
    _move_to_targets(
        layout, reversed(layout.partitions), targets, _replica_count_key(layout, total), evens_count
    )


def _move_evens_bytes(
    load: Load, mean: float, partition: PlannedPartition, source: int, target: int
) -> bool:
    """Return whether the move narrows a significant gap in bytes, without filling `target` far
    beyond the mean.
    """
    size, gap = partition.place.size_bytes, load.bytes[source] - load.bytes[target]
    is_worth_it = gap > TOLERANCE * mean and 0 < size <= (1 - TOLERANCE) * gap
    return is_worth_it and load.bytes[target] + size / 2 <= mean


def _replica_count_key(layout: Layout, load: Load) -> Callable[[int], tuple[int, ...]]:
    """Return a sort key for brokers: replicas and bytes in `load`, then in the whole cluster."""
    total = layout.total
    return lambda b: (load.replicas[b], load.bytes[b], total.replicas[b], total.bytes[b])


def _move_to_targets(
    layout: Layout,
    partitions: Iterable[PlannedPartition],
    targets: Sequence[int],
    load: Callable[[int], tuple[int, ...]],
    accepts: _MovePredicate,
) -> None:
    """Make each move to `targets` that `accepts` allows.

    Each move goes from the broker with the highest `load` to the target with the lowest.
    """
    queues = _candidate_queues(partitions, targets, lambda partition: partition.replicas)
    while queues:
        target = min({to_broker for _, to_broker in queues}, key=load)
        source = max(
            (from_broker for from_broker, to_broker in queues if to_broker == target), key=load
        )
        for partition in queues[source, target]:
            if accepts(partition, source, target) and layout.may_move(partition, source, target):
                layout.move(partition, source, target)
                break
        else:
            del queues[source, target]


def _candidate_queues(
    partitions: Iterable[PlannedPartition],
    targets: Sequence[int],
    sources: Callable[[PlannedPartition], Iterable[int]],
) -> dict[tuple[int, int], Iterator[PlannedPartition]]:
    """Return the partitions to try for each (source, target) pair. Each is tried once per pair."""
    by_source: dict[int, list[PlannedPartition]] = {}
    for partition in partitions:
        for source in sources(partition):
            if source not in targets:
                by_source.setdefault(source, []).append(partition)
    return {(s, target): iter(by_source[s]) for s in sorted(by_source) for target in targets}
