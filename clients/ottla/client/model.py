"""The plain, immutable descriptions that the admin client accepts and returns."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import IntEnum
from typing import Final, Literal

from ottla.core.health.definitions import lagging_replicas
from ottla.core.identifiers import Uuid

IDLE_GROUP_STATES: Final = ("Empty", "Dead")
"""The states of a group that has no members."""


class OffsetSpec(IntEnum):
    """Special timestamps of ListOffsets; any number from 0 is a time in ms since 1970."""

    LATEST = -1
    EARLIEST = -2
    MAX_TIMESTAMP = -3
    EARLIEST_LOCAL = -4
    """The first offset of a tiered topic that is on the leader's disk."""


Isolation = Literal["read_uncommitted", "read_committed"]


class IsolationLevel(IntEnum):
    """Which records of transactions are read; the number in Fetch and ListOffsets (KIP-98)."""

    READ_UNCOMMITTED = 0
    READ_COMMITTED = 1


ISOLATION_LEVELS: dict[Isolation, IsolationLevel] = {
    "read_uncommitted": IsolationLevel.READ_UNCOMMITTED,
    "read_committed": IsolationLevel.READ_COMMITTED,
}


@dataclass(frozen=True, slots=True)
class BrokerDescription:
    """One broker and the address that it advertises to clients."""

    broker_id: int
    host: str
    port: int
    rack: str | None
    fenced: bool = False


@dataclass(frozen=True, slots=True)
class ClusterDescription:
    """A cluster; `controller_id` is None while none is active."""

    cluster_id: str
    controller_id: int | None
    brokers: tuple[BrokerDescription, ...]


@dataclass(frozen=True, slots=True)
class PartitionDescription:
    """One partition; `leader_id` is None while there is none."""

    index: int
    leader_id: int | None
    leader_epoch: int
    replicas: tuple[int, ...]
    isr: tuple[int, ...]
    offline: tuple[int, ...]
    adding_replicas: tuple[int, ...] = ()
    """The replicas that a reassignment is adding.

    Kafka's Metadata does not name them, so `Admin` leaves this empty: see
    `Admin.list_reassignments`.
    """
    leader_lacks_listener: bool = False
    """Whether `leader_id` is None only because the leader lacks the listener of this client."""

    @property
    def under_replicated(self) -> bool:
        return bool(lagging_replicas(self))


@dataclass(frozen=True, slots=True)
class TopicDescription:
    """One topic with its partitions in order."""

    name: str
    topic_id: Uuid
    internal: bool
    partitions: tuple[PartitionDescription, ...]

    @property
    def replication_factor(self) -> int:
        return max((len(partition.replicas) for partition in self.partitions), default=0)


@dataclass(frozen=True, slots=True)
class NewTopic:
    """A topic to be created; -1 stands for the cluster's defaults."""

    name: str
    partitions: int = -1
    replication_factor: int = -1
    configs: Mapping[str, str] = field(default_factory=dict)
    assignments: Mapping[int, tuple[int, ...]] = field(default_factory=dict)
    """Partition → broker ids. If this is given, `partitions` and `replication_factor` stay -1."""


@dataclass(frozen=True, slots=True)
class CreatedTopic:
    """A created topic. The numbers are -1 if an old broker does not report them."""

    name: str
    topic_id: Uuid
    partitions: int
    replication_factor: int


@dataclass(frozen=True, slots=True)
class ListedOffset:
    """The result of an offset lookup. For a time, it is the first record at or after that time, and
    None if there is none."""

    offset: int | None
    timestamp: int
    leader_epoch: int


@dataclass(frozen=True, slots=True)
class ConfigEntry:
    """One setting of a topic, broker or group; the value of a sensitive one is None."""

    name: str
    value: str | None
    source: str
    is_default: bool
    read_only: bool
    sensitive: bool
    documentation: str | None
    synonyms: tuple[tuple[str, str | None, str], ...] = ()
    """Each place where the setting has a value, as (name, value, source), in order of precedence.

    The first is in effect.
    """


@dataclass(frozen=True, slots=True)
class GroupListing:
    """One group, as ListGroups reports it."""

    group_id: str
    protocol_type: str
    state: str
    type: str


@dataclass(frozen=True, slots=True)
class StreamsTasks:
    """The tasks of a member of a streams group, as (subtopology id, partition)."""

    process_id: str
    active: tuple[tuple[str, int], ...]
    standby: tuple[tuple[str, int], ...]
    warmup: tuple[tuple[str, int], ...]


@dataclass(frozen=True, slots=True)
class GroupMember:
    """A member and its assigned partitions, as (topic, partition). A member of a streams group has
    `tasks`, and its partitions are the inputs of its active tasks."""

    member_id: str
    instance_id: str | None
    client_id: str
    client_host: str
    partitions: tuple[tuple[str, int], ...]
    tasks: StreamsTasks | None = None


@dataclass(frozen=True, slots=True)
class GroupDescription:
    """A group, its coordinator and its members."""

    group_id: str
    state: str
    protocol_type: str
    protocol: str
    coordinator_id: int
    members: tuple[GroupMember, ...]
    type: str = "classic"
    """The type of the group: classic, consumer, share or streams."""

    @property
    def is_idle(self) -> bool:
        """Whether the group has no members. Only then can it be reset or deleted."""
        return self.state in IDLE_GROUP_STATES


@dataclass(frozen=True, slots=True)
class ShareOffset:
    """The progress of a share group in one partition. Both values are None before it has begun."""

    start_offset: int | None
    """Every record below this offset is finished."""
    lag: int | None
    """The number of unfinished records. A broker before Kafka 4.2 does not report it."""


@dataclass(frozen=True, slots=True)
class GroupMetadata:
    """Identifies the group member that commits offsets in a transaction (KIP-447).

    The coordinator uses the generation to reject a member that a rebalance has replaced. With the
    default generation and member id, only the group is identified.
    """

    group_id: str
    generation_id: int = -1
    member_id: str = ""
    instance_id: str | None = None


@dataclass(frozen=True, slots=True)
class QuorumReplica:
    """A voter or an observer of the controller quorum. Unknown values are None.

    `log_end_offset` is exclusive, `lag` is the number of missing entries. Both times are wall times
    in ms. `last_fetch_timestamp_ms` is the replica's last response to the leader.
    `last_caught_up_timestamp_ms` is its last response at which it had the whole log.
    """

    node_id: int
    directory_id: bytes | None
    log_end_offset: int | None
    lag: int | None
    last_fetch_timestamp_ms: int | None
    last_caught_up_timestamp_ms: int | None


@dataclass(frozen=True, slots=True)
class QuorumDescription:
    """The controller quorum as its leader sees it. `high_watermark` is exclusive; `listeners` are
    host:port by node id and listener name."""

    leader_id: int
    leader_epoch: int
    high_watermark: int
    voters: tuple[QuorumReplica, ...]
    observers: tuple[QuorumReplica, ...]
    listeners: Mapping[int, Mapping[str, str]]
