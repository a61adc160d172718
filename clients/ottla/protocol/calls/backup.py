"""The arguments and results of the calls for a cluster's archive.

The *archive* is the folder or bucket with the backups. A manifest's *generation* is its sequence
number. A *restore point* is a manifest in which every transaction is whole or absent.

To *retire* a cluster is to delete its restore points. Retention is suspended in a restored topic
until an operator *releases* the topic.
"""

from __future__ import annotations

from dataclasses import dataclass
from enum import StrEnum


class Action(StrEnum):
    """The calls for a cluster's archive, with the argument and the result of each."""

    STATUS = "status"
    """Reads the state of the backups, and returns a `BackupStatus`."""
    PROGRESS = "progress"
    """Returns a `TopicProgress` for each restored topic, as this broker sees it."""
    LIST = "list"
    """Takes a `Selection` with a cluster id, and returns each `RestorePoint`."""
    CREATE = "create"
    """Takes a `Selection` with a name. Returns a list with the `RestorePoint`, if it was created.
    """
    FORGET = "forget"
    """Lets a named point expire like any other. Takes a `Selection` with its name, and returns the
    `RestorePoint`.
    """
    PRUNE = "prune"
    """Deletes the archive's unreferenced objects, and returns their number."""
    RETIRE = "retire"
    """Takes a `Selection` with a cluster id, and returns the number of deleted objects."""
    UNDELETE = "undelete"
    """Cancels a pending deletion. Takes a `Selection` with a name, which may be a generation or a
    cluster's id. Returns a sentence.
    """
    TAKE_OVER = "take-over"
    """Lets a cluster that may only read its archive write backups to it.

    Returns a sentence for each change.
    """
    REPAIR = "repair"
    """Discards the archive's lost or damaged objects. Returns a sentence for each change."""
    RELEASE = "release"
    """Lets retention apply to restored topics. Takes a `Selection` with the topics, and returns
    their names.
    """
    RESTORE = "restore"
    """Takes a `RestoreRequest`, and returns a `RestorePlan`."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Selection:
    """The arguments of all actions but RESTORE."""

    cluster_id: str | None = None
    point_name: str = ""
    topics: tuple[str, ...] = ()
    is_hurried: bool = False
    """Whether PRUNE skips the delay of deletions."""
    lists_losses: bool = False
    """Whether RETIRE returns sentences about what only the retired cluster has. Brokers of release
    0.3.0 ignore this field.
    """


@dataclass(frozen=True, slots=True, kw_only=True)
class RestorePoint:
    """A consistent backup in the archive, from which topics or a cluster can be restored."""

    cluster_id: str
    generation: int
    timestamp_ms: int
    """Everything that was acknowledged before this time is in the point."""
    name: str
    """The point's name, which is empty unless a person created the point. A point with a name does
    not expire.
    """
    lacks: str = ""
    """Why the point is partial. It is empty for a complete point."""


@dataclass(frozen=True, slots=True, kw_only=True)
class BackupStatus:
    """The state of a cluster's backups, as one broker reports it."""

    url: str
    """The address of the archive."""
    cluster_id: str
    timestamp_ms: int
    """The broker's time."""
    lag_ms_max: int
    retention_ms: int
    point_count: int
    oldest_point: RestorePoint | None
    latest_point: RestorePoint | None
    """The newest complete point. `oldest_point` is the oldest complete point."""
    topic_count: int
    """The number of topics that are backed up, without internal topics."""
    tiered_topic_count: int
    records_bytes: int
    """The bytes of records in the latest manifest, without internal topics. Older points need more.
    """
    lag_offsets: int
    """How many offsets were not in the archive yet after the latest upload."""
    obstacle: str | None
    """Why the latest backup made no restore point, or did not upload all records."""
    problems: tuple[str, ...]
    generation: int = 0
    """The generation of the latest manifest that the broker has read, or 0 before the first."""
    expired_points: tuple[RestorePoint, ...] = ()
    """The expired points that can still be undeleted, with their former names."""
    notes: tuple[str, ...] = ()
    """Sentences for the operator about objects that are pinned against deletion, partial restore
    points, and delayed deletions.
    """
    refusal: str = ""
    """Why this cluster may not write further backups to the archive, for example because its disks
    were rolled back. It is empty if the cluster may write.
    """


@dataclass(frozen=True, slots=True, kw_only=True)
class RestoreRequest:
    """Selects the restore point and the topics to restore, and how to restore them."""

    cluster_id: str | None = None
    """The cluster that wrote the restore point. If None, the only cluster that fits is used."""
    point_name: str | None = None
    timestamp_ms: int | None = None
    """Selects the newest point at or before this time. Without a time and a name, the latest point
    is used.
    """
    topic: str | None = None
    """The topic to restore, or None for the whole cluster."""
    new_name: str | None = None
    """The name for the restored topic. It is allowed only with `topic`."""
    is_download: bool = False
    """Whether to copy all records to the brokers, instead of reading old records from the archive.
    """
    is_joining: bool = False
    """Whether the restored cluster writes its own backups to the archive from which it is restored,
    even with `is_download`. By default a download only reads the archive.
    """
    allows_partial: bool = False
    """Whether to accept a partial point, or a point that lacks some of its objects."""
    is_dry_run: bool = False
    """Whether to only return the plan, and change nothing."""
    principal: str | None = None
    """The user who requests the restore, as `User:name`. A restore never removes this user's
    password or access.
    """
    groups: tuple[str, ...] = ()
    """The groups that the user's token names. The broker sets this field and `principal` itself."""


@dataclass(frozen=True, slots=True, kw_only=True)
class PlannedTopic:
    """One topic that a restore creates."""

    name: str
    source_name: str
    partition_count: int
    replication_factor: int
    records_bytes: int
    is_download: bool


@dataclass(frozen=True, slots=True, kw_only=True)
class RestorePlan:
    """What a restore does, or would do in a dry run."""

    cluster_id: str
    generation: int
    timestamp_ms: int
    point_name: str
    """The point's name, which is empty unless a person created the point."""
    topics: tuple[PlannedTopic, ...]
    notes: tuple[str, ...]
    """Sentences for the operator: what is restored, changed or left out."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Expired:
    """The records that retention will delete in a restored topic once an operator releases it."""

    settings: tuple[str, ...]
    """The settings that limit the topic, each as `name=value`."""
    partition_count: int
    examined_count: int
    """How many partitions their leaders have examined. The following numbers are sums over those
    partitions.
    """
    total_offsets: int
    expired_offsets: int
    expired_bytes: int


@dataclass(frozen=True, slots=True, kw_only=True)
class TopicProgress:
    """A topic that is restored and not yet released, as one broker sees it.

    The byte counts cover this broker's replicas. The cluster's counts are the sums over its
    brokers.
    """

    name: str
    is_finished: bool
    """Whether every partition serves clients. All brokers agree on this."""
    downloaded_bytes: int
    total_bytes: int
    error: str | None
    """Why a replica on this broker makes no progress."""
    expired: Expired | None = None
    """What retention will delete once the topic is released.

    It is None until the restore is finished. Brokers of release 0.3.0 never report it.
    """
