"""The inputs of `LogCheck`: the user's options, and the facts about the log's directory."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass

from storage.directories.directory import StopState
from storage.directories.kafka_directory import KafkaDirectory

ProgressCallback = Callable[[int], None]
"""Receives the number of bytes that were read since the last call."""


@dataclass(frozen=True, slots=True)
class CheckOptions:
    """How thorough a check is.

    `deep` decompresses every batch and checks its records. `gaps_allowed` means that the topic may
    have been compacted."""

    deep: bool = False
    gaps_allowed: bool = True


@dataclass(frozen=True, slots=True)
class DirectoryFacts:
    """The facts about a log directory that apply to all its logs."""

    stop: StopState | None
    """How the directory was last stopped, or None if unknown. If a broker is running, this is
    PROCESS_CRASH, because the files look as if it had just been killed.
    """
    in_use: bool
    has_manifests: bool = False
    checkpoints_lost: bool = False
    kafka: KafkaDirectory | None = None
    """The state that Apache Kafka left, or None if the directory is not Kafka's."""
