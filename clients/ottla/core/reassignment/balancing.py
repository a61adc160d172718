"""Balances a whole cluster: any replica may move to any broker that has space. Pure."""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Sequence
from typing import Final

from ottla.core.reassignment.layout import Layout, Planned
from ottla.core.reassignment.rotation import Item, Spread

UNEVEN_BYTES: Final = 0.2
"""Replicas are swapped while the fullest and the emptiest broker differ by more than this share of
the mean."""
SWAPS_MAX: Final = 1_000


def balance_replicas(layout: Layout, *, level_bytes: bool) -> None:
    """Spread each topic, and then the totals. Small topics come first: they are cheap to move."""
    topics = [*reversed(layout.topics.values())]
    for partitions in topics:
        _spread_replicas(layout, partitions, evens_totals=False)
    while sum(_spread_replicas(layout, one, evens_totals=True) for one in topics):
        pass
    for _ in range(SWAPS_MAX if level_bytes else 0):
        if not _swap(layout):
            return


def balance_leaders(layout: Layout) -> None:
    """Spread the preferred leaders of each topic, and then their totals."""
    while sum(_spread_leaders(layout, partitions) for partitions in layout.topics.values()):
        pass


def _spread_replicas(layout: Layout, partitions: Sequence[Planned], *, evens_totals: bool) -> int:
    """Spread the replicas of one topic, and return the number of moves."""
    eligible = frozenset(layout.brokers)
    weight = sum(len(one.replicas) + 1 for one in partitions)
    movable = [one for one in partitions if one.replicas <= eligible]
    # The bytes to move come first, then the number of replicas to move.
    items = [
        Item({*p.replicas}, frozenset(p.place.replicas), eligible, p.place.size_bytes * weight + 1)
        for p in movable
    ]
    planned = {id(item): one for item, one in zip(items, movable, strict=True)}
    spread = Spread(
        items,
        [*eligible],
        racks=layout.racks,
        permits=lambda item, _source, target: layout.fits(planned[id(item)], target),
        totals=layout.total.replicas if evens_totals else None,
        on_move=lambda number, source, target: layout.move(movable[number], source, target),
    )
    spread.settle()
    return spread.move_count


def _spread_leaders(layout: Layout, partitions: Sequence[Planned]) -> int:
    movable = [one for one in partitions if one.replicas <= layout.brokers.keys()]
    items = [
        Item(p.replicas & {p.leader}, frozenset(p.place.replicas[:1]), frozenset(p.replicas), 1)
        for p in movable
    ]
    spread = Spread(
        items,
        [*layout.brokers],
        totals=layout.total.leaders,
        on_move=lambda number, _source, target: layout.set_leader(movable[number], target),
    )
    spread.settle()
    return spread.move_count


def _swap(layout: Layout) -> bool:
    """Swap two replicas between the fullest and the emptiest broker, if their sizes differ too
    much. A swap must close the gap by a fifth, or by as many bytes as it copies."""
    held = layout.total.bytes
    if not layout.receivers:
        return False
    full = max(layout.receivers, key=lambda b: (held[b], b))
    empty = min(layout.receivers, key=lambda b: (held[b], b))
    gap = held[full] - held[empty]
    if gap <= UNEVEN_BYTES * held.total() / len(layout.receivers):
        return False

    def groups(one: Planned, source: int, target: int) -> tuple[str | None, ...]:
        """Return the groups in which the replica may be swapped without making a topic less even.

        The group None spans all topics.
        """
        if not layout.may_move(one, source, target):
            return ()
        has_more = one.topic.replicas[source] > one.topic.replicas[target]
        return (one.place.topic, None) if has_more else (one.place.topic,)

    ascending: dict[str | None, list[Planned]] = {}
    for one in reversed(layout.partitions):
        for group in groups(one, empty, full):
            ascending.setdefault(group, []).append(one)
    best: tuple[int, Planned, Planned] | None = None
    for large in layout.partitions:
        size = large.place.size_bytes
        if best is not None and gap - 2 * size >= best[0]:
            break
        for group in groups(large, full, empty):
            others = ascending.get(group, [])
            at = bisect_left(others, size - gap // 2, key=lambda one: one.place.size_bytes)
            for small in others[max(at - 1, 0) : at + 1]:
                left = abs(gap - 2 * (size - small.place.size_bytes))
                is_worth_it = gap - left >= min(gap / 5, size + small.place.size_bytes)
                if is_worth_it and left < (gap if best is None else best[0]):
                    best = (left, large, small)
    if best is not None:
        layout.move(best[1], full, empty)
        layout.move(best[2], empty, full)
    return best is not None
