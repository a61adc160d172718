"""The gRPC options of every channel between nodes.

Brokers call controllers and other brokers. Voters (the controllers in the Raft quorum) call each
other. Every channel must work over long distances, after a firewall has forgotten its connection,
behind a name whose address changes, and on a machine with a proxy for the internet. The comments
describe what an option does in gRPC 1.85, according to its source, because several names are
misleading.
"""

from __future__ import annotations

import asyncio
from typing import Final

import grpc
import grpc.aio

from controller import distance

CONNECT_MS_MAX: Final = 3_000
"""Limit for one attempt to connect. With a round trip of 300 ms and TLS, an attempt takes 1.2 s."""
KEEPALIVE_MS: Final = 500
PING_TIMEOUT_MS: Final = 1_000
"""A silent connection is closed at most KEEPALIVE_MS + PING_TIMEOUT_MS after its last byte."""
SERVER_PING_TIMEOUT_MS: Final = distance.PEER_TIMEOUT_FLOOR_MS_MAX
"""How long a server waits for the response to a ping. It is the longest time-out, because a server
sets it before it knows the distance of its callers. Callers reconnect by themselves.
"""
MESSAGE_BYTES_MAX: Final = 128 * 1024 * 1024
"""The largest message that a channel receives. The internal listener has the same limit, so that a
node accepts whatever another node may send.
"""
HANDSHAKE_MS_MAX: Final = 5_000
"""How long a new connection may take to prove that it comes from a node."""
VOTER_CONNECTIONS_MAX: Final = 256
"""The most connections that the Raft listener accepts. Each other voter needs one, and sometimes
two.
"""
RETIRED_CHANNEL_GRACE_SECONDS: Final = 15.0
"""How long a call with one request and one response may take on a channel that was replaced."""
MTU_PROBE_PADDING: Final = bytes(9 * 1024)
"""Fills the response that precedes a session or a replication stream. The padding is larger than a
jumbo frame, and fits into TCP's initial window. A path that loses only large packets (an MTU black
hole) therefore fails like a closed port. Otherwise each new connection would work until it carries
data.
"""
HEARTBEAT_PADDING: Final = bytes(1500)
"""Makes a broker's periodic heartbeat exceed an Ethernet frame. If a path begins to lose large
packets, all sessions on it then end together. The active controller sees that it has lost most
brokers, and resigns in favor of another controller. Without the padding, each session would fail
only when it carries a large change, and the brokers would be fenced one by one.
"""

_PING_TIMEOUT_OPTION_NAMES: Final = ("grpc.http2.ping_timeout_ms", "grpc.keepalive_timeout_ms")
_COMMON_OPTIONS: Final = (
    # A connection with an open call sends a ping if it has received nothing for this time.
    ("grpc.keepalive_time_ms", KEEPALIVE_MS),
    # If a ping gets no response for this time, the connection is closed. The default is a minute,
    # and the time-out that the documentation names, keepalive_timeout_ms, has no effect: its timer
    # is never started.
    *((name, PING_TIMEOUT_MS) for name in _PING_TIMEOUT_OPTION_NAMES),
    # Pings continue while there is nothing else to send. By default they stop after two.
    ("grpc.http2.max_pings_without_data", 0),
    # No pings that measure the bandwidth. Their responses wait behind bulk data, so a slow
    # connection would look like a silent one. Without this measurement the flow-control window is
    # fixed: a peer may send `lookahead_bytes` of a call before they are read. The response to a
    # ping can wait behind all of them.
    ("grpc.http2.bdp_probe", 0),
    ("grpc.http2.lookahead_bytes", 512 * 1024),
    ("grpc.max_receive_message_length", MESSAGE_BYTES_MAX),
)

CHANNEL_OPTIONS: Final = (
    *_COMMON_OPTIONS,
    # Proxies are for the internet, not for other nodes: http_proxy, https_proxy and grpc_proxy, and
    # GRPC_ADDRESS_HTTP_PROXY, which the first option does not turn off.
    ("grpc.enable_http_proxy", 0),
    ("grpc.address_http_proxy_enabled_addresses", ""),
    # Despite its name, the time limit for one attempt to connect, including TLS and HTTP/2.
    ("grpc.min_reconnect_backoff_ms", CONNECT_MS_MAX),
    # The pause after a failed attempt. 100 ms is the minimum that gRPC accepts.
    ("grpc.initial_reconnect_backoff_ms", 100),
    ("grpc.max_reconnect_backoff_ms", 500),
    # How soon a name may be looked up again, and how long that may take; by default 30 s and 2 min.
    ("grpc.dns_min_time_between_resolutions_ms", 1_000),
    ("grpc.dns_ares_query_timeout", CONNECT_MS_MAX),
    # Do not share the connection and its reconnect back-off with other channels of this process.
    ("grpc.use_local_subchannel_pool", 1),
    ("grpc.enable_retries", 0),
)

SERVER_OPTIONS: Final = (
    *(
        (name, SERVER_PING_TIMEOUT_MS if name in _PING_TIMEOUT_OPTION_NAMES else value)
        for name, value in _COMMON_OPTIONS
    ),
    # Never close a connection with "too_many_pings", which servers do after too many pings.
    ("grpc.http2.max_ping_strikes", 0),
    ("grpc.so_reuseport", 0),
    # An unauthenticated caller may keep a connection, which uses about 30 KB, for this time. The
    # time also covers HTTP/2's settings. Connections beyond the limit are closed at once.
    ("grpc.server_handshake_timeout_ms", HANDSHAKE_MS_MAX),
    ("grpc.max_allowed_incoming_connections", VOTER_CONNECTIONS_MAX),
)
"""Options of gRPC's own server, which voters use. The internal listener (broker/rpc)
responds to pings without counting them."""


def channel_options(ping_ms_max: int = PING_TIMEOUT_MS) -> list[tuple[str, object]]:
    """Return the options of a new channel.

    The options of an open channel cannot be changed. So if any other node is far away
    (distance.py), the channel gets the longest ping time-out from the start.
    """
    ping_ms = max(
        ping_ms_max, distance.PEER_TIMEOUT_FLOOR_MS_MAX if distance.has_distant_peer() else 0
    )
    return [
        (name, ping_ms if name in _PING_TIMEOUT_OPTION_NAMES else value)
        for name, value in CHANNEL_OPTIONS
    ]


def open_channel(
    address: str, credentials: grpc.ChannelCredentials | None, ping_ms_max: int = PING_TIMEOUT_MS
) -> grpc.aio.Channel:
    """Open a channel to host:port. Without credentials, the channel uses plaintext."""
    options = channel_options(ping_ms_max)
    if credentials is None:
        return grpc.aio.insecure_channel(address, options=options)
    return grpc.aio.secure_channel(address, credentials, options=options)


class RetiredChannels:
    """Channels that were replaced. Closing a channel cancels its calls, so each channel is closed
    only after its calls have had the time to end."""

    def __init__(self) -> None:
        self._closing: dict[asyncio.Task[None], grpc.aio.Channel] = {}

    def add(self, channel: grpc.aio.Channel) -> None:
        task = asyncio.get_running_loop().create_task(_close_after_grace_period(channel))
        self._closing[task] = channel
        task.add_done_callback(lambda ended: self._closing.pop(ended, None))

    async def close(self) -> None:
        """Close all retired channels at once."""
        closing, self._closing = self._closing, {}
        for task, channel in closing.items():
            task.cancel()
            await channel.close()


async def _close_after_grace_period(channel: grpc.aio.Channel) -> None:
    await asyncio.sleep(RETIRED_CHANNEL_GRACE_SECONDS)
    await channel.close()
