"""Splits large batches of Raft messages into fragments, to keep the leader on a slow network.

A *batch* is a group of Raft messages.

gRPC delivers only whole messages. If entries or a snapshot take longer to transfer than the
election timeout, the follower receives nothing in that time and starts an election. The next leader
would fail in the same way. Two measures prevent that:

- Each fragment carries a heartbeat, which is an empty InstallSnapshot. It restarts the receiver's
  election timeout, gets a response, and changes no log.
- The receiver sends a *receipt* for each fragment, and the sender limits the fragments in flight.
  Otherwise gRPC's pings would wait behind them until gRPC closes the connection.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterator, Sequence
from queue import SimpleQueue

from google.protobuf.message import DecodeError as ProtobufDecodeError

from controller.channels import MESSAGE_BYTES_MAX
from controller.generated import raft_pb2
from ottla.core.clock import Clock
from ottla.core.errors import DecodeError

FRAGMENT_BYTES = 4 * 1024  # 33 ms at 1 Mbit/s
WINDOW_MIN, WINDOW_MAX = 2, 128  # fragments in flight
SLOW_ACK_AFTER_MS = 350  # A later receipt shrinks the window. This is a third of a ping's time-out.
HEARTBEAT_INTERVAL_MS_MIN = 30
"""The receiver drops a fragment's heartbeat if it delivered one less than this long ago."""


class FragmentAckQueue:
    """Passes the receipts of one call from the thread that reads it to the thread that sends.

    Each receipt must be read even if no fragment follows: gRPC may not report the end of a call
    that has an unread response. The call is not read at other times, because gRPC wakes a reading
    thread after each message that is sent.
    """

    def __init__(self) -> None:
        # In both queues, True stands for a receipt and False for the end of the call.
        self._expected: SimpleQueue[bool] = SimpleQueue()
        self._arrived: SimpleQueue[bool] = SimpleQueue()

    def expect(self) -> None:
        """Make `read` wait for one more receipt, because a fragment is being sent."""
        self._expected.put(True)

    def read(self, call: Iterator[object]) -> None:
        """Read the expected receipts from the call, until `close` or until a read finds the call
        ended.

        Blocks, and raises the call's RpcError.
        """
        while self._expected.get() and next(call, None) is not None:
            self._arrived.put(True)

    def close(self) -> None:
        self._expected.put(False)
        self._arrived.put(False)

    def __iter__(self) -> Iterator[object]:
        return iter(self._arrived.get, False)


class FragmentSender:
    """Splits batches into fragments for one call.

    `receipts` blocks until the next receipt arrives. The *window* is the most fragments that may be
    sent without a receipt.
    """

    def __init__(
        self,
        receipts: Iterator[object],
        clock: Clock,
        on_fragment: Callable[[], None] = lambda: None,
    ) -> None:
        self._receipts = receipts
        self._clock = clock
        self._on_fragment = on_fragment
        self._window: float = WINDOW_MIN
        self._sent_ms: deque[int] = deque()
        """The send time of each fragment whose receipt has not been consumed yet."""

    def split(self, messages: Sequence[raft_pb2.Message]) -> Iterator[raft_pb2.Batch]:
        """Yield the messages as fragments. Blocks while the window is full, and ends early if the
        call has ended.
        """
        encoded = raft_pb2.Batch(messages=messages).SerializeToString()
        heartbeat = _empty_append_entries_for(messages)
        for start in range(0, len(encoded), FRAGMENT_BYTES):
            try:
                self._wait_for_window()
            except StopIteration:
                return
            self._sent_ms.append(self._clock.now_ms())
            self._on_fragment()
            yield raft_pb2.Batch(
                messages=heartbeat,
                timestamp_ms=self._clock.timestamp_ms(),
                fragment=encoded[start : start + FRAGMENT_BYTES],
                is_last_fragment=start + FRAGMENT_BYTES >= len(encoded),
            )

    def _wait_for_window(self) -> None:
        """Consume receipts until another fragment may be sent.

        A quick receipt widens the window, and a slow one narrows it.
        """
        while len(self._sent_ms) >= self._window:
            next(self._receipts)
            if self._clock.now_ms() - self._sent_ms.popleft() <= SLOW_ACK_AFTER_MS:
                self._window = min(self._window + 0.5, WINDOW_MAX)
            else:
                self._window = max(self._window - 1, WINDOW_MIN)


def _empty_append_entries_for(messages: Sequence[raft_pb2.Message]) -> list[raft_pb2.Message]:
    """Return a heartbeat (an empty InstallSnapshot, which is an AppendEntries on the wire) with the
    term of the first AppendEntries in `messages`.

    Returns an empty list if there is no AppendEntries.
    """
    for message in messages:
        if message.HasField("append_entries"):
            empty = raft_pb2.AppendEntries(
                term=message.append_entries.term,
                commit_index=message.append_entries.commit_index,
                snapshot=raft_pb2.SnapshotPiece(),
            )
            return [raft_pb2.Message(append_entries=empty)]
    return []


class FragmentReceiver:
    """The receiving end of one call."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._encoded = bytearray()
        self._next_heartbeat_ms = clock.now_ms()

    def receive(self, batch: raft_pb2.Batch) -> Sequence[raft_pb2.Message]:
        """Process one fragment, and return the messages to deliver. Raises DecodeError.

        The last fragment yields the reassembled messages. Any other fragment yields its heartbeat,
        or nothing.
        """
        self._encoded += batch.fragment
        if len(self._encoded) > MESSAGE_BYTES_MAX:
            raise DecodeError(f"the fragments of a batch exceed {MESSAGE_BYTES_MAX} bytes")
        if batch.is_last_fragment:
            encoded, self._encoded = bytes(self._encoded), bytearray()
            try:
                return raft_pb2.Batch.FromString(encoded).messages
            except ProtobufDecodeError:
                raise DecodeError("the fragments do not form a batch") from None
        if (now_ms := self._clock.now_ms()) < self._next_heartbeat_ms:
            return ()
        self._next_heartbeat_ms = now_ms + HEARTBEAT_INTERVAL_MS_MIN
        return batch.messages
