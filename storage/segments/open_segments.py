"""Bounds the descriptors that sealed segments use, however many segments a log has.

A *sealed* segment receives no more appends. Its files are opened when it is read, and closed in two
ways. `trim` closes the longest-open segments when too many are open. In addition, the logs that
have open segments are *release candidates*: a periodic call of their `release_cold` closes the
segments that nobody has read since the previous call.
"""

from __future__ import annotations

import threading
from collections import OrderedDict
from collections.abc import Callable, Sequence
from typing import Final, Protocol
from weakref import WeakKeyDictionary

OPEN_SEGMENTS_MAX: Final = 1024
_CLOSE_ATTEMPTS_MAX: Final = 64  # in one call of `trim`


class Releasable(Protocol):
    """The segments of one log. `release_cold` closes those that were not read recently."""

    def release_cold(self) -> None: ...

    def find_open_without_path(self) -> Sequence[object]: ...


class OpenSegments:
    """The sealed segments of one log directory whose files may be open, up to three each."""

    def __init__(self, count_max: int = OPEN_SEGMENTS_MAX) -> None:
        self.count_max = count_max
        self._closers: OrderedDict[str, Callable[[], bool]] = OrderedDict()
        self._release_candidates: WeakKeyDictionary[Releasable, None] = WeakKeyDictionary()
        self._lock = threading.Lock()

    def limit(self, files_max: int) -> None:
        """Use less than a tenth of `files_max` descriptors."""
        self.count_max = min(max(files_max // 32, 2), OPEN_SEGMENTS_MAX)

    @property
    def is_over_limit(self) -> bool:
        return len(self._closers) > self.count_max

    def add(self, path: str, close: Callable[[], bool]) -> None:
        """Add an open segment, in any thread. `close` returns False if its files must stay open."""
        with self._lock:
            self._closers[path] = close
            self._closers.move_to_end(path)

    def add_release_candidate(self, segments: Releasable) -> None:
        """Note that the sealed segments of a log may hold files or memory. Any thread may call
        this.
        """
        with self._lock:
            self._release_candidates[segments] = None

    def pop_release_candidates(self) -> list[Releasable]:
        """Return the release candidates, and forget them."""
        with self._lock:
            candidates, self._release_candidates = self._release_candidates, WeakKeyDictionary()
        return [*candidates]

    def trim(self) -> None:
        """Close the segments that were opened first, down to the limit. Only the thread that owns
        the logs may call this.
        """
        for _ in range(min(len(self._closers), _CLOSE_ATTEMPTS_MAX)):
            if not self.is_over_limit:
                return
            with self._lock:
                path, close = self._closers.popitem(last=False)
            if not close():
                self.add(path, close)
