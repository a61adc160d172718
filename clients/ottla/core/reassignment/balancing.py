"""Balances a whole cluster: any replica may move to any broker that has space. Pure.

planner.py calls these functions for a full rebalance. They change a `Layout`, the planned
placement, in place. `SpreadOptimizer` (rotation.py) finds the moves.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Sequence
from typing import Final

from ottla.core.reassignment.layout import Layout, PlannedPartition
from ottla.core.reassignment.rotation import Item, SpreadOptimizer

UNEVEN_BYTES: Final = 0.2
"""Replicas are swapped while the fullest and the emptiest broker differ by more than this share of
the mean."""
SWAPS_MAX: Final = 1_000


def balance_replicas(layout: Layout, *, level_bytes: bool) -> None:
    """Spread each topic's replicas evenly over the brokers, and then even out the brokers' totals.

    Small topics are handled first, because they are cheap to move. With `level_bytes`, replicas are
    also swapped to even out the bytes.
    """
    topics = [*reversed(layout.topics.values())]
    for partitions in topics:
        _spread_replicas(layout, partitions, evens_totals=False)
    # Repeat until a whole pass moves nothing.
    while sum(_spread_replicas(layout, partitions, evens_totals=True) for partitions in topics):
        pass
    for _ in range(SWAPS_MAX if level_bytes else 0):
        if not _swap_to_even_bytes(layout):
            return


def balance_leaders(layout: Layout) -> None:
    """Spread the preferred leaders of each topic, and then their totals."""
    while sum(_spread_leaders(layout, partitions) for partitions in layout.topics.values()):
        pass


def _spread_replicas(
    layout: Layout, partitions: Sequence[PlannedPartition], *, evens_totals: bool
) -> int:
    """Spread the replicas of one topic, and return the number of moves."""
    eligible = frozenset(layout.brokers)
    weight = sum(len(partition.replicas) + 1 for partition in partitions)
    movable = [partition for partition in partitions if partition.replicas <= eligible]
    # `weight` makes one byte cost more than all moves together. The optimizer thus minimizes the
    # copied bytes first, and the number of moved replicas second.
    items = [
        # The arguments are the planned brokers, the current ones, the allowed ones and the cost of
        # a move.
        Item({*p.replicas}, frozenset(p.place.replicas), eligible, p.place.size_bytes * weight + 1)
        for p in movable
    ]
    partition_by_item_id = {
        id(item): partition for item, partition in zip(items, movable, strict=True)
    }
    spread = SpreadOptimizer(
        items,
        [*eligible],
        racks=layout.racks,
        permits=lambda item, _source, target: layout.fits(partition_by_item_id[id(item)], target),
        totals=layout.total.replicas if evens_totals else None,
        on_move=lambda number, source, target: layout.move(movable[number], source, target),
    )
    spread.optimize()
    return spread.move_count


def _spread_leaders(layout: Layout, partitions: Sequence[PlannedPartition]) -> int:
    """Spread the preferred leaders of one topic, and return the number of changes."""
    movable = [partition for partition in partitions if partition.replicas <= layout.brokers.keys()]
    items = [
        # The item is the leadership, which may move to any planned replica at the cost 1.
        Item(p.replicas & {p.leader}, frozenset(p.place.replicas[:1]), frozenset(p.replicas), 1)
        for p in movable
    ]
    spread = SpreadOptimizer(
        items,
        [*layout.brokers],
        totals=layout.total.leaders,
        on_move=lambda number, _source, target: layout.set_leader(movable[number], target),
    )
    spread.optimize()
    return spread.move_count


def _swap_to_even_bytes(layout: Layout) -> bool:
    """Swap a large replica on the fullest broker with a smaller one on the emptiest broker. Return
    whether a swap was made.

    Nothing is swapped unless the brokers' bytes differ by more than `UNEVEN_BYTES` of the mean. A
    swap must reduce that gap by a fifth, or by as many bytes as it copies.
    """
    broker_bytes = layout.total.bytes
    # `receivers` are the brokers that may receive replicas.
    if not layout.receivers:
        return False
    fullest = max(layout.receivers, key=lambda b: (broker_bytes[b], b))
    emptiest = min(layout.receivers, key=lambda b: (broker_bytes[b], b))
    gap = broker_bytes[fullest] - broker_bytes[emptiest]
    if gap <= UNEVEN_BYTES * broker_bytes.total() / len(layout.receivers):
        return False

    def swap_groups(
        partition: PlannedPartition, source: int, target: int
    ) -> tuple[str | None, ...]:
        """Return the pools from which this replica's swap partner may come, so that no topic
        becomes less even.

        A pool is the name of a topic, or None for replicas of any topic.
        """
        if not layout.may_move(partition, source, target):
            return ()
        source_has_more = partition.topic.replicas[source] > partition.topic.replicas[target]
        return (partition.place.topic, None) if source_has_more else (partition.place.topic,)

    partners_by_size: dict[str | None, list[PlannedPartition]] = {}
    for partition in reversed(layout.partitions):
        for pool in swap_groups(partition, emptiest, fullest):
            partners_by_size.setdefault(pool, []).append(partition)
    # The best swap so far: the gap that it leaves, the large partition and the small one.
    best: tuple[int, PlannedPartition, PlannedPartition] | None = None
    for large in layout.partitions:
        size = large.place.size_bytes
        if best is not None and gap - 2 * size >= best[0]:
            break
        for pool in swap_groups(large, fullest, emptiest):
            partners = partners_by_size.get(pool, [])
            # The ideal partner is smaller by half the gap, because that swap closes the gap.
            position = bisect_left(
                partners, size - gap // 2, key=lambda partition: partition.place.size_bytes
            )
            for small in partners[max(position - 1, 0) : position + 1]:
                remaining_gap = abs(gap - 2 * (size - small.place.size_bytes))
                is_worth_it = gap - remaining_gap >= min(gap / 5, size + small.place.size_bytes)
                if is_worth_it and remaining_gap < (gap if best is None else best[0]):
                    best = (remaining_gap, large, small)
    if best is not None:
        layout.move(best[1], fullest, emptiest)
        layout.move(best[2], emptiest, fullest)
    return best is not None
