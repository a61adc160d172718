"""The newest batches of a partition, for followers and consumers that keep up.

These readers are served from memory, without an index look-up or file read. `FollowerBatchCache`
keeps batches until they are sent to the followers. `ConsumerBatchCache` keeps small batches for
consumers, for one second. Both share one memory limit.

Followers do not fetch. A follower *subscribes* to a partition, and the leader then pushes batches
to it over a *stream*: a connection that many partitions share.
"""

from __future__ import annotations

import struct
from bisect import bisect_right
from collections import deque
from collections.abc import Callable
from operator import attrgetter, itemgetter
from typing import Any, Protocol, TypeAlias

from broker.replication.stream.frames import Buffer
from ottla.core.errors import ErrorCode
from ottla.record.batch import CONTROL_BIT, HEADER_SIZE
from storage.segments.slices import SKIP_CRC_AFTER_APPEND_MS
lazy from storage.log.log import Log, LogSlice
lazy from storage.manifest.deletions import TombstoneRemovalLimits

PARTITION_CACHE_BYTES_MAX = 4 * 1024 * 1024
RECENT_BATCH_BYTES_MAX = 32 * 1024
CACHED_BATCHES_PER_READ_MAX = 64
"""A fetch of more batches than this bypasses the cache, because reading the log is then cheaper."""
_CACHED_BATCH_OVERHEAD_BYTES = 350
"""The memory that Python's objects add to each cached batch."""

_BATCH_HEADER_PREFIX_STRUCT = struct.Struct(
    ">qi9xhi"
)  # base offset, length, attributes, last offset delta
_OFFSET_AND_LENGTH_BYTES = 12
_EXPIRED_EVICTIONS_PER_CALL_MAX = 64
_NOT_CACHED = (-1, b"", 0)
_position_of = attrgetter("position")
_next_offset_in = itemgetter(1)

Batches: TypeAlias = tuple[list[Buffer], int]
"""Whole batches, and the offset after them."""
_RecentCache: TypeAlias = dict[int, tuple[int, bytes, int]]
"""Maps a base offset to (offset after the batch, batch, expiry time)."""


class BatchCacheBudget:
    """A broker's memory limit for cached batches: a quarter for consumers, and the rest for
    followers."""

    __slots__ = ("free_bytes", "recent", "recent_free_bytes")

    def __init__(self, bytes_max: int) -> None:
        self.recent_free_bytes = bytes_max // 4
        self.free_bytes = bytes_max - self.recent_free_bytes
        self.recent: deque[tuple[int, int, _RecentCache, int]] = deque()
        """(expiry time, bytes, cache, base offset) of all partitions, the oldest first."""

    def evict(self, now_ms: int) -> None:
        """Delete the oldest recent batches until the limit holds, and some expired ones."""
        length_min = max(0, len(self.recent) - _EXPIRED_EVICTIONS_PER_CALL_MAX)
        recent = self.recent
        while self.recent_free_bytes < 0 or (len(recent) > length_min and recent[0][0] < now_ms):
            _, size, batches, base_offset = recent.popleft()
            batches.pop(base_offset, None)
            self.recent_free_bytes += size


class ConsumerBatchCache:
    """A replica's newest small batches, cached for all its consumers.

    An abort marker clears the cache, so it never contains aborted records. It is also cleared on
    truncation, compaction, a new log start offset and a new leader epoch. A batch without records
    is not cached, because only the Fetch handler continues behind it.

    A batch expires after SKIP_CRC_AFTER_APPEND_MS, the time for which a new batch may be sent
    without verifying its checksum.
    """

    __slots__ = ("_batches", "_budget")

    def __init__(self, budget: BatchCacheBudget) -> None:
        self._budget = budget
        self._batches: _RecentCache = {}

    def append(self, base_offset: int, next_offset: int, batch: Buffer, now_ms: int) -> None:
        if len(batch) > RECENT_BATCH_BYTES_MAX:
            return
        budget = self._budget
        size = len(batch) + _CACHED_BATCH_OVERHEAD_BYTES
        self._batches[base_offset] = next_offset, bytes(batch), now_ms + SKIP_CRC_AFTER_APPEND_MS
        budget.recent.append((now_ms + SKIP_CRC_AFTER_APPEND_MS, size, self._batches, base_offset))
        budget.recent_free_bytes -= size
        if budget.recent_free_bytes < 0 or budget.recent[0][0] < now_ms - SKIP_CRC_AFTER_APPEND_MS:
            budget.evict(now_ms)

    def append_replicated(self, batches: memoryview, now_ms: int) -> None:
        """Cache the checked batches that a follower has appended. Any marker clears the cache."""
        while batches:
            base_offset, length, attributes, delta = _BATCH_HEADER_PREFIX_STRUCT.unpack_from(
                batches
            )
            size = length + _OFFSET_AND_LENGTH_BYTES
            if attributes & CONTROL_BIT:
                self.clear()
            elif size > HEADER_SIZE:
                self.append(base_offset, base_offset + delta + 1, batches[:size], now_ms)
            batches = batches[size:]

    def read(self, offset: int, end_offset: int, bytes_max: int, now_ms: int) -> bytes | None:
        """Return the batches that cover exactly [offset, end_offset).

        Return None if a batch is not cached or has expired, if their total size exceeds
        `bytes_max`, or if there are more than CACHED_BATCHES_PER_READ_MAX batches.
        """
        next_offset, batch, expires_ms = self._batches.get(offset, _NOT_CACHED)
        if next_offset == end_offset:  # a consumer that keeps up
            return batch if len(batch) <= bytes_max and now_ms <= expires_ms else None
        cached_batches: list[bytes] = []
        while offset in self._batches and len(cached_batches) < CACHED_BATCHES_PER_READ_MAX:
            offset, batch, expires_ms = self._batches[offset]
            cached_batches.append(batch)
            if (bytes_max := bytes_max - len(batch)) < 0 or expires_ms < now_ms:
                break
            if offset == end_offset:
                return b"".join(cached_batches)
        return None

    def clear(self) -> None:
        self._batches.clear()


class FollowerBatchCache:
    """A contiguous run of a leader's newest batches, cached for its followers."""

    __slots__ = ("_batches", "_budget", "_offsets", "_size")

    def __init__(self, budget: BatchCacheBudget) -> None:
        self._budget = budget
        self._batches: list[Buffer] = []
        self._offsets = [0]
        """The base offset of each batch, and the offset after the last one."""
        self._size = 0

    def append(self, base_offset: int, next_offset: int, batch: Buffer) -> None:
        """Cache a batch, if memory allows.

        The cache is cleared first if it is full, or if the batch does not follow its last batch.
        """
        bytes_max = min(PARTITION_CACHE_BYTES_MAX - self._size, self._budget.free_bytes)
        if len(batch) > bytes_max or base_offset != self._offsets[-1]:
            self.clear()
            if len(batch) > min(PARTITION_CACHE_BYTES_MAX, self._budget.free_bytes):
                return
            self._offsets = [base_offset]
        self._offsets.append(next_offset)
        self._batches.append(batch)
        self._size += len(batch)
        self._budget.free_bytes -= len(batch)

    def read(self, position: int, bytes_max: int) -> Batches | None:
        """Return the batches from offset `position` on, or None on a cache miss.

        The first batch is returned even if it exceeds `bytes_max`.
        """
        first = bisect_right(self._offsets, position) - 1
        if first == len(self._batches) or self._offsets[first] != position:
            return None
        if self._size <= bytes_max:
            return self._batches[first:], self._offsets[-1]
        end, size = first + 1, len(self._batches[first])
        while end < len(self._batches) and size + len(self._batches[end]) <= bytes_max:
            size += len(self._batches[end])
            end += 1
        return self._batches[first:end], self._offsets[end]

    def release(self, below: int) -> None:
        """Evict the batches that end at or below an offset."""
        if (count := bisect_right(self._offsets, below) - 1) > 0:
            size = sum(map(len, self._batches[:count]))
            del self._offsets[:count], self._batches[:count]
            self._size -= size
            self._budget.free_bytes += size

    def clear(self) -> None:
        self.release(self._offsets[-1])


class LeaderSessionLike(Protocol):
    """The part of LeaderSession that a partition uses. Each call receives the subscription that it
    concerns.
    """

    @property
    def catch_up(self) -> bool: ...
    @property
    def on_appended(self) -> Callable[[Any, int], None]:
        """The callback for new data. It receives the subscription and the bytes written."""
        ...

    def mark_state_changed(self, subscription: Any) -> None: ...
    def send_deletion_limits(self, subscription: Any, limits: TombstoneRemovalLimits) -> None: ...
    def cancel(self, subscription: Any, code: ErrorCode) -> None: ...
    def drop(self, subscription: Any) -> None: ...


class Subscriber(Protocol):
    """A follower's subscription to one partition (leader/subscription.py)."""

    session: LeaderSessionLike
    follower_id: int
    position: int
    """The next offset to send to the follower."""
    in_flight_bytes: int
    catch_up: bool


class ReplicaFeed:
    """A leader's subscribed followers for one partition, and its cache of the newest batches."""

    __slots__ = (
        "_tail_subscriptions",
        "_unwritten",
        "awaited_end_offset",
        "recent",
        "subscriptions",
        "tail",
    )

    def __init__(self, budget: BatchCacheBudget) -> None:
        self.tail = FollowerBatchCache(budget)
        self.recent = ConsumerBatchCache(budget)
        self._unwritten: list[tuple[int, int, Buffer]] = []
        self.subscriptions: list[Subscriber] = []
        self._tail_subscriptions: list[Subscriber] = []
        """The subscriptions of the followers that keep up.

        `tail` keeps each batch until all of these have been sent it. A follower that is catching up
        is left out, since it would keep batches in memory too long.
        """
        self.awaited_end_offset = 0
        """The end offset of the newest acks=all batch. A producer waits for the records below it,
        so sending them to followers is urgent."""

    def add(self, subscription: Subscriber) -> None:
        """Add a subscription, replacing the follower's previous one."""
        for other in [*self.subscriptions]:
            if other.follower_id == subscription.follower_id:
                self.subscriptions.remove(other)
                other.session.drop(other)
        self.subscriptions.append(subscription)
        self._subscriptions_changed()

    def remove(self, subscription: Subscriber) -> bool:
        """Remove a subscription and return whether it was present."""
        if subscription not in self.subscriptions:
            return False
        self.subscriptions.remove(subscription)
        self._subscriptions_changed()
        return True

    def _subscriptions_changed(self) -> None:
        self._tail_subscriptions = [
            subscription for subscription in self.subscriptions if not subscription.catch_up
        ]
        if self._tail_subscriptions:
            self.on_sent()
        else:
            self.tail.clear()

    def on_appended(self, base_offset: int, next_offset: int, batch: Buffer) -> None:
        """Hold a new batch back from the followers until the leader has written it to its log."""
        if self.subscriptions:
            self._unwritten.append((base_offset, next_offset, batch))

    def on_written(self, end_offset: int) -> None:
        """Cache the newly written batches below `end_offset`, and notify the subscriptions."""
        count = bisect_right(self._unwritten, end_offset, key=_next_offset_in)
        size = 0
        for base_offset, next_offset, batch in self._unwritten[:count]:
            size += len(batch)
            if self._tail_subscriptions:
                self.tail.append(base_offset, next_offset, batch)
        del self._unwritten[:count]
        for subscription in self.subscriptions:
            subscription.session.on_appended(subscription, size)

    def state_changed(self) -> None:
        for subscription in self.subscriptions:
            subscription.session.mark_state_changed(subscription)

    def cancel_all(self, code: ErrorCode) -> None:
        for subscription in self.subscriptions:
            subscription.session.cancel(subscription, code)
        self.subscriptions.clear()
        self._subscriptions_changed()
        self._unwritten.clear()
        self.recent.clear()

    def find(self, log: Log, position: int, bytes_max: int) -> Batches | LogSlice | None:
        """Find whole batches from offset `position` on. Return None if none is written yet.

        Batches in memory are returned with their end offset, others as a slice of the log. Raises
        OFFSET_OUT_OF_RANGE if retention has deleted `position`, or KAFKA_STORAGE_ERROR.
        """
        end_offset = log.written_end_offset
        if position >= end_offset:
            return None
        cached = self.tail.read(position, bytes_max)
        if cached is not None:
            return cached
        return log.read(position, bytes_max, end_offset=end_offset, at_least_one=True)

    def on_sent(self) -> None:
        """Evict the cached batches that were sent to all followers."""
        self.tail.release(min(map(_position_of, self._tail_subscriptions), default=0))


def next_offset_of(batches: Buffer) -> int:
    """Return the offset after the last of one or more whole batches."""
    position = 0
    while True:
        base_offset, length, _, delta = _BATCH_HEADER_PREFIX_STRUCT.unpack_from(batches, position)
        position += length + _OFFSET_AND_LENGTH_BYTES
        if position >= len(batches):
            return int(base_offset + delta + 1)
