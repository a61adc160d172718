"""The partitions that a consumer fetches, and which of them a fetch has to read.

Each partition of a session is in one of two states:

    idle      Its last read found nothing to send, and its replica will report the next change.
              No fetch touches it.
    changed   Every fetch reads it: it is new, its replica has reported a change, the client has
              sent another offset, or its last read found records, a backlog or an error.

A read makes a partition idle, without a pause in between (`note_read`, `mark_idle_except`). So does
a request for the end offset of the last read, if the replica has reported nothing since (`move`). A
response never does, so a response that is throttled, cancelled or lost cannot hide records.
"""

from __future__ import annotations

from collections.abc import Hashable, Iterable, Mapping
from dataclasses import dataclass
from itertools import count
from operator import attrgetter
from typing import TYPE_CHECKING, Final, Protocol, TypeAlias

from storage.process.slicing import STEPS_BEFORE_FIRST_PAUSE, detach, pause

if TYPE_CHECKING:
    from broker.api.fetching.history import FetchHistory
    from broker.api.fetching.wire import Codec, PartitionKey, Position, TopicKey
    from broker.replication.interfaces import Offsets
    from broker.replication.partition import Partition

NO_SESSION: Final = 0

FetcherKey: TypeAlias = tuple[str, str]
"""The id and the host of a client."""

_RANK: Final = attrgetter("rank")


class Waiter(Protocol):
    """A fetch that has no response yet."""

    def wake(self, partition: FetchedPartition | None) -> None:
        """Handle a change of `partition`, or of any partition if it is None.

        The call comes in the middle of other work.
        """


@dataclass(slots=True, eq=False)
class FetchedPartition:
    """One partition that a client fetches."""

    topic: TopicKey
    index: int
    fetch_offset: int
    bytes_max: int
    current_leader_epoch: int
    """The leader epoch that the client knows, or -1 if the epoch is not checked."""
    last_fetched_epoch: int = -1
    known: Offsets | None = None
    """The offsets that the client has received last, or receives with the next full response."""
    rank: int = 0
    """A partition with a lower rank is served first."""
    session: FetchSession | None = None
    replica: Partition | None = None
    """The replica that serves the partition. It is set while that replica will call `wake`."""
    reader: Hashable = None
    """The `Reader.key` for which the rights were checked and `replica` was looked up."""
    idle_offset: int | None = None
    """An offset from which a fetch would find nothing to send, or None if none is known."""
    request_bytes: bytes = b""
    response_bytes: bytes = b""
    """The partition's encoded entries in the request and the response. Only an `ImplicitSession`
    uses them.
    """

    @classmethod
    def from_position(cls, topic: TopicKey, position: Position) -> FetchedPartition:
        index, leader_epoch, fetch_offset, bytes_max = position
        return cls(topic, index, fetch_offset, bytes_max, leader_epoch)

    @property
    def key(self) -> PartitionKey:
        return self.topic, self.index

    def wake(self) -> None:
        """Mark the partition as changed, and wake the fetches that wait.

        A second report without a fetch in between ends the subscription, so that an abandoned
        session costs nothing.
        """
        self.idle_offset = None
        if (session := self.session) is not None:
            if self in session.changed and not session.waiters:
                self.unsubscribe()
            session.changed[self] = None
            for waiter in session.waiters:
                waiter.wake(self)

    def subscribe(self, replica: Partition) -> None:
        if self.replica is not replica:
            self.unsubscribe()
            self.replica = replica
            replica.consumer_view.add_waiter(self)

    def unsubscribe(self) -> None:
        if self.replica is not None:
            self.replica.consumer_view.remove_waiter(self)
            self.replica = self.reader = self.idle_offset = None


class FetchSession:
    """The partitions that one client fetches. A fetch without a session uses a closed session."""

    includes_idle = False
    """Whether each response also includes the idle partitions."""

    def __init__(self, by_topic_id: bool, owner: str = "") -> None:
        self.owner = owner
        self.by_topic_id = by_topic_id
        self.session_id = NO_SESSION
        """The session id for the response. For a closed session it is NO_SESSION."""
        self.epoch = 1
        """The session epoch that the next request must have."""
        self.used_ms = 0
        self.fetcher: FetcherKey = ("", "")
        self.history: FetchHistory | None = None
        """Receives the partitions that leave the session."""
        self.is_closed = True
        self.partitions: dict[PartitionKey, FetchedPartition] = {}
        self.changed: dict[FetchedPartition, None] = {}
        self.reader: Hashable = None
        """The `Reader.key` of the last read. For any other reader, all partitions have changed."""
        self.waiters: dict[Waiter, None] = {}
        self._ranks = count()
        self._removals = 0

    def put(self, requested: FetchedPartition) -> FetchedPartition:
        """Add a partition, or change its position. Return the session's own object for it."""
        partition = self.partitions.setdefault((requested.topic, requested.index), requested)
        if partition is requested:
            partition.session, partition.rank = self, next(self._ranks)
        else:
            partition.fetch_offset = requested.fetch_offset
            partition.bytes_max = requested.bytes_max
            partition.current_leader_epoch = requested.current_leader_epoch
            partition.last_fetched_epoch = requested.last_fetched_epoch
            partition.reader = partition.idle_offset = (
                None  # a last fetched epoch needs the handler
            )
        self.changed[partition] = None
        return partition

    def move(self, topic: TopicKey, position: Position) -> FetchedPartition | None:
        """Change a partition's position like `put`, without a new object.

        Returns the partition, or None if the session lacks it.
        """
        partition = self.partitions.get((topic, position[0]))
        if partition is None:
            return None
        _, leader_epoch, partition.fetch_offset, partition.bytes_max = position
        is_same_reader = (
            leader_epoch == partition.current_leader_epoch and partition.reader == self.reader
        )
        if (
            partition.fetch_offset == partition.idle_offset
            and is_same_reader
            and partition.known is not None
        ):
            self.changed.pop(partition, None)
            self.note_idle(partition, partition.known)
        else:
            partition.current_leader_epoch, partition.last_fetched_epoch = leader_epoch, -1
            partition.idle_offset = None
            self.changed[partition] = None
        return partition

    def forget(self, key: PartitionKey) -> None:
        if (partition := self.partitions.pop(key, None)) is not None:
            self._release(partition)

    def listed(self) -> list[FetchedPartition]:
        """Return all partitions, in the order of a full response."""
        return [*self.partitions.values()]

    def to_read(self, reader: Hashable) -> list[FetchedPartition]:
        """Return the changed partitions, in the order in which they are served."""
        if reader != self.reader and len(self.changed) < len(self.partitions):
            self.changed = dict.fromkeys(self.partitions.values())
        self.reader = reader
        return self._changed_in_order()

    def _changed_in_order(self) -> list[FetchedPartition]:
        return sorted(self.changed, key=_RANK)

    def note_read(
        self, partition: FetchedPartition, replica: Partition, idle_at: Offsets | None
    ) -> None:
        """Record that a partition was read. `idle_at` has the replica's offsets if there is nothing
        to send.
        """
        if partition.session is not self:
            return  # another request has removed the partition during a pause
        partition.subscribe(replica)
        if idle_at is not None:
            self.note_idle(partition, idle_at)
            self.changed.pop(partition, None)
            self._removals += 1
            if self._removals > STEPS_BEFORE_FIRST_PAUSE + len(self.changed):
                # A dict never shrinks, and each iteration would visit its empty slots.
                self.changed, self._removals = dict.fromkeys([*self.changed]), 0

    def note_idle(self, partition: FetchedPartition, offsets: Offsets) -> None:
        partition.known = offsets

    def mark_idle_except(self, partitions: Iterable[FetchedPartition]) -> None:
        """Mark all partitions except these as idle. The caller has just read all changed
        partitions.
        """
        self.changed = dict.fromkeys(partitions)

    def response(self, codec: Codec, changed: Mapping[FetchedPartition, bytes]) -> bytes:
        """Encode the response.

        `changed` has the encoded form of each partition that is not idle.
        """
        topics: dict[TopicKey, list[bytes]] = {}
        for partition, data in changed.items():
            topics.setdefault(partition.topic, []).append(data)
        return codec.encode(self.session_id, topics.items())

    def note_records_sent(self, partition: FetchedPartition) -> None:
        """Serve this partition last from now on, so that all get their turn even if responses are
        full (KIP-227).
        """
        partition.rank = next(self._ranks)

    def wake_all(self) -> None:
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
        if len(partitions) <= STEPS_BEFORE_FIRST_PAUSE:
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
