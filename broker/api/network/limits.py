"""The limits of client connections and their requests.

A *frame* is one length-prefixed request. It is *large* if it does not fit a pooled receive buffer.
A request is *waiting* or *in flight* from its dispatch until its response is ready to be sent.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Final

from broker.api.network.proxy_protocol import ProxySettings
from ottla.core.configs.broker_configs import (
    MAX_CONNECTIONS,
    MAX_CONNECTIONS_PER_IP,
    MAX_CONNECTIONS_PER_IP_OVERRIDES,
)
from ottla.core.errors import ConfigError
from storage.process.setting_fields import run_time_setting, setting

AUTOMATIC_BUFFER_SIZE: Final = -1
"""The size of a socket buffer that lets the system grow the buffer as the connection needs."""
_DEFAULT_NODE_BYTES_MAX: Final = 256 * 1024 * 1024


@dataclass(frozen=True, slots=True)
class NetworkLimits:
    """Connections of clients and their requests. All limits are inclusive."""

    request_bytes_max: int = setting(
        "socket.request.max.bytes",
        104_857_600,
        "The largest request. A connection that announces a larger one is closed.",
        minimum=1,
    )
    """The limit for one frame, without its length field."""
    node_bytes_max: int = setting(
        "queued.max.request.bytes",
        _DEFAULT_NODE_BYTES_MAX,
        "The bytes of waiting requests that a node holds. Above them it reads no further requests. "
        "With 0 or -1, the default applies: there is always a limit.",
        minimum=-1,
    )
    """The limit for the large frames and the waiting requests of all connections."""
    idle_ms_max: int = setting(
        "connections.max.idle.ms",
        600_000,
        "A connection on which nothing happens for this time is closed. -1: never.",
        minimum=-1,
    )
    """A connection is idle while it receives no byte and has no request in flight."""
    send_buffer_bytes: int = setting(
        "socket.send.buffer.bytes",
        AUTOMATIC_BUFFER_SIZE,
        "The send buffer (SO_SNDBUF) of a client's connection. With -1, the system grows it "
        "as needed, which suits distant clients.",
        minimum=AUTOMATIC_BUFFER_SIZE,
        maximum=2**31 - 1,
    )
    receive_buffer_bytes: int = setting(
        "socket.receive.buffer.bytes",
        AUTOMATIC_BUFFER_SIZE,
        "The receive buffer (SO_RCVBUF) of a client's connection. With -1, the system grows it "
        "as needed, which suits distant clients.",
        minimum=AUTOMATIC_BUFFER_SIZE,
        maximum=2**31 - 1,
    )
    connections_max: int = run_time_setting(MAX_CONNECTIONS)
    connections_per_address_max: int = run_time_setting(MAX_CONNECTIONS_PER_IP)
    per_host_connection_overrides: str = run_time_setting(MAX_CONNECTIONS_PER_IP_OVERRIDES)
    proxies: ProxySettings = field(default_factory=ProxySettings)
    mid_frame_pause_ms_max: int = 60_000
    """The longest pause in the middle of a frame. A peer that pauses there occupies a buffer."""
    connection_requests_max: int = 256
    """The most waiting requests of one connection."""
    connection_bytes_max: int = 3 * 1024 * 1024
    """The most bytes of the waiting requests of one connection, as received. These bytes and one
    more batch of 1 MiB fit into the recent batches that a leader keeps in memory for its followers.
    If a producer could run further ahead, the leader would have to read its batches back from the
    log to replicate them. Kafka serves one request of a connection at a time.
    """
    node_requests_max: int = 65_536
    """The most waiting requests of all connections. A connection without a waiting request may
    always send one.
    """
    unsent_bytes_max: int = 1024 * 1024
    """The most bytes of responses that a peer has not received. Above this limit, the node does not
    read from the peer.
    """
    pooled_buffers_max: int = 32
    """The most free receive buffers that the pool keeps.

    More buffers can be in use, if many connections have received only part of a frame.
    """
    backlog: int = 512
    """The most connections that the kernel has accepted and the node has not (listen(2))."""
    unauthenticated_bytes_max: int = 16 * 1024 * 1024
    """The limit for the large frames of all clients that have not authenticated. `node_bytes_max`
    does not include these frames, so that such clients cannot keep others from sending.
    """
    authentication_ms_max: int = 10_000
    """How long a client may take to authenticate on a SASL listener."""
    drain_ms_max: int = 5_000
    """How long a closing server waits for the responses to requests in flight."""

    def __post_init__(self) -> None:
        if self.node_bytes_max <= 0:
            object.__setattr__(self, "node_bytes_max", _DEFAULT_NODE_BYTES_MAX)
        if (
            fault := MAX_CONNECTIONS_PER_IP_OVERRIDES.fault(self.per_host_connection_overrides)
        ) is not None:
            raise ConfigError(fault)
        if 0 in (self.send_buffer_bytes, self.receive_buffer_bytes):
            raise ConfigError(
                "socket.send.buffer.bytes and socket.receive.buffer.bytes cannot be 0; write -1 to "
                "let the system choose"
            )
