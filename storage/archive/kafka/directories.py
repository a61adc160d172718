"""Reads the log directories of a stopped Apache Kafka, to convert them into a backup. They are
never modified.

meta.properties                    cluster.id, and node.id or broker.id
.lock                              a running node has a POSIX lock on it
log-start-offset-checkpoint        where DeleteRecords has left the start of a log
replication-offset-checkpoint      high watermarks
cleaner-offset-checkpoint          how far each compacted log is clean
TOPIC-PARTITION/                   a replica
TOPIC-PARTITION.HEX-delete/        and -future, -stray: no replica
"""

from __future__ import annotations

import errno
import fcntl
import re
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Final, TypeAlias

from storage import names
from storage.archive.store import ArchiveError
from storage.directories.kafka_directory import (
    CLEAN_SHUTDOWN_FILE,
    RECOVERY_POINTS_FILE,
    read_checkpoint,
)
from storage.vfs import OsVfs

PartitionKey: TypeAlias = tuple[str, int]
"""The name of a topic, and the index of a partition."""
OffsetsByPartition: TypeAlias = Mapping[PartitionKey, int]
"""An offset for each topic and partition."""

_CLUSTER_ID_PATTERN: Final = re.compile(r"(?m)^cluster\.id=(?P<id>[\w-]+)\s*$", re.ASCII)
_NODE_ID_PATTERN: Final = re.compile(r"(?m)^(?:node|broker)\.id=(?P<id>\d+)\s*$", re.ASCII)


class Unconvertible(ArchiveError):
    """The directories cannot be converted as they are. The text says what to do."""


@dataclass(frozen=True, slots=True)
class Directory:
    """One log directory of Kafka, with the offsets from its checkpoint files."""

    path: Path
    cluster_id: str
    node_id: int
    stopped_cleanly: bool
    recovery_points: OffsetsByPartition
    start_offsets: OffsetsByPartition
    high_watermarks: OffsetsByPartition
    clean_offsets: OffsetsByPartition


def read_directories(paths: Iterable[Path]) -> list[Directory]:
    """Read the directories. Raises Unconvertible unless all belong to one stopped Kafka cluster."""
    directories = [
        _read_directory(path) for path in dict.fromkeys(path.resolve() for path in paths)
    ]
    clusters = {directory.cluster_id: directory.path for directory in directories}
    if not clusters:
        raise Unconvertible("no directory is given; name the log.dirs of all of Kafka's brokers")
    if len(clusters) > 1:
        found = ", ".join(f"{path} of {cluster_id}" for cluster_id, path in clusters.items())
        raise Unconvertible(
            f"the directories belong to several clusters ({found}); give those of one cluster"
        )
    return directories


def refuse_locked_directory(path: Path) -> None:
    """Raise Unconvertible if a running Kafka node has locked the directory."""
    try:
        with open(path / names.LOCK_FILE, "rb") as file:
            fcntl.lockf(file, fcntl.LOCK_SH | fcntl.LOCK_NB)
    except FileNotFoundError:
        pass  # a clean stop removes the file
    except OSError as error:
        if error.errno not in (errno.EAGAIN, errno.EACCES) or error.filename:
            raise
        raise Unconvertible(f"{path} is in use; stop all of Kafka's nodes first") from None


def _read_directory(path: Path) -> Directory:
    meta = path / names.META_PROPERTIES
    if not meta.is_file():
        raise Unconvertible(
            f"{path} is no log directory of Kafka: it has no {meta.name}; "
            "give the folders that log.dirs names"
        )
    if (path / names.STOP_MARK_FILE).exists():
        raise Unconvertible(f"{path} is a log directory of Ottla; give those of Kafka")
    refuse_locked_directory(path)
    text = meta.read_text("latin-1")
    cluster_id, node_id = _CLUSTER_ID_PATTERN.search(text), _NODE_ID_PATTERN.search(text)
    if not cluster_id or not node_id:
        raise Unconvertible(
            f"{meta} lacks a valid cluster.id or node.id; start and stop Kafka 2.4 or later on it"
        )

    def offsets(name: str) -> OffsetsByPartition:
        return read_checkpoint(OsVfs(), str(path / name))

    return Directory(
        path,
        cluster_id["id"],
        int(node_id["id"]),
        stopped_cleanly=(path / CLEAN_SHUTDOWN_FILE).exists(),
        recovery_points=offsets(RECOVERY_POINTS_FILE),
        start_offsets=offsets("log-start-offset-checkpoint"),
        high_watermarks=offsets("replication-offset-checkpoint"),
        clean_offsets=offsets("cleaner-offset-checkpoint"),
    )
