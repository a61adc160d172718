"""Reports to the controller which replicas of deleted topics this broker lacks.

A broker whose disk fills erases the folders that it keeps for an undeletion (folder_cleanup.py).
The controller refuses to undelete a topic that all its brokers have erased.

The folders are compared with the metadata, and no erasure is remembered. So a report that a crash
or a full disk has prevented is sent later, and a folder that returns is reported too.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Mapping, Sequence
from typing import Final

from controller.metadata.rules import finalized_level
from ottla.core.errors import ProtocolError
from ottla.core.identifiers import Uuid
from ottla.core.levels import Level
lazy from broker.control.metadata_cache import MetadataCache
lazy from broker.replication.interfaces import IsrController
lazy from controller.metadata.state import PartitionMetadata
lazy from storage.manager.manager import LogManager

logger = logging.getLogger(__name__)

CHECK_INTERVAL_MS: Final = 2_000


class ErasedReplicaReporter:
    """Keeps `UndeletionInfo.erased` up to date for this broker."""

    def __init__(
        self, node_id: int, logs: LogManager, metadata: MetadataCache, controller: IsrController
    ) -> None:
        self._node_id = node_id
        self._logs = logs
        self._metadata = metadata
        self._controller = controller
        self._last_scan: dict[Uuid, tuple[int, ...]] = {}
        """The missing partitions of each deleted topic at the previous check."""

    async def run(self) -> None:
        """Check regularly while the cluster keeps deleted topics, until cancelled."""
        changed = asyncio.Event()
        unsubscribe = self._metadata.subscribe(lambda _: changed.set())
        try:
            while True:
                while not self._has_work():
                    changed.clear()
                    await changed.wait()
                await asyncio.sleep(CHECK_INTERVAL_MS / 1000)
                try:
                    await self.check()
                except ProtocolError as error:
                    logger.info("erased replicas of deleted topics are reported later: %s", error)
        finally:
            unsubscribe()

    def _has_work(self) -> bool:
        state = self._metadata.state
        return bool(state.deleted_partitions) and finalized_level(state) >= Level.ERASED_REPLICAS

    async def check(self) -> None:
        """Scan the folders, and report what the metadata lacks. Raises ProtocolError.

        A scan can miss a folder that is being renamed, so two scans in a row must agree.
        """
        previous = self._last_scan
        topics = dict(self._metadata.state.deleted_partitions)
        self._last_scan = await asyncio.to_thread(self._find_missing, topics)
        for topic_id, indexes in self._last_scan.items():
            topic = self._metadata.state.deleted_topics.get(topic_id)
            if topic is None or topic.undeletion is None or indexes != previous.get(topic_id):
                continue
            if indexes != topic.undeletion.erased.get(self._node_id, ()):
                await self._controller.report_erased_replicas(topic_id, indexes)

    def _find_missing(
        self, topics: Mapping[Uuid, Sequence[PartitionMetadata]]
    ) -> dict[Uuid, tuple[int, ...]]:
        """Return the partitions of each topic whose replica on this broker has no folder. Blocks.

        The result is empty if a directory or a folder cannot be read, since it may have any log.
        """
        folders = self._logs.unused.find_all()
        if any(directory.offline for directory in self._logs.directories):
            return {}
        if any(folder.read_error for folder in folders):
            return {}
        present = {folder.key for folder in folders}
        return {
            topic_id: tuple(
                partition.index
                for partition in partitions
                if self._node_id in partition.replicas
                and (topic_id, partition.index) not in present
                and self._logs.get_log(topic_id, partition.index) is None
            )
            for topic_id, partitions in topics.items()
        }
