"""The sizes of partitions and the directories of replicas, from the brokers' reports. Pure.

Brokers attach a *disk report* to a heartbeat when the controller asks for one. The planner of
reassignments uses the reports to decide what fits where.
"""

from __future__ import annotations

from collections.abc import Mapping

from controller.generated import control_pb2 as pb
from controller.metadata.state import ClusterState, PartitionMetadata


class DiskReports:
    """The brokers' disk reports, by broker id. They are older than the metadata, and some may be
    missing.
    """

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
        self._largest_bytes = max(self._sizes.values(), default=0)

    def is_known(self, partition: PartitionMetadata) -> bool:
        """Return whether an in-sync replica has reported the partition's size."""
        return (partition.topic_id, partition.index) in self._sizes

    def size_bytes(self, partition: PartitionMetadata) -> int:
        """Return the size of the partition's largest local in-sync log.

        If no in-sync replica has reported, assume the size of the cluster's largest partition.
        There are two exceptions: a partition without a leader has the size of its largest reported
        log, and a new partition counts as empty.
        """
        if (size := self._sizes.get((partition.topic_id, partition.index))) is not None:
            return size
        if partition.leader_id is None:
            reporting_ids = (b for b in partition.replicas if self._directories(b))
            logs = (self._logs.get((b, partition.topic_id, partition.index)) for b in reporting_ids)
            return max((log.size_bytes for log in logs if log is not None), default=0)
        is_new = partition.partition_epoch == 0 and partition.leader_id in self.reports
        return 0 if is_new else self._largest_bytes

    def awaits_size_report(self, partition: PartitionMetadata) -> bool:
        """Return whether the partition's size is unknown only because the leader's last report is
        too old. The next report will contain the size.
        """
        return not self.is_known(partition) and partition.leader_id in self.reports

    def bytes_left(self, partition: PartitionMetadata, broker_id: int) -> int:
        """Return how much this replica had yet to copy when its broker reported."""
        log = self._logs.get((broker_id, partition.topic_id, partition.index))
        if log is None:
            return self.size_bytes(partition)
        return 0 if log.is_in_sync else max(0, self.size_bytes(partition) - log.size_bytes)

    def verifier_needed_replicas(
        self, partition: PartitionMetadata, verifier_id: int
    ) -> pb.NeededReplicas:
        """Return the verifier's report on which replicas it still needs.

        The verifier is the remaining replica that checks its log before other replicas are removed.
        """
        return self._logs.get(
            (verifier_id, partition.topic_id, partition.index), pb.LogSize()
        ).needed

    def directory_of(
        self, state: ClusterState, partition: PartitionMetadata, broker_id: int
    ) -> pb.DiskSpace | None:
        """Return the directory that has a replica or will receive it, or None if that is
        unknown.
        """
        spaces = self._directories(broker_id)
        if (stored := state.directory_of(partition, broker_id)) is not None:
            for space in spaces:
                if space.directory_id == stored.directory_id:
                    return space
        log = self._logs.get((broker_id, partition.topic_id, partition.index))
        return spaces[log.directory_number] if spaces and log is not None else None

    def is_on_failed_disk(
        self, state: ClusterState, partition: PartitionMetadata, broker_id: int
    ) -> bool:
        """Return whether a replica is offline because its disk has failed.

        A broker that starts with a failed directory cannot name the logs in it. If the replica's
        directory is unknown, any failed directory of its broker therefore counts.
        """
        if broker_id not in partition.offline_replicas:
            return False
        directory = self.directory_of(state, partition, broker_id)
        spaces = self._directories(broker_id) if directory is None else [directory]
        return any(space.health == pb.DIRECTORY_HEALTH_FAILED for space in spaces)

    def has_several_directories(self, broker_id: int) -> bool:
        return len(self._directories(broker_id)) > 1

    def _directories(self, broker_id: int) -> list[pb.DiskSpace]:
        """Return the directories that a broker has reported. The list is empty below
        `metadata.version` 30.
        """
        report = self.reports.get(broker_id)
        return [] if report is None else [space for space in report.disks if space.directory_id]

    def _in_sync_logs(self, partition: PartitionMetadata) -> list[pb.LogSize]:
        logs = (self._logs.get((b, partition.topic_id, partition.index)) for b in partition.isr)
        return [log for log in logs if log is not None and log.is_in_sync]
