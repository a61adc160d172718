"""Decides which archived records a cluster keeps in a take-over.

A *history* is the chain of manifests that one cluster writes under one key prefix. A cluster may
not continue its history if, for example, its disks were rolled back or a clone of it has written
there. In a *take-over*, the cluster begins a new history, and its brokers upload all their records
anew. The new history *inherits* only the tiered records that the brokers lack:

    from                               how far
    the cluster's committed manifest   to its end, if the archive still has all its objects
    else the manifest that has most    as far as they are proven to be this cluster's, and at most
    of them                            to the leader's local start

The *split* is the last generation (manifest number) that this cluster shares with the archive's
latest manifest (ancestry.py). A record is *proven* to be this cluster's if it was archived up to
the split. Other records stay in the old history, and the operator is told how to read them.

A leader that waits to copy missing records from the archive (a *refill*) cannot serve before the
take-over. Its partition inherits all proven records. A *cut* is the set of all partitions' offsets
at one consistent moment. An *extent* is a range of one partition's batches inside an object of the
archive.

All functions may raise ArchiveError.
"""

from __future__ import annotations

import contextlib
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import NamedTuple

from broker.archive.cuts import Cut
from broker.archive.manifests.ancestry import last_shared_generation
from broker.archive.manifests.draft import truncate_archived_at
from broker.archive.membership import history_id
from broker.archive.notes import join_names
from controller.metadata.state import ClusterState, TopicMetadata
from ottla.core.errors import ErrorCode, ProtocolError
from storage.archive import layout
from storage.archive.manifests import latest_manifest, read_message, read_page
from storage.archive.points import MissingObjectFinder
from storage.archive.store import DamagedObject, Store
from storage.generated.archive_pb2 import Extent, Manifest, Partition, Topic
from storage.manager.open_logs import PartitionKey


@dataclass(slots=True)
class TakeoverPlan:
    topics: list[Topic] = field(default_factory=list)
    sentences: list[str] = field(default_factory=list)
    """Sentences about the records that the cluster loses or leaves behind."""


class _SourceManifest(NamedTuple):
    """A manifest from which the new history may inherit records."""

    manifest: Manifest
    tiered: dict[bytes, Topic]
    shared_generation: int
    """The last generation that this manifest shares with the committed manifest."""
    continues_head: bool
    """Whether this manifest is the committed manifest or descends from it."""


class _InheritedPartition(NamedTuple):
    """The version of a partition that the new history inherits."""

    partition: Partition
    uninherited_end_offset: int
    """The end of the offsets that are not inherited because they may be another cluster's, or 0."""


async def find_source_manifests(store: Store, state: ClusterState) -> dict[str, Manifest]:
    """Return the archive's latest manifest and the committed manifest, by key.

    If the committed manifest is deleted, the restore points directly before and after the split are
    returned in its place. The latest manifest alone is not enough, because its writer may have
    deleted records after the split.
    """
    latest, head = await latest_manifest(store, history_id(state)), state.archive_head
    sources = dict([latest] if latest else [])
    if latest is None or head is None:
        return sources
    latest_key, manifest = latest
    points = (*manifest.points, *manifest.deletions.expired_points)
    split = last_shared_generation(head.manifest_key, Manifest(), latest_key, manifest)
    earlier = sorted(point.manifest_key for point in points if point.generation <= split)
    later = sorted(point.manifest_key for point in points if point.generation > split)
    for key in (head.manifest_key, *later[:1], *earlier[-1:]):
        if head.manifest_key not in sources:
            with contextlib.suppress(DamagedObject):
                sources[key] = await read_message(store, Manifest, key)
    return sources


async def plan_inherited_tiered_records(
    store: Store,
    state: ClusterState,
    tiered: Sequence[TopicMetadata],
    cut: Cut,
    own: Manifest,
    manifests: Mapping[str, Manifest],
) -> TakeoverPlan:
    """Decide which tiered records the new history inherits.

    `own` is the committed manifest, or is empty if that is unknown. Raises INVALID_REQUEST if the
    cut lacks a leader that is needed.
    """
    own_topics, sources = (
        _tiered_topics(own),
        [_build_source(state, own, *item) for item in manifests.items()],
    )
    plan, object_finder, later_starts, unproven = TakeoverPlan(), MissingObjectFinder(store), [], []
    plan.topics += [
        topic for topic in own_topics.values() if topic.topic_id in state.deleted_partitions
    ]
    for topic_metadata in tiered:
        topic_id, restore = topic_metadata.topic_id, state.restores.get(topic_metadata.topic_id)
        if topic_id not in own_topics and restore is not None and not restore.is_finished:
            continue  # the next manifest adopts the extents of its source
        plan.topics.append(
            topic := Topic(topic_id=topic_id, name=topic_metadata.name, is_tiered=True)
        )
        for index in range(len(topic_metadata.partitions)):
            name, partition_key = f"{topic_metadata.name}-{index}", (topic_id, index)
            own_partition, position = (
                _copy_partition(own_topics.get(topic_id), index),
                cut.positions.get(partition_key),
            )
            local_start = position.start_offset if position else cut.refilling.get(partition_key)
            # Keep the committed version if no leader reported offsets, or if that version reaches
            # the leader's log and has all its objects.
            if (position is None and own.generation) or (
                position is not None
                and own_partition.end_offset >= position.start_offset
                and not await object_finder.missing([own_partition])
            ):
                topic.partitions.append(own_partition)
                continue
            if local_start is None:
                raise ProtocolError(
                    ErrorCode.INVALID_REQUEST,
                    f"{name} has tiered records and no leader; start its brokers, elect a leader "
                    "as 'ottla doctor' advises, delete the topic, or restore into an empty cluster",
                )
            best, refused_end = await _choose_partition_version(
                store,
                object_finder,
                sources,
                partition_key,
                local_start,
                is_refilling=position is None,
            )
            topic.partitions.append(best)
            if refused_end > (best.end_offset if best.extents else 0):
                unproven.append(name)
            start = max(own_partition.start_offset, state.archive_floors.get(partition_key, 0))
            if topic_id not in own_topics and start < best.start_offset:
                start = best.start_offset
                later_starts.append(f"{name} at offset {start}")
            # The offsets before the inherited records, and between them and the leader's log.
            gaps = (start, best.start_offset), (max(start, best.end_offset), local_start)
            plan.sentences += [
                f"{name} loses the offsets {low} to {end - 1}." for low, end in gaps if low < end
            ]
    if later_starts:
        plan.sentences.append(
            "Earlier records have expired or are lost, so these begin later: "
            f"{join_names(later_starts)}."
        )
    plan.sentences += _describe_left_behind(state, cut, plan.topics, unproven)
    # The first manifest, if there is any, is the archive's latest.
    for latest in [*manifests.values()][:1]:
        if absent_names := [
            topic.name for topic in latest.topics if topic.topic_id not in state.topics
        ]:
            plan.sentences.append(
                f"Only {latest.cluster_id} has the topics {join_names(absent_names)}."
            )
    return plan


def _describe_left_behind(
    state: ClusterState, cut: Cut, inherited: Sequence[Topic], unproven: list[str]
) -> list[str]:
    """Return sentences about the records that only the old history keeps."""
    sentences, uninherited_topic_ids = (
        [],
        state.topics.keys() - {topic.topic_id for topic in inherited},
    )
    if unproven:
        sentences.append(
            f"The archive has records of {join_names(unproven)} that may be another cluster's. "
            "They are neither served nor deleted."
        )
    refilling_partitions = [
        f"{state.topics[topic_id].name}-{index}"
        for topic_id, index in cut.refilling
        if topic_id in uninherited_topic_ids
    ]
    if refilling_partitions:
        sentences.append(
            "These stop waiting for archived records, and continue with those that their leaders "
            f"have: {join_names(refilling_partitions)}."
        )
    if sentences:
        sentences.append(
            f"To read the archived records, run 'ottla restore --cluster-id={history_id(state)} "
            "--topic NAME --as NEW-NAME' before you retire that cluster."
        )
    return sentences


def _tiered_topics(manifest: Manifest) -> dict[bytes, Topic]:
    return {topic.topic_id: topic for topic in manifest.topics if topic.is_tiered}


def _build_source(
    state: ClusterState, own: Manifest, key: str, manifest: Manifest
) -> _SourceManifest:
    head = state.archive_head
    shared = last_shared_generation(head.manifest_key, own, key, manifest) if head else 0
    continues_head = head is not None and shared == head.generation
    return _SourceManifest(manifest, _tiered_topics(manifest), shared, continues_head)


def _copy_partition(topic: Topic | None, index: int) -> Partition:
    copy = Partition()
    if topic is not None and index < len(topic.partitions):
        copy.CopyFrom(topic.partitions[index])
    return copy


async def _choose_partition_version(
    store: Store,
    object_finder: MissingObjectFinder,
    sources: Sequence[_SourceManifest],
    partition_key: PartitionKey,
    local_start: int,
    *,
    is_refilling: bool,
) -> _InheritedPartition:
    """Choose the source manifest from which a partition inherits its records.

    A version whose objects all exist is preferred. Among equals, the version wins that has the most
    proven offsets that the leader may lack.
    """
    best, best_rank = Partition(start_offset=local_start, end_offset=local_start), (False, 0)
    refused_end = 0
    topic_id, index = partition_key
    for source in sources:
        candidate = _copy_partition(source.tiered.get(topic_id), index)
        wanted_end = (
            candidate.end_offset if is_refilling else min(candidate.end_offset, local_start)
        )
        with contextlib.suppress(DamagedObject):
            end_offset = min(
                wanted_end,
                await _end_offset_before_history_split(store, source, candidate, local_start),
            )
            if max(candidate.start_offset, end_offset) < wanted_end:
                refused_end = max(refused_end, wanted_end)
            if candidate.start_offset < end_offset:
                await truncate_archived_at(store, candidate, end_offset)
                rank = (
                    not await object_finder.missing([candidate]),
                    candidate.end_offset - candidate.start_offset,
                )
                if rank > best_rank:
                    best, best_rank = candidate, rank
    best.compared_leader_epoch, best.truncated_generation = -1, 0
    return _InheritedPartition(best, refused_end)


async def _end_offset_before_history_split(
    store: Store, source: _SourceManifest, candidate: Partition, local_start: int
) -> int:
    """Return the offset below which the records of `candidate` were archived before the split."""
    if not source.shared_generation:
        return 0
    if source.shared_generation == source.manifest.generation:
        return candidate.end_offset
    end_offset = await _last_shared_extent_end_offset(store, source, candidate.extents)
    if source.continues_head and candidate.truncated_generation <= source.shared_generation:
        return max(end_offset, local_start)  # a log deletes only archived records
    return end_offset


async def _last_shared_extent_end_offset(
    store: Store, source: _SourceManifest, entries: Sequence[Extent]
) -> int:
    """Return the end offset of the last extent whose object is older than the split, or 0.

    That extent also proves the extents before it: records are replaced only from the end, and
    repacking only moves them.
    """
    for entry in reversed(entries):
        key = entry.location.key
        is_adopted = layout.cluster_id_of_key(key) != source.manifest.cluster_id
        if is_adopted or (layout.generation_of(key) or 0) <= source.shared_generation:
            return entry.end_offset
        if entry.is_page:
            with contextlib.suppress(DamagedObject):
                page = await read_page(store, entry)
                if end_offset := await _last_shared_extent_end_offset(store, source, page.extents):
                    return end_offset
    return 0
