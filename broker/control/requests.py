"""The data that a broker sends to the active controller and receives from it.

An *incarnation* is one run of a broker, from its registration until it stops.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from enum import Enum
from typing import Protocol

from controller.metadata.state import Endpoint
from ottla.core.errors import ErrorCode
from ottla.core.identifiers import Uuid
from storage.directories.directory import StopState


@dataclass(frozen=True, slots=True)
class DirectoryStopReport:
    """How the last use of a log directory ended (SAFETY.md, rule 2)."""

    directory_id: Uuid
    stop_state: StopState
    last_broker_epoch: int | None = None
    """The broker epoch of the incarnation that used the directory last."""
    path: str = ""
    mount_point: str = ""


@dataclass(frozen=True, slots=True)
class BrokerIdentity:
    """The data with which one incarnation of a broker registers."""

    cluster_id: str
    broker_id: int
    incarnation_id: Uuid
    """The id of this incarnation. Each process chooses a new id."""
    endpoints: tuple[Endpoint, ...]
    """The addresses that clients receive."""
    internal_host: str
    internal_port: int
    """The address at which other nodes connect to this one."""
    rack: str | None
    directories: tuple[DirectoryStopReport, ...]
    topic_ids: tuple[Uuid, ...] = ()
    """Some of the topics whose logs are in these directories."""
    offline_paths: tuple[str, ...] = ()
    """The paths in log.dirs that the broker could not use at its start."""


class IsrProposal(Protocol):
    """A proposed ISR. The controller applies it only if the partition still has this leader epoch
    and this partition epoch (KIP-497, KIP-841).
    """

    @property
    def topic_id(self) -> Uuid: ...
    @property
    def partition(self) -> int: ...
    @property
    def leader_epoch(self) -> int: ...
    @property
    def partition_epoch(self) -> int: ...
    @property
    def isr(self) -> tuple[tuple[int, int], ...]:
        """The (broker id, broker epoch) of every member of the proposed ISR."""
        ...


@dataclass(frozen=True, slots=True)
class LogEndPosition:
    """Where a replica's log of a partition ends."""

    topic_id: Uuid
    partition: int
    last_epoch: int
    """Leader epoch of the last batch, even if it is deleted. It is -1 if the log knows none."""
    log_end_offset: int
    directory_id: Uuid = b""
    is_unreadable: bool = False
    """Whether the log is too damaged to open. Such a log is reported like an empty log."""
    log_start_offset: int = 0
    epoch_starts: tuple[tuple[int, int], ...] = ()
    """The log's (leader epoch, start offset) entries, ascending."""
    is_leading: bool = False
    """Whether the replica leads, and so has finished any download from the archive."""


class ReplicaState(Enum):
    """Whether a broker can use its replica of a partition."""

    ABLE = "able"
    """The replica works."""
    FULL = "full"
    """The replica accepts no appends, because its disk is full."""
    OFFLINE = "offline"
    """The replica cannot be read, because its log directory failed."""
    DAMAGED = "damaged"
    """The replica has lost synced records and must be copied from the leader again."""


@dataclass(frozen=True, slots=True)
class TopicToUndelete:
    """A deleted topic to bring back.

    The client's ACLs are checked for `deleted_name`, the topic's former name.
    """

    topic_id: Uuid
    deleted_name: str
    deleted_by: str = ""
    """The principal who must have deleted the topic, or empty if the client is an administrator."""


@dataclass(frozen=True, slots=True)
class NewTopic:
    """A topic to create; -1 means the default.

    `assignments` maps partition indexes to broker ids, the preferred leader first. If it is given,
    `partition_count` and `replication_factor` are -1.
    """

    name: str
    partition_count: int = -1
    replication_factor: int = -1
    assignments: Mapping[int, Sequence[int]] | None = None
    configs: Mapping[str, str | None] = field(default_factory=dict)
    undelete: TopicToUndelete | None = None
    """The deleted topic to bring back under `name`. If it is set, the other fields are ignored."""


@dataclass(frozen=True, slots=True)
class TopicToRestore:
    """A topic to restore from a backup.

    Its records come from the topic `source_topic_id` in the archive manifest (the backup's table of
    contents) at `manifest_key`.
    """

    name: str
    topic_id: Uuid
    """An id that no topic of the cluster has had. A repeated request finds its topic by this id."""
    partition_count: int
    replication_factor: int
    """The number of replicas, or -1 for the default."""
    configs: Mapping[str, str]
    leader_epoch: int
    """The topic's first leader epoch, which is above the epochs of all restored batches."""
    manifest_key: str
    source_topic_id: Uuid
    is_download: bool


@dataclass(frozen=True, slots=True)
class NewPartitions:
    """A topic to grow to `count` partitions in total.

    `assignments` has the replicas of each new partition, in order.
    """

    name: str
    count: int
    assignments: Sequence[Sequence[int]] | None = None


@dataclass(frozen=True, slots=True)
class TopicResult:
    """The result for one topic. `name` is empty if the request named the topic by an unknown id."""

    name: str
    code: ErrorCode
    message: str | None
    topic_id: Uuid
    partition_count: int
    replication_factor: int
    configs: Mapping[str, str]
    """All settings of a created topic with their effective values, defaults included."""


@dataclass(frozen=True, slots=True)
class PartitionResult:
    """The result for one partition."""

    topic: str
    index: int
    code: ErrorCode
    message: str | None
