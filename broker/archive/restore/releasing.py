"""Computes what retention would delete in a restored topic as soon as it is released.

Retention is suspended in a restored topic until an operator *releases* the topic with `ottla backup
release`. This preview lets the operator see the loss first.
"""

from __future__ import annotations

from dataclasses import replace

from broker.archive.view import CommittedManifestCache
from broker.replication.manager import ReplicaManager
from controller.metadata.state import TopicMetadata
from ottla.core.clock import node_timestamp_ms
from ottla.protocol.calls.backup import Expired
from storage.archive.packing import extent_retention_start_ms
from storage.log.expiry import retention_start_ms
from storage.log.retention import RetentionLimits, SegmentRetentionFacts, count_deletable_segments
from storage.process.slicing import paced


def preview_retention(
    topic: TopicMetadata, node_id: int, replicas: ReplicaManager, view: CommittedManifestCache
) -> Expired:
    """Compute what retention would delete in the topic's partitions that this broker leads.

    Run this function inside a `Work`, so that it yields to the event loop between slices of
    partitions.
    """
    config, clock, archived = replicas.log_config(topic), replicas.clock, view.topic(topic.topic_id)
    retention = RetentionLimits(counts_arrival=config.counts_arrival)
    examined_count = total_offsets = expired_offsets = expired_bytes = 0
    for partition in paced(topic.partitions):
        log = replicas.log_manager.get_log(topic.topic_id, partition.index)
        if partition.leader_id != node_id or log is None:
            continue
        if config.is_tiered and archived and partition.index < len(archived.partitions):
            tier = archived.partitions[partition.index]
            start_offset = tier.start_offset
            ages = [
                SegmentRetentionFacts(
                    extent.records_bytes,
                    extent.end_offset,
                    node_timestamp_ms(
                        clock,
                        extent_retention_start_ms(extent, counts_arrival=config.counts_arrival),
                    ),
                )
                for extent in tier.extents
            ]
        elif config.is_tiered and not view.is_current:
            continue
        else:
            start_offset = log.log_start_offset
            ages = [
                SegmentRetentionFacts(
                    segment.size,
                    segment.next_offset,
                    retention_start_ms(log, segment, retention),
                )
                for segment in log.segments
            ]
        count = count_deletable_segments(
            ages,
            replace(config, is_tiered=False),  # the total retention, not the local one
            timestamp_ms=clock.timestamp_ms(),
            log_start_offset=start_offset,
            high_watermark=log.log_end_offset,
        )
        examined_count += 1
        total_offsets += log.log_end_offset - start_offset
        if count:
            expired_offsets += max(ages[count - 1].next_offset - start_offset, 0)
            expired_bytes += sum(age.size for age in ages[:count])
    limits = {
        "retention.ms": config.retention_ms if config.deletes else None,
        "retention.bytes": config.retention_bytes if config.deletes else None,
        "delete.retention.ms": config.delete_retention_ms if config.compacts else None,
    }
    return Expired(
        settings=tuple(f"{name}={value}" for name, value in limits.items() if value is not None),
        partition_count=len(topic.partitions),
        examined_count=examined_count,
        total_offsets=total_offsets,
        expired_offsets=expired_offsets,
        expired_bytes=expired_bytes,
    )
