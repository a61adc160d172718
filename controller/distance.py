"""The shortest time-out that suits the network links between this process and other nodes.

A saturated link drops packets, including heartbeats. TCP retransmits a packet after about two round
trips, and doubles that time after each further loss. A connection over a long or saturated link is
therefore sometimes silent for seconds, although both ends are healthy. The adaptive time-outs of
`PeerDelayEstimator` (timeouts.py) cannot learn this, because the first such silence already exceeds
the time-out.

So a peer is treated as failed only after it has been silent for at least `peer_timeout_ms_min()`.
The value comes from the round trips that the kernel measures, which a busy or stuck process does
not extend. Within one region it is 0.

A process uses the value of its worst link for all peers, for two reasons. All its connections pass
through the same network queues of its site, and gRPC does not expose its sockets, so they cannot be
measured. Any thread may call these functions.
"""

from __future__ import annotations

import socket
from typing import Final

from ottla.core.system.operating_system import read_tcp_state

TIMEOUT_ROUND_TRIPS_MIN: Final = 30
"""The shortest time-out, in round trips. TCP can retransmit a packet four times in this time."""
PEER_TIMEOUT_FLOOR_MS_MAX: Final = 9_000
"""The upper limit of `peer_timeout_ms_min()`. It equals Kafka's broker.session.timeout.ms."""
NEAR_ROUND_TRIP_MS: Final = 10
"""A round trip up to this long extends no time-out."""
ROUND_TRIP_NOISE_MS: Final = 100
"""Delayed acknowledgements can add this much to the recent round trips of an idle link."""

_round_trips_ms: dict[object, float] = {}


def record_round_trip(owner: object, connection: socket.socket) -> None:
    """Record the round trip of a connection, until `owner` measures again or calls `forget`."""
    state = read_tcp_state(connection)
    round_trip_ms = max(
        state.shortest_round_trip_ms, state.recent_round_trip_ms - ROUND_TRIP_NOISE_MS
    )
    if round_trip_ms > NEAR_ROUND_TRIP_MS:
        _round_trips_ms[owner] = round_trip_ms
    else:
        forget(owner)


def forget(owner: object) -> None:
    _round_trips_ms.pop(owner, None)


def has_distant_peer() -> bool:
    return bool(_round_trips_ms)


def peer_timeout_ms_min() -> int:
    """Return how long a peer must be silent, in ms, before any time-out may treat it as failed."""
    longest_ms = max(_round_trips_ms.copy().values(), default=0)
    return min(int(TIMEOUT_ROUND_TRIPS_MIN * longest_ms), PEER_TIMEOUT_FLOOR_MS_MAX)
