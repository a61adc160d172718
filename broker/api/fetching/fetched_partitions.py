"""A fetch session (KIP-227): the partitions that a consumer fetches, and which of them to read.

Each partition of a session is in one of two states:

    idle      Its last read found nothing to send, and its replica will report the next change.
              No fetch touches it.
    changed   Every fetch reads it: it is new, its replica has reported a change, the client has
              sent another offset, or its last read found records, a backlog or an error.

A partition becomes idle in two ways. Either a read finds nothing to send, and marks it idle before
any other task can append (`note_read`, `mark_idle_except`). Or the client requests the offset at
which the last read ended, and the replica has reported no change since (`move`). Sending a response
never makes a partition idle. If a response is throttled, cancelled or lost, the next fetch
therefore reads its records again.

A *reader* (handlers/fetch_reader.py) is a client with its rights and fetch options. At a *pause*,
long work lets other tasks run, which may change the session.
"""

from __future__ import annotations

from collections.abc import Hashable, Iterable, Mapping
from dataclasses import dataclass
from itertools import count
from operator import attrgetter
from typing import Final, Protocol, TypeAlias

from broker.api.fetching.wire import TopicKey
from broker.replication.interfaces import ConsumerVisibleOffsets
from broker.replication.partition import Partition
from storage.process.slicing import STEPS_BEFORE_FIRST_PAUSE, detach, pause
lazy from broker.api.fetching.history import FetchHistory
lazy from broker.api.fetching.wire import Codec, PartitionFetchPosition, PartitionKey

NO_SESSION: Final = 0

FetcherKey: TypeAlias = tuple[str, str]
"""The id and the host of a client."""

_get_rank: Final = attrgetter("rank")


class WaitingFetch(Protocol):
    """A fetch that has no response yet."""

    def wake(self, partition: FetchedPartition | None) -> None:
        """Handle a change of `partition`, or of any partition if it is None.

        It is called synchronously by the code that made the change, such as an append.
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
    known: ConsumerVisibleOffsets | None = None
    """The high watermark, last stable offset and log start offset that the client received last, or
    will receive with the next full response.
    """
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
    def from_position(cls, topic: TopicKey, position: PartitionFetchPosition) -> FetchedPartition:
        index, leader_epoch, fetch_offset, bytes_max = position
        return cls(topic, index, fetch_offset, bytes_max, leader_epoch)

    @property
    def key(self) -> PartitionKey:
        return self.topic, self.index

    def wake(self) -> None:
        """Mark the partition as changed, and wake the fetches that wait.

        The replica calls this method. If the partition is already marked and no fetch waits, it
        unsubscribes from the replica. Appends then spend no time on a session that its client has
        abandoned.
        """
        self.idle_offset = None
        if (session := self.session) is not None:
            if self in session.changed and not session.waiters:
                self.unsubscribe()
            session.changed[self] = None
            for waiter in session.waiters:
                waiter.wake(self)

    def subscribe(self, replica: Partition) -> None:
        """Make `replica` call `wake` when it changes."""
        if self.replica is not replica:
            self.unsubscribe()
            self.replica = replica
            replica.consumer_view.add_waiter(self)

    def unsubscribe(self) -> None:
        if self.replica is not None:
            self.replica.consumer_view.remove_waiter(self)
            self.replica = self.reader = self.idle_offset = None


class FetchSession:
    """The partitions that one client fetches.

    A fetch without a session id uses a temporary instance, which has `is_closed` set.
    """

    responds_with_idle_partitions = False
    """Whether each response also includes the idle partitions."""

    def __init__(self, by_topic_id: bool, owner: str = "") -> None:
        self.owner = owner
        self.by_topic_id = by_topic_id
        self.session_id = NO_SESSION
        """The session id for the response. For a closed session it is NO_SESSION."""
        self.epoch = 1
        """The session epoch that the next request must have."""
        # The monotonic time of the session's last use.
        self.used_ms = 0
        self.fetcher: FetcherKey = ("", "")
        self.history: FetchHistory | None = None
        """Records the time of the last fetch for each partition that leaves the session."""
        self.is_closed = True
        self.partitions: dict[PartitionKey, FetchedPartition] = {}
        # The partitions that the next fetch must read. The dict serves as an ordered set.
        self.changed: dict[FetchedPartition, None] = {}
        self.reader: Hashable = None
        """The `Reader.key` of the last read.

        If a fetch has a different key, all partitions are read again.
        """
        self.waiters: dict[WaitingFetch, None] = {}
        self._ranks = count()
        # How many partitions `note_read` has removed from `changed` since it rebuilt that dict.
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
                None  # only the full handler checks `last_fetched_epoch`
            )
        self.changed[partition] = None
        return partition

    def move(self, topic: TopicKey, position: PartitionFetchPosition) -> FetchedPartition | None:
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
        is_caught_up = partition.fetch_offset == partition.idle_offset
        if is_caught_up and is_same_reader and partition.known is not None:
            self.changed.pop(partition, None)
            if self.responds_with_idle_partitions:
                self.store_idle_offsets(partition, partition.known)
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

    def partitions_to_read(self, reader: Hashable) -> list[FetchedPartition]:
        """Return the changed partitions, in the order in which they are served."""
        if reader != self.reader and len(self.changed) < len(self.partitions):
            self.changed = dict.fromkeys(self.partitions.values())
        self.reader = reader
        return self._changed_in_order()

    def _changed_in_order(self) -> list[FetchedPartition]:
        return sorted(self.changed, key=_get_rank)

    def note_read(
        self,
        partition: FetchedPartition,
        replica: Partition,
        idle_at: ConsumerVisibleOffsets | None,
    ) -> None:
        """Record that a partition was read, and subscribe it to the replica's changes.

        `idle_at` is the replica's offsets if the read found nothing to send, and otherwise None.
        """
        if partition.session is not self:
            return  # another request has removed the partition during a pause
        partition.subscribe(replica)
        if idle_at is not None:
            self.store_idle_offsets(partition, idle_at)
            self.changed.pop(partition, None)
            self._removals += 1
            if self._removals > STEPS_BEFORE_FIRST_PAUSE + len(self.changed):
                # Rebuild the dict after many removals. A dict never shrinks by itself, and each
                # iteration would visit its empty slots.
                self.changed, self._removals = dict.fromkeys([*self.changed]), 0

    def store_idle_offsets(
        self, partition: FetchedPartition, offsets: ConsumerVisibleOffsets
    ) -> None:
        """Record the offsets with which the partition has become idle."""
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
        return codec.encode(self.session_id, topics, topics.values())

    def move_to_end_of_order(self, partition: FetchedPartition) -> None:
        """Move this partition to the end of the serving order.

        Otherwise the first partitions could fill every response, and starve the others (KIP-227).
        """
        partition.rank = next(self._ranks)

    def wake_all(self) -> None:
        for waiter in self.waiters:
            waiter.wake(None)

    def leave(self, waiter: WaitingFetch) -> None:
        """Remove a fetch that has finished waiting. The last fetch frees a closed session."""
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

        # Release a large session in the background, with pauses for other tasks.
        detach(release)

    def _release(self, partition: FetchedPartition) -> None:
        partition.unsubscribe()
        partition.session = None
        if self.history is not None:
            self.history.note(self.fetcher, partition.key, self.used_ms)
        self.changed.pop(partition, None)
