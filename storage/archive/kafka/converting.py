"""Writes the topics of Kafka's directories as a restore point, under Kafka's cluster id.

A *restore point* is a backup from which an Ottla cluster can be restored. The objects are written
in this order (layout.py): the data, the manifest that lists the data, the *head* that points to
the manifest, and the *member* object that registers the cluster. A conversion that fails therefore
leaves only objects that nothing refers to. An *extent* is a range of one partition's batches inside
an object of the archive.

The conversion reads with blocking calls, so it runs in the command's process and never in a broker.
Memory holds two objects of the archive, the list of extents, the committed offsets, and the
transactional ids of one partition.

An `ExtentScanner` describes batches as extents, and an `ObjectPacker` stores their bytes in
objects.
"""

from __future__ import annotations

import asyncio
import secrets
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from crc32c import crc32c

from ottla.core.errors import DecodeError
from ottla.record.batch import (
    ATTRIBUTES_POSITION,
    HEADER,
    HEADER_SIZE,
    LENGTH_OVERHEAD,
    MAGIC,
    patch_offset_and_epoch,
    read_header,
)
from ottla.record.control import end_transaction_batch
from storage.archive import layout, manifests
from storage.archive.kafka.coordinators import (
    OFFSETS_TOPIC,
    TRANSACTIONS_TOPIC,
    CommittedOffsets,
    DecidedTransactions,
    build_log_batches,
)
from storage.archive.kafka.directories import (
    PartitionKey,
    Unconvertible,
    read_directories,
    refuse_locked_directory,
)
from storage.archive.kafka.inventory import KafkaInventory, KafkaTopic, format_names
from storage.archive.kafka.metadata import Metadata
from storage.archive.kafka.replicas import Batch, PartitionSource
from storage.archive.packing import (
    EXTENT_BYTES_MAX,
    ExtentScanner,
    ObjectPacker,
    move_extents_to_pages,
    put,
)
from storage.archive.store import Store
from storage.generated.archive_pb2 import Head, Manifest, Member, Partition, Topic

RESTORE_POINT_NAME: Final = "from-kafka"
_PROGRESS_INTERVAL_BYTES: Final = 1 << 20


@dataclass(frozen=True, slots=True)
class ConversionResult:
    """The result of converting Kafka's directories into a restore point."""

    cluster_id: str
    manifest_key: str
    topic_count: int
    partition_count: int
    records_bytes: int
    """The size of the records. Like the two counts, it excludes internal topics."""
    notes: tuple[str, ...]
    """What the conversion does not carry over, in one or two sentences for each item."""


async def write_restore_point(
    paths: Sequence[Path],
    store: Store,
    *,
    timestamp_ms: int,
    encode_settings: Callable[[Metadata, list[str]], bytes],
    on_progress: Callable[[int, int], None] | None = None,
) -> ConversionResult:
    """Write the Kafka directories `paths` to `store` as a restore point. Raises ArchiveError.

    `on_progress` receives the bytes read so far, and the total. `encode_settings` returns the
    manifest's `cluster_settings`, and adds its notes to the list.
    """
    try:
        directories = read_directories(paths)
        cluster_id = directories[0].cluster_id
        manifest = Manifest(
            cluster_id=cluster_id,
            generation=await _next_generation(store, cluster_id),
            timestamp_ms=timestamp_ms,
            is_final=True,
        )
        notes = ["Kafka's server.properties, with its defaults for topics such as the retention."]
        inventory = KafkaInventory(directories, notes)
        packer = ObjectPacker(
            store, lambda: layout.data_key(cluster_id, manifest.generation, secrets.token_hex(8))
        )
        try:
            await _TopicWriter(manifest, packer, notes, on_progress).write(inventory.topics)
            if metadata := inventory.metadata:
                settings = await packer.add(encode_settings(metadata, notes))
                manifest.cluster_settings.CopyFrom(settings)
                manifest.next_producer_id = max(
                    manifest.next_producer_id, metadata.next_producer_id
                )
            await packer.finish()
        finally:
            packer.close()
        for directory in directories:
            refuse_locked_directory(directory.path)
    except OSError as error:
        raise Unconvertible(f"Kafka's directories cannot be read: {error}") from error
    key = await _publish_manifest(store, manifest)
    topics = [
        topic for topic in manifest.topics if topic.name not in (OFFSETS_TOPIC, TRANSACTIONS_TOPIC)
    ]
    partitions = [partition for topic in topics for partition in topic.partitions]
    size = sum(extent.records_bytes for partition in partitions for extent in partition.extents)
    return ConversionResult(cluster_id, key, len(topics), len(partitions), size, tuple(notes))


async def _next_generation(store: Store, cluster_id: str) -> int:
    """Return the sequence number of the new manifest.

    A conversion may be repeated, but raises Unconvertible if an Ottla cluster uses the id.
    """
    latest = await manifests.latest_manifest(store, cluster_id)
    if latest and [point.name for point in latest.manifest.points] == [RESTORE_POINT_NAME]:
        return latest.manifest.generation + 1
    if latest or cluster_id in await manifests.cluster_ids(store):
        raise Unconvertible(
            f"an Ottla cluster with Kafka's id {cluster_id} writes to {store.url}; "
            "restore into a cluster with another id and another archive"
        )
    return 1


async def _publish_manifest(store: Store, manifest: Manifest) -> str:
    cluster_id, generation = manifest.cluster_id, manifest.generation
    key = layout.manifest_key(cluster_id, generation, secrets.token_hex(8))
    manifest.points.add(
        generation=generation,
        timestamp_ms=manifest.timestamp_ms,
        name=RESTORE_POINT_NAME,
        manifest_key=key,
    )
    member = Member(cluster_id=cluster_id, joined_timestamp_ms=manifest.timestamp_ms)
    await put(store, key, [layout.encode(manifest)])
    await put(
        store, layout.head_key(cluster_id, generation), [layout.encode(Head(manifest_key=key))]
    )
    await put(store, layout.cluster_member_key(cluster_id), [layout.encode(member)])
    return key


class _TopicWriter:
    """Adds topics to a manifest, and their batches to a packer."""

    def __init__(
        self,
        manifest: Manifest,
        packer: ObjectPacker,
        notes: list[str],
        on_progress: Callable[[int, int], None] | None,
    ) -> None:
        self._manifest = manifest
        self._packer = packer
        self._notes = notes
        self._on_progress = on_progress or (lambda done, total: None)
        self._transactions = DecidedTransactions()
        self._done_bytes = self._reported_bytes = self._total_bytes = 0
        self._findings: dict[str, list[str]] = {}
        """The partitions that each note concerns."""

    async def write(self, topics: Sequence[KafkaTopic]) -> None:
        self._total_bytes = sum(source.replica.size for topic in topics for source in topic.sources)
        self._on_progress(0, self._total_bytes)
        user_topics = {topic.name: topic for topic in topics}
        states, offsets = (
            user_topics.pop(TRANSACTIONS_TOPIC, None),
            user_topics.pop(OFFSETS_TOPIC, None),
        )
        try:
            if states:
                await self._write_transactions(states)
            if offsets:
                await self._write_offsets(offsets, user_topics.__contains__)
        except DecodeError as error:
            raise Unconvertible(
                f"a record of Kafka's coordinators cannot be read: {error}; "
                "the formats up to Kafka 4.4 are known"
            ) from error
        for topic in user_topics.values():
            entry = self._add_topic(topic)
            for source in topic.sources:
                entry.partitions.append(await self._copy_partition(topic, source))
            epochs = (
                epoch_entry.leader_epoch
                for partition in entry.partitions
                for epoch_entry in partition.epochs
            )
            entry.leader_epoch_max = max([topic.leader_epoch_max, *epochs])
        self._notes += [f"{what}: {format_names(where)}." for what, where in self._findings.items()]
        self._on_progress(self._total_bytes, self._total_bytes)

    def _add_topic(self, topic: KafkaTopic) -> Topic:
        return self._manifest.topics.add(
            topic_id=topic.topic_id,
            name=topic.name,
            settings=topic.settings,
            replication_factor=topic.replication_factor,
            is_backed_up=True,
            is_compacted=topic.is_compacted,
        )

    async def _write_transactions(self, topic: KafkaTopic) -> None:
        entry = self._add_topic(topic)
        # Otherwise release 0.3.0 would restore it as an ordinary topic, with its open transactions.
        entry.is_backed_up = False
        for source in topic.sources:
            latest, scanner = self._transactions.read(self._read_batches(source)), ExtentScanner(0)
            await self._pack(scanner, build_log_batches(latest, self._manifest.timestamp_ms))
            entry.partitions.append(scanner.partition)

    async def _write_offsets(self, topic: KafkaTopic, is_kept: Callable[[str], bool]) -> None:
        offsets = CommittedOffsets(len(topic.sources))
        for index, source in enumerate(topic.sources):
            committing = self._transactions.commits.get((topic.name, index), {})
            offsets.read(index, self._read_batches(source), committing)
        entry = self._add_topic(topic)
        entry.is_compacted = True
        entry.settings.clear()  # a broker adds the settings that its coordinator needs
        entry.settings["cleanup.policy"] = "compact"
        for batches in offsets.partitions(is_kept, self._manifest.timestamp_ms):
            scanner = ExtentScanner(0)
            await self._pack(scanner, batches)
            entry.partitions.append(scanner.partition)
        self._notes.append("The members of groups: consumers join again, at their offsets.")
        if offsets.share_groups:
            self._notes.append(
                f"Share groups and their offsets: {format_names(offsets.share_groups)}."
            )

    async def _copy_partition(self, topic: KafkaTopic, source: PartitionSource) -> Partition:
        replica, scanner = source.replica, ExtentScanner(source.start_offset)
        partition, name = scanner.partition, replica.path.name
        batches = self._read_batches(source)
        await self._pack(
            scanner,
            batches if topic.is_compacted else self._pass_batches_reporting_gap(source, batches),
        )
        if partition.end_offset < replica.tail.end_offset:
            await self._pack(scanner, [_empty_batch(replica.tail.end_offset - 1)])
        await self._pack(scanner, self._missing_commit_markers(replica.key, partition))
        # Store long lists of extents outside the manifest, which keeps the manifest small.
        await move_extents_to_pages(partition, self._packer)
        if partition.open_transactions:
            self._add_finding("Open transactions, which are aborted", name)
        if replica.has_old_formats:
            self._add_finding("The message formats 0 and 1, whose records get format 2", name)
        if source.remote_only_offset_count:
            what = "Records that only Kafka's remote storage has"
            self._add_finding(what, f"{name} below offset {source.start_offset}")
        return partition

    def _read_batches(self, source: PartitionSource) -> Iterator[Batch]:
        name, tail = source.replica.path.name, source.replica.tail
        if tail.is_torn:
            self._add_finding(
                "What follows the last whole batch after a crash",
                f"{name} from offset {tail.end_offset} on",
            )
        if source.lost_offset_count:
            what = "Committed records that no given replica has"
            self._add_finding(what, f"{source.lost_offset_count} at the end of {name}")
        return source.replica.batches(source.start_offset, self._count_progress)

    def _pass_batches_reporting_gap(
        self, source: PartitionSource, batches: Iterable[Batch]
    ) -> Iterator[Batch]:
        """Yield the batches unchanged, and report the first gap in their offsets. In a topic that
        is not compacted, a gap suggests that somebody removed a segment.
        """
        offset, is_noted = source.start_offset, False
        for data, header in batches:
            if header.base_offset > offset and not is_noted:
                what = "Offsets that Kafka's log lacks, although the topic is not compacted"
                self._add_finding(what, f"{source.replica.path.name} from offset {offset} on")
                is_noted = True
            offset = header.next_offset
            yield data, header

    def _missing_commit_markers(self, key: PartitionKey, partition: Partition) -> list[Batch]:
        """Return COMMIT markers for the open transactions that Kafka's coordinator had decided to
        commit.
        """
        decided = self._transactions.commits.get(key, {})
        markers: list[Batch] = []
        for transaction in partition.open_transactions:
            if transaction.producer_id in decided:
                data = end_transaction_batch(
                    transaction.producer_id,
                    max(decided[transaction.producer_id], transaction.producer_epoch),
                    0,
                    is_commit=True,
                    timestamp_ms=self._manifest.timestamp_ms,
                )
                offset = partition.end_offset + len(markers)
                patch_offset_and_epoch(data, 0, base_offset=offset, leader_epoch=-1)
                markers.append((data, read_header(data)))
        return markers

    async def _pack(self, scanner: ExtentScanner, batches: Iterable[Batch]) -> None:
        """Pack the batches into extents. A batch without a leader epoch gets the epoch of the
        previous batch.
        """
        epochs = scanner.partition.epochs
        leader_epoch = epochs[-1].leader_epoch if epochs else 0
        producer_id, extent = -1, bytearray()
        for data, header in batches:
            if extent and len(extent) + len(data) > EXTENT_BYTES_MAX:
                await self._add_extent(scanner, bytes(extent))
                extent.clear()
            position = len(extent)
            extent += data
            if header.leader_epoch < leader_epoch:
                patch_offset_and_epoch(
                    extent, position, base_offset=header.base_offset, leader_epoch=leader_epoch
                )
            leader_epoch = max(leader_epoch, header.leader_epoch)
            producer_id = max(producer_id, header.producer_id)
        if extent:
            await self._add_extent(scanner, bytes(extent))
        self._manifest.next_producer_id = max(self._manifest.next_producer_id, producer_id + 1)

    async def _add_extent(self, scanner: ExtentScanner, data: bytes) -> None:
        extent = scanner.add(data, self._manifest.timestamp_ms)
        extent.location.CopyFrom(await self._packer.add(data))
        await asyncio.sleep(0)  # lets the upload of the last object begin

    def _count_progress(self, size: int) -> None:
        self._done_bytes += size
        if self._done_bytes - self._reported_bytes >= _PROGRESS_INTERVAL_BYTES:
            self._reported_bytes = self._done_bytes
            self._on_progress(min(self._done_bytes, self._total_bytes), self._total_bytes)

    def _add_finding(self, what: str, where: str) -> None:
        """Record that the note `what` applies to the partition `where`."""
        self._findings.setdefault(what, []).append(where)


def _empty_batch(offset: int) -> Batch:
    """Return an empty batch that preserves the end offset of a log whose last records were
    compacted away.
    """

    def packed(crc: int) -> bytes:
        size = HEADER_SIZE - LENGTH_OVERHEAD
        return HEADER.pack(offset, size, -1, MAGIC, crc, 0, 0, -1, -1, -1, -1, -1, 0)

    data = packed(crc32c(packed(0)[ATTRIBUTES_POSITION:]))
    return data, read_header(data)
