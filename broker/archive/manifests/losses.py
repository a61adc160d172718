"""Describes the data that an operator gives up with `ottla backup retire` or `take-over`.

A *history* is the chain of manifests that one cluster writes under one key prefix. Retiring another
cluster's history deletes its restore points. In a *take-over*, a cluster that may not continue its
history begins a new history in the same archive.

In this file, `own` is this cluster's manifest and `latest` is the last manifest of the other
history. An *extent* is a range of one partition's batches inside an object of the archive.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Sequence
from typing import Final, NamedTuple

from broker.archive.notes import join_names
from broker.archive.points.point_choice import time_text
from controller.metadata.state import INTERNAL_TOPICS
from ottla.core.errors import DecodeError
from ottla.core.identifiers import AUDIT_TOPIC
from ottla.record.batch import HEADER_SIZE, iter_headers
from storage.archive.manifests import (
    latest_manifest,
    read_bytes_at_location,
    read_message,
    read_page,
)
from storage.archive.store import DamagedObject, Store
from storage.generated.archive_pb2 import Extent, Manifest, Partition, Topic
from storage.process.slicing import Work, paced

POINTS_READ_MAX: Final = 100
COMPARED_BYTES_MAX: Final = 1 << 30
NAMES_SHOWN_MAX: Final = 100


def describe_take_over_losses(latest: Manifest) -> str:
    """Describe what a take-over leaves behind.

    `latest` is the last manifest of a history that has continued without this cluster.
    """
    return (
        f"The archive has a state of {time_text(latest)} that this cluster lacks, and its newer "
        "records do not return with a take-over. To get them, run 'ottla restore "
        f"--cluster-id={latest.cluster_id}' in an empty cluster, or here with --topic and --as."
    )


async def describe_retirement_losses(store: Store, own: Manifest, cluster_id: str) -> list[str]:
    """Describe what is lost if the cluster `cluster_id` is retired. Raises ArchiveError."""
    if (keyed_manifest := await latest_manifest(store, cluster_id)) is None:
        return [f"The archive has no manifest of cluster {cluster_id}."]
    _, latest = keyed_manifest
    sentences = [f"Cluster {cluster_id} last wrote to the archive at {time_text(latest)}."]
    if names := [f"'{point.name}'" for point in latest.points if point.name]:
        sentences.append(f"Its points with names: {join_many_names(names)}.")
    by_name = {topic.name: topic for topic in own.topics}
    by_id = {topic.topic_id: topic for topic in own.topics}
    absent_topic_names, comparison = set(), _HistoryComparison(store)
    for topic in await _read_all_topics(store, latest):
        if (own_topic := by_id.get(topic.topic_id) or by_name.get(topic.name)) is None:
            absent_topic_names.add(topic.name)
        else:
            await comparison.add(topic, own_topic)
    if absent_topic_names:
        sentences.append(
            f"This cluster's backup lacks its topics {join_many_names(sorted(absent_topic_names))}."
        )
    if comparison.lacking:
        sentences.append(
            f"This cluster's backup lacks its records of {join_many_names(comparison.lacking)}."
        )
    if comparison.unknown:
        sentences.append(f"The records of {join_names(comparison.unknown)} are not compared.")
    return sentences


def join_many_names(names: Sequence[str]) -> str:
    """Join up to NAMES_SHOWN_MAX names.

    The limit is high because an operator who is about to delete data needs more than a few
    examples.
    """
    more = len(names) - NAMES_SHOWN_MAX
    return ", ".join(names[:NAMES_SHOWN_MAX]) + (f" and {more} more" if more > 0 else "")


async def _read_all_topics(store: Store, latest: Manifest) -> list[Topic]:
    """Return the users' topics of a history, including those that only its restore points have."""
    topics = {topic.topic_id: topic for topic in latest.topics}
    marked = [point for point in latest.points[1:] if point.name or point.precedes_deletion]
    for point in reversed([*latest.points[:1], *marked[-POINTS_READ_MAX:]]):
        with contextlib.suppress(DamagedObject):
            for topic in (await read_message(store, Manifest, point.manifest_key)).topics:
                if topic.is_backed_up and topic.topic_id not in topics:
                    topics.setdefault(topic.topic_id, Topic()).CopyFrom(topic)
    internal_topics = {*INTERNAL_TOPICS, AUDIT_TOPIC}
    return [topic for topic in topics.values() if topic.name not in internal_topics]


class _BatchContent(NamedTuple):
    """The parts of a batch that a restore leaves unchanged."""

    max_timestamp: int
    records: bytes


class _HistoryComparison:
    """Compares the start and the end of each partition in two histories.

    Offsets and leader epochs are not enough: after a cluster's disks are rolled back, two histories
    can have different records at the same offsets and epochs. The comparison therefore reads the
    last batch.
    """

    def __init__(self, store: Store) -> None:
        # `lacking` describes the records that only the other history has. `unknown` names the
        # partitions that could not be compared.
        self.lacking: list[str] = []
        self.unknown: list[str] = []
        self._store = store
        self._read_bytes = 0

    async def add(self, topic: Topic, own: Topic) -> None:
        for index, other_partition in enumerate(topic.partitions):
            await asyncio.sleep(0)
            if not other_partition.extents:
                continue
            own_partition = own.partitions[index] if index < len(own.partitions) else Partition()
            name, last_offset, has_last_batch = (
                f"{topic.name}-{index}",
                other_partition.end_offset - 1,
                None,
            )
            with contextlib.suppress(DamagedObject, DecodeError):
                has_last_batch = await self._has_same_batch(
                    other_partition, own_partition, last_offset
                )
            if has_last_batch is None:
                self.unknown.append(name)
            elif not has_last_batch:
                self.lacking.append(f"{name} (the last ones, up to offset {last_offset})")
            if other_partition.start_offset < (
                end_offset := min(own_partition.start_offset, other_partition.end_offset)
            ):
                self.lacking.append(
                    f"{name} (offsets {other_partition.start_offset} to {end_offset - 1})"
                )

    async def _has_same_batch(
        self, other_partition: Partition, own_partition: Partition, offset: int
    ) -> bool | None:
        """Return whether both partitions have the same batch at `offset`.

        Returns None if the comparison has already read more than COMPARED_BYTES_MAX.
        """
        other_extent, own_extent = [
            await self._extent_at(partition.extents, offset)
            for partition in (other_partition, own_partition)
        ]
        if other_extent is None or own_extent is None:
            return False
        if other_extent.location == own_extent.location:
            return True
        if self._read_bytes > COMPARED_BYTES_MAX:
            return None
        return await self._batch_at(other_extent, offset) == await self._batch_at(
            own_extent, offset
        )

    async def _extent_at(self, extents: Sequence[Extent], offset: int) -> Extent | None:
        entry = next(
            (extent for extent in extents if extent.base_offset <= offset < extent.end_offset), None
        )
        # A page is a stored list of extents, so search inside it.
        if entry is not None and entry.is_page:
            return await self._extent_at((await read_page(self._store, entry)).extents, offset)
        return entry

    async def _batch_at(self, extent: Extent, offset: int) -> _BatchContent | None:
        """Return the timestamp and the records of the batch that contains `offset`, or None.

        The rest of the header is left out, because a restore with `--download` changes the producer
        id, and with it the CRC.
        """
        data = await read_bytes_at_location(self._store, extent.location)
        self._read_bytes += len(data)

        def find() -> _BatchContent | None:
            for position, header in paced(iter_headers(data)):
                if header.base_offset <= offset < header.next_offset:
                    records = data[position + HEADER_SIZE : position + header.size]
                    return _BatchContent(header.max_timestamp, records)
            return None

        return await Work(find)
