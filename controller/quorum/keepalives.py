"""Detects that a controller has died although its gRPC stream to this controller is still open.

Such a stream, a call, carries batches of Raft messages. While a voter's call is open, a second
process with the same node id and metadata folder is refused as a duplicate. A dead call must
therefore be recognized, or the restarted voter could not connect.

gRPC's pings are not enough. An HTTP/2 proxy responds to pings itself (RFC 9113, section 6.7), and
keeps the call of a machine open that has lost power. Only batches from the caller prove that it is
alive. Followers have no messages for each other, so an idle call carries *keepalives*, which are
empty batches.

If `metadata.version` is below `KEEPALIVES_LEVEL_MIN`, no voter sends keepalives, and an open call
counts as a live process.
"""

from __future__ import annotations

from typing import Final

from controller import distance

KEEPALIVES_LEVEL_MIN: Final = 30
"""The level of metadata.version from which voters send keepalives."""
KEEPALIVE_SECONDS: Final = 1.0
"""A call that has sent nothing for this long sends a keepalive."""
CALLER_DEAD_AFTER_MS: Final = 5_000
"""A silent caller counts as dead after this time. The time is longer if the network has a high
latency, but it always stays below `dialing.DUPLICATE_REPORT_SECONDS`.
"""


class SilenceTimer:
    """Measures how long a call has been silent since another process tried to connect as its voter.

    That attempt is a *claim*. The time starts at the claim, not at the last batch, because earlier
    silence proves nothing. The listening process may have been paused, or the `metadata.version`
    that enables keepalives may have been finalized only just now.
    """

    __slots__ = ("_since_ms",)

    def __init__(self) -> None:
        self._since_ms: int | None = None

    def on_batch(self) -> None:
        self._since_ms = None

    def on_rival_connection(self, now_ms: int) -> bool:
        """Record that another process tries to connect as this voter, and return whether the
        current caller counts as dead.
        """
        since_ms = self._since_ms  # another thread may clear it
        if since_ms is None:
            since_ms = self._since_ms = now_ms
        return now_ms - since_ms >= max(CALLER_DEAD_AFTER_MS, distance.peer_timeout_ms_min())
