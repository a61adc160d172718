"""Tracks the requests that wait for the high or the low watermark. No I/O.

A *waiter* is such a request: for example, an acks=all write waits for the high watermark, and
DeleteRecords for the low watermark. A waiter is released once the watermark is at or above its
offset. Waiters need no leader epoch, because a change of epoch fails all waiters (tests/SAFETY.md,
rule 8).
"""

from __future__ import annotations

import heapq
from collections.abc import Iterator, Mapping

from broker.replication.state.progress import BrokerView, FollowerProgress

UNKNOWN = -1
OFFSET_MAX = 2**63 - 1


class OffsetWaiters:
    """Requests that each wait for an offset. `ids` supplies the waiter ids, in ascending order."""

    __slots__ = ("_heap", "_ids", "_waiting", "last_released_offset")

    def __init__(self, ids: Iterator[int]) -> None:
        self._heap: list[tuple[int, int]] = []
        self._waiting: set[int] = set()
        self._ids = ids
        self.last_released_offset = 0
        """The offset of the waiter that `release` has returned last."""

    def __len__(self) -> int:
        return len(self._waiting)

    def add(self, next_offset: int) -> int:
        """Add a request that waits for `next_offset`, and return its waiter id."""
        waiter = next(self._ids)
        heapq.heappush(self._heap, (next_offset, waiter))
        self._waiting.add(waiter)
        return waiter

    def forget(self, waiter: int) -> None:
        """Remove a waiter whose client gave up. Unknown ids are ignored."""
        self._waiting.discard(waiter)
        if len(self._heap) > 64 and len(self._heap) > 4 * len(self._waiting):
            # Otherwise timed-out waiters pile up while the partition cannot commit.
            self._heap = [entry for entry in self._heap if entry[1] in self._waiting]
            heapq.heapify(self._heap)

    def release(self, watermark: int) -> tuple[int, ...]:
        """Remove and return the waiters at or below `watermark`, lowest first."""
        released = []
        while self._heap and self._heap[0][0] <= watermark:
            offset, waiter = heapq.heappop(self._heap)
            if waiter in self._waiting:
                self._waiting.remove(waiter)
                self.last_released_offset = offset
                released.append(waiter)
        return tuple(released)

    def pop_above(self, offset: int) -> tuple[int, ...]:
        """Remove and return the waiters above `offset`, oldest first."""
        waiters = self._waiting.intersection(waiter for end, waiter in self._heap if end > offset)
        self._waiting -= waiters
        return tuple(sorted(waiters))

    def pop_all(self) -> tuple[int, ...]:
        waiters = tuple(sorted(self._waiting))
        self._waiting.clear()
        self._heap.clear()
        return waiters


class LowWatermark:
    """The lowest log start offset of the leader and its live followers (KIP-107).

    DeleteRecords requests wait for this offset. It is -1 until every live follower has reported its
    log start offset. Only offsets saved on disk count, so a crash after the response restores no
    deleted record.

    `saved` is this broker's own saved log start offset.

    A follower is *live* if its broker is `eligible`: neither fenced nor shutting down.
    """

    __slots__ = ("_waiters", "saved")

    def __init__(self, ids: Iterator[int]) -> None:
        self.saved = 0
        self._waiters = OffsetWaiters(ids)

    def offset(
        self, followers: Mapping[int, FollowerProgress], brokers: Mapping[int, BrokerView]
    ) -> int:
        return min(self.saved, self.min_follower_log_start_offset(followers, brokers))

    @staticmethod
    def min_follower_log_start_offset(
        followers: Mapping[int, FollowerProgress], brokers: Mapping[int, BrokerView]
    ) -> int:
        """The lowest log start offset of the live followers, or OFFSET_MAX if there are none. It is
        -1 while a live follower has not reported its offset."""
        lowest = OFFSET_MAX
        for replica, follower in followers.items():
            broker = brokers.get(replica)
            if broker is not None and broker.eligible:
                start = follower.log_start_offset
                lowest = min(lowest, UNKNOWN if start is None else start)
        return lowest

    def add(self, before_offset: int) -> int:
        return self._waiters.add(before_offset)

    def forget(self, waiter: int) -> None:
        self._waiters.forget(waiter)

    def release(
        self, followers: Mapping[int, FollowerProgress], brokers: Mapping[int, BrokerView]
    ) -> tuple[int, ...]:
        if not len(self._waiters):
            return ()
        return self._waiters.release(self.offset(followers, brokers))

    def pop_all(self) -> tuple[int, ...]:
        return self._waiters.pop_all()
