"""The Raft listener: the gRPC server on which a controller receives from the other controllers.

A call of another voter (dialing.py) begins with a handshake, the `Hello`. The listener accepts only
known nodes, and keeps one call per node id. It also refuses a second process that runs on a copy of
a voter's metadata folder.

The separate `Status` request reports this controller's state, also to controllers that are not
voters yet.
"""

from __future__ import annotations

import logging
import threading
from collections import deque
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from typing import Any

import grpc

from controller.callers import RefusalLog
from controller.channels import SERVER_OPTIONS
from controller.decisions.upgrades import NodeRelease
from controller.generated import raft_pb2, raft_pb2_grpc
from controller.metadata.rules import METADATA_VERSION_FEATURE
from controller.quorum.fragments import FragmentReceiver
from controller.quorum.keepalives import KEEPALIVES_LEVEL_MIN, SilenceTimer
from controller.quorum.messages import (
    HELLO_METADATA_KEY,
    OTHER_CLUSTER_TEXT,
    PROTOCOL_VERSION,
    VOTERS_METADATA_KEY,
    WELCOME_METADATA_KEY,
    TransportEvents,
    VoterIdentity,
    decode_message,
)
from controller.quorum.mixed_port import TlsOrPlaintextPort
from controller.quorum.tls import QuorumTls, certificate_names, peer_certificate_chain
from controller.quorum.voter_set import VOTERS_MAX
from ottla.core.addresses import Address
from ottla.core.clock import Clock, SystemClock
from ottla.core.errors import ConfigError, DecodeError
from ottla.core.identifiers import Uuid
from ottla.core.levels import Level

_log = logging.getLogger(__name__)

INCOMING_CALLS_MAX = 4 * VOTERS_MAX + 4  # each call occupies a thread, a refused one only briefly
PEER_WALL_TIME_AGE_MS_MAX = 2_000
"""How long the last reported wall time of a silent voter is used."""
REMEMBERED_PROCESSES_MAX = 64  # accepted processes that are remembered


@dataclass(slots=True, eq=False)
class _IncomingCall:
    """The accepted call of another voter."""

    peer_id: int
    directory_id: Uuid
    number: tuple[int, int]
    """The caller's incarnation, which counts its starts, and the number of the call in that
    process.
    """
    process: int
    """A random number that distinguishes two processes which run on copies of one metadata folder.
    """
    context: grpc.ServicerContext
    silence: SilenceTimer = field(default_factory=SilenceTimer)

    @property
    def sender(self) -> tuple[Uuid, int, int]:
        """Identifies the process that calls."""
        return self.directory_id, self.number[0], self.process


class RaftListener(raft_pb2_grpc.RaftServicer):
    """The gRPC server that accepts the calls of other voters.

    It calls `on_called`, from any thread, with each voter that it accepts. It calls
    `on_stale_call_replaced` instead if the call of that voter's dead process was still open.
    """

    def __init__(
        self,
        identity: VoterIdentity,
        events: TransportEvents,
        tls: QuorumTls | None,
        on_called: Callable[[int], None] = lambda peer_id: None,
        on_stale_call_replaced: Callable[[int], None] = lambda peer_id: None,
        clock: Clock | None = None,
    ) -> None:
        self._identity = identity
        self._events = events
        self._tls = tls
        self._on_called = on_called
        self._on_stale_call_replaced = on_stale_call_replaced
        self._clock = clock or SystemClock()
        self._lock = threading.Lock()
        self._incoming_calls: dict[int, _IncomingCall] = {}
        self.software: dict[int, NodeRelease] = {}
        """The release that each voter reported in its last call. Any thread may read it."""
        self.internal: dict[int, Address] = {}
        """The internal listener that each voter reported. Any thread may read it."""
        self.on_hello: Callable[[raft_pb2.Hello], None] = lambda hello: None
        """Receives the handshake of each accepted call. It must not block."""
        self._clocks: dict[int, tuple[int, int]] = {}
        """The last wall time that each voter reported, and the monotonic time of its arrival."""
        self._accepted_processes: deque[tuple[Uuid, int, int]] = deque(
            maxlen=REMEMBERED_PROCESSES_MAX
        )
        self._refusals = RefusalLog(_log)
        self._server: grpc.Server | None = None
        self._mixed_port: TlsOrPlaintextPort | None = None
        self._pool = ThreadPoolExecutor(INCOMING_CALLS_MAX, thread_name_prefix="quorum-call")

    def start(self, host: str, port: int) -> int:
        """Open the port and return its number. Raises ConfigError if it cannot be opened."""
        server = grpc.server(self._pool, options=SERVER_OPTIONS)
        raft_pb2_grpc.add_RaftServicer_to_server(self, server)
        target = str(Address(host, port))
        try:
            if self._tls is None:
                port = server.add_insecure_port(target)
            elif self._tls.accepts_plaintext:
                # gRPC cannot serve TLS and plaintext on one port, so `TlsOrPlaintextPort` relays to
                # two.
                self._mixed_port = TlsOrPlaintextPort(
                    server.add_secure_port("127.0.0.1:0", self._tls.server_credentials()),
                    server.add_insecure_port("127.0.0.1:0"),
                )
                port = self._mixed_port.start(host, port)
            else:
                port = server.add_secure_port(target, self._tls.server_credentials())
        except (RuntimeError, OSError) as error:
            raise ConfigError(
                f"raft.listener {target} cannot be opened: choose a free port and an address of "
                "this machine, and check the TLS files"
            ) from error
        server.start()
        self._server = server
        return port

    def drop(self, peer_id: int) -> None:
        """End the call of a node that is not a peer any more."""
        with self._lock:
            call = self._incoming_calls.pop(peer_id, None)
        if call is not None:
            call.context.cancel()

    def stop(self, timeout_seconds: float) -> bool:
        """End all calls and close the port. Returns whether this was done in time."""
        with self._lock:
            calls = list(self._incoming_calls.values())
            self._incoming_calls.clear()
        for call in calls:
            call.context.cancel()
        if self._mixed_port is not None:
            self._mixed_port.close()
        stopped = self._server is None or self._server.stop(None).wait(timeout_seconds)
        self._pool.shutdown(wait=False, cancel_futures=True)
        return stopped

    def wall_time_of(self, peer_id: int) -> int | None:
        """Return the current wall time of a voter, or None if it has reported none lately.

        Any thread may call this.
        """
        if peer_id not in self._clocks:
            return None
        timestamp_ms, heard_ms = self._clocks[peer_id]
        age_ms = self._clock.now_ms() - heard_ms
        return timestamp_ms + age_ms if age_ms <= PEER_WALL_TIME_AGE_MS_MAX else None

    def Exchange(  # noqa: N802 - the name in the proto
        self, request_iterator: Any, context: Any
    ) -> Iterator[raft_pb2.Nothing]:
        """Serve one call: accept the caller, then pass its messages to `events` until the call
        ends.
        """
        call = self._accept(context)
        welcome = raft_pb2.Welcome(
            node_id=self._identity.node_id,
            directory_id=self._identity.directory_id,
            accepts_fragments=True,
        )
        context.send_initial_metadata(((WELCOME_METADATA_KEY, welcome.SerializeToString()),))
        chain = b"" if self._tls is None else peer_certificate_chain(context)
        encoded = None
        fragments = FragmentReceiver(self._clock)
        try:
            for batch in request_iterator:
                if self._tls is not None and (fault := self._tls.revocation_reason_of(chain)):
                    self._refusals.warn(context.peer(), fault)
                    break
                call.silence.on_batch()
                arrived: Sequence[raft_pb2.Message] = batch.messages
                if batch.fragment:
                    # A large batch arrives in fragments. Each gets a receipt (fragments.py).
                    yield raft_pb2.Nothing()
                    arrived = fragments.receive(batch)
                if not arrived:  # a keepalive, or more fragments follow
                    continue
                # An idle voter repeats the same messages, so their decoded form is reused.
                if encoded is None or arrived != encoded:
                    encoded = arrived
                    messages = [decode_message(message) for message in encoded]
                if not self._is_current(call):
                    break
                if batch.HasField("timestamp_ms"):
                    self._clocks[call.peer_id] = batch.timestamp_ms, self._clock.now_ms()
                self._events.received(call.peer_id, call.directory_id, messages)
        except DecodeError as error:
            _log.warning("voter %d is disconnected: %s", call.peer_id, error)
        except grpc.RpcError:
            pass  # the sender hung up

    def Status(  # noqa: N802 - the name in the proto
        self, request_iterator: Any, context: Any
    ) -> raft_pb2.VoterStatus:
        """Return this controller's state to a caller whose handshake is valid."""
        hello = self._read_hello(context)
        if (fault := self._handshake_refusal(hello, context)) is not None:
            self._refusals.warn(context.peer(), fault)
            context.abort(grpc.StatusCode.PERMISSION_DENIED, fault)
        return self._events.status(hello, next(request_iterator, raft_pb2.StatusRequest()))

    def _accept(self, context: Any) -> _IncomingCall:
        """Accept the call of a known voter and return it. Abort any other call."""
        hello = self._read_hello(context)
        fault = self._handshake_refusal(hello, context)
        if fault is None and (fault := self._events.fault_of(hello.sender_id, hello.directory_id)):
            index, voters = self._events.committed_voters()
            committed = raft_pb2.CommittedVoters(index=index, voters=voters)
            context.set_trailing_metadata(((VOTERS_METADATA_KEY, committed.SerializeToString()),))
        if fault is not None:
            self._refusals.warn(context.peer(), fault)
            context.abort(grpc.StatusCode.PERMISSION_DENIED, fault)
        call = _IncomingCall(
            hello.sender_id,
            hello.directory_id,
            (hello.incarnation, hello.connection),
            hello.process,
            context,
        )
        with self._lock:
            current = self._incoming_calls.get(call.peer_id)
            conflict = None if current is None else self._find_conflict(current, call)
            if conflict is None:
                self._register_call(call, hello)
        if conflict is not None:
            code, fault = conflict
            if code != grpc.StatusCode.ABORTED:
                self._refusals.warn(context.peer(), fault)
            context.abort(code, fault)
        notify = self._on_called
        if current is not None:
            if current.sender != call.sender and current.context.is_active():
                notify = self._on_stale_call_replaced
            current.context.cancel()
        notify(call.peer_id)
        return call

    def _find_conflict(
        self, current: _IncomingCall, call: _IncomingCall
    ) -> tuple[grpc.StatusCode, str] | None:
        """Return why `call` may not replace `current`, the last accepted call of its node id.

        Returns None if it may.
        """
        if call.directory_id != current.directory_id:
            return None
        if call.sender == current.sender:
            if call.number > current.number:
                return None
            return grpc.StatusCode.ABORTED, "a newer call of this voter is in use"
        # The caller is another process with the same directory id. If it runs on a copy of the
        # folder, it must not displace the running voter's call (SAFETY.md, rule 23).
        if self._may_caller_be_alive(current):
            return (
                grpc.StatusCode.ALREADY_EXISTS,
                f"another process with the same metadata folder is connected as voter "
                f"{call.peer_id}",
            )
        # A lower incarnation means that the caller's folder has seen fewer starts.
        if call.number[0] < current.number[0] and call.sender not in self._accepted_processes:
            return (
                grpc.StatusCode.PERMISSION_DENIED,
                f"voter {call.peer_id} has an older copy of its metadata folder: start it with "
                "its current folder, or with an empty one and --join",
            )
        return None

    def _may_caller_be_alive(self, claimed: _IncomingCall) -> bool:
        """Return whether the process of an accepted call may still be running.

        Without a proxy, the call of a dead process closes within 9.5 s (channels.py).
        """
        if not claimed.context.is_active():
            return False
        has_keepalives = self._events.level >= KEEPALIVES_LEVEL_MIN
        return not (has_keepalives and claimed.silence.on_rival_connection(self._clock.now_ms()))

    def _register_call(self, call: _IncomingCall, hello: raft_pb2.Hello) -> None:
        self._incoming_calls[call.peer_id] = call
        self.on_hello(hello)
        self.software[call.peer_id] = NodeRelease.of(hello.software)
        if hello.internal.host:
            self.internal[call.peer_id] = Address(hello.internal.host, hello.internal.port)
        if call.sender not in self._accepted_processes:
            self._accepted_processes.append(call.sender)

    def _is_current(self, call: _IncomingCall) -> bool:
        with self._lock:
            return self._incoming_calls.get(call.peer_id) is call

    def _read_hello(self, context: Any) -> raft_pb2.Hello:
        encoded = dict(context.invocation_metadata()).get(HELLO_METADATA_KEY, b"")
        try:
            return raft_pb2.Hello.FromString(encoded)
        except Exception:  # protobuf's DecodeError has no stable import path
            context.abort(grpc.StatusCode.PERMISSION_DENIED, "the handshake cannot be read")
            raise

    def _handshake_refusal(self, hello: raft_pb2.Hello, context: Any) -> str | None:
        """Return why the caller's handshake or certificate is refused, or None if neither is."""
        identity = self._identity
        chain = b"" if self._tls is None else peer_certificate_chain(context)
        if self._tls is not None and chain and (fault := self._tls.fault_of(chain)) is not None:
            return fault
        if hello.protocol_version != PROTOCOL_VERSION:
            return (
                f"the caller has protocol version {hello.protocol_version}, not {PROTOCOL_VERSION}"
            )
        if hello.cluster_id != identity.cluster_id:
            return f"{OTHER_CLUSTER_TEXT}, {hello.cluster_id!r}"
        if hello.receiver_id != identity.node_id:
            return (
                f"this is voter {identity.node_id}, but the call is for voter {hello.receiver_id}"
            )
        if hello.sender_id == identity.node_id:
            return f"the caller has the node id of this voter, {hello.sender_id}"
        level_max = NodeRelease.of(hello.software).level_max
        # An old voter that helped to elect this one would stop when this one raises the level.
        level = max(self._events.level, Level.SERVING_MIN)
        if level_max < level:
            return (
                f"node {hello.sender_id} supports {METADATA_VERSION_FEATURE} up to {level_max}, "
                f"but voter {identity.node_id} needs {level}: start node {hello.sender_id} "
                "with the release that the other nodes run"
            )
        if self._tls is not None:
            expected = self._tls.name_of(hello.sender_id)
            names = certificate_names(context)
            is_plaintext = self._tls.accepts_plaintext and not names
            if expected not in names and not is_plaintext:
                return f"the certificate of node {hello.sender_id} does not name {expected!r}"
        return None
