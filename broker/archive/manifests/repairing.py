"""Removes lost and damaged objects from an archive manifest, and keeps all that is intact.

    a damaged extent whose records     result
    the leader has                     the partition ends before it, and is uploaded anew from there
    only the archive had               a gap, as compaction leaves one

A restore point that needs a damaged object is dropped.

This is the logic of `ottla backup repair`. An *extent* is a range of one partition's batches inside
an object of the archive. A *page* is a stored list of extents, which the manifest refers to with a
single entry. A *cut* is the set of all partitions' offsets at one consistent moment.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Sequence

from broker.archive.cuts import Cut
from broker.archive.manifests.extent_address import ExtentAddress
from broker.archive.manifests.losses import join_many_names
from broker.archive.uploads import planning
from ottla.core.errors import ErrorCode, ProtocolError
from storage.archive.manifests import read_bytes_at_location, read_message, read_page
from storage.archive.packing import set_first_aborted_offset
from storage.archive.store import DamagedObject, Store
from storage.generated.archive_pb2 import Extent, Location, Manifest, Page, Partition, RestorePoint

_TopicSet = frozenset[tuple[bytes, str]]
"""A set of topics, each as its id and its name."""


class ManifestRepair:
    """Repairs manifests. It reads each extent once, however many manifests refer to the extent.

    Its methods raise StoreError.
    """

    def __init__(self, store: Store) -> None:
        self._store = store
        self._intact_by_extent: dict[ExtentAddress, bool] = {}
        self._intact_by_page: dict[ExtentAddress, bool] = {}
        self._intact_by_point: dict[str, bool] = {}
        self._topics: dict[str, _TopicSet] = {}
        """The backed-up topics of each point whose manifest can be read, by the manifest's key."""
        self._interned_topic_sets: dict[_TopicSet, _TopicSet] = {}
        """One instance of each set of topics, since most points have the same topics."""

    async def apply(self, manifest: Manifest, cut: Cut) -> list[str]:
        """Change the manifest, and return a sentence for each change.

        Raises INVALID_REQUEST if a damaged partition has no leader that reported its offsets for
        `cut`.
        """
        sentences = []
        for topic in manifest.topics:
            for index, partition in enumerate(topic.partitions):
                if await self._are_intact(partition.extents):
                    continue
                name, position = f"{topic.name}-{index}", cut.positions.get((topic.topic_id, index))
                # The leader is copying records back from the archive and may be waiting for the
                # repaired manifest, so the repair must not fail because of this partition.
                if (topic.topic_id, index) in cut.refilling:
                    sentences.append(f"{name} is being refilled: repair again when it serves.")
                    continue
                if position is None:
                    raise ProtocolError(
                        ErrorCode.INVALID_REQUEST,
                        f"{name} is damaged and has no leader; elect one, or delete the topic",
                    )
                if topic.is_compacted:
                    partition.Clear()
                    sentences.append(f"{name} is uploaded anew.")
                else:
                    changes = await self._repair_partition(
                        partition, position.start_offset, topic.is_tiered
                    )
                    sentences += [f"{name} {change}." for change in changes]
        dropped = []
        for points in (manifest.points, manifest.deletions.expired_points):
            for number, point in reversed([*enumerate(points)]):
                if not await self._is_point_intact(point.manifest_key):
                    dropped.append(RestorePoint.FromString(point.SerializeToString()))
                    del points[number]
        if dropped:
            names = ", ".join(f"'{point.name}'" for point in dropped if point.name)
            among = f", among them {names}" if names else ""
            sentences.append(f"Restore points that are dropped: {len(dropped)}{among}.")
        return sentences + self._describe_lost_topics(manifest, dropped)

    def _describe_lost_topics(
        self, manifest: Manifest, dropped: Sequence[RestorePoint]
    ) -> list[str]:
        """Return sentences about the topics whose only backups are in the `dropped` points.

        Each topic is listed with the first of those points that contains it.
        """
        seen_topic_sets = {
            _backed_up_topics(manifest),
            *(self._topics[point.manifest_key] for point in manifest.points),
        }
        kept_topic_ids = {topic_id for topics in seen_topic_sets for topic_id, _ in topics}
        labels: dict[bytes, str] = {}
        for point in dropped:
            if (topics := self._topics.get(point.manifest_key, frozenset())) not in seen_topic_sets:
                seen_topic_sets.add(topics)
                for topic_id, name in topics:
                    if topic_id not in kept_topic_ids:
                        labels.setdefault(topic_id, f"{name} (--point {point.generation})")
        sentences = []
        if labels:
            sentences.append(
                "These topics are deleted or not backed up, and lose their last backup with those "
                f"points: {join_many_names(sorted(labels.values()))}. Before the repair, 'ottla "
                "restore --topic NAME --allow-partial' with that point saves what is left."
            )
        if any(point.manifest_key not in self._topics for point in dropped):
            sentences.append("Some of those points cannot be read, and may have deleted topics.")
        return sentences

    async def _repair_partition(
        self, partition: Partition, local_start: int, is_tiered: bool
    ) -> list[str]:
        # Flatten the pages into one list of extents. A damaged page stays as a single entry.
        """Remove the damaged extents of a partition, and return a phrase for each change.

        `local_start` is the first offset that the leader has on its disk.
        """
        page = Page()
        for entry in partition.extents:
            try:
                page.extents.extend(
                    (await read_page(self._store, entry)).extents if entry.is_page else [entry]
                )
            except DamagedObject:
                page.extents.append(entry)
        del partition.extents[:]
        changes, start_offset = [], partition.start_offset
        for number, extent in enumerate(page.extents):
            if extent.end_offset <= start_offset:
                continue
            if await self._are_intact([extent]):
                partition.extents.append(extent)
                continue
            # The leader lacks the damaged offsets from `first` up to `end` (exclusive).
            first, end = max(extent.base_offset, start_offset), min(extent.end_offset, local_start)
            if is_tiered and first < end:
                changes.append(f"loses the offsets {first} to {end - 1}")
            if partition.extents and first < end:  # keep the lost extent's aborted transactions
                previous = partition.extents[-1]
                previous.end_offset = first = end
                previous.aborted.extend(
                    aborted for aborted in extent.aborted if aborted.last_offset < end
                )
                set_first_aborted_offset(previous)
            if extent.end_offset > local_start:
                planning.truncate(partition, page.extents[number:], first, None)
                return [*changes, f"is uploaded anew from offset {max(first, local_start)}"]
            if not partition.extents:
                partition.start_offset = extent.end_offset
        return changes

    async def _is_point_intact(self, key: str) -> bool:
        if key not in self._intact_by_point:
            self._intact_by_point[key] = False
            with contextlib.suppress(DamagedObject):
                manifest = await read_message(self._store, Manifest, key)
                topics = _backed_up_topics(manifest)
                self._topics[key] = self._interned_topic_sets.setdefault(topics, topics)
                verdicts = [
                    await self._are_intact(partition.extents)
                    for topic in manifest.topics
                    for partition in (topic.partitions if topic.is_backed_up else ())
                ]
                settings = manifest.cluster_settings
                self._intact_by_point[key] = all(verdicts) and await self._is_intact(settings)
        return self._intact_by_point[key]

    async def _are_intact(self, entries: Sequence[Extent]) -> bool:
        await asyncio.sleep(0)
        for entry in entries:
            address = ExtentAddress(entry.location.key, entry.location.position)
            if not await self._is_intact(entry.location):
                return False
            if entry.is_page and address not in self._intact_by_page:
                page = await read_page(self._store, entry)
                self._intact_by_page[address] = await self._are_intact(page.extents)
            if not self._intact_by_page.get(address, True):
                return False
        return True

    async def _is_intact(self, location: Location) -> bool:
        address = ExtentAddress(location.key, location.position)
        if address not in self._intact_by_extent:
            self._intact_by_extent[address] = False
            with contextlib.suppress(DamagedObject):
                await read_bytes_at_location(self._store, location)
                self._intact_by_extent[address] = True
        return self._intact_by_extent[address]


def _backed_up_topics(manifest: Manifest) -> _TopicSet:
    return frozenset(
        (topic.topic_id, topic.name) for topic in manifest.topics if topic.is_backed_up
    )
