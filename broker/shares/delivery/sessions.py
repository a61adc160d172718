"""Share sessions (KIP-932), and their requests and results, independent of the wire format.

A *share session* is the broker's record of the partitions from which one member fetches. A *share
partition* is one partition as one share group consumes it. A *round* is one read or write of its
state at the share coordinator, and a successful round *confirms* that nobody has reset that state.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Hashable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from itertools import count
from operator import attrgetter
from typing import Final, NamedTuple, TypeAlias

from broker.ports import fair_share
from broker.shares.delivery.acknowledgements import AcknowledgementBatch
from broker.shares.delivery.partition import AcquiredBatches, SharePartition
from broker.shares.delivery.reading import ResponseBudget
from broker.shares.state.interfaces import SharePartitionKey
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.core.identifiers import Uuid
from storage.process.memory import BufferKind, budget

OPEN_SESSION_EPOCH: Final = 0
CLOSE_SESSION_EPOCH: Final = -1
_MEMORY_BYTES_PER_PARTITION: Final = 400
_EPOCH_MAX: Final = 2**31 - 1

SESSION_PARTITIONS_MAX: Final = 10_000
ALL_PARTITIONS_MAX: Final = 200_000
"""The most partitions of all sessions of one user together."""


class Member(NamedTuple):
    """The owner of a session and of locks.

    Member ids are no secret. With the principal in the key, another principal can neither use a
    member's session nor occupy its id.
    """

    group_id: str
    member_id: str
    principal: str


@dataclass(slots=True, eq=False)
class SessionPartition:
    """One partition of a session. It is either in the session's `changed`, or *idle*.

    An idle partition had nothing to deliver. Fetches skip it until its share partition calls
    `wake`.
    """

    key: SharePartitionKey
    session: ShareSession = field(repr=False)
    rank: int
    """The place in the session's order. A partition with a lower rank is served first."""
    partition: SharePartition | None = None
    awaited_state_sync_round: int | None = None
    """The round of the stored state that must succeed before the member receives records."""
    must_report: bool = True
    """Whether the next response names the partition even without records: it is new, or failed."""

    @property
    def is_fetching(self) -> bool:
        return self.session.add_to_fetch is not None

    def make_idle(self, partition: SharePartition) -> None:
        session = self.session
        del session.changed[self]
        session.confirmed_ms = min(session.confirmed_ms, partition.stored.confirmed_ms)
        partition.subscribers[self] = None

    def wake(self, partition: SharePartition) -> None:
        """Mark the idle partition as changed, and add it to the fetch in progress."""
        session = self.session
        if self not in session.changed:
            session.changed[self] = None
            if session.add_to_fetch is not None:
                session.add_to_fetch(partition, self)

    def unsubscribe(self) -> None:
        if self.partition is not None:
            self.partition.subscribers.pop(self, None)


@dataclass(slots=True)
class ShareSession:
    """The partitions from which one member fetches.

    A request with session epoch 0 opens a session, or begins an open one again. Each further
    request has the next epoch, and -1 closes the session. A session also ends with the connection
    that carried its latest request.
    """

    member: Member
    connection_id: str
    owner: str = ""
    """The user or client address whose limits this session counts against."""
    next_session_epoch: int = 1
    partitions: dict[SharePartitionKey, SessionPartition] = field(default_factory=dict)
    changed: dict[SessionPartition, None] = field(default_factory=dict)
    """The partitions that are not idle, as an ordered set."""
    ranks: Iterator[int] = field(default_factory=count)
    """The source of increasing values for `SessionPartition.rank`."""
    access_version: Hashable = None
    """Identifies the ACLs and settings under which the idle partitions were last checked.

    If it changes, all partitions are checked again.
    """
    confirmed_ms: int = 0
    """The state of every idle partition was confirmed at this time or later."""
    add_to_fetch: Callable[[SharePartition, SessionPartition], None] | None = None
    """Adds a partition to the fetch in progress."""
    fetched_ms: int = 0
    """When the latest fetch ended."""
    interrupt: Callable[[], None] | None = None
    """Makes the request in progress respond without records."""

    def partitions_to_read(self, *, is_all: bool) -> list[SessionPartition]:
        """Return the changed partitions, or all with `is_all`, in the order of serving."""
        entries = sorted(
            self.partitions.values() if is_all else self.changed, key=attrgetter("rank")
        )
        self.changed = dict.fromkeys(
            entries
        )  # Rebuild the dict. After deletions a dict keeps its capacity, and stays slow to iterate.
        return entries


class ShareSessions:
    """The sessions of a broker. A request that raises an error changes nothing."""

    def __init__(self, sessions_max: int) -> None:
        self._sessions_max = sessions_max
        self._sessions: dict[Member, ShareSession] = {}
        self._by_connection: dict[str, dict[Member, ShareSession]] = {}
        self._holders: fair_share.ItemsByOwner[Member] = fair_share.ItemsByOwner()
        self._partitions = fair_share.FairShareBudget(
            budget.item_limit_for(
                BufferKind.SESSIONS, _MEMORY_BYTES_PER_PARTITION, ALL_PARTITIONS_MAX
            )
        )

    def __len__(self) -> int:
        return len(self._sessions)

    def __contains__(self, session: ShareSession) -> bool:
        return self._sessions.get(session.member) is session

    def of_connection(self, connection_id: str) -> list[ShareSession]:
        return [*self._by_connection.get(connection_id, {}).values()]

    def displaced_by(self, member: Member, owner: str) -> ShareSession | None:
        """Return the session that must be removed so that this member can open one, or None."""
        if member in self._sessions or len(self._sessions) < self._sessions_max:
            return None
        displaced_member = self._holders.displaced_by(owner)
        return None if displaced_member is None else self._sessions[displaced_member]

    def advance(
        self,
        member: Member,
        connection_id: str,
        session_epoch: int,
        added: Collection[SharePartitionKey] = (),
        forgotten: Collection[SharePartitionKey] = (),
        owner: str = "",
    ) -> ShareSession:
        """Apply a request to its session. After the closing epoch, the caller calls `remove`.

        Raises SHARE_SESSION_NOT_FOUND, INVALID_SHARE_SESSION_EPOCH or SHARE_SESSION_LIMIT_REACHED.
        """
        session = self._sessions.get(member)
        if session is None:
            if session_epoch != OPEN_SESSION_EPOCH:
                raise ProtocolError(ErrorCode.SHARE_SESSION_NOT_FOUND)
            if len(self._sessions) >= self._sessions_max:
                raise ProtocolError(
                    ErrorCode.SHARE_SESSION_LIMIT_REACHED,
                    f"the broker has {self._sessions_max} share sessions: raise "
                    "group.share.max.share.sessions",
                )
            session = ShareSession(member, connection_id, owner)
        elif session_epoch == CLOSE_SESSION_EPOCH:
            return session
        elif session_epoch not in (OPEN_SESSION_EPOCH, session.next_session_epoch):
            raise ProtocolError(
                ErrorCode.INVALID_SHARE_SESSION_EPOCH,
                f"expected share session epoch {session.next_session_epoch}, not {session_epoch}",
            )
        partitions = {} if session_epoch == OPEN_SESSION_EPOCH else session.partitions
        group_id = session.member.group_id  # one copy for all keys: it may have 32 KiB
        keys = [key._replace(group_id=group_id) for key in added if key not in partitions]
        new = {key: SessionPartition(key, session, next(session.ranks)) for key in keys}
        if new or forgotten:
            partitions = partitions | new
            for key in forgotten:
                partitions.pop(key, None)
        self._set_partitions(session, partitions)
        session.next_session_epoch = session_epoch % _EPOCH_MAX + 1
        if session.connection_id != connection_id:
            self._detach_from_connection(session)
            session.connection_id = connection_id
        if member not in self._holders:
            self._holders.add(member, owner)
        self._sessions[member] = self._by_connection.setdefault(connection_id, {})[member] = session
        return session

    def remove(self, session: ShareSession) -> None:
        del self._sessions[session.member]
        self._holders.discard(session.member)
        self._set_partitions(session, {})
        self._detach_from_connection(session)

    def _set_partitions(
        self, session: ShareSession, partitions: dict[SharePartitionKey, SessionPartition]
    ) -> None:
        """Replace the session's partitions.

        Raises SHARE_SESSION_LIMIT_REACHED if they are too many.
        """
        added = len(partitions) - len(session.partitions)
        fits = added <= 0 or self._partitions.allows(session.owner, added)
        if len(partitions) > SESSION_PARTITIONS_MAX or not fits:
            raise ProtocolError(
                ErrorCode.SHARE_SESSION_LIMIT_REACHED,
                f"a share session may have {SESSION_PARTITIONS_MAX} partitions, and all sessions "
                f"of a user up to {self._partitions.limit}",
            )
        if partitions is not session.partitions:
            previous_entries = {*session.partitions.values()}
            for entry in previous_entries.difference(partitions.values()):
                entry.unsubscribe()
                session.changed.pop(entry, None)
            session.changed.update(
                {entry: None for entry in partitions.values() if entry not in previous_entries}
            )
        session.partitions = partitions
        self._partitions.add(session.owner, added)

    def _detach_from_connection(self, session: ShareSession) -> None:
        """Remove the session from the sessions of its connection."""
        connection_sessions = self._by_connection[session.connection_id]
        del connection_sessions[session.member]
        if not connection_sessions:
            del self._by_connection[session.connection_id]


@dataclass(slots=True)
class ShareRequest:
    """ShareFetch, or ShareAcknowledge if `budget` is None."""

    member: Member
    connection_id: str
    session_epoch: int
    partitions: Mapping[SharePartitionKey, Sequence[AcknowledgementBatch]] = field(
        default_factory=dict
    )
    """The partitions with their acknowledgements. A fetch also adds them to its session."""
    has_renewals: bool = False
    check_topic: Callable[[Uuid], None] | None = None
    """Raises ProtocolError if the client may not read a topic."""
    check_leader: Callable[[SharePartitionKey], None] | None = None
    """Raises ProtocolError if this broker may have been replaced as the partition's leader."""
    budget: ResponseBudget | None = None
    forgotten: Collection[SharePartitionKey] = ()
    min_bytes: int = 1
    max_wait_ms: int = 0
    owner: str = ""
    """The user or client address whose limits a new session counts against."""
    identity: Hashable = None
    """All that determines the results of `check_topic` and `check_leader`, besides the principal.
    """


@dataclass(slots=True)
class PartitionResult:
    """What the response reports about one partition."""

    delivery: AcquiredBatches | None = None
    fetch_error: ProtocolError | None = None
    acknowledge_error: ProtocolError | None = None


PartitionResults: TypeAlias = dict[SharePartitionKey, PartitionResult]
