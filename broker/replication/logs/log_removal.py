"""Decides what happens to the log of a replica that this broker does not serve any more."""

from __future__ import annotations

from typing import TYPE_CHECKING

from broker.replication.logs.folder_cleanup import FolderCleanup, FolderStatus, folder_status_of
from broker.replication.logs.leaving_logs import LogsKeptForRepair
from controller.metadata.rules import finalized_level
from ottla.core.levels import Level

if TYPE_CHECKING:
    from broker.control.metadata_cache import MetadataCache
    from broker.replication.interfaces import IsrController
    from broker.replication.logs.replica_logs import PartitionKey
    from storage.log.log import Log
    from storage.manager.manager import LogManager


class LogRemoval:
    """Deletes, closes or keeps the logs of removed replicas.

    It owns the logs that stay open for a repair (LogsKeptForRepair), and the cleanup of the folders
    that closed logs leave behind (FolderCleanup).
    """

    def __init__(
        self, node_id: int, logs: LogManager, metadata: MetadataCache, controller: IsrController
    ) -> None:
        self._node_id = node_id
        self._logs = logs
        self._metadata = metadata
        self._controller = controller
        self.cleanup = FolderCleanup(node_id, metadata, logs.unused)
        self.leaving_logs = LogsKeptForRepair(logs, self.cleanup.is_due.set)

    def keep_or_drop(self, key: PartitionKey, log: Log | None, *, is_copied: bool) -> None:
        """Keep a removed replica's log if the leader may need it for a repair, or else drop it.

        `LogsKeptForRepair.keep` explains `is_copied`.
        """
        state = self._metadata.state
        if not (
            log is not None
            and Level.REPAIRS
            <= finalized_level(state)
            < Level.PROOFS  # from PROOFS on, the other replicas are verified first
            and folder_status_of(state, self._node_id, *key) is FolderStatus.MOVED
            and self.leaving_logs.keep(log, is_copied=is_copied)
        ):
            self.drop_log(key)

    def delete_kept_logs_of_deleted_topics(self) -> None:
        topics = self._metadata.state.topics
        for log in self.leaving_logs:
            if log.topic_id not in topics or topics[log.topic_id].name != log.topic:
                self.leaving_logs.delete(log)

    def drop_log(self, key: PartitionKey) -> None:
        """Close a log that this broker does not serve any more.

        Delete its files only if the partition was reassigned to other brokers, or the topic is
        deleted and `ottla topic undelete` cannot restore it (SAFETY rule 24). Below
        metadata.version 27, any topic that is missing from the metadata counts as deleted.
        """
        state = self._metadata.state
        status = folder_status_of(state, self._node_id, *key)
        if status is FolderStatus.MOVED:
            self._logs.delete_log(*key, "its partition has moved to other brokers")
        elif status is FolderStatus.DELETED or (
            status is FolderStatus.UNKNOWN and finalized_level(state) < Level.DELETED_TOPICS
        ):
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
        await self.cleanup.run()
