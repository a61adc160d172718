"""The requests that members and tools send to groups, and the results, for all protocol versions.

A failure is raised as a ProtocolError. There is one exception: MEMBER_ID_REQUIRED comes with the
new member id, so it is part of the result.
"""

from __future__ import annotations

from dataclasses import dataclass

from broker.coordinators.groups.stored import CommittedOffset
from ottla.core.errors import ErrorCode
from ottla.core.identifiers import NIL_UUID, Uuid

NO_GENERATION = -1


@dataclass(frozen=True, slots=True)
class JoinRequest:
    group_id: str
    member_id: str
    """The member's id. It is empty for a new member."""
    instance_id: str | None
    """The instance id of a static member (KIP-345), else None."""
    client_id: str
    client_host: str
    session_timeout_ms: int
    rebalance_timeout_ms: int
    protocol_type: str
    protocols: tuple[tuple[str, bytes], ...]
    """The member's protocols as (name, metadata), in order of preference."""
    fresh_member_id: str
    """The id to assign if the member is new.

    The caller generates it, because the group's logic must be deterministic.
    """
    reason: str = ""
    requires_known_member_id: bool = False
    """Whether a new dynamic member first gets an id and joins again with it (KIP-394, version 4).
    """
    supports_skipping_assignment: bool = False
    """Whether a leader can be told to skip the assignment (KIP-814, from version 9)."""


@dataclass(frozen=True, slots=True)
class JoinedMember:
    member_id: str
    instance_id: str | None
    metadata: bytes


@dataclass(frozen=True, slots=True)
class JoinResult:
    member_id: str
    generation: int = NO_GENERATION
    protocol_type: str | None = None
    protocol: str | None = None
    leader_id: str = ""
    members: tuple[JoinedMember, ...] = ()
    """All members, so that the leader can compute the assignment. Empty for other members."""
    skip_assignment: bool = False
    error: ErrorCode = ErrorCode.NONE
    """MEMBER_ID_REQUIRED tells the client to join again with `member_id`."""


@dataclass(frozen=True, slots=True)
class SyncRequest:
    group_id: str
    generation: int
    member_id: str
    instance_id: str | None
    protocol_type: str | None
    protocol: str | None
    """The protocol that the member expects. It is None below version 5, and is then not checked."""
    assignments: dict[str, bytes]
    """The assignments by member id. Only the leader sends them."""


@dataclass(frozen=True, slots=True)
class SyncResult:
    protocol_type: str
    protocol: str | None
    assignment: bytes


@dataclass(frozen=True, slots=True)
class HeartbeatRequest:
    group_id: str
    generation: int
    member_id: str
    instance_id: str | None


@dataclass(frozen=True, slots=True)
class LeavingMember:
    member_id: str
    """The member's id. It is empty if an admin tool removes the static member `instance_id`."""
    instance_id: str | None = None
    reason: str = ""


@dataclass(frozen=True, slots=True)
class LeaveRequest:
    group_id: str
    members: tuple[LeavingMember, ...]


@dataclass(frozen=True, slots=True)
class OffsetToCommit:
    topic: str
    partition: int
    offset: int
    leader_epoch: int = -1
    metadata: str = ""
    topic_id: Uuid = NIL_UUID


@dataclass(frozen=True, slots=True)
class CommitRequest:
    group_id: str
    member_id: str
    """The member's id. A consumer that assigns its own partitions sends an empty id, and neither a
    generation nor an instance id.
    """
    instance_id: str | None
    generation: int
    offsets: tuple[OffsetToCommit, ...]
    retention_ms: int | None = None
    is_old: bool = False
    """Whether the client is too old for errors of the consumer protocol (OffsetCommit up to 8,
    TxnOffsetCommit up to 5)."""

    @property
    def has_no_member_identity(self) -> bool:
        """Whether the request has no member id, no instance id and no generation."""
        is_named = self.member_id != "" or self.instance_id is not None
        return self.generation < 0 and not is_named


@dataclass(frozen=True, slots=True)
class FetchRequest:
    group_id: str
    topics: tuple[tuple[str, tuple[int, ...]], ...] | None
    """The requested topics as (name, partitions), or None for all committed offsets of the group.
    """
    member_id: str | None = None
    member_epoch: int = -1
    """The epoch of a member of the consumer protocol (KIP-848). Other clients have -1, and None as
    `member_id`.
    """


@dataclass(frozen=True, slots=True)
class FetchedOffset:
    topic: str
    partition: int
    committed: CommittedOffset | None
    is_unstable: bool = False
    """Whether an open transaction may change the offset (KIP-447)."""


@dataclass(frozen=True, slots=True)
class GroupListing:
    group_id: str
    protocol_type: str
    state: str
    kind: str
    """The kind of the group, such as ``classic`` or ``consumer`` (KIP-848)."""


@dataclass(frozen=True, slots=True)
class DescribedMember:
    member_id: str
    instance_id: str | None
    client_id: str
    client_host: str
    metadata: bytes
    assignment: bytes


@dataclass(frozen=True, slots=True)
class GroupDescription:
    group_id: str
    state: str
    protocol_type: str = ""
    protocol: str = ""
    members: tuple[DescribedMember, ...] = ()
