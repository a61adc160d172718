"""Reads what the lag of a group needs of a partition's log.

It comes from this broker's replica if that is in sync, and otherwise from the leader's last report,
which `RemoteOffsetCache` stores.
"""

from __future__ import annotations

from broker.replication.manager import ReplicaManager
from broker.replication.partition import Partition
from broker.replication.remote_ends import OffsetReport, RemoteOffsetCache, report_of
from broker.replication.state.partition_machine import Role


def read_log(
    replicas: ReplicaManager, remote: RemoteOffsetCache, topic: str, index: int
) -> OffsetReport | None:
    """Return what the lag needs of a partition's log, or None if its leader has not reported it."""
    replica = _local_in_sync_replica(replicas, topic, index)
    return remote.report(topic, index) if replica is None else report_of(replica)


def local_age_ms(replicas: ReplicaManager, topic: str, index: int, offset: int) -> int | None:
    """Return how long ago a record has arrived, at least, or None if no local replica knows it.

    A record that is only in the archive counts as old as the first local records.
    """
    replica = _local_in_sync_replica(replicas, topic, index)
    if replica is None or (log := replica.consumer_view.log) is None:
        return None
    if not (segment := log.segment_at(offset)).size:
        return None
    return max(0, log.clock.timestamp_ms() - segment.arrivals.arrived_by_ms(offset))


def _local_in_sync_replica(replicas: ReplicaManager, topic: str, index: int) -> Partition | None:
    partition = replicas.maybe_partition(topic, index)
    if partition is None or partition.machine.role is Role.OFFLINE:
        return None
    return partition if partition.is_leader or partition.machine.node_id in partition.isr else None
