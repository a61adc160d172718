"""Limits the memory of all responses that clients have not received yet.

Each connection reports its unsent bytes here. As the total grows, new responses copy fewer bytes at
a time (`MemoryBudget.response_bytes_max`). Above the limit, slow connections are closed. This
module does no I/O.
"""

from __future__ import annotations

from typing import Final, Protocol

from storage.process.memory import UNLIMITED, MemoryBudget

RESPONSE_LIMIT_BYTES_MIN: Final = 16 * 1024
"""The lowest value of `response_bytes_max`.

It applies once unsent responses use half of their limit.
"""
EXEMPT_UNSENT_BYTES: Final = 2 * RESPONSE_LIMIT_BYTES_MIN
"""This many unsent bytes of each connection are not counted, so that many slow clients with small
responses are not disconnected.
"""


class EvictableConnection(Protocol):
    """A connection that can be closed to free the memory of its responses."""

    def shed(self, reason: str) -> None:
        """Close at once."""
        ...


class UnsentResponses:
    """Tracks the unsent responses of all connections.

    Above `bytes_max`, it closes the connections whose clients have received nothing for the longest
    time.
    """

    def __init__(self, budget: MemoryBudget) -> None:
        self._budget = budget
        self._bytes_by_sender: dict[EvictableConnection, int] = {}
        """The counted bytes of each connection, in the order of their last progress."""
        self.bytes = 0
        self.bytes_max = UNLIMITED

    def note(self, sender: EvictableConnection, held_bytes: int, *, has_sent: bool = False) -> None:
        """Record that `sender` has `held_bytes` of unsent responses, and enforce the limit.

        `has_sent` means that the client has just received some bytes. If only one connection has
        counted bytes, it is not closed, so a single response may have any size.
        """
        bytes_by_sender = self._bytes_by_sender
        counted_bytes = max(held_bytes - EXEMPT_UNSENT_BYTES, 0)
        self.bytes += counted_bytes - bytes_by_sender.get(sender, 0)
        if has_sent or not counted_bytes:
            # It has made progress or has nothing left, so it is not the slowest.
            bytes_by_sender.pop(sender, None)
        if counted_bytes:
            bytes_by_sender[sender] = counted_bytes
        while self.bytes > self.bytes_max and len(bytes_by_sender) > 1:
            slowest = next(iter(bytes_by_sender))
            self.bytes -= bytes_by_sender.pop(slowest)
            slowest.shed(
                "the client does not receive its responses, and memory for them is used up"
            )
        bytes_until_half = self.bytes_max // 2 - self.bytes
        self._budget.response_bytes_max = max(bytes_until_half // 4, RESPONSE_LIMIT_BYTES_MIN)
