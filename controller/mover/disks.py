"""The sizes of partitions and the free space of brokers, from the brokers' reports. Pure."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Final, TypeAlias

from controller.generated import control_pb2 as pb
from controller.metadata.state import PartitionMetadata

FREE_SHARE_MAX: Final = 0.9
OVERHEAD_SHARE: Final = 0.1
"""Of a disk, for indexes and the reserve of the file system."""

SpaceLimit: TypeAlias = Callable[[Sequence[pb.DiskSpace]], int]
"""Returns how many bytes moves may add to the disks of one broker."""


def up_to_percent(percent_max: int) -> SpaceLimit:
    """For healing. The broker chooses the directory of a new log, so its fullest disk counts."""

    def limit(disks: Sequence[pb.DiskSpace]) -> int:
        return min(one.free_bytes - one.total_bytes * (100 - percent_max) // 100 for one in disks)

    return limit


def most_of_free_space(disks: Sequence[pb.DiskSpace]) -> int:
    """For an operator's goals. Producers need the rest meanwhile."""
    return int(FREE_SHARE_MAX * all_free_space(disks))


def all_free_space(disks: Sequence[pb.DiskSpace]) -> int:
    """For exact moves."""
    return sum(one.free_bytes for one in disks)


class Disks:
    """`reports` are by broker id. They are older than the metadata, and some may be missing."""

    def __init__(self, reports: Mapping[int, pb.DiskReport]) -> None:
        self.reports = reports
        self._logs = {
            (broker_id, log.topic_id, log.index): log
            for broker_id, report in reports.items()
            for log in report.logs
        }
        self._sizes: dict[tuple[bytes, int], int] = {}
        for log in self._logs.values():
            if log.is_in_sync:
                key = (log.topic_id, log.index)
                self._sizes[key] = max(log.size_bytes, self._sizes.get(key, 0))
        self._largest = max(self._sizes.values(), default=0)

    def is_known(self, partition: PartitionMetadata) -> bool:
        return (partition.topic_id, partition.index) in self._sizes

    def size_bytes(self, partition: PartitionMetadata) -> int:
        """The largest local log in sync. An unknown one counts as the largest of the cluster."""
        if (size := self._sizes.get((partition.topic_id, partition.index))) is not None:
            return size
        is_new = partition.partition_epoch == 0 and partition.leader_id in self.reports
        return 0 if is_new or partition.leader_id is None else self._largest

    def is_outdated(self, partition: PartitionMetadata) -> bool:
        """Whether the size is unknown only until the leader's next report."""
        return not self.is_known(partition) and partition.leader_id in self.reports

    def is_damaged(self, partition: PartitionMetadata) -> bool:
        """Whether all in-sync replicas have damage that is not repaired."""
        logs = self._in_sync(partition)
        return bool(logs) and all(log.is_damaged for log in logs)

    def bytes_left(self, partition: PartitionMetadata, broker_id: int) -> int:
        """How much this replica had yet to copy when its broker reported."""
        log = self._logs.get((broker_id, partition.topic_id, partition.index))
        if log is None:
            return self.size_bytes(partition)
        return 0 if log.is_in_sync else max(0, self.size_bytes(partition) - log.size_bytes)

    def needed_replicas(self, partition: PartitionMetadata, verifier_id: int) -> pb.NeededReplicas:
        return self._logs.get(
            (verifier_id, partition.topic_id, partition.index), pb.LogSize()
        ).needed

    def free_bytes(
        self, partitions: Iterable[PartitionMetadata], limit: SpaceLimit
    ) -> dict[int, int]:
        """How much each broker may receive once all its replicas have caught up."""
        expected: Counter[int] = Counter()
        for partition in partitions:
            for broker_id in {*partition.replicas}.difference(partition.abandoned_replicas):
                expected[broker_id] += self.bytes_left(partition, broker_id)
        return {
            broker_id: limit(report.disks) - expected[broker_id]
            for broker_id, report in self.reports.items()
            if report.disks
        }

    def free_without_other_files(self, broker_id: int, limit: SpaceLimit) -> int:
        """How much a broker could receive if its disks had only its logs, and their indexes."""
        report = self.reports[broker_id]
        total = sum(disk.total_bytes for disk in report.disks)
        used = sum(log.size_bytes for log in report.logs) + int(OVERHEAD_SHARE * total)
        return limit([pb.DiskSpace(total_bytes=total, free_bytes=total - used)])

    def _in_sync(self, partition: PartitionMetadata) -> list[pb.LogSize]:
        logs = (self._logs.get((b, partition.topic_id, partition.index)) for b in partition.isr)
        return [log for log in logs if log is not None and log.is_in_sync]
