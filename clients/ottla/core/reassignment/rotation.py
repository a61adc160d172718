"""Finds the best spread of copies over brokers that moves as little as possible. Pure.

An *item* is something to place, such as a partition, and a *copy* is its presence on one broker,
such as a replica. One *search* places one set of items, usually one topic. These sums are
minimised, in this order:

    crowding   for each item, the squares of its copies per rack
    load       the squares of the copies per broker: smallest if all differ by one at most
    totals     the same with the copies of other searches, if `totals` is given
    cost       the cost of each copy on a broker that did not have it

This is a minimum-cost flow (item → rack → broker). A *rotation* is a series of moves: a copy goes
from a to b, another from b to c, and so on, until the series returns to a, or ends at a broker that
gains a copy. An assignment is the best one if and only if no rotation improves it (no negative
cycle in the residual network; Klein 1967).

So the search starts with the current assignment, and applies rotations until none improves it. A
rotation among n brokers and m items takes m · n steps. To save steps, the search first moves copies
directly from the fullest to the emptiest broker.
"""

from __future__ import annotations

import itertools
from collections import Counter
from collections.abc import Callable, Hashable, Mapping, Sequence, Set
from dataclasses import dataclass
from typing import Final, TypeAlias

from ottla.core.checks import check

_VIRTUAL_NODE: Final = -1
"""An extra node of the search graph.

It closes a series of moves into a cycle if the first broker loses a copy and the last broker gains
one.
"""
ROTATIONS_MAX: Final = 1_000_000
"""The most rotations in one search.

Each rotation reduces the sum by at least 1, so the search ends. This limit only turns a bug into an
error.
"""

Rack: TypeAlias = Hashable
MovePredicate: TypeAlias = Callable[["Item", int, int], bool]


@dataclass(slots=True)
class Item:
    """A unit to place: a partition's replicas, or its preferred leader.

    `copies` are the brokers that have the item, and `allowed` are those that may have it. `cost` is
    the cost of a copy on a broker that is not in `origin`, and is at least 1.
    """

    copies: set[int]
    origin: frozenset[int]
    allowed: frozenset[int]
    cost: int


@dataclass(frozen=True, slots=True)
class _Move:
    """The move of one copy of one item."""

    item: int
    source: int
    target: int


class SpreadOptimizer:
    """Moves the copies of items between brokers until no rotation improves their spread.

    `racks` has the rack of each broker, and a broker without one is a rack of its own. `permits`
    may forbid single moves (item, source, target). `totals` has the copies of each broker at the
    start, including those of other searches. `on_move` receives the item's position, the source and
    the target.
    """

    def __init__(
        self,
        items: Sequence[Item],
        brokers: Sequence[int],
        *,
        racks: Mapping[int, Rack | None] | None = None,
        permits: MovePredicate | None = None,
        totals: Mapping[int, int] | None = None,
        on_move: Callable[[int, int, int], None] | None = None,
    ) -> None:
        self.items = items
        self.move_count = 0
        self._on_move = on_move
        self._brokers = tuple(sorted(brokers))
        self._rack = {
            broker: ("broker", broker)
            if racks is None or racks.get(broker) is None
            else ("rack", racks[broker])
            for broker in self._brokers
        }
        self._permits = permits
        self.load = dict.fromkeys(self._brokers, 0)
        for item in items:
            for broker in item.copies:
                self.load[broker] += 1
        copies = sum(self.load.values())
        # The copies that each broker has from other searches.
        self._external_load = {
            b: 0 if totals is None else totals[b] - n for b, n in self.load.items()
        }
        total_copies = copies + sum(self._external_load.values())
        # The four sums become one cost. Each weight is so large that its sum outranks all later
        # sums in the module's list.
        self._total_weight = 2 * sum(item.cost * len(item.allowed) for item in items) + 1
        self._load_weight = self._total_weight * (2 * (total_copies + 1) ** 2 + 1)
        self._crowding_weight = self._load_weight * (2 * (copies + 1) ** 2 + 2)

    def optimize(self) -> None:
        """Move copies until no move improves the spread."""
        while self._try_direct_move():
            pass
        for _ in range(ROTATIONS_MAX):
            rotation = self._find_improving_move_cycle()
            if rotation is None:
                return
            for move in rotation:
                self._apply(move)
        check(False, "rotations do not end", rotations=ROTATIONS_MAX)

    def rack_crowding_change(self, item: Item, source: int, target: int) -> int:
        """Return how much a move increases the squares of the item's copies per rack."""
        source_rack, target_rack = self._rack[source], self._rack[target]
        if source_rack == target_rack:
            return 0
        in_target_rack = sum(1 for b in item.copies if self._rack[b] == target_rack)
        in_source_rack = sum(1 for b in item.copies if self._rack[b] == source_rack)
        return (2 * in_target_rack + 1) - (2 * in_source_rack - 1)

    # ---- search

    def _try_direct_move(self) -> bool:
        """Make the cheapest move from the fullest broker to the emptiest. Return False if none is
        better."""
        if not self._brokers:
            return False
        source = max(self._brokers, key=lambda broker: (self.load[broker], broker))
        target = min(self._brokers, key=lambda broker: (self.load[broker], broker))
        if self.load[source] - self.load[target] < 2:
            return False
        # The cost of the cheapest move so far, and the position of its item.
        best: tuple[int, int] | None = None
        for number, item in enumerate(self.items):
            if source not in item.copies or target not in item.allowed - item.copies:
                continue
            if self._permits is not None and not self._permits(item, source, target):
                continue
            weight = self._move_cost(item, source, target)
            if best is None or weight < best[0]:
                best = (weight, number)
        if best is None or best[0] >= 2 * self._load_weight:
            return False
        self._apply(_Move(best[1], source, target))
        return True

    def _apply(self, move: _Move) -> None:
        copies = self.items[move.item].copies
        copies.remove(move.source)
        copies.add(move.target)
        self.load[move.source] -= 1
        self.load[move.target] += 1
        self.move_count += 1
        if self._on_move is not None:
            self._on_move(move.item, move.source, move.target)

    def _load_cost_increase(self, broker: int, count: int) -> int:
        """Return how much `count` more copies on a broker increase the total cost."""
        load = self.load[broker]
        total = load + self._external_load[broker]
        return count * (
            self._load_weight * (2 * load + count) + self._total_weight * (2 * total + count)
        )

    def _move_cost(self, item: Item, source: int, target: int) -> int:
        moved = (target not in item.origin) - (source not in item.origin)
        return (
            self._crowding_weight * self.rack_crowding_change(item, source, target)
            + moved * item.cost
        )

    def _cheapest_moves(self) -> dict[tuple[int, int], tuple[int, _Move | None]]:
        """Return the cheapest move from each broker to each other one.

        The keys are (source, target), and the values are (cost, move). An edge to or from
        `_VIRTUAL_NODE` has no move: its cost is that of one copy more or fewer on the broker.
        """
        edges: dict[tuple[int, int], tuple[int, _Move | None]] = {}
        for number, item in enumerate(self.items):
            possible_targets = sorted(item.allowed - item.copies)
            for source in item.copies:
                for target in possible_targets:
                    if self._permits is not None and not self._permits(item, source, target):
                        continue
                    weight = self._move_cost(item, source, target)
                    cheapest_edge = edges.get((source, target))
                    if cheapest_edge is None or weight < cheapest_edge[0]:
                        edges[source, target] = (weight, _Move(number, source, target))
        for broker in self._brokers:
            edges[broker, _VIRTUAL_NODE] = (self._load_cost_increase(broker, 1), None)
            if self.load[broker]:
                edges[_VIRTUAL_NODE, broker] = (self._load_cost_increase(broker, -1), None)
        return edges

    def _find_improving_move_cycle(self) -> list[_Move] | None:
        """Find moves that together improve the spread (Bellman-Ford), or return None."""
        edges = self._cheapest_moves()
        nodes = (*self._brokers, _VIRTUAL_NODE)
        distance = dict.fromkeys(nodes, 0)
        reached_by: dict[int, int] = {}
        last_improved: int | None = None
        for _ in nodes:
            last_improved = None
            for (source, target), (weight, _move) in edges.items():
                if distance[source] + weight < distance[target]:
                    distance[target] = distance[source] + weight
                    reached_by[target] = source
                    last_improved = target
            if last_improved is None:
                return None
        # A distance still fell in the last round, so a negative cycle exists. Following the
        # predecessors once per node leads into that cycle.
        assert last_improved is not None
        for _ in nodes:
            last_improved = reached_by[last_improved]
        cycle = [last_improved]
        while (predecessor := reached_by[cycle[-1]]) != last_improved:
            cycle.append(predecessor)
        cycle.append(last_improved)
        cycle.reverse()
        # Let the cycle start and end at the virtual node, so that the moves form one series.
        if _VIRTUAL_NODE in cycle:
            virtual_position = cycle.index(_VIRTUAL_NODE)
            cycle = [*cycle[virtual_position:-1], *cycle[: virtual_position + 1]]
        moves = [edges[pair][1] for pair in itertools.pairwise(cycle)]
        return self._improving_part_of_rotation([move for move in moves if move is not None])

    def _improving_part_of_rotation(self, moves: list[_Move]) -> list[_Move] | None:
        """Return the rotation, or a part of it that improves the spread.

        The weight of each move is computed as if it were the item's only move. If a rotation moves
        one item twice between the same racks, the weights are wrong, and the rotation may be no
        improvement. Such a rotation can be split at this item into two smaller rotations, and one
        of them is an improvement.
        """
        if not moves:
            return None
        if self._total_cost_change(moves) < 0:
            return moves
        first_move_of_item: dict[int, int] = {}
        for j, later in enumerate(moves):
            i = first_move_of_item.setdefault(later.item, j)
            if i == j:
                continue
            earlier = moves[i]
            across = _Move(later.item, earlier.source, later.target)
            back = _Move(later.item, later.source, earlier.target)
            for part in ([*moves[:i], across, *moves[j + 1 :]], [back, *moves[i + 1 : j]]):
                improvement = self._improving_part_of_rotation(
                    [move for move in part if move.source != move.target]
                )
                if improvement is not None:
                    return improvement
            return None
        return None

    def _total_cost_change(self, moves: Sequence[_Move]) -> int:
        """Return how much the moves together increase the total cost."""
        copies_after: dict[int, set[int]] = {}
        load_changes: dict[int, int] = {}
        for move in moves:
            copies = copies_after.setdefault(move.item, set(self.items[move.item].copies))
            copies.remove(move.source)
            copies.add(move.target)
            load_changes[move.source] = load_changes.get(move.source, 0) - 1
            load_changes[move.target] = load_changes.get(move.target, 0) + 1
        change = 0
        for number, copies in copies_after.items():
            item = self.items[number]
            change += self._item_cost(item, copies) - self._item_cost(item, item.copies)
        return change + sum(
            self._load_cost_increase(broker, count) for broker, count in load_changes.items()
        )

    def _item_cost(self, item: Item, copies: Set[int]) -> int:
        """Return an item's rack and move costs if it has these copies. Broker load is excluded."""
        per_rack = Counter(self._rack[broker] for broker in copies)
        crowding = sum(count * count for count in per_rack.values())
        return self._crowding_weight * crowding + item.cost * len(copies - item.origin)
