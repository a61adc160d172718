"""The timers of a coordinator: a deadline for each key, and a periodic sweep over all keys."""

from __future__ import annotations

import heapq
from collections import deque
from collections.abc import Callable, Hashable, Iterable, Iterator


def earlier_deadline(one_ms: int | None, other_ms: int | None) -> int | None:
    """Return the earlier of two deadlines; None means no deadline."""
    if one_ms is None or other_ms is None:
        return other_ms if one_ms is None else one_ms
    return min(one_ms, other_ms)


class DeadlineQueue[KeyT: Hashable]:
    """A priority queue of keys by deadline. All times are monotonic ms.

    The entry of a key may be earlier than its true deadline, but never later. Postponing a deadline
    therefore needs no update of the heap. This matters because heartbeats postpone deadlines
    thousands of times per second. If `pop_due` returns a key before its true deadline, the caller
    must schedule the key again.
    """

    __slots__ = ("_entry_of", "_heap", "_last_sequence")

    def __init__(self) -> None:
        self._heap: list[tuple[int, int, KeyT]] = []
        self._entry_of: dict[KeyT, tuple[int, int]] = {}  # the heap's live entry of each key
        self._last_sequence = 0

    def __len__(self) -> int:
        return len(self._entry_of)

    def schedule_no_later_than(self, key: KeyT, deadline_ms: int) -> None:
        """Make `key` due at `deadline_ms` at the latest. An earlier entry of the key is kept."""
        entry = self._entry_of.get(key)
        if entry is not None and entry[0] <= deadline_ms:
            return
        self._last_sequence += 1
        self._entry_of[key] = (deadline_ms, self._last_sequence)
        heapq.heappush(self._heap, (deadline_ms, self._last_sequence, key))
        if len(self._heap) > 64 and len(self._heap) > 4 * len(self._entry_of):
            self._heap = [(due, n, k) for k, (due, n) in self._entry_of.items()]
            heapq.heapify(self._heap)

    def forget(self, key: KeyT) -> None:
        self._entry_of.pop(key, None)

    def next_deadline(self) -> int | None:
        """Return the time of the earliest entry; O(1) amortised."""
        heap = self._heap
        while heap:
            due, number, key = heap[0]
            if self._entry_of.get(key) == (due, number):
                return due
            heapq.heappop(heap)
        return None

    def pop_due(self, now_ms: int) -> KeyT | None:
        """Remove and return one key whose entry is at or before `now_ms`; None if there is none."""
        due = self.next_deadline()
        if due is None or due > now_ms:
            return None
        key = heapq.heappop(self._heap)[2]
        del self._entry_of[key]
        return key


class PeriodicKeyScan:
    """A periodic scan of all keys. A round begins `interval_ms` after the previous one ends."""

    __slots__ = ("_interval_ms", "_remaining_keys", "due_ms")

    def __init__(self, interval_ms: int) -> None:
        self._interval_ms = interval_ms
        self._remaining_keys: deque[str] = deque()
        self.due_ms: int | None = None
        """When the round begins, in monotonic ms. It stays due until all keys have been checked."""

    def start(self, now_ms: int) -> None:
        """Schedule the next round, which begins after `interval_ms`."""
        self.due_ms = now_ms + self._interval_ms

    def restart(self, now_ms: int) -> None:
        """Begin a round over all keys at once."""
        self._remaining_keys.clear()
        self.due_ms = now_ms

    def is_due(self, now_ms: int) -> bool:
        return self.due_ms is not None and self.due_ms <= now_ms

    def part(self, keys: Callable[[], Iterable[str]], count_max: int, now_ms: int) -> Iterator[str]:
        """Yield up to `count_max` keys of the round. If the caller stops early, a later call
        continues.

        `keys` is called only when a round begins, so a yielded key may have been deleted since.
        """
        if not self._remaining_keys:
            self._remaining_keys.extend(keys())
        if not self._remaining_keys:
            self.start(now_ms)
        for _ in range(min(count_max, len(self._remaining_keys))):
            key = self._remaining_keys.popleft()
            if not self._remaining_keys:
                self.start(now_ms)
            yield key
