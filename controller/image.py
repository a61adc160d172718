"""The controller's in-memory copy of the metadata, called its *image*.

The Raft thread applies the metadata log, and passes each result to the event loop as an *event*
(state_machine.py). The image applies these events. It also keeps the recent changes in encoded
form, its *history*, so that a broker that reconnects needs no full snapshot.

Large events are applied in *steps*: a generator yields between them, so that the event loop can run
other tasks.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from typing import Final, assert_never

from controller.generated import control_pb2 as pb
from controller.metadata.codec import record_message
from controller.metadata.staging import replay, replay_atomically, split_into_steps
from controller.metadata.state import (
    BrokerRegistration,
    BrokerUnregistered,
    ClusterState,
    ControllerActivated,
    PartitionsChanged,
    Record,
)
from controller.state_machine import (
    EVENTS_PER_LOOP_ITERATION,
    CommandApplied,
    Event,
    SnapshotRestored,
)
from storage.process.slicing import Steps

HISTORY_BYTES_MAX: Final = 4 << 20
"""Limit for the changes kept for brokers that reconnect. A broker that needs older ones gets a
snapshot."""
HISTORY_CHANGES_MAX: Final = 10_000
"""The most changes that are kept. Each change uses about 200 bytes of memory in addition to its
records, which are often smaller.
"""
EPOCH_STARTS_MAX: Final = 1_000
CHUNK_BYTES: Final = 256 * 1024
"""Size of the records in one message, plus at most one record. gRPC's default limit is 4 MiB."""


@dataclass(frozen=True, slots=True)
class EncodedMetadataChange:
    """The encoded records that one command wrote, and their metadata offset."""

    offset: int
    chunks: tuple[bytes, ...]
    """The records, as `encode_record_chunks` encodes them. A small decoded message would use over
    ten times the memory.
    """

    @property
    def size(self) -> int:
        return sum(map(len, self.chunks))


def encode_record_chunks(records: Iterable[Record]) -> Iterator[bytes]:
    """Yield the records as encoded `SessionResponse` messages with no other field.

    A message contains the records of at most one step (`split_into_steps`).
    """
    for part in split_into_steps(records):
        chunk, size = pb.SessionResponse(), 0
        for message in map(record_message, part):
            if size >= CHUNK_BYTES:
                yield chunk.SerializeToString()
                chunk, size = pb.SessionResponse(), 0
            chunk.records.append(message)
            size += message.ByteSize()
        yield chunk.SerializeToString()


class Signal:
    """Wakes all waiting tasks once. Each then checks its condition again."""

    __slots__ = ("_waiters",)

    def __init__(self) -> None:
        self._waiters: set[asyncio.Future[None]] = set()

    def fire(self) -> None:
        waiters, self._waiters = self._waiters, set()
        for future in waiters:
            if not future.done():
                future.set_result(None)

    async def wait(self) -> None:
        future = asyncio.get_running_loop().create_future()
        self._waiters.add(future)
        try:
            await future
        finally:
            self._waiters.discard(future)


class MetadataImage:
    """The controller's image of the cluster on the event loop, with the recent changes as messages.

    `offset` is the position in the metadata log of the last command that changed something, and the
    same on every controller. A broker can therefore continue from its own offset with any
    controller.

    Only the event loop may use the image.
    """

    def __init__(self, history_bytes_max: int = HISTORY_BYTES_MAX) -> None:
        self.state = ClusterState()
        self.offset = 0
        self.applied_index = 0
        """The image contains every command up to this index, including those that changed
        nothing."""
        self.changed = Signal()
        self._history: deque[EncodedMetadataChange] = deque()
        self._history_start = 0
        """The offset just before the oldest retained change.

        A broker with a lower offset needs a snapshot.
        """
        self._history_bytes = 0
        self._history_bytes_max = history_bytes_max
        self._epoch_starts: deque[tuple[int, int]] = deque(maxlen=EPOCH_STARTS_MAX)
        """(controller epoch, offset before that epoch) for each epoch that began while this process
        ran.
        """
        self._events: deque[Steps[None]] = deque()
        """The events that are not applied completely, oldest first."""
        self._listeners: list[Callable[[BrokerRegistration], None]] = []
        self._removal_listeners: list[Callable[[int], None]] = []
        self.on_handover: Callable[[int], None] = lambda old_leader_id: None
        """Called with the id of each broker that has lost a leadership in the latest change."""

    def add_broker_listener(self, listener: Callable[[BrokerRegistration], None]) -> None:
        """Call `listener` with every changed registration, once the image contains the whole
        change."""
        self._listeners.append(listener)

    def add_unregistration_listener(self, listener: Callable[[int], None]) -> None:
        """Call `listener` with the id of every broker that was unregistered."""
        self._removal_listeners.append(listener)

    def receive(self, event: Event) -> None:
        """Apply an event from the metadata log. A large one takes several iterations of the event
        loop, and later events wait for it.
        """
        self._events.append(self.apply(event))
        if len(self._events) == 1:
            self._apply_queued_events()

    def _apply_queued_events(self) -> None:
        for _ in range(EVENTS_PER_LOOP_ITERATION):
            # A step that yields leaves its event unfinished until the loop's next iteration.
            if next(self._events[0], "done") is None:
                break
            self._events.popleft()
            if not self._events:
                return
        asyncio.get_running_loop().call_soon(self._apply_queued_events)

    def apply(self, event: Event) -> Steps[None]:
        """Apply one event in steps.

        The visible state switches to the result within a single step, so readers never see half of
        a change.
        """
        brokers: list[BrokerRegistration | BrokerUnregistered] = []
        epochs: list[int] = []
        old_leaders: set[int] = set()

        # Called for each record, to collect what the listeners must learn afterwards.
        def note(record: Record, before: ClusterState) -> None:
            if isinstance(record, BrokerRegistration | BrokerUnregistered):
                brokers.append(record)
            elif isinstance(record, ControllerActivated):
                epochs.append(record.controller_epoch)
            elif isinstance(record, PartitionsChanged):
                old_leaders.update(_replaced_leaders(record, before))

        match event:
            case CommandApplied(index, records):
                change = yield from _encode(index, records)
                yield from replay_atomically(self.state, records, note)
                self._epoch_starts.extend(
                    (controller_epoch, self.offset) for controller_epoch in epochs
                )
                self.applied_index = index
                if records:
                    self._add_to_history(change)
            case SnapshotRestored(offset, records):
                state = ClusterState()
                yield from replay(state, records, note)
                self.state = state
                self._forget_history(offset)
                self.applied_index = max(self.applied_index, offset)
                old_leaders.update(state.brokers)  # a snapshot does not show which leaders changed
            case _:
                assert_never(event)
        for broker_id in sorted(old_leaders):
            self.on_handover(broker_id)
        for broker in brokers:
            if isinstance(broker, BrokerRegistration):
                for listener in self._listeners:
                    listener(broker)
            else:
                for removed in self._removal_listeners:
                    removed(broker.broker_id)
        self.changed.fire()

    def _add_to_history(self, change: EncodedMetadataChange) -> None:
        self.offset = change.offset
        self._history.append(change)
        self._history_bytes += change.size
        while (
            self._history_bytes > self._history_bytes_max
            or len(self._history) > HISTORY_CHANGES_MAX
        ):
            oldest = self._history.popleft()
            self._history_bytes -= oldest.size
            self._history_start = oldest.offset

    def _forget_history(self, offset: int) -> None:
        self._history.clear()
        self._history_bytes = 0
        self._history_start = offset
        self.offset = offset

    def was_at_offset_in_epoch(self, controller_epoch: int, offset: int) -> bool:
        """Return whether this metadata was at `offset` in `controller_epoch`, as far as the image
        knows.

        Comparing offsets alone is not enough. Metadata that was restored from an old backup soon
        grows past any offset again, but with different changes and in a later controller epoch.
        """
        later = (start for epoch, start in self._epoch_starts if epoch > controller_epoch)
        return offset <= next(later, self.offset)

    def changes_since(self, offset: int) -> list[EncodedMetadataChange] | None:
        """Return the changes after `offset`, oldest first, or None if the history does not reach
        back that far.
        """
        if offset >= self.offset:
            return []
        if offset < self._history_start:
            return None
        newer: deque[EncodedMetadataChange] = deque()
        for change in reversed(self._history):
            if change.offset <= offset:
                break
            newer.appendleft(change)
        return list(newer)

    async def wait_for_log_index(self, index: int) -> None:
        """Wait until the image contains the command at `index`."""
        while self.applied_index < index:
            await self.changed.wait()

    async def wait_offset(self, offset: int) -> None:
        while self.offset < offset:
            await self.changed.wait()


def _replaced_leaders(record: PartitionsChanged, before: ClusterState) -> Iterator[int]:
    """Yield the former leader of each partition whose leader the record changes."""
    for partition in record.partitions:
        old = before.partition(record.topic_id, partition.index)
        if old is not None and old.leader_id is not None and old.leader_id != partition.leader_id:
            yield old.leader_id


def _encode(offset: int, records: Iterable[Record]) -> Steps[EncodedMetadataChange]:
    chunks: list[bytes] = []
    for part in split_into_steps(records):
        if chunks:
            yield
        chunks.extend(encode_record_chunks(part))
    return EncodedMetadataChange(offset, tuple(chunks))
