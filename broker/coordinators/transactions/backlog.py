"""Limits how many transactions a coordinator completes at once, and applies back pressure.

To *complete* a transaction is to write its commit or abort markers to all its partitions. If too
many completions are under way, new transactions are delayed until the coordinator has caught up.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Hashable
from typing import Final

BACKLOG_THRESHOLD: Final = 500
"""New transactions wait while at least this many completions are active."""
ACTIVE_COMPLETIONS_MAX: Final = 1_000
STALLED_COMPLETIONS_MAX: Final = 10_000
NEW_TRANSACTION_DELAY_MS_MAX: Final = 3_000
"""The longest delay of a new transaction.

It is shorter than the time-outs of clients' requests, and of a partition leader's request to the
coordinator.
"""


class CompletionBacklog:
    """Tracks the transactions whose markers this broker is writing (*completions*).

    A completion is *active* during its first attempt, and *stalled* if a partition was unavailable.
    Stalled completions do not count towards the limits, so an outage of one partition does not stop
    the transactions of the others. Once `STALLED_COMPLETIONS_MAX` are stalled, further ones remain
    active.
    """

    def __init__(self) -> None:
        self._active: set[Hashable] = set()
        self._stalled: set[Hashable] = set()
        self._slots = asyncio.Semaphore(ACTIVE_COMPLETIONS_MAX)
        self._caught_up = asyncio.Event()

    def __contains__(self, key: Hashable) -> bool:
        return key in self._active or key in self._stalled

    @property
    def is_behind(self) -> bool:
        return len(self._active) >= BACKLOG_THRESHOLD

    async def add(self, key: Hashable) -> bool:
        """Add a completion, and wait first while `ACTIVE_COMPLETIONS_MAX` completions are active.

        Returns False if this completion is already under way.
        """
        await self._slots.acquire()
        if key in self:
            self._slots.release()
            return False
        self._active.add(key)
        return True

    def note_stalled(self, key: Hashable) -> None:
        if len(self._stalled) < STALLED_COMPLETIONS_MAX:
            self.remove(key)
            self._stalled.add(key)

    def remove(self, key: Hashable) -> None:
        self._stalled.discard(key)
        if key in self._active:
            self._active.remove(key)
            self._slots.release()
            if not self.is_behind:
                self._caught_up.set()

    async def wait(self, delay_ms_max: int = NEW_TRANSACTION_DELAY_MS_MAX) -> bool:
        """Wait until the backlog is below `BACKLOG_THRESHOLD`. Returns False after a time-out."""
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(min(delay_ms_max, NEW_TRANSACTION_DELAY_MS_MAX) / 1000):
                while self.is_behind:
                    self._caught_up.clear()
                    await self._caught_up.wait()
        return not self.is_behind
