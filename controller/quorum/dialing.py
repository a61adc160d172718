"""The outgoing connection from this controller to one other voter of the Raft quorum.

A call carries Raft messages in one direction. Each `OutgoingVoterConnection` has a thread that
opens a call, and opens a new one whenever the call ends. A call begins with a handshake: this voter
sends a `Hello`, and the other voter responds with a `Welcome` or refuses the call. Messages are
dropped while no call is open. listening.py is the receiving side.
"""

from __future__ import annotations

import itertools
import logging
import socket
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from queue import Empty, SimpleQueue
from typing import Any

import grpc

from controller import distance
from controller.channels import channel_options
from controller.generated import raft_pb2, raft_pb2_grpc
from controller.quorum.fragments import FRAGMENT_BYTES, FragmentAckQueue, FragmentSender
from controller.quorum.keepalives import KEEPALIVE_SECONDS, KEEPALIVES_LEVEL_MIN
from controller.quorum.messages import (
    HELLO_METADATA_KEY,
    OTHER_CLUSTER_TEXT,
    VOTERS_METADATA_KEY,
    WELCOME_METADATA_KEY,
    Message,
    TransportEvents,
    VoterIdentity,
    encode_message,
)
from controller.quorum.timings import Timings
from controller.quorum.tls import QuorumTls
from ottla.core.addresses import Address
from ottla.core.clock import SystemClock
from ottla.core.health.problems import Problem, ProblemKind
from ottla.core.health.steps import Action, manual_step

_log = logging.getLogger(__name__)

# Per voter. If a slow voter lets the queue exceed this size, the call is replaced by a new one.
QUEUED_BYTES_MAX = 32 << 20
BATCH_BYTES_MAX = 1 << 20
_POLL_SECONDS = 0.5
_GONE_PROBE_PAUSES_MS = (0, 10, 30)
"""The pause before each connection attempt that tests whether a voter's process is gone.

There are several attempts, because a dying process may accept connections for a moment after its
calls have ended.
"""
DUPLICATE_REPORT_SECONDS = 10.0
"""A duplicate node id is reported only after this voter has been refused as a duplicate for this
long. Shorter refusals are normal after a restart, because the other voter may consider the previous
process's call open for up to 9.5 s.
"""
# After a refused call, the pause before the next attempt is this many times as long as usual. An
# incoming call from that voter ends the pause early.
REFUSAL_BACKOFF_FACTOR = 5


def open_channel(address: Address, peer_id: int, tls: QuorumTls | None) -> grpc.Channel:
    """Open a channel to the Raft listener of the node `peer_id`."""
    if tls is None or not tls.dials_with_tls:
        return grpc.insecure_channel(str(address), options=channel_options())
    options = (*channel_options(), ("grpc.ssl_target_name_override", tls.name_of(peer_id)))
    return grpc.secure_channel(str(address), tls.channel_credentials(), options=options)


class OutgoingQueue:
    """The messages of one call. The quorum's thread adds them, and a thread of gRPC sends them."""

    def __init__(self, sends_keepalives: Callable[[], bool] = lambda: False) -> None:
        self._sends_keepalives = sends_keepalives
        self._queue: SimpleQueue[raft_pb2.Message | None] = SimpleQueue()
        self._closed = False
        self._enqueued_bytes = self._dequeued_bytes = 0  # each has one writer, so they need no lock
        self.fragments: FragmentSender | None = None
        """Splits long batches. It is set before the first message if the receiver accepts
        fragments.
        """

    @property
    def queued_bytes(self) -> int:
        return self._enqueued_bytes - self._dequeued_bytes

    def put(self, message: raft_pb2.Message) -> bool:
        """Add a message. Returns False if the queue is full or closed."""
        size = message.ByteSize()
        if self._closed or self.queued_bytes + size > QUEUED_BYTES_MAX:
            return False
        self._enqueued_bytes += size
        self._queue.put(message)
        return True

    def close(self) -> None:
        self._closed = True
        self._queue.put(None)

    def __iter__(self) -> Iterator[raft_pb2.Batch]:
        """Yield the queued messages in batches, until the queue is closed.

        An idle call may get empty batches as keepalives.
        """
        messages, size = [], 0
        while True:
            try:
                message = self._queue.get(timeout=KEEPALIVE_SECONDS)
            except Empty:
                if self._sends_keepalives():
                    yield raft_pb2.Batch()
                continue
            if message is None or self._closed:
                return
            messages.append(message)
            size += message.ByteSize()
            if size >= BATCH_BYTES_MAX or self._queue.empty():
                self._dequeued_bytes += size
                if size > FRAGMENT_BYTES and self.fragments is not None:
                    yield from self.fragments.split(messages)
                else:
                    timestamp_ms = SystemClock().timestamp_ms()
                    yield raft_pb2.Batch(messages=messages, timestamp_ms=timestamp_ms)
                messages, size = [], 0


class _CallAttempt:
    """One call, shared by the thread that dials and the thread that waits for the call's end."""

    __slots__ = ("address", "connected", "ended", "is_over", "outgoing", "receipts")

    def __init__(self, address: Address, outgoing: OutgoingQueue) -> None:
        self.address = address
        self.outgoing = outgoing
        self.receipts = FragmentAckQueue()
        # set once either side has ended the call, and the reason is reported
        self.ended = threading.Event()
        self.connected = False
        self.is_over = False  # once set, the attempt reports no more events


class OutgoingVoterConnection:
    """The outgoing connection to one other voter. It rotates through `addresses`, which must not be
    empty.

    A voter accepts a call only if its number is higher than that of the previous call. All peers of
    a transport share the counter `call_numbers`, so the numbers keep rising if a voter is removed,
    added again, and gets a new `OutgoingVoterConnection`.
    """

    def __init__(
        self,
        identity: VoterIdentity,
        peer_id: int,
        addresses: Sequence[Address],
        events: TransportEvents,
        timings: Timings,
        tls: QuorumTls | None,
        call_numbers: Iterator[int],
    ) -> None:
        self._identity = identity
        self._peer_id = peer_id
        self.addresses = tuple(addresses)
        self._address = ""
        self._events = events
        self._timings = timings
        self._tls = tls
        self._call_numbers = call_numbers
        self._call_number = 0
        self._outgoing: OutgoingQueue | None = None
        self._last_message: Message | None = None
        self._last_encoded = raft_pb2.Message()
        """The encoding of `_last_message`. It is cached because an idle voter sends the same
        message again and again.
        """
        self._call: Any = None
        self._event_lock = threading.Lock()
        self._closing = threading.Event()
        self._dial_requested = threading.Event()
        self.fault = ""
        """Why one side refused the last call; empty if neither did."""
        self.problem: Problem | None = None
        """The problem to report while the refusals show a mistake that an operator must correct."""
        self.connected_address: Address | None = None
        """The address at which the voter last accepted a call."""
        self._duplicate_since: float | None = None
        self._was_refused = False
        self._thread = threading.Thread(
            target=self._run, name=f"quorum-dial-{peer_id}", daemon=True
        )

    @property
    def queued_bytes(self) -> int:
        outgoing = self._outgoing
        return 0 if outgoing is None else outgoing.queued_bytes

    @property
    def is_running(self) -> bool:
        return self._thread.is_alive()

    def start(self) -> None:
        self._thread.start()

    def send(self, message: Message) -> None:
        if (outgoing := self._outgoing) is None:
            return
        if message != self._last_message:
            self._last_message, self._last_encoded = message, encode_message(message)
        if not outgoing.put(self._last_encoded):
            # The message is lost, and one call must not have gaps. Later messages need a new call.
            self._hang_up()

    def dial_now(self) -> None:
        """Dial without waiting for the next attempt, because the peer has just called and is
        therefore up.
        """
        self._dial_requested.set()

    def redial(self) -> None:
        """Replace the call, because the voter has restarted.

        A proxy may have kept the call to its previous process open.
        """
        self._hang_up()
        self._dial_requested.set()

    def close(self) -> None:
        with self._event_lock:
            self._closing.set()
        self._dial_requested.set()
        self._hang_up()

    def join(self, timeout_seconds: float) -> bool:
        """Wait until the thread ends after `close`. Returns whether it ended in time."""
        self._thread.join(timeout_seconds)
        return not self._thread.is_alive()

    def _hang_up(self) -> None:
        outgoing, call = self._outgoing, self._call
        if outgoing is not None:
            outgoing.close()
        if call is not None:
            call.cancel()

    def _run(self) -> None:
        """Open one call after another, with a pause between them, until `close`."""
        pause = self._timings.dial_retry_ms / 1000
        not_before = float("-inf")
        for number in itertools.count():
            self._dial_requested.clear()
            # Taken before `_closing` is checked, so that a Peer that replaces this one has higher
            # numbers.
            self._call_number = next(self._call_numbers)
            if self._closing.is_set():
                distance.forget(self)
                return
            address = self.addresses[number % len(self.addresses)]
            self._address = str(address)
            # Each attempt has its own channel. A channel backs off for up to a second after
            # failures, and a voter that returns would have to wait that long for votes.
            with open_channel(address, self._peer_id, self._tls) as channel:
                self._connect(raft_pb2_grpc.RaftStub(channel), address)
            if self._dial_requested.wait(
                REFUSAL_BACKOFF_FACTOR * pause if self._was_refused else pause
            ):
                # Two voters that refuse each other must not call each other back in an endless
                # loop.
                self._closing.wait(max(0.0, not_before - time.monotonic()))
                not_before = time.monotonic() + pause

    def _connect(self, stub: raft_pb2_grpc.RaftStub, address: Address) -> None:
        """Open one call and return when it has ended."""
        self._was_refused = False
        hello = self._identity.hello(self._peer_id, self._call_number)
        attempt = _CallAttempt(
            address, OutgoingQueue(lambda: self._events.level >= KEEPALIVES_LEVEL_MIN)
        )
        call: Any = stub.Exchange(
            iter(attempt.outgoing), metadata=((HELLO_METADATA_KEY, hello.SerializeToString()),)
        )
        self._call = call
        timer = threading.Timer(self._timings.dial_timeout_ms / 1000, call.cancel)
        timer.daemon = True
        timer.start()
        threading.Thread(
            target=self._await_call,
            args=(call, attempt, timer),
            name=f"quorum-call-{self._peer_id}",
            daemon=True,
        ).start()
        # The thread above waits for the call, and this one only watches it. gRPC can end a call
        # without waking the thread that waits for its metadata or messages. If this thread waited
        # there, that voter would never be dialed again.
        was_dial_requested = is_measured = needs_longer_timeout = False
        # A distant peer has a long round trip, which lengthens the time-outs (distance.py).
        had_distant_peer = distance.has_distant_peer()
        while not attempt.ended.wait(_POLL_SECONDS):
            if call.done() and not attempt.ended.wait(_POLL_SECONDS):
                _log.warning("gRPC did not report the end of a call to voter %d", self._peer_id)
                break
            if was_dial_requested and not attempt.connected:
                # The voter has called us, so it is up, but this attempt hangs. Its host name may
                # resolve to a new address.
                break
            was_dial_requested = self._dial_requested.is_set()
            if needs_longer_timeout:
                # Reconnect one poll after the measurement, so that the other voter has had time to
                # extend its election timeout.
                break
            if attempt.connected and not is_measured:
                is_measured = self._try_measure_round_trip(address)
                # If the voter turns out to be distant, the call's ping time-out is too short. The
                # call must then be opened again.
                needs_longer_timeout = distance.has_distant_peer() and not had_distant_peer
        timer.cancel()
        with self._event_lock:
            attempt.is_over = True
        self._outgoing = None
        attempt.outgoing.close()
        call.cancel()
        attempt.receipts.close()
        if attempt.connected:
            self._emit(lambda: self._events.disconnected(self._peer_id))
            if self._is_connection_refused(address):
                self._emit(lambda: self._events.gone(self._peer_id))

    def _try_measure_round_trip(self, address: Address) -> bool:
        """Measure the round trip with a separate connection, since gRPC hides the socket of the
        call.

        Returns whether the measurement succeeded.
        """
        try:
            with socket.create_connection(address, _POLL_SECONDS) as probe:
                distance.record_round_trip(self, probe)
        except OSError:
            return False
        return True

    def _is_connection_refused(self, address: Address) -> bool:
        """Return whether no process listens at that address. The kernel then refuses connections at
        once. A time-out or a missing route proves nothing.
        """
        for pause_ms in _GONE_PROBE_PAUSES_MS:
            if self._closing.wait(pause_ms / 1000):
                break
            try:
                socket.create_connection(address, _POLL_SECONDS).close()
            except ConnectionRefusedError:
                return True
            except OSError:
                break
        return False

    def _await_call(self, call: Any, attempt: _CallAttempt, timer: threading.Timer) -> None:
        """Wait until the voter accepts the call, and then until the call ends."""
        try:
            if self._closing.is_set():
                return
            welcome = self._read_handshake_response(call)
            timer.cancel()
            if welcome is None:
                return
            receipts = attempt.receipts
            if welcome.accepts_fragments:
                sender = FragmentSender(iter(receipts), SystemClock(), receipts.expect)
                attempt.outgoing.fragments = sender
            with self._event_lock:
                if self._closing.is_set() or attempt.is_over:
                    return
                self._outgoing = attempt.outgoing
                self.fault, self.problem, self._duplicate_since = "", None, None
                self.connected_address = attempt.address
                attempt.connected = True
                self._events.connected(self._peer_id, welcome.directory_id)
            call.add_done_callback(lambda _: receipts.close())
            receipts.read(call)
            for _ in call:  # raises RpcError with the reason why the call ended
                pass
        except grpc.RpcError as error:
            if not attempt.is_over:
                self._report_call_error(error)
        finally:
            attempt.ended.set()

    def _emit(self, event: Callable[[], None]) -> None:
        """Report an event, unless this Peer is closed: a new Peer may be connected to that voter by
        then."""
        with self._event_lock:
            if not self._closing.is_set():
                event()

    def _read_handshake_response(self, call: Any) -> raft_pb2.Welcome | None:
        """Return the response to the handshake, or None if it is not from the expected voter and
        disk.
        """
        encoded = dict(call.initial_metadata()).get(WELCOME_METADATA_KEY)
        if encoded is None:
            for _ in call:  # raises RpcError with the reason for the refusal
                pass
            return None
        welcome = raft_pb2.Welcome.FromString(encoded)
        fault = self._events.fault_of(self._peer_id, welcome.directory_id)
        if fault is not None:
            # Do not reuse the text of `fault_of`. That text is for refusals, and would suggest that
            # the local voter has the wrong disk.
            fault = f"node {self._peer_id} responds, but not with the disk of a voter"
        if welcome.node_id != self._peer_id:
            fault = (
                f"voter {welcome.node_id} responds at {self._address}, where another is expected"
            )
        if fault is not None:
            self._log_fault_once(fault)
            return None
        return welcome

    def _report_call_error(self, error: grpc.RpcError) -> None:
        """Record why the call was refused or has ended, and any problem for an operator."""
        code, details = error.code(), error.details() or ""
        if code == grpc.StatusCode.ALREADY_EXISTS:
            self._report_duplicate_node_id(details)
            return
        self.problem = self._duplicate_since = None
        if code == grpc.StatusCode.PERMISSION_DENIED:
            self._was_refused = True
            if details.startswith(OTHER_CLUSTER_TEXT):
                self.problem = Problem.with_steps(
                    ProblemKind.FOREIGN_CONTROLLER,
                    f"{self._address}, the address of voter {self._peer_id}, leads to another "
                    "cluster",
                    manual_step(
                        Action.CHANGE_SETTINGS,
                        "correct controller.quorum.voters, or stop the node at that address",
                        node_ids=[self._identity.node_id],
                    ),
                )
            trailing: Any = error.trailing_metadata() or ()
            for encoded in (value for name, value in trailing if name == VOTERS_METADATA_KEY):
                committed = raft_pb2.CommittedVoters.FromString(encoded)
                self._events.voters_reported(committed.index, committed.voters)
            self._log_fault_once(f"voter {self._peer_id} refuses calls from this voter: {details}")
        elif code != grpc.StatusCode.CANCELLED:
            self.fault = ""
            _log.debug("the call to voter %d ended: %s %s", self._peer_id, code, details)

    def _report_duplicate_node_id(self, details: str) -> None:
        """Handle a refusal as a duplicate. It becomes a problem after DUPLICATE_REPORT_SECONDS."""
        now = time.monotonic()
        if self._duplicate_since is None:
            self._duplicate_since = now
        elif now - self._duplicate_since >= DUPLICATE_REPORT_SECONDS:
            self._was_refused = True
            self._log_fault_once(f"voter {self._peer_id} refuses calls from this voter: {details}")
            self.problem = Problem.with_steps(
                ProblemKind.DUPLICATE_NODE_ID,
                f"another process runs as voter {self._identity.node_id} with a copy of the same "
                "metadata folder",
                manual_step(Action.STOP_NODE, "stop the process with the copy"),
                manual_step(
                    Action.CHANGE_SETTINGS,
                    "give it its own node.id and an empty metadata.log.dir, and start it with "
                    "--join",
                ).only_if("if it is meant to be a new controller"),
            )

    def _log_fault_once(self, fault: str) -> None:
        """Log a fault once, not at each attempt."""
        if fault != self.fault:
            self.fault = fault
            _log.warning("%s", fault)
