"""Computes the lag of the groups that a broker coordinates, for ottla/core/health/lag.py.

The lag needs the bounds of each partition's log. They come from this broker's replica if it is in
sync, and otherwise from the leader's last report, which `RemoteOffsetCache` stores.
"""

from __future__ import annotations

from collections.abc import Iterator

from broker.coordinators.groups.group_coordinator import GroupCoordinator
from broker.replication.manager import ReplicaManager
from broker.replication.partition import Partition
from broker.replication.remote_ends import LogStartAndHighWatermark, RemoteOffsetCache
from broker.replication.state.partition_machine import Role
from ottla.core.health.lag import lag_of
from ottla.core.identifiers import NIL_UUID


def committed_offsets_by_group(
    groups: GroupCoordinator,
) -> Iterator[tuple[str, str, list[tuple[int, int | None]]] | None]:
    """Yield (group, topic, [(partition, offset)]), for each topic of each group.

    In between, this yields None at points where the caller may let the event loop run.

    A partition that a member owns has the offset None until its first commit. Offsets of deleted
    topics are left out, also if a topic with the same name exists. The groups may change while the
    event loop runs.
    """
    for machine in groups.runtime.machines():
        for group_id in dict.fromkeys([*machine.offsets.group_ids, *machine.groups]):
            owned: dict[str, dict[int, int | None]] = {}
            if (group := machine.groups.get(group_id)) is not None:
                for member_id in [*group.members]:
                    for name, index in group.partitions_of(member_id, groups.topic_name):
                        owned.setdefault(name, {})[index] = None
                    yield None
            committed = machine.offsets.of_group(group_id)
            for name in dict.fromkeys([*committed, *owned]):
                topic = groups.topic_named(name)
                if topic is None:
                    continue
                offsets = owned.get(name, {}) | {
                    index: stored.offset
                    for index, stored in committed.get(name, {}).items()
                    if stored.topic_id in (NIL_UUID, topic.topic_id) and stored.offset >= 0
                }
                count = len(topic.partitions)
                existing = [
                    (index, offset) for index, offset in offsets.items() if 0 <= index < count
                ]
                if existing:
                    yield group_id, name, existing


def partition_lag(
    replicas: ReplicaManager, remote: RemoteOffsetCache, topic: str, index: int, offset: int | None
) -> int | None:
    """Return the lag of an offset, or None if the leader has not reported its log yet.

    If `offset` is None, the lag is that of a consumer that has read nothing.
    """
    offset = offset or 0
    if (replica := _local_in_sync_replica(replicas, topic, index)) is not None:
        return lag_of(
            offset,
            replica.consumer_view.start_offset,
            replica.high_watermark,
            replica.consumer_view.skipped_offsets,
        )
    report = remote.report(topic, index)
    return None if report is None else lag_of(offset, *report)


def start_offset_and_watermark(
    replicas: ReplicaManager, remote: RemoteOffsetCache, topic: str, index: int
) -> LogStartAndHighWatermark | None:
    """Return the start offset and the high watermark of a partition, or None if unknown.

    They come from the local replica if it is in sync, or else from the leader's last report.
    """
    replica = _local_in_sync_replica(replicas, topic, index)
    return (
        remote.bounds(topic, index)
        if replica is None
        else (replica.consumer_view.start_offset, replica.high_watermark)
    )


def _local_in_sync_replica(replicas: ReplicaManager, topic: str, index: int) -> Partition | None:
    partition = replicas.maybe_partition(topic, index)
    if partition is None or partition.machine.role is Role.OFFLINE:
        return None
    return partition if partition.is_leader or partition.machine.node_id in partition.isr else None
