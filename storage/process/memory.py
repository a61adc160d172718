"""How a node divides its memory among its buffers, and whether memory is short right now.

Each kind of buffer has a bound for the whole node. The bounds add up to more than the limit, since
they are rarely all reached together. broker/node/memory.py therefore also measures the real use.
"""

from __future__ import annotations

import sys
from collections.abc import Callable
from enum import Enum, auto
from typing import Final
from weakref import WeakMethod

from ottla.core.errors import ErrorCode, ProtocolError

MIB: Final = 1024 * 1024
UNLIMITED: Final = sys.maxsize
SHORTAGE_REPORT_DURATION_MS: Final = 30_000
"""How long a memory shortage is still reported after its end, so that a scrape of the metrics sees
it.
"""
_IN_FLIGHT_BYTES_MIN: Final = 4 * MIB


class BufferKind(Enum):
    """The kinds of buffers. docs/reference/limits.md says what happens at each bound."""

    CONNECTIONS = auto()
    SOCKETS = auto()
    RECEIVE_BUFFERS = auto()
    REQUESTS = auto()
    RESPONSES = auto()
    UNWRITTEN = auto()
    DECOMPRESSION = auto()
    REPLICATION_TAILS = auto()
    REPLICATION_CREDIT = auto()
    PRODUCER_STATE = auto()
    SESSIONS = auto()
    KEY_MAP = auto()
    ARCHIVE_CACHE = auto()
    ARCHIVE_UPLOADS = auto()
    HTTP_BODIES = auto()
    HTTP_READERS = auto()
    WRITE_BACK = auto()


LIMIT_DIVISOR_BY_KIND: Final = {
    BufferKind.CONNECTIONS: 2,
    BufferKind.SOCKETS: 4,
    BufferKind.RECEIVE_BUFFERS: 64,
    BufferKind.REQUESTS: 8,
    BufferKind.RESPONSES: 8,
    BufferKind.UNWRITTEN: 8,
    BufferKind.DECOMPRESSION: 16,
    BufferKind.REPLICATION_TAILS: 32,
    BufferKind.REPLICATION_CREDIT: 64,
    BufferKind.PRODUCER_STATE: 6,
    BufferKind.SESSIONS: 16,
    BufferKind.KEY_MAP: 16,
    BufferKind.ARCHIVE_CACHE: 16,
    BufferKind.ARCHIVE_UPLOADS: 8,
    BufferKind.HTTP_BODIES: 64,
    BufferKind.HTTP_READERS: 4,
    BufferKind.WRITE_BACK: 8,
}
"""The bound of each kind is the node's limit divided by this."""


class MemoryBudget:
    """The memory of one node. Only the event loop changes it."""

    def __init__(self, limit_bytes: int = UNLIMITED) -> None:
        self.limit_bytes = limit_bytes
        """The memory limit of this node. If several nodes share a container, it is this node's
        part.
        """
        self.used_bytes = 0
        self.free_bytes = UNLIMITED
        """The whole container's free bytes at the last measurement, which also sets `used_bytes`.
        """
        # Whether the node is short of memory at present.
        self.is_short = False
        self.log_directories = 1
        self.response_bytes_max = UNLIMITED
        """How many bytes of records a response may copy into memory, beyond its first batch. It is
        low while many responses wait for their clients."""
        self._caches: list[WeakMethod[Callable[[], object]]] = []

    def byte_limit_for(self, use: BufferKind, at_most: int = UNLIMITED) -> int:
        """Return the memory limit for one kind of buffer, which never exceeds `at_most`."""
        return min(at_most, self.limit_bytes // LIMIT_DIVISOR_BY_KIND[use])

    def item_limit_for(self, use: BufferKind, bytes_each: int, at_most: int = UNLIMITED) -> int:
        """Return how many items of `bytes_each` fit into the bound. The result is at least one."""
        return min(at_most, max(1, self.byte_limit_for(use) // bytes_each))

    def cap_by_free_memory(self, bytes_max: int) -> int:
        """Return `bytes_max`, lowered if little memory is free.

        This limits buffers that could fill up between two measurements.
        """
        return min(bytes_max, max(self.free_bytes // 4, _IN_FLIGHT_BYTES_MIN))

    def check_may_add_state(self, what: str) -> None:
        """Raise a retriable error if memory is short. Call this before a coordinator adds state.

        `what` names the kind of state in the error message.
        """
        if self.is_short:
            raise ProtocolError(
                ErrorCode.COORDINATOR_LOAD_IN_PROGRESS,
                f"the broker is short of memory, and accepts no new {what}; try again later",
            )

    def register_cache(self, free: Callable[[], object]) -> None:
        """Register a bound method that empties a cache when memory is short.

        The registration ends when the method's object is freed.
        """
        self._caches.append(WeakMethod(free, self._caches.remove))

    def free_caches(self) -> None:
        for reference in [*self._caches]:
            if (free := reference()) is not None:
                free()


budget: Final = MemoryBudget()
"""The memory budget of this process. Tools and the simulation have no limit."""
