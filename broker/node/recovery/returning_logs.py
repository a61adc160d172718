"""Renames log folders to the names that `ottla recover` has chosen, before the broker opens them.

A recovery rebuilds the metadata after the controllers are lost. It may rename a topic, or bring
back a log from a *stray* folder, which a broker had renamed out of use. The command runs on the
controller's machine and cannot rename a broker's folders, so each broker does that itself.

The broker looks at the partitions that list it in `last_known_elr` in the first metadata that it
receives. If the log with that topic id is in a stray folder or has the topic's earlier name, the
folder gets the name that the broker expects. Each step is one atomic rename, so after a crash the
next start continues the work.
"""

from __future__ import annotations

import logging
import os
import random
from collections.abc import Mapping, Sequence
from contextlib import closing

from broker.control.metadata_cache import MetadataCache, MetadataDelta
from broker.node.recovery.log_folders import RECOVERED_TOPIC_NAME_INFIX, LogFolder, log_folders
from controller.metadata.state import ClusterState
from ottla.core.identifiers import Uuid, random_uuid
from storage import names
from storage.directories import marks
from storage.directories.directory import LogDirectory
from storage.vfs import OpenMode, Vfs

logger = logging.getLogger(__name__)

_Partition = tuple[Uuid, int]


def rename_logs_on_first_metadata(
    vfs: Vfs, directories: Sequence[LogDirectory], cache: MetadataCache, node_id: int
) -> None:
    """Call `rename_recovered_logs` once, as soon as the metadata contains this broker."""

    def on_delta(_: MetadataDelta) -> None:
        if node_id in cache.state.brokers:
            unsubscribe()
            rename_recovered_logs(vfs, directories, cache.state, node_id)

    unsubscribe = cache.subscribe(on_delta)


def rename_recovered_logs(
    vfs: Vfs, directories: Sequence[LogDirectory], state: ClusterState, node_id: int
) -> None:
    """Rename the folders of the partitions that wait for this broker's log.

    A directory whose disk fails goes offline, so that no empty log replaces one of its logs.
    """
    topic_by_partition = {
        (topic.topic_id, partition.index): topic.name
        for topic in state.topics.values()
        for partition in topic.partitions
        if node_id in partition.last_known_elr
    }
    if not topic_by_partition:
        return
    by_path = {
        os.path.normpath(directory.path): directory
        for directory in directories
        if not directory.offline
    }
    # The directory that is being accessed, which goes offline after an OSError.
    current_path = ""
    try:
        folders = []
        for current_path in by_path:
            folders += log_folders(vfs, current_path)
        topics = {*topic_by_partition.values(), *(folder.topic for folder in folders)}
        if not any(folder.is_stray for folder in folders) and not any(
            RECOVERED_TOPIC_NAME_INFIX in t for t in topics
        ):
            return
        folders_by_partition: dict[_Partition, list[LogFolder]] = {}
        for folder in folders:
            current_path = os.path.dirname(folder.path)
            topic_id = marks.read_partition_metadata(vfs, folder.path)
            if topic_id is not None and (topic_id, folder.partition) in topic_by_partition:
                folders_by_partition.setdefault((topic_id, folder.partition), []).append(folder)
        for folder, topic in _plan_renames(vfs, folders_by_partition, topic_by_partition):
            current_path = os.path.dirname(folder.path)
            _rename(vfs, folder, topic)
    except OSError as error:
        by_path[current_path].fail(error)


def _plan_renames(
    vfs: Vfs,
    folders_by_partition: Mapping[_Partition, list[LogFolder]],
    topic_by_partition: Mapping[_Partition, str],
) -> list[tuple[LogFolder, str]]:
    """Return (folder, new topic name) for each log to rename.

    Logs that give up their name come first, because other logs may need that name.
    """
    renames = []
    for key, folders in folders_by_partition.items():
        if any(folder.path.endswith(names.KEPT_FOLDER_SUFFIX) for folder in folders):
            continue  # The folder was kept for an undeletion. Storage finds it by its topic id.
        if not any(
            folder.topic == topic_by_partition[key] and not folder.is_stray for folder in folders
        ):
            best = max(
                folders,
                key=lambda folder: (not folder.is_stray, _folder_size_bytes(vfs, folder.path)),
            )
            renames.append((best, topic_by_partition[key]))
    return sorted(renames, key=lambda rename: RECOVERED_TOPIC_NAME_INFIX not in rename[1])


def _folder_size_bytes(vfs: Vfs, folder: str) -> int:
    total = 0
    for name in vfs.listdir(folder):
        if name.endswith(names.LOG_SUFFIX):
            with closing(vfs.open(os.path.join(folder, name), OpenMode.READ)) as file:
                total += file.size()
    return total


def _rename(vfs: Vfs, folder: LogFolder, topic: str) -> None:
    """Give the folder the name of this topic's log. A folder that has that name becomes stray."""
    directory = os.path.dirname(folder.path)
    target = os.path.join(directory, names.folder_name(topic, folder.partition))
    if vfs.exists(target):
        unique = random_uuid(random.SystemRandom())
        aside = names.retired_folder_name(
            topic, folder.partition, unique, names.STRAY_FOLDER_SUFFIX
        )
        vfs.rename(target, os.path.join(directory, aside))
        logger.warning("%s belongs to another topic: renamed to %s", target, aside)
    vfs.rename(folder.path, target)
    vfs.fsync_dir(directory)
    logger.warning("%s belongs to a recovered topic: renamed to %s", folder.path, target)
