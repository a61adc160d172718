"""Reads from Apache Kafka's log directory whether its broker stopped cleanly, and what was synced.

    .kafka_cleanshutdown               exists only after a clean stop
    recovery-point-offset-checkpoint   version "0", a count, then a line for each log:
                                       topic, partition, recovery point

Like Ottla, Kafka recovers only the part of a log above its recovery point: it truncates invalid
data there, and rebuilds the indexes.
"""

from __future__ import annotations

import os
from collections.abc import Mapping
from dataclasses import dataclass

from storage import names
from storage.vfs import Vfs, read_file

CLEAN_SHUTDOWN_FILE = ".kafka_cleanshutdown"
RECOVERY_POINTS_FILE = "recovery-point-offset-checkpoint"
KAFKA_FILE_NAMES = frozenset(
    {
        CLEAN_SHUTDOWN_FILE,
        RECOVERY_POINTS_FILE,
        "cleaner-offset-checkpoint",
        "log-start-offset-checkpoint",
        "replication-offset-checkpoint",
        "bootstrap.checkpoint",
    }
)


@dataclass(frozen=True, slots=True)
class KafkaDirectory:
    """The state of a log directory that Apache Kafka wrote."""

    stopped_cleanly: bool
    recovery_points: Mapping[tuple[str, int], int]

    def recovery_point(self, topic: str, partition: int) -> int | None:
        """Return the offset below which everything was synced.

        Returns None after a clean stop, which syncs everything.
        """
        return None if self.stopped_cleanly else self.recovery_points.get((topic, partition), 0)


def read_kafka_directory(vfs: Vfs, path: str) -> KafkaDirectory | None:
    """Return the state of the directory, or None if it is not Kafka's.

    Raises OSError if the disk fails.
    """
    kafka_files = {name for name in KAFKA_FILE_NAMES if vfs.exists(os.path.join(path, name))}
    if not kafka_files or vfs.exists(os.path.join(path, names.STOP_MARK_FILE)):
        return None
    points = read_checkpoint(vfs, os.path.join(path, RECOVERY_POINTS_FILE))
    return KafkaDirectory(CLEAN_SHUTDOWN_FILE in kafka_files, points)


def read_checkpoint(vfs: Vfs, path: str) -> dict[tuple[str, int], int]:
    """Return the offsets in one of Kafka's checkpoint files, or none if it is missing."""
    offsets: dict[tuple[str, int], int] = {}
    if vfs.exists(path):
        for line in read_file(vfs, path).decode("utf-8", "replace").split("\n"):
            match line.split():
                case [topic, partition, offset] if partition.isdecimal() and offset.isdecimal():
                    offsets[topic, int(partition)] = int(offset)
    return offsets
