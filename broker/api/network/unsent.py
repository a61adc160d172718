"""Bounds the memory of all responses that wait until their clients receive them. Pure."""

from __future__ import annotations

from typing import Final, Protocol

from storage.process.memory import UNLIMITED, MemoryBudget

COPY_BYTES_MIN: Final = 16 * 1024
"""How much a response copies at a time while unsent responses use half of their limit."""
UNCOUNTED_BYTES: Final = 2 * COPY_BYTES_MIN
"""The unsent bytes of each connection that are not counted, so that many slow clients can stay."""


class Sender(Protocol):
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
        self._bytes_by_sender: dict[Sender, int] = {}
        """The counted bytes of each connection, in the order of their last progress."""
        self.bytes = 0
        self.bytes_max = UNLIMITED

    def note(self, sender: Sender, held_bytes: int, *, has_sent: bool = False) -> None:
        """Record that `sender` has `held_bytes` in memory. A single response may have any size."""
        bytes_by_sender = self._bytes_by_sender
        count = max(held_bytes - UNCOUNTED_BYTES, 0)
        self.bytes += count - bytes_by_sender.get(sender, 0)
        if has_sent or not count:
            bytes_by_sender.pop(sender, None)  # it loses its place in the order
        if count:
            bytes_by_sender[sender] = count
        while self.bytes > self.bytes_max and len(bytes_by_sender) > 1:
            slowest = next(iter(bytes_by_sender))
            self.bytes -= bytes_by_sender.pop(slowest)
            slowest.shed(
                "the client does not receive its responses, and memory for them is used up"
            )
        left = self.bytes_max // 2 - self.bytes
        self._budget.response_bytes_max = max(left // 4, COPY_BYTES_MIN)
