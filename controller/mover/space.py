"""How much each disk may receive, and which disk receives which new replica. Pure.

The planner of moves uses this module, with the disk reports that brokers send. Several log
directories can share one file system, which is one `Disk`.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable, Mapping, Sequence, Set
from dataclasses import dataclass
from typing import Final, TypeAlias

from controller.generated import control_pb2 as pb
from controller.metadata.state import ClusterState, PartitionMetadata
from controller.mover.disks import DiskReports
from controller.partitions.cordons import cordoned_directories
from ottla.core.identifiers import Uuid

USABLE_SHARE_OF_FREE_SPACE: Final = 0.9
DISK_OVERHEAD_FRACTION: Final = 0.1
"""The share of a disk that is set aside for indexes and for the reserve of the file system."""

SpaceLimit: TypeAlias = Callable[[Sequence[pb.DiskSpace]], int]
"""A function that returns how many bytes moves may add to one disk.

Below `metadata.version` 30, it receives all disks of a broker, because the controller cannot choose
among them.
"""


def disk_percent_space_limit(percent_max: int) -> SpaceLimit:
    """Return the limit for automatic healing, which fills a disk up to `percent_max` percent."""

    def limit(disks: Sequence[pb.DiskSpace]) -> int:
        return min(
            disk.free_bytes - max(disk.reserve_bytes, disk.total_bytes * (100 - percent_max) // 100)
            for disk in disks
        )

    return limit


def operator_goal_space_limit(disks: Sequence[pb.DiskSpace]) -> int:
    """Return how many bytes an operator's goals may add. Producers need the rest meanwhile."""
    return int(USABLE_SHARE_OF_FREE_SPACE * all_free_space(disks))


def all_free_space(disks: Sequence[pb.DiskSpace]) -> int:
    """Return how many bytes explicit reassignments, and moves that have begun, may add."""
    return sum(disk.free_bytes - disk.reserve_bytes for disk in disks)


@dataclass(eq=False, slots=True)
class Disk:
    """A file system of a broker that accepts new logs."""

    spaces: Sequence[pb.DiskSpace]
    """The broker's reports about this disk's space, in the form that a `SpaceLimit` takes."""
    log_counts: Counter[Uuid]
    """The number of logs in each of the disk's directories that accepts new logs."""
    log_bytes: int = 0
    expected_bytes: int = 0
    """The bytes that the disk's replicas still have to copy, including replicas that are only
    planned.
    """

    def free_bytes(self, limit: SpaceLimit) -> int:
        return limit(self.spaces) - self.expected_bytes

    def add(self, size_bytes: int) -> Uuid:
        """Count a new replica, and return the id of its directory.

        The id is empty below `metadata.version` 30.
        """
        directory_id = min(self.log_counts, key=self.log_counts.__getitem__)
        self.log_counts[directory_id] += 1
        self.expected_bytes += size_bytes
        return directory_id


class ClusterDiskSpace:
    """The free space on all brokers' disks, less what the replicas of `partitions` still have to
    copy.

    `barred` are directories that receive nothing, whatever their reports say. Directories that are
    listed in `cordoned.log.dirs` receive nothing either.
    """

    def __init__(
        self,
        state: ClusterState,
        disks: DiskReports,
        partitions: Iterable[PartitionMetadata],
        barred: Set[Uuid] = frozenset(),
    ) -> None:
        self.usable: Mapping[int, list[Disk]] = {b: [] for b in disks.reports}
        """The disks that accept new logs, by broker id."""
        self._state = state
        self._disks = disks
        self._by_directory: dict[tuple[int, Uuid], Disk] = {}
        for broker_id, report in disks.reports.items():
            self._add_broker(broker_id, report, barred | cordoned_directories(state, broker_id))
        for partition in partitions:
            for broker_id in {*partition.replicas}.difference(partition.cancelled_move_replicas):
                left = disks.bytes_left(partition, broker_id)
                if left and (disk := self.disk_of(partition, broker_id)) is not None:
                    disk.expected_bytes += left

    def _add_broker(self, broker_id: int, report: pb.DiskReport, barred: Set[Uuid]) -> None:
        by_file_system: dict[int, Disk] = {}
        for space in report.disks:
            # Below `metadata.version` 30, reports have no directory ids.
            spaces = [space] if space.directory_id else report.disks
            disk = by_file_system.setdefault(space.file_system, Disk(spaces, Counter()))
            self._by_directory[broker_id, space.directory_id] = disk
            if space.health == pb.DIRECTORY_HEALTH_GOOD and space.directory_id not in barred:
                disk.log_counts[space.directory_id] = 0
        for log in report.logs if report.disks else ():
            space = report.disks[log.directory_number]
            disk = by_file_system[space.file_system]
            disk.log_bytes += log.size_bytes
            if space.directory_id in disk.log_counts:
                disk.log_counts[space.directory_id] += 1
        self.usable[broker_id].extend(disk for disk in by_file_system.values() if disk.log_counts)

    def disk_of(self, partition: PartitionMetadata, broker_id: int) -> Disk | None:
        """Return the disk of a replica, or None if that disk has failed.

        If the disk is unknown, return the disk that the broker most likely uses.
        """
        if self._disks.is_on_failed_disk(self._state, partition, broker_id):
            return None
        if (space := self._disks.directory_of(self._state, partition, broker_id)) is not None:
            return self._by_directory[broker_id, space.directory_id]
        usable = self.usable.get(broker_id, ())
        return max(usable, key=lambda disk: disk.free_bytes(all_free_space), default=None)

    def free_bytes(self, broker_id: int, limit: SpaceLimit) -> tuple[int, ...]:
        """Return the free bytes of each of the broker's disks that accepts new logs."""
        return tuple(disk.free_bytes(limit) for disk in self.usable.get(broker_id, ()))

    def free_without_other_files(self, broker_id: int, limit: SpaceLimit) -> tuple[int, ...]:
        """Return how much each disk could receive if it had only its logs, and their indexes."""
        free = []
        for disk in dict.fromkeys(d for (b, _), d in self._by_directory.items() if b == broker_id):
            if total := sum(space.total_bytes for space in disk.spaces):
                cleared = pb.DiskSpace(
                    total_bytes=total,
                    free_bytes=total - disk.log_bytes - int(DISK_OVERHEAD_FRACTION * total),
                    reserve_bytes=disk.spaces[0].reserve_bytes,
                )
                free.append(limit([cleared]))
        return tuple(free)

    def choose(self, broker_id: int, sizes: Sequence[int], limit: SpaceLimit) -> list[Disk | None]:
        """Return a disk for each new replica of a broker, or None for a replica that does not fit.

        This method reserves no space; `Disk.add` does that. Logs grow, so the disks share the
        replicas in proportion to their free space. If a replica then does not fit, the choice is
        repeated, and each replica gets the fullest disk on which it fits.
        """
        disks = self.usable.get(broker_id, [])
        proportional_choice = _assign_sizes_to_disks(
            disks, sizes, limit, lambda free, log_count: free // (1 + log_count)
        )
        return (
            proportional_choice
            if all(proportional_choice)
            else _assign_sizes_to_disks(disks, sizes, limit, lambda free, _: -free)
        )


def _assign_sizes_to_disks(
    disks: Sequence[Disk], sizes: Sequence[int], limit: SpaceLimit, rank: Callable[[int, int], int]
) -> list[Disk | None]:
    """Assign each size, the largest first, to the disk with the highest `rank` in which it fits.

    `rank` receives a disk's free bytes and its number of logs.
    """
    free = {disk: disk.free_bytes(limit) for disk in disks}
    counts = {disk: disk.log_counts.total() for disk in disks}
    chosen: list[Disk | None] = [None] * len(sizes)
    for position, size in sorted(enumerate(sizes), key=lambda pair: -pair[1]):
        if fitting := [disk for disk in disks if size <= free[disk]]:
            best = chosen[position] = max(fitting, key=lambda disk: rank(free[disk], counts[disk]))
            free[best] -= size
            counts[best] += 1
    return chosen
