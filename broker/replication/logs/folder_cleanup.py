"""Cleans up partition folders that no replica uses (SAFETY rule 24).

What happens to such a folder depends on the cluster metadata:

- If the topic is permanently deleted (*purged*), the folder is removed. So are the topic's folders
  that end in `-stray`, `-damaged` or `-diverged`.
- If the topic can still be undeleted, the folder is *kept*: it gets the suffix `-kept`. When a disk
  is nearly out of bytes or inodes, kept folders are removed, starting with the topic that was
  deleted first.
- If the partition has moved to other brokers, the folder gets the suffix `-stray`. The broker never
  opens it again. broker/repair/set_aside_review.py removes it once its records are deleted.
- If the metadata does not know the topic, the folder stays and is reported to the operator. It
  becomes `-stray` if a new topic of the same name needs the folder's path. A `-kept` folder of an
  unknown topic becomes `-stray` at once.
"""

from __future__ import annotations

import asyncio
import contextlib
from enum import Enum, auto
from functools import partial
from typing import Final, assert_never

from broker.control.metadata_cache import MetadataCache
from controller.metadata.state import ClusterState
from ottla.core.identifiers import NIL_UUID, Uuid
lazy from storage.directories.directory import LogDirectory
lazy from storage.manager.unused_folders import UnusedFolder, UnusedFolders

SPACE_CHECK_MS: Final = 500
SPACE_CHECKS_PER_SCAN: Final = 10
"""While folders of deleted or unknown topics remain, the log directories are scanned for unused
folders every SPACE_CHECKS_PER_SCAN * SPACE_CHECK_MS milliseconds."""
FREE_SPACE_MARGIN_BYTES_MIN: Final = 4 << 20
"""Folders kept for undeletion are removed when free space falls below ottla.log.min.free.bytes plus
a margin. The margin is half of that setting, but at least this many bytes."""
FREE_INODES_MIN: Final = 10_000
"""Folders kept for undeletion are also removed when fewer inodes are free, unless a twentieth of
the disk's inodes is free."""
FOLDERS_PER_TURN: Final = 1_000
"""A scan lets the event loop run after this many folders."""


class FolderStatus(Enum):
    """A partition's status in the metadata, which decides whether this broker keeps its folder.

    RESTORABLE means that the topic is deleted, but can still be undeleted. GIVEN_UP means that the
    partition has moved to other brokers, whose logs may lack records that this folder has.
    """

    ASSIGNED = auto()
    MOVED = auto()
    GIVEN_UP = auto()
    RESTORABLE = auto()
    DELETED = auto()
    UNKNOWN = auto()


def folder_status_of(state: ClusterState, node_id: int, topic_id: Uuid, index: int) -> FolderStatus:
    if (partition := state.partition(topic_id, index)) is not None:
        if node_id in partition.replicas:
            return FolderStatus.ASSIGNED
        return (
            FolderStatus.GIVEN_UP if node_id in partition.given_up_replicas else FolderStatus.MOVED
        )
    if topic_id not in state.deleted_topics:
        return FolderStatus.UNKNOWN
    partitions = state.deleted_partitions.get(topic_id, ())
    if index < len(partitions):
        if node_id in partitions[index].replicas:
            return FolderStatus.RESTORABLE
        if node_id in partitions[index].given_up_replicas:
            return FolderStatus.GIVEN_UP
    return FolderStatus.DELETED


class FolderCleanup:
    """Scans for unused folders and cleans them up whenever its event `is_due` is set."""

    def __init__(self, node_id: int, metadata: MetadataCache, unused: UnusedFolders) -> None:
        self.is_due = asyncio.Event()
        self._node_id = node_id
        self._metadata = metadata
        self._unused = unused
        self._kept: list[UnusedFolder] = []
        self._full: set[LogDirectory] = set()
        """Log directories that were full at the last check. If one is still full at the next check,
        a deleted topic's folders are removed from it."""

    async def run(self) -> None:
        """Run until cancelled. Call this only once the broker's metadata is up to date."""
        loop = asyncio.get_running_loop()
        self._unused.on_displaced = partial(loop.call_soon_threadsafe, self.is_due.set)
        try:
            while True:
                self.is_due.clear()
                await self._clean_up()
                await self._free_space_until_next_scan()
        finally:
            self._unused.on_displaced = lambda: None

    async def _clean_up(self) -> None:
        unknown: list[UnusedFolder] = []
        self._kept = []
        unused_folders = await asyncio.to_thread(self._unused.find_all)
        for number, folder in enumerate(unused_folders, 1):
            await self._clean_up_folder(unknown, folder)
            if number % FOLDERS_PER_TURN == 0:
                await asyncio.sleep(0)
        self._unused.unknown = unknown
        await self._remove_set_aside_folders_of_purged_topics()

    async def _remove_set_aside_folders_of_purged_topics(self) -> None:
        for folder in await asyncio.to_thread(self._unused.find_set_aside):
            deleted = self._metadata.state.deleted_topics.get(folder.topic_id)
            if deleted is not None and deleted.undeletion is None:
                reason = "its topic is purged"
                await asyncio.to_thread(self._unused.remove_set_aside, folder, reason)

    def _folder_status(self, folder: UnusedFolder) -> FolderStatus:
        return folder_status_of(self._metadata.state, self._node_id, *folder.key)

    async def _clean_up_folder(self, unknown: list[UnusedFolder], folder: UnusedFolder) -> None:
        unused, in_thread = self._unused, asyncio.to_thread
        match status := self._folder_status(folder):
            case FolderStatus.ASSIGNED:
                pass
            case FolderStatus.MOVED | FolderStatus.GIVEN_UP:
                reason = "its partition has moved to other brokers"
                await in_thread(unused.set_aside, folder, reason)
            case FolderStatus.DELETED:
                await in_thread(unused.remove, folder, "its topic is deleted")
            case FolderStatus.RESTORABLE:
                self._kept.append(
                    folder if folder.is_kept else await in_thread(unused.keep, folder)
                )
            case FolderStatus.UNKNOWN:
                if folder.is_kept:
                    reason = "the cluster's metadata does not know its topic"
                    await in_thread(unused.set_aside, folder, reason)
                elif folder.topic_id != NIL_UUID or await in_thread(unused.has_records, folder):
                    unknown.append(folder)
            case _:
                assert_never(status)

    async def _free_space_until_next_scan(self) -> None:
        """Until the next scan, free nearly full disks by removing the folders of deleted topics."""
        if not self._kept and not self._unused.unknown:
            await self.is_due.wait()
            return
        for _ in range(SPACE_CHECKS_PER_SCAN):
            for directory in {folder.directory for folder in self._kept}:
                while await _is_low_on_space(directory) and await self._remove_oldest_deleted_topic(
                    directory
                ):
                    self._full.discard(directory)
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(SPACE_CHECK_MS / 1000):
                    await self.is_due.wait()
                    return
        # An exhausted disk quota does not show in the free space, only in failed appends. So also
        # free the directories that have rejected appends at two checks in a row.
        full = {folder.directory for folder in self._kept if folder.directory.free_space.full}
        for directory in full & self._full:
            await self._remove_oldest_deleted_topic(directory)
        self._full = full - self._full

    async def _remove_oldest_deleted_topic(self, directory: LogDirectory) -> bool:
        """Free space in `directory` by removing the folders of one topic kept for undeletion.

        Choose the topic that was deleted first. Return False if there is no such topic.
        """
        topic_ids = {folder.topic_id for folder in self._kept if folder.directory is directory}
        oldest = next((i for i in self._metadata.state.deleted_partitions if i in topic_ids), None)
        doomed = {f for f in self._kept if f.topic_id == oldest and f.directory is directory}
        self._kept = [folder for folder in self._kept if folder not in doomed]
        reason = "its topic is deleted and the disk is filling; this replica cannot be undeleted"
        for folder in doomed:
            if self._folder_status(folder) is FolderStatus.RESTORABLE:
                await asyncio.to_thread(self._unused.remove, folder, reason)
        await asyncio.to_thread(self._unused.unlink_removed)
        return bool(doomed)


async def _is_low_on_space(directory: LogDirectory) -> bool:
    free_space = directory.free_space
    try:
        free = await asyncio.to_thread(free_space.measure)
    except OSError:
        return False  # housekeeping takes the directory offline
    inodes = free_space.capacity.inodes
    if inodes is not None and inodes.free < min(FREE_INODES_MIN, inodes.total // 20):
        return True
    return free < free_space.reserve + max(free_space.reserve // 2, FREE_SPACE_MARGIN_BYTES_MIN)
