"""Gives new brokers their share of each topic, of the bytes and of the leaders. Pure.

Replicas and leaders move in one direction only: from the other brokers to the new ones. Repeated
plans therefore end, even if the sizes change between them.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import Final, TypeAlias

from ottla.core.reassignment.layout import Layout, Load, Planned

TOLERANCE: Final = 0.1
"""A difference in bytes below this share of the mean is not worth a move."""

_Accepts: TypeAlias = Callable[[Planned, int, int], bool]


def fill_replicas(layout: Layout, targets: Sequence[int]) -> None:
    """Move replicas to `targets`: for the racks, then for each topic, then for the totals."""

    def adds_rack(one: Planned, source: int, target: int) -> bool:
        return layout.crowding(one, source, target) < 0

    before = None
    while before != (now := [layout.total.replicas[target] for target in targets]):
        before = now
        for partitions in layout.topics.values():
            topic = partitions[0].topic
            _shift(layout, partitions, targets, _by_count(layout, topic), adds_rack)
            if max(topic.replicas.values(), default=0) > 1:
                _share_topic(layout, partitions, targets)
        _share_totals(layout, targets)


def even_topics(layout: Layout) -> None:
    """Make only the moves that spread a topic more evenly. Pinned partitions count too."""

    def evens_count(one: Planned, source: int, target: int) -> bool:
        return one.topic.replicas[source] - one.topic.replicas[target] >= 2

    for partitions in layout.topics.values():
        load = _by_count(layout, partitions[0].topic)
        for target in sorted(layout.receivers, key=load):
            _shift(layout, reversed(partitions), [target], load, evens_count)


def fill_leaders(layout: Layout, targets: Sequence[int]) -> None:
    """Let `targets` lead their share of each topic, and then of all partitions."""
    total = layout.total.leaders

    def share(partitions: Iterable[Planned], load: Load) -> None:
        queues = _queues(partitions, targets, lambda one: one.replicas & {one.leader})
        while queues:
            source, target = pair = max(
                queues, key=lambda p: (load.leaders[p[0]] - load.leaders[p[1]], total[p[0]])
            )
            if load.leaders[source] - load.leaders[target] < 2:
                return
            for one in queues[pair]:
                has_more = one.topic.leaders[source] > one.topic.leaders[target]
                if one.leader == source and target in one.replicas and has_more:
                    layout.set_leader(one, target)
                    break
            else:
                del queues[pair]

    for partitions in layout.topics.values():
        share(partitions, partitions[0].topic)
    share(layout.partitions, layout.total)


def _share_topic(layout: Layout, partitions: Sequence[Planned], targets: Sequence[int]) -> None:
    """Move large partitions up to the mean of the bytes, then small ones up to the mean count."""
    topic = partitions[0].topic
    mean = topic.bytes.total() / len(layout.receivers)

    def evens_count(one: Planned, source: int, target: int) -> bool:
        return topic.replicas[source] - topic.replicas[target] >= 2

    def evens_both(one: Planned, source: int, target: int) -> bool:
        return evens_count(one, source, target) and _evens_bytes(topic, mean, one, source, target)

    _shift(layout, partitions, targets, _by_count(layout, topic), evens_both)
    _shift(layout, reversed(partitions), targets, _by_count(layout, topic), evens_count)


def _share_totals(layout: Layout, targets: Sequence[int]) -> None:
    """Even out bytes and counts over all topics, with moves that make no topic less even."""
    total = layout.total
    mean = total.bytes.total() / len(layout.receivers)

    def evens_bytes(one: Planned, source: int, target: int) -> bool:
        has_more = one.topic.replicas[source] > one.topic.replicas[target]
        return has_more and _evens_bytes(total, mean, one, source, target)

    def evens_count(one: Planned, source: int, target: int) -> bool:
        size = one.place.size_bytes
        return (
            one.topic.replicas[source] > one.topic.replicas[target]
            and total.replicas[source] - total.replicas[target] >= 2
            and (not size or total.bytes[target] + size <= total.bytes[source] + TOLERANCE * mean)
        )

    _shift(layout, layout.partitions, targets, lambda b: (total.bytes[b],), evens_bytes)
    _shift(layout, reversed(layout.partitions), targets, _by_count(layout, total), evens_count)


def _evens_bytes(load: Load, mean: float, one: Planned, source: int, target: int) -> bool:
    size, gap = one.place.size_bytes, load.bytes[source] - load.bytes[target]
    is_worth_it = gap > TOLERANCE * mean and 0 < size <= (1 - TOLERANCE) * gap
    return is_worth_it and load.bytes[target] + size / 2 <= mean


def _by_count(layout: Layout, load: Load) -> Callable[[int], tuple[int, ...]]:
    total = layout.total
    return lambda b: (load.replicas[b], load.bytes[b], total.replicas[b], total.bytes[b])


def _shift(
    layout: Layout,
    partitions: Iterable[Planned],
    targets: Sequence[int],
    load: Callable[[int], tuple[int, ...]],
    accepts: _Accepts,
) -> None:
    """Offer each replica once to each target, always from the fullest broker to the emptiest."""
    queues = _queues(partitions, targets, lambda one: one.replicas)
    while queues:
        target = min({to for _, to in queues}, key=load)
        source = max((of for of, to in queues if to == target), key=load)
        for one in queues[source, target]:
            if accepts(one, source, target) and layout.may_move(one, source, target):
                layout.move(one, source, target)
                break
        else:
            del queues[source, target]


def _queues(
    partitions: Iterable[Planned],
    targets: Sequence[int],
    sources: Callable[[Planned], Iterable[int]],
) -> dict[tuple[int, int], Iterator[Planned]]:
    by_source: dict[int, list[Planned]] = {}
    for one in partitions:
        for source in sources(one):
            if source not in targets:
                by_source.setdefault(source, []).append(one)
    return {(s, target): iter(by_source[s]) for s in sorted(by_source) for target in targets}
