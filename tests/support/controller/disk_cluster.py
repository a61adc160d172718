"""The mover with brokers that have several disks in memory."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

from controller.generated import control_pb2
from controller.generated import metadata_pb2 as pb
from controller.metadata.state import PartitionMetadata, ReplicaKey
from controller.mover.rounds import RoundOutcome
from controller.partitions.healing_policy import HealingPolicy
from tests.support.controller.healing_cluster import DELAY_MS, HealingCluster

RESERVE = 10


@dataclass(eq=False, slots=True)
class Disk:
    """`size` is without the reserve."""

    directory_id: bytes
    size: int
    other_files: int = 0
    has_failed: bool = False


class DiskCluster(HealingCluster):
    """`sizes` has the disks of each broker. Healing may fill them up to their reserve.

    A new replica has half of its bytes until it catches up. A broker puts it into the planned
    directory, or else into its first working one.
    """

    def __init__(self, *sizes: Sequence[int], racks: str = "", heals: bool = False) -> None:
        self.disks = {
            broker_id: [Disk(bytes([broker_id, n] * 8), size) for n, size in enumerate(own)]
            for broker_id, own in enumerate(sizes, 1)
        }
        self.places: dict[ReplicaKey, Disk] = {}
        self.copied: set[ReplicaKey] = set()
        super().__init__(len(sizes), racks, heals=heals)
        self.policy = HealingPolicy(DELAY_MS, disk_percent_max=100, is_enabled=heals)

    def boot(self, broker_id: int) -> None:
        working = [disk.directory_id for disk in self.disks[broker_id] if not disk.has_failed]
        self.start(broker_id, rack=self.racks.get(broker_id), directories=working)

    def add(self, name: str, *replicas: Sequence[int], size: int = 100) -> None:
        super().add(name, *replicas, size=size)
        self.open_logs()

    def commit(self, outcome: RoundOutcome) -> RoundOutcome:
        super().commit(outcome)
        self.open_logs()
        return outcome

    def disk_of(self, one: PartitionMetadata, broker_id: int) -> Disk | None:
        return self.places.get((one.topic_id, one.index, broker_id))

    def held(self, one: PartitionMetadata, broker_id: int) -> int:
        if (one.topic_id, one.index, broker_id) in self.copied:
            return self.size(one)
        return self.size(one) // 2 if one.isr else 0

    def free(self, broker_id: int, disk: Disk, *, when_copied: bool = False) -> int:
        """Above the reserve. A partition without a leader copies nothing."""
        logs = [one for one in self.on(broker_id) if self.disk_of(one, broker_id) is disk]
        used = sum(
            self.size(one) if when_copied and one.isr else self.held(one, broker_id) for one in logs
        )
        return disk.size - disk.other_files - used

    def open_logs(self) -> None:
        """What the live brokers do after a change of the metadata or of their disks."""
        keys = {(one.topic_id, one.index, b) for one in self.partitions() for b in one.replicas}
        self.places = {key: disk for key, disk in self.places.items() if key in keys}
        self.copied &= keys
        self.copied |= {(one.topic_id, one.index, b) for one in self.partitions() for b in one.isr}
        for broker_id in filter(self.state.is_active, self.disks):
            for one in self.on(broker_id):
                self._open(one, broker_id)
            for one in self.on(broker_id):
                self._tell_state(one, broker_id)

    def _open(self, one: PartitionMetadata, broker_id: int) -> None:
        stored = self.state.directory_of(one, broker_id)
        stored_id = b"" if stored is None else stored.directory_id
        best = min(self.disks[broker_id], key=lambda d: (d.has_failed, d.directory_id != stored_id))
        disk = self.places.setdefault((one.topic_id, one.index, broker_id), best)
        if len(self.disks[broker_id]) > 1 and (stored is None or stored.is_planned):
            report = pb.ReportDirectories(broker_id=broker_id, broker_epoch=self.epoch(broker_id))
            report.partitions.add(
                topic_id=one.topic_id,
                index=one.index,
                directory_id=disk.directory_id,
                previous_id=stored_id,
            )
            self.do(report_directories=report)

    def _tell_state(self, one: PartitionMetadata, broker_id: int) -> None:
        disk, state = self.disk_of(one, broker_id), pb.REPLICA_STATE_ABLE
        if disk.has_failed:
            state = pb.REPLICA_STATE_OFFLINE
        elif self.free(broker_id, disk) < 0:
            state = pb.REPLICA_STATE_FULL
        is_told = (broker_id in one.offline_replicas, broker_id in one.full_replicas)
        if is_told != (state == pb.REPLICA_STATE_OFFLINE, state == pb.REPLICA_STATE_FULL):
            self.tell(broker_id, state, name=self.state.topics[one.topic_id].name, index=one.index)

    def report(self, broker_id: int) -> None:
        report, disks = control_pb2.DiskReport(), self.disks[broker_id]
        self.reports[broker_id] = report
        for one in self.on(broker_id):
            if (disk := self.disk_of(one, broker_id)) is not None and not disk.has_failed:
                report.logs.add(
                    topic_id=one.topic_id,
                    index=one.index,
                    size_bytes=self.held(one, broker_id),
                    is_in_sync=broker_id in one.isr,
                    directory_number=disks.index(disk),
                )
        for number, disk in enumerate(disks):
            space = report.disks.add(directory_id=disk.directory_id, file_system=number)
            if disk.has_failed:
                space.health = control_pb2.DIRECTORY_HEALTH_FAILED
                continue
            space.total_bytes, space.reserve_bytes = disk.size + RESERVE, RESERVE
            space.free_bytes = max(0, self.free(broker_id, disk) + RESERVE)
            if space.free_bytes < RESERVE:
                space.health = control_pb2.DIRECTORY_HEALTH_FULL

    def catch_up(self, one: PartitionMetadata) -> None:
        super().catch_up(self.state.partition(one.topic_id, one.index))
        self.open_logs()
