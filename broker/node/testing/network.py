"""Simulates network partitions for tests: traffic from the nodes on the other side is dropped.

In this file, a *partition* is a split of the network, not a part of a topic. A node on the other
side is *cut off*. Its connections stay open but deliver nothing. An incoming connection is
attributed to a node by the user agent of its calls.

`install` replaces the few functions through which a node connects to others, so that the rest of
the server knows nothing of partitions. README.md lists them. A connection that has lost bytes
cannot continue, so it is reset when the partition heals.
"""

from __future__ import annotations

import asyncio
import threading
import time
import weakref
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from typing import Any, Final

from broker.node.testing.controlled import ControlledNode
from broker.rpc import dialing, status
from broker.rpc.connection import Http2Connection
from controller import channels
from controller.active import fencing
from controller.quorum import transport as raft_transport
from controller.quorum.dialing import OutgoingVoterConnection
from controller.quorum.listening import RaftListener
from controller.quorum.messages import Message
from ottla.core.addresses import Address
from ottla.core.checks import check

_BLACK_HOLE_SECONDS_MAX: Final = 20.0
"""A silenced connection is closed after this time, as the kernel would close a really silent one
(broker/rpc/silence.py).
"""
_KEEPALIVE_SECONDS: Final = (channels.KEEPALIVE_MS + channels.PING_TIMEOUT_MS) / 1000
"""After this time gRPC ends a silent call."""
_POLL_SECONDS: Final = 0.1
_DISCARD_BUFFER: Final = memoryview(bytearray(16 * 1024))


def partitions(node: ControlledNode, faults: Sequence[Mapping[str, Any]]) -> None:
    """Replace the network partitions by `faults`.

    Each fault has `sides`, two lists of node ids, and `ports`, the internal port of each node.
    """
    cut_off_ports = {
        other: fault["ports"][str(other)]
        for fault in faults
        for near, far in (fault["sides"], reversed(fault["sides"]))
        if node.parts.settings.node_id in near
        for other in far
    }
    node.state(NetworkPartitions).cut(cut_off_ports)


def _replace_existing(module: Any, name: str, value: Any) -> None:
    """Replace a name. After a renaming, plain `setattr` would leave the network connected."""
    check(hasattr(module, name), "the name to replace does not exist", module=module, name=name)
    setattr(module, name, value)


def install(
    node: ControlledNode, replace: Callable[[Any, str, Any], None] = _replace_existing
) -> None:
    """Make all connections of this process obey the partitions. Call it before the node starts."""
    network_partitions = node.state(NetworkPartitions)
    agent = _user_agent(node.parts.settings.node_id)

    def request_headers(path: str, authority: str, *, tls: bool) -> Any:
        return (*status.request_headers(path, authority, tls=tls), ("user-agent", agent))

    async def open_connection(host: str, port: int) -> Any:
        while port in network_partitions.ports.values():  # noqa: ASYNC110 - as TCP repeats its first packet
            await asyncio.sleep(_POLL_SECONDS)
        return await asyncio.open_connection(host, port)

    class CutListener(RaftListener):
        def _is_current(self, link: Any) -> bool:
            return link.peer_id not in network_partitions.ports and super()._is_current(link)

    options = (*channels.CHANNEL_OPTIONS, ("grpc.primary_user_agent", agent))
    replace(channels, "CHANNEL_OPTIONS", options)
    replace(dialing, "request_headers", request_headers)
    replace(fencing, "open_connection", open_connection)
    replace(raft_transport, "RaftListener", CutListener)
    replace(
        raft_transport, "OutgoingVoterConnection", partial(_PartitionedPeer, network_partitions)
    )


class _PartitionedPeer(OutgoingVoterConnection):
    """A Raft peer that a test can cut off.

    While it is cut off, it drops messages, opens no call, and never reports that the other
    controller's process is gone, since a real partition would hide that too.
    """

    def __init__(self, network_partitions: NetworkPartitions, *arguments: Any) -> None:
        super().__init__(*arguments)
        self._network_partitions = network_partitions
        self._has_lost_message = False

    def is_cut(self) -> bool:
        return self._peer_id in self._network_partitions.ports

    def send(self, message: Message) -> None:
        if self.is_cut():
            self._has_lost_message = True
        if not self._has_lost_message:
            super().send(message)

    def _connect(self, stub: Any, address: Address) -> None:
        if self.is_cut():
            return
        self._has_lost_message = False
        ended = threading.Event()
        threading.Thread(target=self._end_call_after_silence, args=(ended,), daemon=True).start()
        try:
            super()._connect(stub, address)
        finally:
            ended.set()

    def _end_call_after_silence(self, ended: threading.Event) -> None:
        """Hang up a call that was cut off, when the partition heals or gRPC's keepalive would
        expire.
        """
        silent_seconds = 0.0
        while not ended.is_set():
            if self.is_cut() or self._has_lost_message:
                silent_seconds += _POLL_SECONDS
                if not self.is_cut() or silent_seconds >= _KEEPALIVE_SECONDS:
                    self._hang_up()
            time.sleep(_POLL_SECONDS)

    def _is_connection_refused(self, address: Address) -> bool:
        return not self.is_cut() and super()._is_connection_refused(address) and not self.is_cut()


def _user_agent(node_id: int) -> str:
    return f"ottla-test-node/{node_id}"


class NetworkPartitions:
    """Tracks the nodes that are cut off, and which node uses each accepted connection."""

    def __init__(self, node: ControlledNode) -> None:
        self._callers_by_connection: weakref.WeakKeyDictionary[Http2Connection, str] = (
            weakref.WeakKeyDictionary()
        )
        self._silenced: dict[_DiscardingProtocol, str] = {}
        self._cut_off_user_agents: set[str] = set()
        self.ports: Mapping[int, int] = {}
        """The internal port of each node that is cut off. Any thread may read it."""
        node.parts.admits_call = self._admit_connection

    def cut(self, ports: Mapping[int, int]) -> None:
        """Cut off the nodes in `ports`, and heal the partition for all other nodes."""
        self.ports = ports
        self._cut_off_user_agents = {_user_agent(node_id) for node_id in ports}
        for silence, caller in list(self._silenced.items()):
            if caller not in self._cut_off_user_agents:
                silence.end()
        for connection, caller in list(self._callers_by_connection.items()):
            if caller in self._cut_off_user_agents:
                self._black_hole_connection(connection, caller)

    def _admit_connection(self, connection: Http2Connection, user_agent: str) -> bool:
        """Return whether to serve a call.

        The connection of a caller that is cut off is silenced.
        """
        caller = user_agent.partition(" ")[0]  # gRPC appends its own name
        if caller in self._cut_off_user_agents:
            self._black_hole_connection(connection, caller)
            return False
        self._callers_by_connection[connection] = caller
        return True

    def _black_hole_connection(self, connection: Http2Connection, caller: str) -> None:
        """Keep the connection open, but discard all that it receives."""
        has_served = self._callers_by_connection.pop(connection, None) is not None
        transport = connection.detach()
        if transport is not None and not transport.is_closing():
            silence = _DiscardingProtocol(
                connection, transport, self._silenced.pop, hides_end=has_served
            )
            self._silenced[silence] = caller


class _DiscardingProtocol(asyncio.BufferedProtocol):
    """Takes over the transport of `connection`, and discards all that it receives.

    With `hides_end`, the calls of the connection do not learn that the caller has closed it.
    """

    def __init__(
        self,
        connection: Http2Connection,
        transport: asyncio.Transport,
        on_end: Callable[[_DiscardingProtocol], object],
        *,
        hides_end: bool,
    ) -> None:
        self._connection = connection
        self._transport = transport
        self._on_end = on_end
        self._hides_end = hides_end
        self._has_ended = False
        self._timer = asyncio.get_running_loop().call_later(_BLACK_HOLE_SECONDS_MAX, self.end)
        transport.set_protocol(self)

    def get_buffer(self, sizehint: int) -> memoryview:
        return _DISCARD_BUFFER

    def buffer_updated(self, nbytes: int) -> None:
        pass

    def connection_lost(self, exc: Exception | None) -> None:
        if not self._hides_end:
            self.end()

    def end(self) -> None:
        """Reset the connection at both ends."""
        if not self._has_ended:
            self._has_ended = True
            self._timer.cancel()
            self._transport.abort()
            self._connection.connection_lost(ConnectionResetError("a test has cut the network"))
            self._on_end(self)
