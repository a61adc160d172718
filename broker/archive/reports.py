"""Builds the reports for clients on the state of the archive and its restore points.

The *archive* is the folder or bucket that stores a cluster's backups and tiered records. A *restore
point* is a stored state from which the cluster can be restored. A *pin* is an object by which one
cluster stops another from deleting a manifest and its objects. A cluster is *retired* once an
operator has declared it gone.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterable, Iterator
from functools import partial
from typing import Final

from broker.archive.manifests.retiring import retired_history_ids
from broker.archive.membership import list_pins
from controller.metadata.state import INTERNAL_TOPICS
from ottla.core.identifiers import AUDIT_TOPIC
from ottla.core.text.units import time_text
from ottla.protocol.calls.backup import BackupStatus, RestorePoint
from storage.archive.manifests import cluster_ids
from storage.archive.points import list_restore_points
from storage.archive.store import ArchiveError
from storage.generated import archive_pb2 as pb
from storage.process.slicing import Work, paced
lazy from broker.archive.service import Archive
lazy from storage.archive.store import Store

LIST_PINS_TIMEOUT_SECONDS: Final = 2.0


def describe_points(cluster_id: str, points: Iterable[pb.RestorePoint]) -> list[RestorePoint]:
    return [
        RestorePoint(
            cluster_id=cluster_id,
            generation=point.generation,
            timestamp_ms=point.timestamp_ms,
            name=point.name or (point.forgotten_name if point.due_ms else ""),
            lacks=point.lacks,
        )
        for point in paced(points)
    ]


async def all_points(store: Store, cluster_id: str | None) -> list[RestorePoint]:
    """Return the points of one cluster, or of all if `cluster_id` is None. Raises ArchiveError."""
    points: list[RestorePoint] = []
    for owner_id, stored_points in await list_restore_points(store, cluster_id):
        points += await Work(partial(describe_points, owner_id, stored_points))
    return points


async def describe_cross_cluster_pins(archive: Archive) -> list[str]:
    """Describe which clusters read this cluster's objects, and whose objects this cluster reads."""
    if (manifest := archive.view.manifest) is None:
        return []
    own_ids = (manifest.cluster_id, *manifest.retired_cluster_ids)
    try:
        async with asyncio.timeout(LIST_PINS_TIMEOUT_SECONDS):
            members = await cluster_ids(archive.store)
            pins = await list_pins(archive.store, members)
    except TimeoutError, ArchiveError:
        return ["The store does not list the pins."]
    notes = []
    for pin in pins:
        # `owner_id` is the cluster whose objects are pinned. `reader(ids)` returns which of `ids`
        # wrote the pin, if any.
        if pin.owner_id not in own_ids and pin.reader(own_ids):
            notes.append(f"This cluster reads objects of cluster {pin.owner_id}, and pins them.")
        elif pin.owner_id not in own_ids or pin.reader(own_ids):
            continue
        elif reader_id := pin.reader(retired_history_ids(manifest)):
            advice = "'ottla backup prune' frees them for good."
            if wait_ms := archive.maintenance.ms_until_pins_deletable(reader_id):
                advice = (
                    "It is not yet proven that it has stopped: run 'ottla backup prune' again in "
                    f"{time_text(wait_ms / 1000)}."
                )
            notes.append(
                f"The retired cluster {reader_id} still pins records of this one. {advice}"
            )
        else:
            notes.append(
                f"Cluster {pin.reader(members) or pin.name} pins records of this one ({pin.key}). "
                "When it is gone, 'ottla backup retire' frees them."
            )
    return [*dict.fromkeys(notes)]


def _deletion_notes(manifest: pb.Manifest) -> Iterator[str]:
    """Yield notes on a partial newest point, and on deletions that wait for their delay."""

    def time_until(due_ms: int) -> str:
        return time_text(max(due_ms - manifest.expiry_timestamp_ms, 0) / 1000)

    deletions = manifest.deletions
    if manifest.points and (lacks := manifest.points[-1].lacks):
        yield f"The newest point is partial: {lacks}."
    for retirement in deletions.retirements:
        yield (
            f"The points of cluster {retirement.cluster_ids[0]} are deleted in "
            f"{time_until(retirement.due_ms)}. Until then, 'ottla backup undelete' keeps them."
        )
    if deletions.HasField("lower_policy"):
        yield (
            f"In {time_until(deletions.lower_policy_due_ms)}, ottla.backup.retention.ms becomes "
            f"{deletions.lower_policy.retention_ms}, and ottla.archive.delete.delay.ms "
            f"{deletions.lower_policy.delete_delay_ms}."
        )


def backup_status(
    archive: Archive, cluster_id: str, timestamp_ms: int, notes: Iterable[str] = ()
) -> BackupStatus:
    """Return the status of the backup. Only the archive coordinator knows all its fields.

    Run this function inside a `Work`, so that it yields to the event loop between slices of topics.
    """
    manifest, status = archive.view.manifest or pb.Manifest(), archive.status()
    cluster_id, deletions = manifest.cluster_id or cluster_id, manifest.deletions
    # A point with `lacks` is partial: some of its partitions are incomplete.
    complete = [point for point in manifest.points if not point.lacks]
    oldest_and_latest = describe_points(cluster_id, [*complete[:1], *complete[-1:]])
    internal_topics = {*INTERNAL_TOPICS, AUDIT_TOPIC}
    topics = [topic for topic in paced(manifest.topics) if topic.name not in internal_topics]
    return BackupStatus(
        url=archive.store.url,
        cluster_id=cluster_id,
        timestamp_ms=timestamp_ms,
        lag_ms_max=archive.settings.lag_ms_max,
        retention_ms=max(deletions.policy.retention_ms, archive.settings.backup_retention_ms),
        point_count=len(manifest.points),
        oldest_point=oldest_and_latest[0] if oldest_and_latest else None,
        latest_point=oldest_and_latest[-1] if oldest_and_latest else None,
        topic_count=sum(topic.is_backed_up for topic in topics),
        tiered_topic_count=sum(topic.is_tiered for topic in topics),
        records_bytes=sum(
            extent.records_bytes
            for topic in topics
            for partition in paced(topic.partitions)
            for extent in partition.extents
        ),
        generation=manifest.generation,
        lag_offsets=status.lag,
        obstacle=status.obstacle,
        problems=tuple(map(str, archive.problems())),
        expired_points=tuple(describe_points(cluster_id, deletions.expired_points)),
        notes=(*notes, *_deletion_notes(manifest)),
        refusal=str(archive.view.refusal or ""),
    )
