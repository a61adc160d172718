"""Detects that the process behind an open call has ended.

An HTTP/2 proxy responds to pings itself (RFC 9113, section 6.7), and keeps the call of a machine
that has lost power. Only the caller's own batches prove that it lives. Followers have no messages
for each other, so an idle call carries *keepalives*, which are empty batches.

Below `KEEPALIVES_LEVEL_MIN`, no voter sends them, and an open call counts as a live process.
"""

from __future__ import annotations

from typing import Final

from controller import distance

KEEPALIVES_LEVEL_MIN: Final = 30
"""The level of metadata.version from which voters send keepalives."""
KEEPALIVE_SECONDS: Final = 1.0
"""A call that has sent nothing for this long sends a keepalive."""
SILENCE_MS_MAX: Final = 5_000
"""A silent caller counts as dead after this time. A long-distance link extends the time, but it
always stays below `dialing.DUPLICATE_REPORT_SECONDS`.
"""


class SilenceTimer:
    """Tracks whether a call has stayed silent since another process claimed its voter.

    The time begins with that claim, and not with the last batch. The listening process may have
    been paused, or the level may have been finalized just now.
    """

    __slots__ = ("_since_ms",)

    def __init__(self) -> None:
        self._since_ms: int | None = None

    def on_batch(self) -> None:
        self._since_ms = None

    def on_claim(self, now_ms: int) -> bool:
        """Record that another process claims the voter, and return whether the current caller
        counts as dead.
        """
        since_ms = self._since_ms  # another thread may clear it
        if since_ms is None:
            since_ms = self._since_ms = now_ms
        return now_ms - since_ms >= max(SILENCE_MS_MAX, distance.silence_ms_min())
