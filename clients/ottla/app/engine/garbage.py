"""Keeps Python's garbage collector away from the records of fast listeners.

The collector runs when the number of objects has grown by a threshold, 700 in Python 3.11. Each
fetch and each wave exceeds that, and the collector then visits their records in vain: they form no
cycles. So a listener raises the threshold of the process by the objects of its recent records.

A fixed high threshold would let a slow handler pile up real garbage. With this one, the collector
runs after about 0.2 s of work at the latest, if each call leaves a cycle behind.
"""

from __future__ import annotations

import gc
import threading
from typing import Final

EXTRA_OBJECTS_MAX: Final = 30_000
"""For all listeners together. Limits the pause of one collection to a few milliseconds."""
_OBJECTS_PER_RECORD: Final = 2
"""The record and its answer."""
_KEPT_PER_TICK: Final = 0.75
"""With a tick every 25 ms, an allowance covers the records of about 0.1 s."""


class _Threshold:
    """The first threshold of the collector. Listeners on several loops may share it."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._wanted = 0
        self._base = self._written = gc.get_threshold()[0]

    def move(self, objects: int) -> None:
        with self._lock:
            if (found := gc.get_threshold()[0]) != self._written:
                self._base = found  # the application has chosen its own
            self._wanted += objects
            extra = min(self._wanted, EXTRA_OBJECTS_MAX) if self._base else 0  # 0: no collections
            self._written = self._base + extra
            gc.set_threshold(self._written)


_threshold = _Threshold()


class Allowance:
    """One session's part of the threshold. Call `close` after the last tick."""

    def __init__(self) -> None:
        self._records = 0
        self._objects = 0

    def count(self, records: int) -> None:
        """Note finished records."""
        self._records += records

    def tick(self) -> None:
        self._set(int(_KEPT_PER_TICK * self._objects) + _OBJECTS_PER_RECORD * self._records)
        self._records = 0

    def close(self) -> None:
        self._set(0)

    def _set(self, objects: int) -> None:
        if objects != self._objects:
            _threshold.move(objects - self._objects)
            self._objects = objects
