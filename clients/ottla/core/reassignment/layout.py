"""The replicas of a cluster while a plan is made, with the totals of each broker. Pure."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field


@dataclass(frozen=True, slots=True)
class PartitionPlace:
    """The current placement of a partition. `size_bytes` is the size of its largest replica."""

    topic: str
    index: int
    replicas: tuple[int, ...]
    size_bytes: int
    is_pinned: bool = False
    """The partition counts as load, but the plan must not change it."""
    out_of_sync: tuple[int, ...] = ()
    """A lower replication factor removes these replicas first."""
    eligible: tuple[int, ...] = ()
    """The replicas in `out_of_sync` that a lower replication factor removes last.

    They have all committed records, or lack only disk space. Full brokers are relieved evenly.
    """
    barred: frozenset[int] = frozenset()
    """Brokers that the plan must not add, since they have a copy that cannot catch up."""


@dataclass(frozen=True, slots=True)
class Broker:
    """A broker that may have replicas."""

    broker_id: int
    rack: str | None = None
    free_bytes: int | None = None
    """How much the plan may copy to the broker, or None for no limit.

    If it is negative, the broker receives not even an empty replica.
    """
    is_drained: bool = False
    """Whether the broker may keep its replicas, but receives none."""
    is_dead: bool = False
    """Whether the broker counts as left out. A partial plan still knows its replicas' rack."""
    is_absent: bool = False
    """Whether the broker is down. A lower replication factor removes its replicas first."""
    disks: tuple[int, ...] = ()
    """The free bytes of each disk, which replace `free_bytes`. A replica must fit on one disk."""


@dataclass(slots=True)
class Load:
    """Totals by broker id, for one topic or for all."""

    replicas: Counter[int] = field(default_factory=Counter)
    bytes: Counter[int] = field(default_factory=Counter)
    leaders: Counter[int] = field(default_factory=Counter)


@dataclass(slots=True)
class Planned:
    """One partition in the plan. Only `Layout` changes it."""

    place: PartitionPlace
    topic: Load
    replicas: set[int] = field(default_factory=set)
    leader: int | None = None
    disks: dict[int, int] = field(default_factory=dict)
    """The position of the disk that the replica uses, for each added broker that has a limit."""


class Layout:
    """The placement of all replicas while a plan is made.

    `partitions` has the partitions that may change, the largest first. `topics` groups them by
    topic.

    A replica that leaves a broker frees no space in the same plan. Moves run at the same time, and
    the old copy stays until the new one is in sync. Any part of a plan therefore fits too.
    """

    def __init__(self, places: Sequence[PartitionPlace], brokers: Iterable[Broker]) -> None:
        known = {one.broker_id: one for one in brokers}
        self.brokers = {b: one for b, one in known.items() if not one.is_dead}
        self.receivers = sorted(b for b, one in self.brokers.items() if not one.is_drained)
        self.racks = {b: one.rack for b, one in known.items()}
        self.total = Load()
        self.partitions: list[Planned] = []
        self.topics: dict[str, list[Planned]] = {}
        self._free_bytes = {b: [*one.disks] for b, one in known.items() if one.disks}
        for broker, limited in known.items():
            if limited.free_bytes is not None:
                self._free_bytes.setdefault(broker, [limited.free_bytes])
        loads: defaultdict[str, Load] = defaultdict(Load)
        for place in sorted(places, key=lambda place: -place.size_bytes):
            one = Planned(place, loads[place.topic])
            for broker in place.replicas:
                self.add(one, broker)
            self.set_leader(one, next(iter(place.replicas), None))
            if not place.is_pinned:
                self.partitions.append(one)
                self.topics.setdefault(place.topic, []).append(one)

    def fits(self, one: Planned, broker: int) -> bool:
        if broker in one.place.replicas:
            return True
        if self.brokers[broker].is_drained or broker in one.place.barred:
            return False
        free = self._free_bytes.get(broker)
        return free is None or one.place.size_bytes <= max(free)

    def in_rack(self, one: Planned, broker: int, *, without: int | None = None) -> int:
        """Return how many other replicas of the partition are in the rack of `broker`."""
        rack = self.racks.get(broker)
        if rack is None:
            return 0
        return sum(self.racks.get(b) == rack for b in one.replicas if b not in (broker, without))

    def crowding(self, one: Planned, source: int, target: int) -> int:
        """Return how a move changes the crowding of racks: negative is better, positive worse."""
        return self.in_rack(one, target, without=source) - self.in_rack(one, source)

    def may_move(self, one: Planned, source: int, target: int) -> bool:
        return (
            source in one.replicas
            and target not in one.replicas
            and self.fits(one, target)
            and self.crowding(one, source, target) <= 0
        )

    def add(self, one: Planned, broker: int) -> None:
        one.replicas.add(broker)
        self._count(one, broker, 1)

    def remove(self, one: Planned, broker: int) -> None:
        one.replicas.remove(broker)
        self._count(one, broker, -1)

    def move(self, one: Planned, source: int, target: int) -> None:
        self.remove(one, source)
        self.add(one, target)

    def set_leader(self, one: Planned, broker: int | None) -> None:
        for load in (one.topic, self.total):
            if one.leader is not None:
                load.leaders[one.leader] -= 1
            if broker is not None:
                load.leaders[broker] += 1
        one.leader = broker

    def _count(self, one: Planned, broker: int, sign: int) -> None:
        size = sign * one.place.size_bytes
        for load in (one.topic, self.total):
            load.replicas[broker] += sign
            load.bytes[broker] += size
        if broker not in one.place.replicas and (free := self._free_bytes.get(broker)):
            if sign > 0:  # the tightest disk, which leaves the most space for large replicas
                one.disks[broker] = min(range(len(free)), key=lambda n: (free[n] < size, free[n]))
            free[one.disks[broker]] -= size
