"""Decides what happens to the log of a replica that this broker does not serve any more."""

from __future__ import annotations

import asyncio

from broker.replication.logs.erased_replicas import ErasedReplicaReporter
from broker.replication.logs.folder_cleanup import FolderCleanup, FolderStatus, folder_status_of
lazy from broker.control.metadata_cache import MetadataCache
lazy from broker.replication.interfaces import IsrController
lazy from broker.replication.logs.replica_logs import PartitionKey
lazy from storage.manager.manager import LogManager


class LogRemoval:
    """Deletes or closes the logs of removed replicas.

    It owns the cleanup of the folders that closed logs leave behind (FolderCleanup).
    """

    def __init__(
        self, node_id: int, logs: LogManager, metadata: MetadataCache, controller: IsrController
    ) -> None:
        self._node_id = node_id
        self._logs = logs
        self._metadata = metadata
        self._controller = controller
        self.cleanup = FolderCleanup(node_id, metadata, logs.unused)
        self._erased = ErasedReplicaReporter(node_id, logs, metadata, controller)

    def drop_log(self, key: PartitionKey) -> None:
        """Close a log that this broker does not serve any more.

        Delete its files only if the partition was reassigned to other brokers, or the topic is
        deleted and `ottla topic undelete` cannot restore it (SAFETY rule 24).
        """
        state = self._metadata.state
        status = folder_status_of(state, self._node_id, *key)
        if status is FolderStatus.MOVED:
            self._logs.delete_log(*key, "its partition has moved to other brokers")
        elif status is FolderStatus.DELETED:
            self._logs.delete_log(*key, "its topic is deleted")
        else:
            self._logs.release_log(*key)
            self.cleanup.is_due.set()

    async def clean_up_folders(self) -> None:
        """Delete or rename unused partition folders (logs/folder_cleanup.py), until cancelled.

        The metadata decides which folders are unused, so it must be up to date. The cleanup
        therefore starts only once the controller has unfenced this broker, which shows that the
        broker has caught up with the metadata.
        """
        await self._controller.unfenced.wait()
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(self.cleanup.run())
            tasks.create_task(self._erased.run())
