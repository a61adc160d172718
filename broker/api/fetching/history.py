"""Remembers when clients last fetched the partitions that have left their fetch sessions.

`FetchSessionCache.silent_ms` uses this to find how long a client has not fetched a partition. While
a partition is in a session, the session's time of last use answers that question. An entry is
therefore stored only when a partition leaves its session, and ordinary fetches cost nothing here.
This module does no I/O and reads no clock.
"""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Hashable
from typing import Final

ENTRIES_MAX: Final = 50_000


class FetchHistory:
    """Records when clients last fetched partitions.

    If no entry exists, the start of the complete history is returned. A returned time can therefore
    be later than the real last fetch, but never earlier. Times are monotonic.
    """

    __slots__ = ("_complete_since_ms", "_fetched_ms")

    def __init__(self, now_ms: int) -> None:
        self._complete_since_ms = now_ms
        """The history is complete from this time on. Before it, any client may have fetched any
        partition.
        """
        self._fetched_ms: OrderedDict[int, int] = OrderedDict()
        """The time of the last fetch, by a hash of client and partition. The hash bounds the
        memory, since a client id can have any length.
        """

    def note(self, fetcher: Hashable, partition: Hashable, fetched_ms: int) -> None:
        key, entries = hash((fetcher, partition)), self._fetched_ms
        entries[key] = max(fetched_ms, entries.pop(key, fetched_ms))
        if len(entries) > ENTRIES_MAX:
            self._complete_since_ms = max(self._complete_since_ms, entries.popitem(last=False)[1])

    def fetched_ms(self, fetcher: Hashable, partition: Hashable) -> int:
        since_ms = self._complete_since_ms
        return max(since_ms, self._fetched_ms.get(hash((fetcher, partition)), since_ms))
