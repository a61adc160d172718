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
    """Whether the plan must leave the partition unchanged.

    Its replicas still add to the load of their brokers.
    """
    out_of_sync: tuple[int, ...] = ()
    """The replicas that are not in sync.

    A plan that lowers the replication factor removes them first.
    """
    eligible: tuple[int, ...] = ()
    """The replicas in `out_of_sync` that a lower replication factor removes last.

    They have all committed records, or are behind only because their disk is full.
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
    """Whether the plan moves replicas off this broker.

    Its rack is still known, because a partial plan may leave replicas on it.
    """
    is_absent: bool = False
    """Whether the broker is down. A lower replication factor removes its replicas first."""
    disks: tuple[int, ...] = ()
    """The free bytes of each disk, which replace `free_bytes`. A replica must fit on one disk."""


@dataclass(slots=True)
class Load:
    """The number of replicas, bytes and leaders on each broker, for one topic or for all topics."""

    replicas: Counter[int] = field(default_factory=Counter)
    bytes: Counter[int] = field(default_factory=Counter)
    leaders: Counter[int] = field(default_factory=Counter)


@dataclass(slots=True)
class PlannedPartition:
    """One partition in the plan. Only `Layout` changes it."""

    place: PartitionPlace
    topic: Load
    """The load that the partition's whole topic puts on each broker."""
    replicas: set[int] = field(default_factory=set)
    leader: int | None = None
    disks: dict[int, int] = field(default_factory=dict)
    """For each added broker with limited space, the index of the disk that the plan has chosen for
    the replica.
    """


class Layout:
    """The placement of all replicas while a plan is made.

    `partitions` has the partitions that may change, the largest first. `topics` groups them by
    topic.

    A replica that leaves a broker frees no space in the same plan. Moves run at the same time, and
    the old copy stays until the new one is in sync. As a result, there is also enough space if only
    some of the plan's moves are executed.

    `brokers` are the brokers that may keep replicas, and `receivers` are those that may also
    receive new ones.
    """

    def __init__(self, places: Sequence[PartitionPlace], brokers: Iterable[Broker]) -> None:
        brokers_by_id = {broker.broker_id: broker for broker in brokers}
        self.brokers = {
            broker_id: broker for broker_id, broker in brokers_by_id.items() if not broker.is_dead
        }
        self.receivers = sorted(
            broker_id for broker_id, broker in self.brokers.items() if not broker.is_drained
        )
        self.racks = {broker_id: broker.rack for broker_id, broker in brokers_by_id.items()}
        self.total = Load()
        self.partitions: list[PlannedPartition] = []
        self.topics: dict[str, list[PlannedPartition]] = {}
        self._free_bytes_per_disk = {
            broker_id: [*broker.disks]
            for broker_id, broker in brokers_by_id.items()
            if broker.disks
        }
        for broker, description in brokers_by_id.items():
            if description.free_bytes is not None:
                self._free_bytes_per_disk.setdefault(broker, [description.free_bytes])
        loads: defaultdict[str, Load] = defaultdict(Load)
        for place in sorted(places, key=lambda place: -place.size_bytes):
            partition = PlannedPartition(place, loads[place.topic])
            for broker in place.replicas:
                self.add(partition, broker)
            self.set_leader(partition, next(iter(place.replicas), None))
            if not place.is_pinned:
                self.partitions.append(partition)
                self.topics.setdefault(place.topic, []).append(partition)

    def fits(self, partition: PlannedPartition, broker: int) -> bool:
        """Return whether the broker has the partition, or may receive it and has the space."""
        if broker in partition.place.replicas:
            return True
        if self.brokers[broker].is_drained or broker in partition.place.barred:
            return False
        disk_space = self._free_bytes_per_disk.get(broker)
        return disk_space is None or partition.place.size_bytes <= max(disk_space)

    def replicas_in_rack(
        self, partition: PlannedPartition, broker: int, *, without: int | None = None
    ) -> int:
        """Return how many other replicas of the partition are in the rack of `broker`."""
        rack = self.racks.get(broker)
        if rack is None:
            return 0
        return sum(
            self.racks.get(b) == rack for b in partition.replicas if b not in (broker, without)
        )

    def rack_crowding_change(self, partition: PlannedPartition, source: int, target: int) -> int:
        """Return how a move changes the number of replicas that share a rack with the moved one.

        A negative result is an improvement.
        """
        return self.replicas_in_rack(partition, target, without=source) - self.replicas_in_rack(
            partition, source
        )

    def may_move(self, partition: PlannedPartition, source: int, target: int) -> bool:
        """Return whether the replica can move to `target`, without a worse spread over racks."""
        return (
            source in partition.replicas
            and target not in partition.replicas
            and self.fits(partition, target)
            and self.rack_crowding_change(partition, source, target) <= 0
        )

    def add(self, partition: PlannedPartition, broker: int) -> None:
        partition.replicas.add(broker)
        self._update_totals(partition, broker, 1)

    def remove(self, partition: PlannedPartition, broker: int) -> None:
        partition.replicas.remove(broker)
        self._update_totals(partition, broker, -1)

    def move(self, partition: PlannedPartition, source: int, target: int) -> None:
        self.remove(partition, source)
        self.add(partition, target)

    def set_leader(self, partition: PlannedPartition, broker: int | None) -> None:
        for load in (partition.topic, self.total):
            if partition.leader is not None:
                load.leaders[partition.leader] -= 1
            if broker is not None:
                load.leaders[broker] += 1
        partition.leader = broker

    def _update_totals(self, partition: PlannedPartition, broker: int, sign: int) -> None:
        """Update loads and free space for an added (`sign` 1) or removed (`sign` -1) replica."""
        size = sign * partition.place.size_bytes
        for load in (partition.topic, self.total):
            load.replicas[broker] += sign
            load.bytes[broker] += size
        if broker not in partition.place.replicas and (
            disk_space := self._free_bytes_per_disk.get(broker)
        ):
            # Choose the fullest disk that fits, to keep space on the others for large replicas.
            if sign > 0:
                partition.disks[broker] = min(
                    range(len(disk_space)),
                    key=lambda n: (disk_space[n] < size, disk_space[n]),
                )
            disk_space[partition.disks[broker]] -= size
