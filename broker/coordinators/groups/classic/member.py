"""The coordinator's in-memory state of one member of a classic group.

A *round* is the join phase of a rebalance. A *ticket* identifies a JoinGroup or SyncGroup request
that waits for its response.
"""

from __future__ import annotations

from typing import Final, TypeAlias

from broker.coordinators.groups.classic.records import StoredMember, member_overhead_bytes
from broker.coordinators.groups.requests import JoinRequest
from broker.coordinators.runtime.machine import RequestTicket

NEW_MEMBER_JOIN_MS_MAX: Final = 300_000
"""The longest time that a new member's JoinGroup may wait before the member is removed.

A member is new if it was never part of a generation. Without this limit, every later round would
wait for a client that gave up without closing its connection (KAFKA-7610).
"""

Protocols: TypeAlias = tuple[tuple[str, bytes], ...]


class Member:
    """The state of a member that the log does not hold: its session and waiting requests."""

    __slots__ = (
        "client_host",
        "client_id",
        "deadline_ms",
        "has_joined",
        "instance_id",
        "is_new",
        "join_ticket",
        "member_id",
        "protocols",
        "rebalance_timeout_ms",
        "session_timeout_ms",
        "sync_ticket",
    )

    def __init__(
        self,
        member_id: str,
        instance_id: str | None,
        client_id: str,
        client_host: str,
        rebalance_timeout_ms: int,
        session_timeout_ms: int,
        protocols: Protocols,
    ) -> None:
        self.member_id = member_id
        self.instance_id = instance_id
        self.client_id = client_id
        self.client_host = client_host
        self.rebalance_timeout_ms = rebalance_timeout_ms
        self.session_timeout_ms = session_timeout_ms
        self.protocols = protocols
        """The protocols as (name, metadata), in order of preference. A loaded member has only the
        chosen protocol.
        """
        self.join_ticket: RequestTicket | None = None
        self.sync_ticket: RequestTicket | None = None
        self.has_joined = False
        """Whether the member has joined the open round.

        This stays True if the member's connection is lost afterwards, although `join_ticket` is
        then None.
        """
        self.is_new = True
        """Whether the member was never in a generation."""
        self.deadline_ms: int | None = None
        """The end of the session in monotonic ms, or None while the member waits for a response."""

    @classmethod
    def from_request(cls, member_id: str, request: JoinRequest) -> Member:
        return cls(
            member_id,
            request.instance_id,
            request.client_id,
            request.client_host,
            request.rebalance_timeout_ms,
            request.session_timeout_ms,
            request.protocols,
        )

    @classmethod
    def from_stored(cls, stored: StoredMember, protocol: str | None) -> Member:
        member = cls(
            stored.member_id,
            stored.instance_id,
            stored.client_id,
            stored.client_host,
            stored.rebalance_timeout_ms,
            stored.session_timeout_ms,
            () if protocol is None else ((protocol, stored.subscription),),
        )
        member.is_new = False
        return member

    @property
    def is_static(self) -> bool:
        return self.instance_id is not None

    @property
    def record_bytes(self) -> int:
        """The most bytes that the member needs in the group's record, without its assignment."""
        size = max((len(metadata) for _, metadata in self.protocols), default=0)
        return size + member_overhead_bytes(self.member_id, self.instance_id, self.client_id)

    def metadata(self, protocol: str | None) -> bytes:
        """Return the member's metadata for `protocol`, or empty bytes if it has none."""
        for name, metadata in self.protocols:
            if name == protocol:
                return metadata
        return b""

    def refresh(self, now_ms: int) -> None:
        """Restart the session time-out after a request.

        While the member waits for a response, its session does not expire. The exception is a new
        member that waits for JoinGroup, which expires after `NEW_MEMBER_JOIN_MS_MAX`.
        """
        if self.join_ticket is not None:
            self.deadline_ms = now_ms + NEW_MEMBER_JOIN_MS_MAX if self.is_new else None
        elif self.sync_ticket is not None:
            self.deadline_ms = None
        else:
            self.deadline_ms = now_ms + self.session_timeout_ms

    def to_stored(self, protocol: str | None, assignment: bytes) -> StoredMember:
        return StoredMember(
            self.member_id,
            self.instance_id,
            self.client_id,
            self.client_host,
            self.rebalance_timeout_ms,
            self.session_timeout_ms,
            self.metadata(protocol),
            assignment,
        )
