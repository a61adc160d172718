"""Counts and limits the requests in flight on a node, in total and for each user.

A request is *in flight* from its dispatch until its response is passed to the writer. Only requests
that have to wait are counted, since the response to any other is ready before the next request is
read. A small request that waits alone is not counted either. The bytes of a frame that is larger
than a pooled buffer are counted before its buffer is allocated. A thousand clients that each
announce 100 MB therefore cannot exhaust the memory.

An *account* is a counter of such requests and bytes, with limits. An *owner* is a user, or the
address of a client that has no user. A *frame* is one length-prefixed request.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from typing import Final
from weakref import WeakValueDictionary


class NodeInFlightBudget:
    """The requests and bytes in flight on all connections, and the connections that wait for
    capacity.

    This cannot deadlock: a connection may always have one request in flight, and a request of any
    size is accepted if no others are in flight.
    """

    __slots__ = ("_owners", "bytes", "bytes_max", "requests", "requests_max", "waiting", "waits")

    def __init__(self, requests_max: int, bytes_max: int) -> None:
        self.requests_max = requests_max
        self.bytes_max = bytes_max
        self.requests = 0
        self.bytes = 0
        self.waits = 0
        """How often a connection found no capacity."""
        # The callbacks that wait for capacity, oldest first.
        self.waiting: deque[Callable[[], None]] = deque()
        self._owners: WeakValueDictionary[str, OwnerInFlightBudget] = WeakValueDictionary()

    def resize(self, bytes_max: int) -> None:
        before, self.bytes_max = self.bytes_max, bytes_max
        if bytes_max > before:
            self.wake()

    def of(self, owner: str) -> OwnerInFlightBudget:
        """Return the account of one user or address. The account exists while something refers to
        it.
        """
        account = self._owners.get(owner)
        if account is None:
            account = self._owners[owner] = OwnerInFlightBudget(self)
        return account

    def has_capacity(self) -> bool:
        """Return whether a connection that already has waiting requests may serve one more."""
        return self.requests < self.requests_max and self.bytes < self.bytes_max

    def try_reserve_bytes(self, count: int) -> bool:
        """Reserve `count` bytes for a large frame if they fit, or if no bytes are in use."""
        if self.bytes and self.bytes + count > self.bytes_max:
            return False
        self.bytes += count
        return True

    def call_when_capacity(self, callback: Callable[[], None]) -> None:
        """Call `callback` once when there is capacity again, after the callbacks that wait
        already."""
        self.waits += 1
        self.waiting.append(callback)

    def wake(self) -> None:
        # Each waiting connection is called once. If it still finds no capacity, it registers again.
        if self.waiting and self.has_capacity():
            woken = self.waiting
            self.waiting = deque()
            for callback in woken:
                callback()


GUARANTEED_SHARE_DIVISOR: Final = 128
"""Each owner is guaranteed the node's limits divided by this number, whatever other owners use.

By default, that share is 512 requests and 2 MiB.
"""
OVERCOMMIT_FACTOR: Final = 1.5
"""Guaranteed shares may exceed the node's byte limit, but only while the node's total is below this
multiple of the limit.
"""


class OwnerInFlightBudget:
    """The part of a `NodeInFlightBudget` that one user or address uses.

    An owner's large frames may take at most twice as many bytes as stay free. A client that
    announces large requests and sends them slowly therefore delays only itself.
    """

    __slots__ = ("__weakref__", "_bytes", "_is_queued", "_node", "_requests", "_waiting")

    def __init__(self, node: NodeInFlightBudget) -> None:
        self._node = node
        self._requests = 0
        self._bytes = 0
        self._waiting: list[Callable[[], None]] = []
        self._is_queued = False

    def has_capacity(self) -> bool:
        return self._node.has_capacity() or self._fits_guaranteed_share(0)

    def try_reserve_bytes(self, count: int) -> bool:
        """Reserve `count` bytes for a large frame.

        Returns False if the owner or the node lacks capacity.
        """
        node = self._node
        if self._fits_guaranteed_share(count):
            node.bytes += count
        elif self._exceeds_share(count) or not node.try_reserve_bytes(count):
            return False
        self._bytes += count
        return True

    def release_bytes(self, count: int) -> None:
        self._bytes -= count
        self._node.bytes -= count
        if self._node.waiting or self._waiting:
            self._node.wake()
            if self._fits_guaranteed_share(0):
                self._wake()

    def enter(self, request_bytes: int) -> None:
        """Count a request that starts to wait for its response."""
        self._requests += 1
        self._bytes += request_bytes
        self._node.requests += 1
        self._node.bytes += request_bytes

    def leave(self, request_bytes: int) -> None:
        """Remove a request that has its response, or whose response nobody needs."""
        self._requests -= 1
        self._node.requests -= 1
        self.release_bytes(request_bytes)

    def call_when_capacity(self, callback: Callable[[], None]) -> None:
        """Call `callback` once, when the owner or the node may have capacity again."""
        self._waiting.append(callback)
        if self._is_queued:
            self._node.waits += 1
        else:
            self._is_queued = True
            self._node.call_when_capacity(self._on_node_capacity)

    def _fits_guaranteed_share(self, count: int) -> bool:
        """Return whether the owner stays within its guaranteed share with `count` more bytes."""
        return (
            self._requests < self._node.requests_max // GUARANTEED_SHARE_DIVISOR
            and self._bytes + count < self._node.bytes_max // GUARANTEED_SHARE_DIVISOR
            and self._node.bytes < OVERCOMMIT_FACTOR * self._node.bytes_max
        )

    def _exceeds_share(self, count: int) -> bool:
        """Return whether `count` more bytes would make this owner use over twice as many bytes as
        stay free.

        An owner that has almost nothing in flight may send a frame of any size.
        """
        node = self._node
        free = node.bytes_max - node.bytes - count
        exceeds_assured_part = self._bytes > node.bytes_max // GUARANTEED_SHARE_DIVISOR
        return exceeds_assured_part and self._bytes + count > 2 * free

    def _on_node_capacity(self) -> None:
        self._is_queued = False
        self._wake()

    def _wake(self) -> None:
        woken, self._waiting = self._waiting, []
        for callback in woken:
            callback()
