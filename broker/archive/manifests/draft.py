"""The next archive manifest while the coordinator prepares it: its topics and pending uploads.

An archive manifest is *committed* once the cluster's metadata stores its key. A *cut* is the set of
all partitions' offsets at one consistent moment. A *position* is one partition's entry in the cut.

An *extent* is a range of one partition's batches inside an object of the archive. A *restore
point*, or point, is a manifest from which the cluster can be restored. A point with a name never
expires, so the draft names a point before it drops records that a leader has lost.

A manifest's *generation* is its sequence number. `Work` runs a long function in slices between
which the event loop runs, and `paced` lets a slice end inside a loop.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Sequence
from functools import partial
from typing import Final, NamedTuple

from broker.archive import selection
from broker.archive.cuts import TRANSACTION_STATE_TOPIC, Cut, LeaderOffsets
from broker.archive.uploads import planning
from broker.generated.archiving_pb2 import Range, RangeResult
from controller.metadata.rules import finalized_level
from controller.metadata.state import TOPIC, ClusterState, TopicMetadata
from ottla.core.clock import Clock, expiry_timestamp_ms, node_timestamp_ms
from ottla.core.health.problems import named
from ottla.core.levels import Level
from storage.archive.manifests import read_bytes_at_location, read_message, read_page
from storage.archive.packing import extent_truncated_at
from storage.archive.store import ArchiveError, DamagedObject, Store
from storage.config import LogConfig
from storage.generated.archive_pb2 import Extent, Manifest, Partition, Topic
from storage.process.slicing import Work, paced

logger = logging.getLogger(__name__)

COMPARED_EPOCH_AFTER_TRUNCATION: Final = -1
"""The `compared_leader_epoch` of an archived partition that was truncated to match its leader.

Finding the common prefix can take several cuts. The value shows that a restore point already keeps
the truncated records, so that later truncations name no further point.
"""


class PendingUpload(NamedTuple):
    """A range of offsets that a partition's leader has to upload."""

    name: str
    partition: Partition
    range: Range
    whole_log_upload_bytes: int
    """The size of the log in bytes if it is uploaded whole, and otherwise 0."""


class ManifestShortfall(NamedTuple):
    """What a finished draft lacks, compared with its cut."""

    lag: int
    """How many offsets are not uploaded."""
    reason: str | None
    """Why the manifest is not a restore point, or None if it is one."""


class ManifestDraft:
    """A changed copy of the committed manifest. Call `begin`, then `add`, then `finish`.

    With `is_erasing`, compacted logs are uploaded whole, so that the manifest has no record that
    their leaders have removed.
    """

    def __init__(self, committed: Manifest, store: Store, *, is_erasing: bool = False) -> None:
        self.manifest = planning.next_manifest(committed)
        if committed.HasField("cluster_settings"):
            self.manifest.cluster_settings.CopyFrom(committed.cluster_settings)
        self.error: str | None = None
        """Why a partition was not uploaded, or None."""
        self.has_progressed = False
        self._store = store
        self._is_erasing = is_erasing
        self._committed = committed
        self._previous_topics = {topic.topic_id: topic for topic in committed.topics}
        self._configs: dict[bytes, LogConfig] = {}
        """The settings of the topics whose retention the coordinator applies, by topic id."""
        self._timestamp_ms = 0

    async def begin(
        self,
        state: ClusterState,
        topics: Sequence[TopicMetadata],
        cut: Cut,
        log_config: Callable[[TopicMetadata], LogConfig],
    ) -> list[PendingUpload]:
        """List the topics, and return what their leaders have to upload."""
        self._timestamp_ms = cut.timestamp_ms
        self.manifest.next_producer_id = state.next_producer_id
        waiting_topic_ids = await self._adopt_restored_extents(state, topics)

        def list_topics() -> list[PendingUpload]:
            uploads: list[PendingUpload] = []
            for topic in topics:
                if topic.topic_id not in waiting_topic_ids:
                    uploads += self._add_topic(state, topic, log_config(topic), cut)
            for previous in paced(self._previous_topics.values()):
                # Keep the tiered records of a deleted topic while it can be undeleted.
                if previous.is_tiered and _may_be_undeleted(state, previous.topic_id):
                    self.manifest.topics.append(previous)
                    self.manifest.topics[-1].is_backed_up = False
            if finalized_level(state) >= Level.TOPICS_WITHOUT_BACKUP:
                self.manifest.topics_without_backup.extend(
                    topic.name
                    for topic in paced([*state.topics.values()])
                    if not selection.wants_backup(topic.name, log_config(topic))
                )
            return uploads

        return await Work(list_topics)

    async def _adopt_restored_extents(
        self, state: ClusterState, topics: Sequence[TopicMetadata]
    ) -> set[bytes]:
        """Start each restored topic with the extents of its source.

        Returns the ids of the topics that must wait because their source cannot be read.
        """
        sources: dict[str, dict[bytes, Topic]] = {}
        waiting_topic_ids = set()
        for topic in topics if state.restores else ():
            restore = state.restores.get(topic.topic_id)
            if restore is None or restore.is_finished or topic.topic_id in self._previous_topics:
                continue
            try:
                if restore.manifest_key not in sources:
                    source = await read_message(self._store, Manifest, restore.manifest_key)
                    sources[restore.manifest_key] = {
                        archived.topic_id: archived for archived in source.topics
                    }
                source_topic = sources[restore.manifest_key].get(restore.source_topic_id)
                if source_topic is None:
                    raise DamagedObject(restore.manifest_key, f"lacks the topic {topic.name}")
            except ArchiveError as error:
                self.error = f"{topic.name} cannot be restored: {error}"
                waiting_topic_ids.add(topic.topic_id)
            else:
                self._previous_topics[topic.topic_id] = Topic(
                    partitions=source_topic.partitions, is_tiered=True
                )
        return waiting_topic_ids

    def _add_topic(
        self, state: ClusterState, topic: TopicMetadata, config: LogConfig, cut: Cut
    ) -> list[PendingUpload]:
        """Add a topic to the manifest, and return the ranges that its leaders must upload."""
        previous = self._previous_topics.pop(topic.topic_id, Topic())
        positions = [
            cut.positions.get((topic.topic_id, partition.index)) for partition in topic.partitions
        ]
        entry = self.manifest.topics.add(
            topic_id=topic.topic_id,
            name=topic.name,
            settings=state.configs.get((TOPIC, topic.name), {}),
            replication_factor=topic.replication_factor,
            # A topic becomes tiered in the manifest only once every leader has reported its start
            # offset.
            is_tiered=config.is_tiered and (previous.is_tiered or None not in positions),
            is_backed_up=selection.is_backed_up(state, topic, config),
            is_compacted=config.compacts,
            leader_epoch_max=max(partition.leader_epoch for partition in topic.partitions),
            is_mirrored=state.is_mirrored(topic.topic_id),
        )
        if entry.is_tiered and topic.topic_id not in state.restores:
            self._configs[topic.topic_id] = config
        uploads = []
        for index, position in enumerate(paced(positions)):
            partition = entry.partitions.add()
            if index < len(previous.partitions):
                partition.CopyFrom(previous.partitions[index])
            # A DeleteRecords request after the cut may have set a start offset above the cut's end,
            # so the start offset is capped.
            end_offset = partition.end_offset if position is None else position.high_watermark
            requested_start_offset = min(
                state.archive_floors.get((topic.topic_id, index), 0), end_offset
            )
            planning.raise_start_offset(partition, requested_start_offset)
            if position is None:
                continue
            if not partition.extents and position.high_watermark < partition.end_offset:
                partition.Clear()  # an unclean election has lowered the end
                partition.truncated_generation = self.manifest.generation
            if not (previous.is_tiered and config.is_tiered and partition.extents):
                self._raise_archived_start_offset(partition, position)
            next_range = planning.next_upload_range(
                partition,
                position,
                compacts=config.compacts,
                timestamp_ms=cut.timestamp_ms,
                is_erasing=self._is_erasing,
            )
            if next_range is not None:
                next_range.topic_id, next_range.index = topic.topic_id, index
                size = position.size if next_range.is_whole else 0
                uploads.append(PendingUpload(f"{topic.name}-{index}", partition, next_range, size))
        return uploads

    def _raise_archived_start_offset(self, partition: Partition, position: LeaderOffsets) -> None:
        """Raise the archived start offset past the records that the leader has deliberately
        deleted. Records that the leader has lost by accident stay in the archive.

        If the leader has also lost records that were never uploaded, its log does not connect to
        the archived records. The archived partition then begins anew, and a named point keeps its
        earlier records.
        """
        planning.raise_start_offset(partition, position.deleted_below)
        if partition.end_offset < position.start_offset:
            if partition.extents:
                self._keep_as_named_point("lost-segments")
            planning.raise_start_offset(partition, position.start_offset)

    async def add(self, wanted: Sequence[PendingUpload], results: Sequence[RangeResult]) -> None:
        """Add the results of one leader's upload to the manifest."""
        diverged = []

        def add_all() -> None:
            for upload, result in paced(zip(wanted, results, strict=False)):
                if result.HasField("diverged_offset"):
                    diverged.append((upload, result))
                elif result.error:
                    self.error = f"{upload.name} cannot be uploaded: {result.error}"
                else:
                    uploaded = Partition.FromString(result.partition)
                    planning.add_uploaded_extents(
                        upload.partition, upload.range, uploaded, self._timestamp_ms
                    )
                    self.has_progressed |= (
                        upload.partition.end_offset > upload.range.archived_offset
                    )

        await Work(add_all)
        for upload, result in diverged:
            try:
                await self._truncate(upload, result)
            except ArchiveError as error:
                self.error = f"{upload.name} cannot follow its new leader: {error}"

    async def _truncate(self, upload: PendingUpload, result: RangeResult) -> None:
        """Truncate the archived partition to the offset at which the leader's log differs from it.

        A named restore point keeps the records that are truncated.
        """
        partition = upload.partition
        if upload.name == f"{TRANSACTION_STATE_TOPIC}-{upload.range.index}":
            # The transaction topic is never refilled from the archive, so its leader just uploads
            # anew. No point is named, because that point would keep all other topics for ever.
            logger.warning("%s: its leader lacks archived records, and uploads anew", upload.name)
            partition.Clear()
            self.has_progressed = True
            return
        old_end_offset, is_kept_by_earlier_point = (
            partition.end_offset,
            partition.compared_leader_epoch == COMPARED_EPOCH_AFTER_TRUNCATION,
        )
        await truncate_archived_at(self._store, partition, result.diverged_offset)
        open_producer_ids = {transaction.producer_id for transaction in partition.open_transactions}
        for opened in Partition.FromString(result.partition).open_transactions:
            if opened.producer_id not in open_producer_ids:  # its COMMIT marker is cut off
                partition.open_transactions.append(opened)
        partition.compared_leader_epoch, self.has_progressed = COMPARED_EPOCH_AFTER_TRUNCATION, True
        partition.truncated_generation = self.manifest.generation
        logger.warning(
            "%s: its leader lacks the archived offsets %d to %d, which %s keeps",
            upload.name,
            partition.end_offset,
            old_end_offset - 1,
            "an earlier restore point"
            if is_kept_by_earlier_point
            else self._keep_as_named_point("unclean-election"),
        )

    def _keep_as_named_point(self, event: str) -> str:
        """Keep the records that are archived so far, by naming a restore point after `event`.

        If the metadata version allows partial points (in which some partitions are incomplete), the
        committed manifest becomes that point. Otherwise the last existing point is used. Returns a
        phrase that names the point in the node's log.
        """
        points, committed = self.manifest.points, self._committed
        last_generation = points[-1].generation if points else 0
        if last_generation != committed.generation:
            points.add(
                generation=committed.generation,
                timestamp_ms=committed.timestamp_ms,
                created_ms=committed.expiry_timestamp_ms,
                manifest_key=self.manifest.previous_key,
                lacks="its partitions end at different times",
            )
        if not points:
            return "no restore point"
        points[-1].name = points[-1].name or f"before-{event}-{points[-1].generation}"
        points[-1].keeps_tiered = True
        return f"the restore point '{points[-1].name}'"

    def erasure_error(self, uploads: Sequence[PendingUpload], cut: Cut) -> str | None:
        """Return why a compacted log was not uploaded whole, or None if all were."""
        names = [
            upload.name
            for upload in paced(uploads)
            if upload.range.is_whole
            and upload.partition.extents
            and upload.partition.rewritten_timestamp_ms != self._timestamp_ms
        ]
        names += [
            f"{topic.name}-{index}"
            for topic in self.manifest.topics
            if topic.is_compacted and topic.is_backed_up
            for index, partition in enumerate(paced(topic.partitions))
            if partition.extents and (topic.topic_id, index) not in cut.positions
        ]
        if not names:
            return None
        reason = self.error or cut.obstacle or "the upload was not complete"
        return f"no new copy was made of {named('partition', names)} ({reason}); try again"

    def finish(self, cut: Cut, clock: Clock) -> ManifestShortfall:
        """Apply retention, and return what the manifest still lacks."""
        lag, incomplete_partitions = 0, []
        expiry_ms, node_time = expiry_timestamp_ms(clock), partial(node_timestamp_ms, clock)
        for topic in self.manifest.topics:
            config = self._configs.get(topic.topic_id)
            for index, partition in enumerate(paced(topic.partitions)):
                position = cut.positions.get((topic.topic_id, index))
                if position is not None:
                    lag += max(position.high_watermark - partition.end_offset, 0)
                if topic.is_backed_up and not (
                    position and planning.is_caught_up(partition, position)
                ):
                    incomplete_partitions.append(f"{topic.name}-{index}")
                if config is not None:
                    planning.apply_retention(partition, config, expiry_ms, node_time)
        if not incomplete_partitions:
            return ManifestShortfall(lag, None)
        reason = (
            self.error
            or f"the upload of {named('partition', incomplete_partitions)} is not complete"
        )
        return ManifestShortfall(lag, reason)


async def truncate_archived_at(store: Store, partition: Partition, offset: int) -> None:
    """End the partition at `offset`, or at the batch boundary below it.

    Raises ArchiveError, and then leaves the partition unchanged.
    """
    if offset >= partition.end_offset:
        return
    # Collect the extents to remove or shorten. A page is a stored list of extents.
    tail: list[Extent] = []
    for entry in partition.extents:
        if entry.end_offset > offset:
            page = await read_page(store, entry) if entry.is_page else None
            tail += [Extent.FromString(entry.SerializeToString())] if page is None else page.extents
    shortened_extent = None
    for extent in tail:
        if extent.base_offset < offset < extent.end_offset:
            data = await read_bytes_at_location(store, extent.location)
            shortened_extent = await Work(partial(extent_truncated_at, extent, data, offset))
    planning.truncate(partition, tail, offset, shortened_extent)


def _may_be_undeleted(state: ClusterState, topic_id: bytes) -> bool:
    """Return whether the topic can be undeleted, or is unknown to the metadata."""
    if topic_id in state.topics:
        return False
    return topic_id in state.deleted_partitions or topic_id not in state.deleted_topics
