"""The partitions that a consumer fetches, and which of them a fetch has to read.

Each partition of a session is in one of two states:

    idle      Its last read found nothing to send, and its replica will report the next change.
              No fetch touches it.
    changed   Every fetch reads it: it is new, its replica has reported a change, the client has
              sent another offset, or its last read found records, a backlog or an error.

Only `note_read` makes a partition idle, without a pause after the read. A response never does, so a
response that is throttled, cancelled or lost cannot hide records.
"""

from __future__ import annotations

from collections.abc import Hashable
from dataclasses import dataclass
from itertools import count
from operator import attrgetter
from typing import TYPE_CHECKING, Final, Protocol, TypeAlias

from ottla.core.identifiers import Uuid
from ottla.core.slicing import FREE_STEPS, detach, pause

if TYPE_CHECKING:
    from broker.api.fetching.history import FetchHistory
    from broker.replication.interfaces import Offsets
    from broker.replication.partition import Partition

NO_SESSION: Final = 0

TopicKey: TypeAlias = "str | Uuid"
"""The topic's name in Fetch 0 to 12, and its id in later versions."""
PartitionKey: TypeAlias = tuple[TopicKey, int]
Fetcher: TypeAlias = tuple[str, str]
"""The id and the host of a client."""

_RANK: Final = attrgetter("rank")


class Waiter(Protocol):
    """A fetch that has no response yet."""

    def wake(self, partition: FetchedPartition | None) -> None:
        """This partition has changed, or any. The call comes in the middle of other work."""


@dataclass(slots=True, eq=False)
class FetchedPartition:
    """One partition that a client fetches."""

    topic: TopicKey
    index: int
    fetch_offset: int
    bytes_max: int
    current_leader_epoch: int
    """-1 means unchecked."""
    last_fetched_epoch: int = -1
    known: Offsets | None = None
    """What the client has received last, or receives with the next full response."""
    rank: int = 0
    """A partition with a lower rank is served first."""
    session: FetchSession | None = None
    replica: Partition | None = None
    """Set while that replica will call `wake`."""
    request_bytes: bytes = b""
    response_bytes: bytes = b""
    """Only an `ImplicitSession` uses these two."""

    @property
    def key(self) -> PartitionKey:
        return self.topic, self.index

    def wake(self) -> None:
        """One report is enough until the next read, so an abandoned session costs nothing."""
        self.unsubscribe()
        if (session := self.session) is not None:
            session.changed[self] = None
            for waiter in session.waiters:
                waiter.wake(self)

    def unsubscribe(self) -> None:
        if self.replica is not None:
            self.replica.remove_waiter(self)
            self.replica = None


class FetchSession:
    """The partitions of a client. A fetch without a session has one that is closed already."""

    def __init__(self, by_topic_id: bool, owner: str = "") -> None:
        self.owner = owner
        self.by_topic_id = by_topic_id
        self.session_id = NO_SESSION
        """For the response. That of a closed session reports that there is none."""
        self.epoch = 1
        """The session epoch that the next request must have."""
        self.used_ms = 0
        self.fetcher: Fetcher = ("", "")
        self.history: FetchHistory | None = None
        """Receives the partitions that leave the session."""
        self.is_closed = True
        self.partitions: dict[PartitionKey, FetchedPartition] = {}
        self.changed: dict[FetchedPartition, None] = {}
        self.reader: Hashable = None
        """Who has read the idle partitions, and how. For any other reader, all have changed."""
        self.waiters: dict[Waiter, None] = {}
        self._ranks = count()
        self._removals = 0

    def put(self, requested: FetchedPartition) -> FetchedPartition:
        """Add a partition, or change its position. Return the session's own object for it."""
        held = self.partitions.setdefault((requested.topic, requested.index), requested)
        if held is requested:
            held.session, held.rank = self, next(self._ranks)
        else:
            held.fetch_offset = requested.fetch_offset
            held.bytes_max = requested.bytes_max
            held.current_leader_epoch = requested.current_leader_epoch
            held.last_fetched_epoch = requested.last_fetched_epoch
        self.changed[held] = None
        return held

    def forget(self, key: PartitionKey) -> None:
        if (held := self.partitions.pop(key, None)) is not None:
            self._release(held)

    def listed(self) -> list[FetchedPartition]:
        """All partitions, in the order of a full response."""
        return [*self.partitions.values()]

    def to_read(self, reader: Hashable) -> list[FetchedPartition]:
        """The changed partitions, in the order in which they are served."""
        if reader != self.reader and len(self.changed) < len(self.partitions):
            self.changed = dict.fromkeys(self.partitions.values())
        self.reader = reader
        return self._in_order()

    def _in_order(self) -> list[FetchedPartition]:
        return sorted(self.changed, key=_RANK)

    def note_read(
        self, partition: FetchedPartition, replica: Partition, idle_at: Offsets | None
    ) -> None:
        """`idle_at` has the replica's offsets if there is nothing to send."""
        if partition.session is not self:
            return  # another request has removed it during a pause
        if partition.replica is not replica:
            partition.unsubscribe()
            partition.replica = replica
            replica.add_waiter(partition)
        if idle_at is not None:
            partition.known = idle_at
            self.changed.pop(partition, None)
            self._removals += 1
            if self._removals > FREE_STEPS + len(self.changed):
                # A dict never shrinks, and each iteration would visit its empty slots.
                self.changed, self._removals = dict.fromkeys([*self.changed]), 0

    def note_records_sent(self, partition: FetchedPartition) -> None:
        """Serve it last, so that all get their turn even if responses are full (KIP-227)."""
        partition.rank = next(self._ranks)

    def read_all_again(self) -> None:
        self.reader = None
        for waiter in self.waiters:
            waiter.wake(None)

    def leave(self, waiter: Waiter) -> None:
        self.waiters.pop(waiter, None)
        if self.is_closed:
            self.maybe_release()

    def maybe_release(self) -> None:
        """Free a closed session, unless a fetch still uses it."""
        if self.waiters:
            return
        partitions, self.partitions = self.partitions, {}
        if len(partitions) <= FREE_STEPS:
            for partition in partitions.values():
                self._release(partition)
            return

        def release() -> None:
            while partitions:
                self._release(partitions.popitem()[1])
                pause()

        detach(release)

    def _release(self, partition: FetchedPartition) -> None:
        partition.unsubscribe()
        partition.session = None
        if self.history is not None:
            self.history.note(self.fetcher, partition.key, self.used_ms)
        self.changed.pop(partition, None)
