"""Carries Raft messages between the controllers (*voters*) over gRPC.

For each pair of voters, messages arrive in order and at most once. Only known voters may send them.

Each voter dials every other voter and sends on the call that it opened, so two one-way streams
connect a pair. For each peer, one thread dials, one waits for the end of the call, and one of
gRPC's own fetches the messages to send. One thread of the server's pool handles each incoming call.
None of these threads runs the node's event loop. None may block the Raft thread, which only puts
messages into bounded queues.

The receiver accepts or refuses a call before it reads the first message (proto/raft.proto). It
accepts the call only if cluster id, both node ids, the voter's directory and, with TLS, the name in
the certificate are right. Each process numbers its calls. A call with a higher number replaces the
open call of that process, and a call with a lower number is refused as stale. The sender therefore
never reuses a call number while its process lives, even if voters are removed. Another process of
the same voter is accepted only after the open call has ended, or has stayed silent (keepalives.py).
"""

from __future__ import annotations

import itertools
import logging
import time
from collections.abc import Callable, Mapping, Sequence

from controller.decisions.upgrades import NodeRelease
from controller.generated import raft_pb2
from controller.quorum.dialing import OutgoingVoterConnection
from controller.quorum.listening import RaftListener
from controller.quorum.messages import Message, TransportEvents, VoterIdentity
from controller.quorum.timings import Timings
from controller.quorum.tls import QuorumTls
from ottla.core.addresses import Address
from ottla.core.health.problems import Problem

__all__ = ["QuorumTls", "Transport", "VoterIdentity"]

_log = logging.getLogger(__name__)

STOP_SECONDS_MAX = 3.0
# While more bytes are queued for a voter, no further piece of a snapshot is queued for it.
SNAPSHOT_QUEUED_BYTES_MAX = 4 << 20


class Transport:
    """All connections of one voter. `update`, `send` and `has_credit` never block."""

    def __init__(
        self,
        identity: VoterIdentity,
        listen: Address,
        events: TransportEvents,
        *,
        timings: Timings,
        tls: QuorumTls | None = None,
        on_hello: Callable[[raft_pb2.Hello], None] = lambda hello: None,
    ) -> None:
        self._identity = identity
        self._listen_address = listen
        self._events = events
        self._timings = timings
        self._tls = tls
        self._peers: dict[int, OutgoingVoterConnection] = {}
        self._closed_peers: list[OutgoingVoterConnection] = []
        self._call_numbers = itertools.count(1)
        self._listener = RaftListener(identity, events, tls, self._dial_now, self._redial)
        self._listener.on_hello = on_hello
        self.port = 0
        """The port of the listener; 0 until it is open."""

    def listen(self) -> None:
        """Open the listener, unless it is open. Raises ConfigError."""
        if not self.port:
            self.port = self._listener.start(*self._listen_address)

    def update(self, wanted: Mapping[int, Sequence[Address]]) -> None:
        """Dial exactly these voters from now on. Raises ConfigError if the listener cannot
        start."""
        for peer_id in [peer_id for peer_id in self._peers if peer_id not in wanted]:
            peer = self._peers.pop(peer_id)
            peer.close()
            self._closed_peers = [
                dropped for dropped in self._closed_peers if dropped.is_running
            ] + [peer]
            self._listener.drop(peer_id)
            self._events.disconnected(peer_id)
        if wanted:
            self.listen()
        for peer_id, addresses in wanted.items():
            if peer_id in self._peers:
                self._peers[peer_id].addresses = tuple(addresses) or self._peers[peer_id].addresses
            elif addresses:
                peer = OutgoingVoterConnection(
                    self._identity,
                    peer_id,
                    addresses,
                    self._events,
                    self._timings,
                    self._tls,
                    self._call_numbers,
                )
                self._peers[peer_id] = peer
                peer.start()

    def send(self, peer_id: int, message: Message) -> None:
        """Queue a message, or drop it if that voter is not connected."""
        peer = self._peers.get(peer_id)
        if peer is not None:
            peer.send(message)

    def has_credit(self, peer_id: int) -> bool:
        """Return whether the queue for this voter has room for another piece of a snapshot."""
        peer = self._peers.get(peer_id)
        return peer is not None and peer.queued_bytes < SNAPSHOT_QUEUED_BYTES_MAX

    def software_of(self, peer_id: int) -> NodeRelease | None:
        """Return the release of a voter, or None if it has not called yet."""
        return self._listener.software.get(peer_id)

    def wall_time_of(self, peer_id: int) -> int | None:
        """Return the wall time of a voter, or None if it has reported none lately."""
        return self._listener.wall_time_of(peer_id)

    def last_refusal_reason_of(self, peer_id: int) -> str:
        """Return why one side refused the last call to a voter, or an empty string if
        neither did.
        """
        peer = self._peers.get(peer_id)
        return "" if peer is None else peer.fault

    def problems(self) -> list[Problem]:
        return [problem for peer in [*self._peers.values()] if (problem := peer.problem)]

    def addresses_of(self, peer_id: int) -> tuple[Address | None, Address | None]:
        """Return the Raft listener at which a voter last accepted a call, and the internal listener
        that it last reported.

        An unknown address is None.
        """
        peer = self._peers.get(peer_id)
        return None if peer is None else peer.connected_address, self._listener.internal.get(
            peer_id
        )

    def stop(self) -> None:
        """Close everything and wait for all threads. Blocks for at most `STOP_SECONDS_MAX`.

        The limit exists because a cancelled call may never end in gRPC, and this must not block the
        stop of a node (SAFETY.md, rule 14).
        """
        deadline = time.monotonic() + STOP_SECONDS_MAX
        peers = [*self._peers.values(), *self._closed_peers]
        for peer in peers:
            peer.close()
        ended = self._listener.stop(STOP_SECONDS_MAX) if self.port else True
        for peer in peers:
            ended &= peer.join(max(0.0, deadline - time.monotonic()))
        if not ended:
            _log.warning("a call between voters did not end in time and is abandoned")

    def _dial_now(self, peer_id: int) -> None:
        peer = self._peers.get(peer_id)
        if peer is not None:
            peer.dial_now()

    def _redial(self, peer_id: int) -> None:
        peer = self._peers.get(peer_id)
        if peer is not None:
            peer.redial()
