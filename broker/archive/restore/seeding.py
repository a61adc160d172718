"""Builds the logs of this broker's restored replicas (storage/archive/seeding.py).

To *seed* a replica is to build its log from the archive. All replicas of a partition build the same
log, each at its own speed, and all start in the ISR. That is safe: a replica serves nothing until
its log is complete, and the high watermark cannot advance until every ISR member has begun to
replicate. A slow follower leaves the ISR like any lagging follower, and joins it again later. A
leader that meets an error gives up its leadership.

An *extent* is a range of one partition's batches inside an object of the archive. A *page* is a
stored list of extents, which the manifest refers to with a single entry.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable, Iterator
from dataclasses import dataclass
from functools import partial
from typing import Final, NamedTuple

from broker.control.metadata_cache import MetadataCache
from broker.control.restore_mark import RESTORE_MARK_KEY
from broker.replication.logs.replica_logs import PartitionKey, ReplicaLogs
from controller.metadata.state import TopicMetadata, TopicRestore
from ottla.core.backoff import Backoff
from ottla.core.clock import Clock
from ottla.core.errors import ProtocolError
from ottla.core.health.problems import Problem, ProblemKind, named
from ottla.core.health.remedies import inspection_step
from ottla.core.health.steps import Action, manual_step
from ottla.core.identifiers import Uuid
from ottla.record.build import build_batch
from storage.archive.manifests import read_bytes_at_location, read_message, read_page
from storage.archive.seeding import SeededLogBuilder
from storage.archive.store import ArchiveError, DamagedObject, Store, StoreError
from storage.config import LogConfig
from storage.generated.archive_pb2 import Manifest, Partition, Topic
from storage.manager.manager import LogManager

logger = logging.getLogger(__name__)


OFFSETS_TOPIC: Final = "__consumer_offsets"
CONCURRENT_LOG_DOWNLOADS_MAX: Final = 4
"""The most logs of users' topics that are downloaded at once.

All other logs have a separate limit of the same size. Each download keeps one extent in memory
twice.
"""
STORE_PAUSE_MS: Final = (200, 15_000)
"""The first and the longest pause before a request to the store is repeated."""
RESTART_PAUSE_MS: Final = (1_000, 600_000)
"""The first and the longest pause before a log is built again, after a damaged object or a disk
error.
"""


@dataclass(slots=True)
class ReplicaProgress:
    name: str
    key: PartitionKey
    downloaded_bytes: int = 0
    total_bytes: int = 0
    error: str | None = None
    downloaded_bytes_at_error: int = 0
    """How many bytes were downloaded when `error` occurred."""


class _IndexedManifest(NamedTuple):
    """The manifest of a restore point, with its topics by id."""

    manifest: Manifest
    topics: dict[bytes, Topic]


class _SourceTopic(NamedTuple):
    """The archived topic that a restore copies, and the manifest that lists it."""

    manifest: Manifest
    topic: Topic


class RestoredLogBuilder:
    """Builds the log of each restored replica, in one task for each replica.

    `ReplicaLogs.unseeded` lists the replicas that still lack their log.
    """

    def __init__(
        self,
        store: Store,
        metadata: MetadataCache,
        replica_logs: ReplicaLogs,
        logs: LogManager,
        log_config: Callable[[TopicMetadata], LogConfig],
        clock: Clock,
    ) -> None:
        self.progress: dict[Uuid, dict[int, ReplicaProgress]] = {}
        """The replicas that this process builds or has built, by topic id and index."""
        self._store = store
        self._metadata = metadata
        self._replica_logs = replica_logs
        self._logs = logs
        self._log_config = log_config
        self._clock = clock
        self._tasks: dict[PartitionKey, asyncio.Task[None]] = {}
        self._slots = {
            is_large: asyncio.Semaphore(CONCURRENT_LOG_DOWNLOADS_MAX) for is_large in (True, False)
        }
        self._sources: dict[str, _IndexedManifest] = {}
        """The manifests that tasks use, by key."""
        self._manifest_read_lock = asyncio.Lock()
        replica_logs.on_unseeded = lambda _: None  # until `run` sets the real callback

    async def run(self) -> None:
        """Start a task for each replica that needs its log, until cancelled."""
        async with asyncio.TaskGroup() as group:
            self._replica_logs.on_unseeded = partial(self._on_replica_needs_log, group)
            try:
                for key in [*self._replica_logs.unseeded]:
                    self._on_replica_needs_log(group, key)
                await asyncio.Event().wait()
            finally:
                self._replica_logs.on_unseeded = lambda _: None

    def problems(self) -> Iterator[Problem]:
        replicas = (replica for by_index in self.progress.values() for replica in by_index.values())
        if stalled := [replica for replica in replicas if replica.error is not None]:
            yield Problem.with_steps(
                ProblemKind.RESTORE_STALLED,
                f"{named('restored partition', [replica.name for replica in stalled])} without a "
                f"log on this broker, because {stalled[0].error}",
                manual_step(
                    Action.REPAIR_ARCHIVE,
                    "repair the archive or the disk, and the restore continues",
                ),
                inspection_step(
                    "choose an earlier point from {}", "backup", "list", "--all"
                ).only_if("if an object is lost for good"),
                manual_step(
                    Action.INVESTIGATE,
                    "delete the topic, and restore it from that point",
                    loses_records=True,
                ),
            )

    def _on_replica_needs_log(self, group: asyncio.TaskGroup, key: PartitionKey) -> None:
        """Cancel the replica's running task, and start a new one if the replica still lacks its
        log.
        """
        topic_id, index = key
        if (task := self._tasks.pop(key, None)) is not None:
            task.cancel()
            self.progress.get(topic_id, {}).pop(index, None)
        topic = self._metadata.state.topics.get(topic_id)
        if topic is not None and key in self._replica_logs.unseeded:
            progress = ReplicaProgress(f"{topic.name}-{index}", key)
            self.progress.setdefault(topic_id, {})[index] = progress
            self._tasks[key] = group.create_task(self._seed(topic, index, progress))

    async def _seed(self, topic: TopicMetadata, index: int, progress: ReplicaProgress) -> None:
        """Build one replica's log, retrying after errors, and then notify `ReplicaLogs`."""
        key, is_built = (topic.topic_id, index), False
        backoff = Backoff(*RESTART_PAUSE_MS)
        # If the restore finishes without this replica, stop building. The replica then fetches the
        # records from its leader.
        while (
            restore := self._metadata.state.restores.get(topic.topic_id)
        ) and not restore.is_finished:
            try:
                is_built = await self._build_replica_log(topic, index, restore, progress)
                break
            except (ArchiveError, OSError, ProtocolError) as error:
                self._note_error(progress, error)
            await asyncio.sleep(backoff.next_delay_seconds())
        progress.error, progress.downloaded_bytes = None, progress.total_bytes
        del self._tasks[key]
        if not self._tasks:
            self._sources.clear()
        self._replica_logs.on_log_restored(key, is_empty=not is_built)

    async def _build_replica_log(
        self, topic: TopicMetadata, index: int, restore: TopicRestore, progress: ReplicaProgress
    ) -> bool:
        """Build the replica's log. Return False if the partition never had a record, and so needs
        no folder.
        """
        manifest, source = await self._retry_store_request(
            partial(self._read_source_topic, restore), progress
        )
        if index >= len(source.partitions) or not source.partitions[index].end_offset:
            return False
        # Without `is_download`, the records stay in the archive, and the log begins at their end.
        partition, is_download = source.partitions[index], restore.is_download
        progress.downloaded_bytes = 0
        progress.total_bytes = records_bytes(partition) if is_download else 0
        start_offset = partition.start_offset if is_download else partition.end_offset
        archived_producer_ids = (
            []
            if is_download
            else [transaction.producer_id for transaction in partition.open_transactions]
        )
        config = self._log_config(topic)

        def finish(seed: SeededLogBuilder) -> None:
            seed.extend_to(partition.end_offset)
            seed.abort_open_transactions(
                archived_producer_ids, source.leader_epoch_max, manifest.timestamp_ms
            )
            if topic.name == OFFSETS_TOPIC:
                mark = build_batch([(RESTORE_MARK_KEY, b"", (), manifest.timestamp_ms)])
                seed.append_unarchived_batch(mark, source.leader_epoch_max)
            seed.install()

        async with self._slots[is_download and not topic.internal]:
            seed = SeededLogBuilder(self._logs, self._clock, topic.name, index, topic.topic_id)
            try:
                await _run_in_thread(
                    partial(seed.begin, config, start_offset, progress.total_bytes)
                )
                if is_download:
                    await self._download(seed, partition, progress)
                await _run_in_thread(partial(finish, seed))
            finally:
                await _run_in_thread(seed.discard)
        if progress.total_bytes:
            logger.info("%s: restored %d bytes", progress.name, progress.total_bytes)
        return True

    async def _download(
        self, seed: SeededLogBuilder, partition: Partition, progress: ReplicaProgress
    ) -> None:
        for entry in partition.extents:
            extents = [entry]
            if entry.is_page:
                page = await self._retry_store_request(
                    partial(read_page, self._store, entry), progress
                )
                extents = [*page.extents]
            for extent in extents:
                if extent.end_offset > partition.start_offset and extent.location.size:
                    read = partial(read_bytes_at_location, self._store, extent.location)
                    data = await self._retry_store_request(read, progress)
                    await _run_in_thread(partial(seed.append, extent.location.key, data))
                if extent.aborted:
                    await _run_in_thread(partial(seed.append_lost_abort_markers, extent))
                progress.downloaded_bytes += extent.records_bytes
                if progress.downloaded_bytes > progress.downloaded_bytes_at_error:
                    progress.error = None

    async def _read_source_topic(self, restore: TopicRestore) -> _SourceTopic:
        key = restore.manifest_key
        async with self._manifest_read_lock:
            if key not in self._sources:
                manifest = await read_message(self._store, Manifest, key)
                self._sources[key] = _IndexedManifest(
                    manifest, {topic.topic_id: topic for topic in manifest.topics}
                )
        manifest, topics = self._sources[key]
        if restore.source_topic_id not in topics:
            raise DamagedObject(key, "lacks the topic")
        return _SourceTopic(manifest, topics[restore.source_topic_id])

    async def _retry_store_request[T](
        self, request: Callable[[], Awaitable[T]], progress: ReplicaProgress
    ) -> T:
        """Repeat a request while the store is down."""
        backoff = Backoff(*STORE_PAUSE_MS)
        previous_error = progress.error
        while True:
            try:
                result = await request()
            except StoreError as error:
                self._note_error(progress, error)
                await asyncio.sleep(backoff.next_delay_seconds())
            else:
                progress.error = previous_error
                return result

    def _note_error(self, progress: ReplicaProgress, error: Exception) -> None:
        text = (error.message if isinstance(error, ProtocolError) else None) or str(error)
        if progress.error is None:
            logger.error("cannot restore %s: %s", progress.name, text)
        progress.error, progress.downloaded_bytes_at_error = text, progress.downloaded_bytes
        self._replica_logs.note_stalled(progress.key)


def records_bytes(partition: Partition) -> int:
    return sum(extent.records_bytes for extent in partition.extents)


async def _run_in_thread(work: Callable[[], None]) -> None:
    """Run `work` in a thread.

    If the task is cancelled, it first waits for the thread to end. Otherwise the thread could write
    into a folder that the caller is removing.
    """
    future = asyncio.ensure_future(asyncio.to_thread(work))
    try:
        await asyncio.shield(future)
    except asyncio.CancelledError:
        await asyncio.gather(future, return_exceptions=True)
        raise
