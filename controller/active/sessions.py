"""The streams that send the metadata to brokers. Brokers report how far they have applied it.

A *session* is one stream between a broker's process and the active controller. The controller sends
the recent changes that its copy of the metadata (the *image*) retains. A broker that has no
metadata, or needs older changes, gets a snapshot in chunks. If a broker is ahead, it waits for this
controller and never receives older metadata (SAFETY.md, rule 13). The controller responds to each
message with at least one message, so that the broker notices a silent controller.

A *confirmation* is the controller's short guarantee that no other broker leads this broker's
partitions. A *handover* is a change that moves a leadership away from a confirmed broker
(confirmations.py).
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Callable, Iterable, Iterator
from typing import Final, Protocol

from controller.active.confirmations import ReceivedHeartbeat
from controller.decisions.upgrades import FIRST_RELEASE
from controller.generated import control_pb2 as pb
from controller.image import MetadataImage, Signal, encode_record_chunks
from ottla.core.errors import ProtocolError

EMPTY_FIRST_PART_ABOVE_BYTES: Final = 4 * 1024
"""A larger message is preceded by an empty one: see `_with_empty_part_first`."""
UNCONFIRMED_HEARTBEATS_MAX: Final = 64


class Connection(Protocol):
    """The connection that carries a session."""

    def ping(self, on_pong: Callable[[], None]) -> None:
        """Send a ping, and call `on_pong` when the broker's process responds."""
        ...


class BrokerSession:
    """The stream of one broker.

    `applied_offset` and `ready` are the broker's last reported values.
    """

    def __init__(self, broker_id: int, broker_epoch: int, applied_offset: int) -> None:
        self.broker_id = broker_id
        self.broker_epoch = broker_epoch
        self.applied_offset = applied_offset
        self.known_offset = applied_offset
        """The metadata offset up to which the broker knows of the leaderships that it has lost.
        """
        # The heartbeats for which the broker has received no confirmation yet, oldest first.
        self.unconfirmed: deque[ReceivedHeartbeat] = deque(maxlen=UNCONFIRMED_HEARTBEATS_MAX)
        self.ready = False
        self.is_full = False
        """Whether the broker has reported that no log directory can store records."""
        self.unreachable_broker_ids: frozenset[int] = frozenset()
        """The brokers from which this broker cannot replicate, because they do not respond to it.
        """
        self.heard_ms = 0
        """When the last message of the broker arrived."""
        self.software = FIRST_RELEASE
        """The release that the broker reports when the session begins."""
        self.connection: Connection | None = None
        self.ended: ProtocolError | None = None
        """Why the session must end. The stream's writer sends this error to the broker."""
        self.disks: pb.DiskReport | None = None
        self.disks_ms = 0
        """When `disks` arrived."""
        self.wants_disks = False
        """Whether the next message asks the broker for a disk report."""
        # Set to make the stream's writer look for something to send.
        self.wake = asyncio.Event()
        self.wake.set()
        self._sent_offset = applied_offset
        self._announced_offset = 0
        self._owes_response = True

    def heard(self, request: pb.SessionRequest, now_ms: int) -> None:
        """Record what the broker reports in a heartbeat, and wake the stream's writer."""
        self.heard_ms = now_ms
        self.applied_offset = max(self.applied_offset, request.applied_offset)
        self.known_offset = max(self.known_offset, self.applied_offset, request.handover_offset)
        if request.number:
            self.unconfirmed.append(ReceivedHeartbeat(request.number, now_ms))
        self.ready = request.ready
        self.is_full = request.is_full
        self.unreachable_broker_ids = frozenset(request.unreachable_broker_ids)
        self._owes_response = True
        self.wake.set()

    def request_disk_report(self) -> None:
        self.wants_disks = self._owes_response = True
        self.wake.set()

    def end(self, why: ProtocolError) -> None:
        if self.ended is None:
            self.ended = why
        self.wake.set()

    def announce(self, handover_offset: int, controller_epoch: int) -> Iterator[pb.SessionResponse]:
        """Yield a message that announces a handover to the broker, unless it was announced before.

        `handover_offset` is 0 if the broker loses no partition.
        """
        if handover_offset > self._announced_offset:
            self._announced_offset = handover_offset
            yield pb.SessionResponse(
                controller_epoch=controller_epoch, handover_offset=handover_offset
            )

    def next_messages(
        self,
        image: MetadataImage,
        controller_epoch: int,
        confirmation: pb.Confirmation | None = None,
    ) -> Iterator[pb.SessionResponse]:
        """Yield the messages to send to the broker.

        The caller sends all of them, in order, before it calls this method again. The image may
        change between two messages.
        """
        offset = image.offset
        confirmed_number = 0 if confirmation is None else confirmation.number
        while self.unconfirmed and self.unconfirmed[0].number <= confirmed_number:
            self.unconfirmed.popleft()
        changes = image.changes_since(self._sent_offset) if self._sent_offset else None
        if changes is None and offset == 0:
            changes = []  # there is no metadata yet
        # The broker has no metadata, or needs changes that the image has dropped.
        if changes is None:
            chunks = encode_record_chunks(image.state.copy().to_records())
            yield from _chunked_responses(chunks, offset, controller_epoch, snapshot=True)
        for change in changes or ():
            yield from _chunked_responses(
                change.chunks, change.offset, controller_epoch, snapshot=False
            )
        self._sent_offset = max(self._sent_offset, offset)
        if confirmation is not None or (changes == [] and self._owes_response):
            yield pb.SessionResponse(
                controller_epoch=controller_epoch,
                offset=self._sent_offset,
                confirmation=confirmation,
            )
        self._owes_response = False


def _chunked_responses(
    chunks: Iterable[bytes], offset: int, controller_epoch: int, *, snapshot: bool
) -> Iterator[pb.SessionResponse]:
    """Yield one change or snapshot as messages. Each message but the last has `more` set."""
    message = pb.SessionResponse(
        controller_epoch=controller_epoch, offset=offset, snapshot_start=snapshot
    )
    for chunk in chunks:
        if message.records:
            message.more = True
            yield from _with_empty_part_first(message)
            message = pb.SessionResponse(controller_epoch=controller_epoch, offset=offset)
        message.MergeFromString(chunk)
    yield from _with_empty_part_first(message)


def _with_empty_part_first(message: pb.SessionResponse) -> Iterator[pb.SessionResponse]:
    """Yield the message, preceded by an empty part if the message is long.

    gRPC delivers a message only when it is complete, which can take long on a slow network link.
    The empty part arrives quickly and proves that the controller is alive. Without it, the broker
    would mistake a slow link for a silent controller.
    """
    if message.ByteSize() > EMPTY_FIRST_PART_ABOVE_BYTES:
        yield pb.SessionResponse(
            controller_epoch=message.controller_epoch, offset=message.offset, more=True
        )
    yield message


class Sessions:
    """The sessions of all brokers. Only the newest session of a broker counts."""

    def __init__(self) -> None:
        self._by_broker: dict[int, BrokerSession] = {}
        self.changed = Signal()
        """Fires when a broker sends a message, and when a session begins or ends."""

    def begin(self, session: BrokerSession, why: ProtocolError) -> None:
        """Add a session. If the broker has an older one, end it for the reason `why`."""
        before = self._by_broker.get(session.broker_id)
        if before is not None:
            before.end(why)
        self._by_broker[session.broker_id] = session
        self.changed.fire()

    def remove(self, session: BrokerSession) -> bool:
        """Remove a session whose stream has ended. Returns whether it was the broker's newest."""
        if self._by_broker.get(session.broker_id) is not session:
            return False
        del self._by_broker[session.broker_id]
        self.changed.fire()
        return True

    def get(self, broker_id: int) -> BrokerSession | None:
        return self._by_broker.get(broker_id)

    def end_all(self, why: ProtocolError) -> None:
        for session in self._by_broker.values():
            session.end(why)

    def wake_all(self) -> None:
        for session in self._by_broker.values():
            session.wake.set()

    def all(self) -> list[BrokerSession]:
        return list(self._by_broker.values())

    def full_broker_ids(self) -> list[int]:
        return sorted(s.broker_id for s in self._by_broker.values() if s.is_full)

    def cannot_follow(self, broker_id: int, leader_id: int) -> bool:
        """Return whether the broker has reported that `leader_id` does not respond to it."""
        session = self._by_broker.get(broker_id)
        return session is not None and leader_id in session.unreachable_broker_ids

    def behind(self, offset: int) -> list[BrokerSession]:
        """Return the sessions whose broker has not applied everything up to `offset`."""
        return [s for s in self._by_broker.values() if s.applied_offset < offset]
